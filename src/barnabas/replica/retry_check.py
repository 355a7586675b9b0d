"""Compares a batch that looks like a retry with the stored one, before it is acknowledged (P4).

After a failed send, sarama puts new records under sequences that it has used. Apache Kafka acknowledges
those without storing them. Here they get OUT_OF_ORDER_SEQUENCE_NUMBER, like any other reused sequence.

That error can stop a producer for good, so it needs proof: a batch whose original is deleted, remote or
unreadable is a retry. The comparison follows the wait for syncs and replicas. Done first, it would leave a
gap in which a change of leader goes unnoticed (R6).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.replica.disk_waits import DiskWaits
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult
from barnabas.storage.log import Log
from barnabas.storage.producer_state.same_records import has_other_records
from barnabas.system.disk import Buffer
from barnabas.system.file_load import ColdReadError
from barnabas.system.region import FileSlice
from barnabas.timing.steps import StepRunner, Steps, in_thread


class Repeated(NamedTuple):
    """A batch that was not appended because its sequences are stored. `result` has the stored offsets."""

    partition: Partition
    records: Buffer
    result: AppendPartitionResult


class RetryCheck:
    """Reads and compares on worker threads, so a retry delays only its own response."""

    __slots__ = ("_disk_waits", "_steps")

    def __init__(self, steps: StepRunner, disk_waits: DiskWaits) -> None:
        self._steps = steps
        self._disk_waits = disk_waits

    def check_and_respond(
        self, repeated: Sequence[Repeated], respond: Callable[[AppendOutcome], None], outcome: AppendOutcome
    ) -> None:
        """Refuse those of an outcome's `repeated` batches that have other records, and pass it on."""
        self._steps.run(self._check_all(repeated, partial(respond, outcome)))

    def _check_all(self, repeated: Sequence[Repeated], respond: Callable[[], None]) -> Steps[None]:
        for partition, records, result in repeated:
            if not result.error_code and (yield from self._differs(partition, records, result.last_offset)):
                result.error_code = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
                result.error_message = (
                    f"this batch has the sequences of the one at offset {result.base_offset}, "
                    "but other keys or values"
                )
                result.base_offset = result.last_offset = result.log_append_time_ms = -1
                partition.traffic.failed_produces += 1
        respond()

    def _differs(self, partition: Partition, records: Buffer, last_offset: int) -> Steps[bool]:
        stored = yield from self._find(partition, last_offset)
        if stored is None:
            return False
        try:
            content = yield from self._disk_waits.read(stored)
            return (yield from in_thread(partial(has_other_records, records, content)))
        except OSError:
            return False
        finally:
            stored.release()

    def _find(self, partition: Partition, offset: int) -> Steps[FileSlice | None]:
        """Return the local batch that holds an offset, or the next one; None if it cannot be read."""
        tries_max = self._disk_waits.tries_max
        for _ in range(tries_max + 1):
            try:
                if partition.access_error(partition.leader_epoch, only_leader=False):
                    break  # its log may be closed
                return _batch_at(partition.log, offset, may_block=not tries_max)
            except ColdReadError as cold:
                yield from self._disk_waits.wait(cold, None)
            except ApiError:
                break
        return None


def _batch_at(log: Log, offset: int, *, may_block: bool) -> FileSlice | None:
    if offset < log.local_log_start_offset:
        return None
    return log.read(offset, log.log_end_offset_metadata, 0, min_one_message=True, may_block=may_block).records
