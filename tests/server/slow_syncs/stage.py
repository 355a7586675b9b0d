"""A broker on a real disk, whose syncs the test can hold up, and whose clock it can put forward."""

import os
import threading
from contextlib import suppress

from barnabas.base.clock import SystemClock
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import eventually
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire

TOPIC = "orders"
TOPIC_LOG = f"{TOPIC}-0/*.log"
OFFSETS_LOG = "__consumer_offsets-0/*.log"
SESSION_S = 10

_SETTINGS = {
    "log.flush.interval.messages": 1,
    "log.flush.scheduler.interval.ms": 1000,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
} | {
    f"group.{kind}.{bound}session.timeout.ms": SESSION_S * 1000
    for kind in ("consumer", "share", "streams")
    for bound in ("", "min.")
}


class SkippingClock(SystemClock):
    skipped_ms = 0

    def wall_ms(self):
        return super().wall_ms() + self.skipped_ms

    def monotonic_ms(self):
        return super().monotonic_ms() + self.skipped_ms

    def monotonic_us(self):
        return super().monotonic_us() + self.skipped_ms * 1000


class HeldSyncs:
    """Holds up the syncs of some files. `waiting` has an event for each sync that waits."""

    def __init__(self, directory):
        self._directory = directory
        self._pattern = None
        self._lock = threading.Lock()
        self.waiting = []
        self.error = None

    def gated(self, sync):
        def gated_sync(fd):
            released = threading.Event()
            with self._lock:
                is_held = self._matches(fd)
                if is_held:
                    self.waiting.append(released)
            if is_held:
                assert released.wait(60), "the test never released the sync"
                if self.error:
                    raise self.error
            sync(fd)

        return gated_sync

    def _matches(self, fd):
        for path in self._directory.glob(f"*/{self._pattern}") if self._pattern else ():
            with suppress(FileNotFoundError):
                if os.path.samestat(path.stat(), os.fstat(fd)):
                    return True
        return False

    def hold(self, pattern):
        self._pattern = pattern

    def wait_for_sync(self):
        eventually(lambda: self.waiting, "a sync")

    def end_waiting(self):
        """Let the present syncs end, and go on holding later ones."""
        with self._lock:
            while self.waiting:
                self.waiting.pop().set()

    def release(self):
        self._pattern = None
        self.end_waiting()


class Stage(ThreadedBroker):
    """It has TOPIC, and a second log directory. All groups share one partition of the offsets topic."""

    def __init__(self, folder):
        self.clock, self.directories = SkippingClock(), [folder / "first", folder / "second"]
        settings = [f"{name}={value}" for name, value in _SETTINGS.items()]
        super().__init__(",".join(map(str, self.directories)), *settings, clock=self.clock)
        self.disk = HeldSyncs(folder)
        self._clients = []
        self.admin = self.client()
        self.topic_id = self.admin.make_topic(TOPIC)
        self.admin.append(TOPIC, build_batch([b"first"]))

    def client(self, **options):
        self._clients.append(Wire(self.port, **options))
        return self._clients[-1]

    def directory_of(self, pattern):
        (found,) = (one for one in self.directories if any(one.glob(pattern)))
        return str(found)

    def find_coordinator(self, key_type=0, key="any"):
        request = m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key])
        eventually(lambda: not self.admin.ask(request, 6).coordinators[0].error_code, "a coordinator")

    def settle(self):
        """Let the event loop serve what it has received, and fire the timers that are due."""
        for _ in range(4):
            self.admin.ask(m.ApiVersionsRequest(), 0)

    def pass_s(self, seconds, *, syncs_end=False):
        """Put the clock forward, in steps so small that the broker does not take them for its own pause.

        With `syncs_end`, each step waits for the syncs, which would otherwise seem to take seconds.
        """
        statistics = self.broker._logs.registry.group_commit.statistics
        for _ in range(2 * seconds):
            self.clock.skipped_ms += 500
            self.settle()
            if syncs_end:
                eventually(lambda: not (now := statistics()).due + now.syncing, "the end of the syncs")
                self.settle()

    def receive_slowly(self, client, sync_s):
        """Return a client's next response. Each held sync until then takes `sync_s`."""
        while True:
            eventually(lambda: self.disk.waiting or client.is_readable(0), "a sync or the response")
            self.settle()
            if client.is_readable(0):
                return client.receive()
            self.pass_s(sync_s)
            self.disk.end_waiting()

    def close(self):
        self.disk.release()
        for client in self._clients:
            client.close()
        self.stop()


def commit_request(group, offset=1, member_id="", epoch=-1):
    partition = m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=offset)
    topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name=TOPIC, partitions=[partition])
    return m.OffsetCommitRequest(
        group_id=group, member_id=member_id, generation_id_or_member_epoch=epoch, topics=[topic]
    )


def commit_error(response):
    return response.topics[0].partitions[0].error_code


def produce_result(response):
    return response.responses[0].partition_responses[0]
