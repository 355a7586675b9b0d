"""A DeleteRecords request that waits until every replica has advanced its log start offset.

Followers get the new offset in a Fetch response and report their own in the next request.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING

from barnabas.base.errors import ErrorCode
from barnabas.replica.fetch import NO_LEADER_EPOCH
from barnabas.replica.partition import Partition
from barnabas.timing.purgatory import DelayedOperation

if TYPE_CHECKING:
    from barnabas.replica.offset_requests import DeleteRecordsResult


class DeleteRecordsReason(Enum):
    LOW_WATERMARK = "every replica has followed or failed"
    SHUTDOWN = "the broker stops"


class DelayedDeleteRecords(DelayedOperation):
    """A DeleteRecords request that waits until all live replicas have advanced their log start offsets.

    Args:
        waiting: (result, partition, offset that the low watermark must reach) of each undecided partition.
        results: of all partitions, in request order.
    """

    __slots__ = ("_waiting", "respond", "results")

    def __init__(
        self,
        deadline_ms: int,
        waiting: list[tuple[DeleteRecordsResult, Partition, int]],
        results: list[DeleteRecordsResult],
        respond: Callable[[list[DeleteRecordsResult]], None],
    ) -> None:
        super().__init__(deadline_ms)
        self._waiting = waiting
        self.results = results
        self.respond = respond

    def try_complete(self) -> bool:
        still_waiting = []
        for entry in self._waiting:
            result, partition, wanted_offset = entry
            error = partition.access_error(NO_LEADER_EPOCH, only_leader=True)
            if error is not ErrorCode.NONE:
                result.error_code = error
                continue
            result.low_watermark = partition.low_watermark()
            if result.low_watermark < wanted_offset:
                still_waiting.append(entry)
        self._waiting = still_waiting
        return not still_waiting and self.complete(DeleteRecordsReason.LOW_WATERMARK)

    def on_complete(self, reason: Enum | None) -> None:
        del reason
        for result, _, _ in self._waiting:
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
            result.low_watermark = -1
        self.respond(self.results)
        self._release()

    def on_cancel(self) -> None:
        self._release()

    def _release(self) -> None:
        del self.respond
        self._waiting = []
