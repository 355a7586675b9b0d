"""Replicas whose log files are not in the page cache."""

from collections.abc import Callable

from barnabas.storage.log_config import LogConfig
from barnabas.storage.segment_cache import SegmentCache
from barnabas.system.cold_reads import ColdReads
from harness.batches import TIMESTAMP_MS
from harness.sim.clock import ManualClock
from tests.support.replica_setup import BATCH_BYTES, TOPIC, TOPIC_ID, Broker, batch

BATCHES = 200
PER_SEGMENT = 50
WorkerJob = tuple[Callable[[], None], Callable[[OSError | None], None]]


class ColdBroker(Broker):
    """Logs of four segments, not in the page cache; `run_workers` runs the worker threads' jobs."""

    def __init__(self, partitions: int = 1, *, cold: bool = True) -> None:
        self.helpers: list[WorkerJob] = []
        self.reads = ColdReads(
            lambda work, done: self.helpers.append((work, done)),
            clock=ManualClock(),
            threads=4,
            ahead_bytes_max=0,
        )
        config = LogConfig(
            segment_bytes=PER_SEGMENT * BATCH_BYTES, index_interval_bytes=4 * BATCH_BYTES, retention_ms=-1
        )
        super().__init__(0, config=config, cold_reads=self.reads if cold else None)
        self.logs.cache = SegmentCache(index_bytes_max=0)  # sealed segments never keep their indexes
        self.create(TOPIC, TOPIC_ID, partitions)
        for number in range(partitions):
            for offset in range(BATCHES):
                self.append(number, batch(timestamp=TIMESTAMP_MS + offset))
        self.operations: list[str] = []
        self.logs.disk.on_operation = lambda what, path: self.operations.append(f"{what} {path}")
        self.evict()

    def evict(self) -> None:
        """Evict all files from the page cache, and drop the indexes of sealed segments."""
        for log in self.logs.logs.values():
            for segment in log.segments:
                if segment.sealed:
                    segment.drop_indexes()
            for name in self.logs.disk.list_dir(log.path):
                self.logs.disk.evict(f"{log.path}/{name}")

    def run_workers(self) -> int:
        """Run worker jobs until none are queued; return how many ran."""
        count = 0
        while self.helpers:
            count += 1
            assert count < 1000, "the fetch asks for reads for ever"
            work, done = self.helpers.pop(0)
            disk = self.logs.disk
            on_operation, disk.on_operation = disk.on_operation, None  # a worker may wait for the disk
            work()
            disk.on_operation = on_operation
            done(None)
        return count

    @property
    def stalls(self) -> list[str]:
        """Reads that blocked the event loop."""
        return [operation for operation in self.operations if operation.startswith("stall")]
