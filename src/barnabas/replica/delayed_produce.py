"""A produce that waits for a sync, for the ISR, or for both in that order (P1).

Each partition has a required offset, and its result is final once decided. Partitions still undecided at the
deadline or at shutdown get REQUEST_TIMED_OUT; their records may or may not survive.
"""

from collections.abc import Callable, Sequence
from enum import Enum
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult, AppendReason
from barnabas.timing.purgatory import DelayedOperation

SYNC_WAIT_MS_MAX: Final = 86_400_000
"""The nominal deadline of a wait for a sync. No client waits this long."""

Undecided = tuple[AppendPartitionResult, Partition, int]
"""A partition's result, the partition, and the offset that must be reached."""


class DelayedProduce(DelayedOperation):
    """A produce with acks=all that waits until the ISR has its records.

    Args:
        waiting: the undecided partitions, with the offsets that their high watermarks must reach.
        results: of all partitions, in request order.
        parked_us: when an earlier wait for a sync began, or -1.
    """

    __slots__ = ("_epochs", "_now_us", "_waiting", "parked_us", "respond", "results")

    def __init__(
        self,
        deadline_ms: int,
        waiting: list[Undecided],
        results: list[AppendPartitionResult],
        respond: Callable[[AppendOutcome], None],
        *,
        now_us: Callable[[], int],
        parked_us: int = -1,
    ) -> None:
        super().__init__(deadline_ms)
        self._waiting = waiting
        self._epochs = {partition: partition.leader_epoch for _, partition, _ in waiting}
        self.results = results
        self.respond = respond
        self._now_us = now_us
        self.parked_us = now_us() if parked_us < 0 else parked_us

    def try_complete(self) -> bool:
        self._decide()
        return not self._waiting and self.complete(AppendReason.REPLICATED)

    def _decide(self) -> None:
        still_waiting = []
        for entry in self._waiting:
            result, partition, required_offset = entry
            error = partition.has_replicated(required_offset)
            if not error and not partition.has_led_since(self._epochs[partition]):
                error = ErrorCode.NOT_LEADER_OR_FOLLOWER  # other records may have taken these offsets (R6)
            if error is None:
                still_waiting.append(entry)
            else:
                result.error_code = error
        self._waiting = still_waiting

    def on_complete(self, reason: Enum | None) -> None:
        assert reason is None or isinstance(reason, AppendReason)
        self._decide()  # count what was replicated in this event loop iteration
        for result, _, _ in self._waiting:
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
        self.respond(
            AppendOutcome(self.results, reason or AppendReason.TIMEOUT, self.parked_us, self._now_us())
        )
        self._release()

    def on_cancel(self) -> None:
        self._release()

    def _release(self) -> None:
        del self.respond
        self._waiting = []


class DelayedSync(DelayedOperation):
    """An append that waits for the sync that `flush.messages` requires.

    The request's timeout starts only afterwards, as in Apache Kafka.

    Args:
        waiting: the partitions appended to, with the offsets that must be synced.
        synced: called with the monotonic start of the wait in microseconds, once the results are final.
    """

    __slots__ = ("_parked_us", "_synced", "_waiting")

    expires = False

    def __init__(self, waiting: Sequence[Undecided], synced: Callable[[int], None], clock: Clock) -> None:
        self._parked_us = clock.monotonic_us()
        super().__init__(self._parked_us // 1000 + SYNC_WAIT_MS_MAX)
        self._waiting = waiting
        self._synced = synced

    def try_complete(self) -> bool:
        self._decide()
        return not self._waiting and self.complete(AppendReason.SYNCED)

    def _decide(self) -> None:
        still_waiting = []
        for entry in self._waiting:
            result, partition, required_offset = entry
            error = partition.has_synced(required_offset)
            if error is None:
                still_waiting.append(entry)
            elif error:
                # The batch may not survive a restart, so none of its offsets is returned.
                result.error_code = error
                result.base_offset = result.last_offset = -1
                result.log_append_time_ms = result.log_start_offset = -1
        self._waiting = still_waiting

    def on_complete(self, reason: Enum | None) -> None:
        del reason
        if self._waiting:
            self._decide()
        for result, _, _ in self._waiting:
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
        synced = self._synced
        self._release()
        synced(self._parked_us)

    def on_cancel(self) -> None:
        self._release()

    def _release(self) -> None:
        del self._synced
        self._waiting = ()
