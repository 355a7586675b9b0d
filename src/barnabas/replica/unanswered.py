"""Lets one request of a connection wait for the syncs of all its appends with acks=0 (P1).

Such a producer considers a record sent once its socket has it. If each request waited, the limit on
overlapping requests would leave a backlog in the sockets, which a reset or a shutdown discards. So a request
completes as soon as the next one has appended, which then waits for both. Memory grows only with the
partitions, even if a sync hangs.
"""

from collections.abc import Callable, Hashable, Sequence

from barnabas.base.errors import ErrorCode
from barnabas.replica.delayed_produce import Undecided
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendPartitionResult

AwaitSync = Callable[[list[Undecided], Callable[[int], None], Hashable], None]
"""Waits on behalf of an owner, and then calls back with the start of the wait. See `DelayedSync`."""

Complete = Callable[[ErrorCode], None]
"""Completes a request, given the error of a failed sync or NONE."""


class _Backlog:
    """The newest request of a connection, and the offsets that its running wait does not cover."""

    __slots__ = ("complete", "offsets")

    def __init__(self, complete: Complete) -> None:
        self.complete = complete
        self.offsets: dict[Partition, int] = {}


class UnansweredAppends:
    __slots__ = ("_await_sync", "_backlogs")

    def __init__(self, await_sync: AwaitSync) -> None:
        self._await_sync = await_sync
        self._backlogs: dict[Hashable, _Backlog] = {}

    def add(self, owner: Hashable, waiting: Sequence[Undecided], complete: Complete) -> None:
        """Call `complete` once these and the owner's earlier appends are synced, or at its next `add`."""
        offsets = {partition: offset for _, partition, offset in waiting}
        backlog = self._backlogs.get(owner)
        if backlog is None:
            self._backlogs[owner] = _Backlog(complete)
            self._wait(owner, offsets)
        else:
            backlog.offsets |= offsets
            earlier, backlog.complete = backlog.complete, complete
            earlier(ErrorCode.NONE)

    def connection_gone(self, owner: Hashable) -> None:
        self._backlogs.pop(owner, None)

    def _wait(self, owner: Hashable, offsets: dict[Partition, int]) -> None:
        result = AppendPartitionResult()

        def synced(_parked_us: int) -> None:
            backlog = self._backlogs[owner]
            if backlog.offsets and not result.error_code:
                later, backlog.offsets = backlog.offsets, {}
                self._wait(owner, later)
            else:
                del self._backlogs[owner]
                backlog.complete(result.error_code)

        self._await_sync([(result, *entry) for entry in offsets.items()], synced, owner)
