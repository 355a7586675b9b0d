"""A shard with its runtime state: lifecycle, timers and callbacks that wait for commits.

                INITIAL -- records to replay --> LOADING
INITIAL, LOADING -- all replayed --------------> ACTIVE
INITIAL, LOADING -- the log cannot be read ----> FAILED
any -- lost, deleted, the broker stops --------> CLOSED
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.log_loader import LogLoader
from barnabas.coordinator.runtime.shard import Shard
from barnabas.coordinator.runtime.shard_timers import ShardTimers
from barnabas.coordinator.runtime.state_size import StateSize
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState

_log = logging.getLogger(__name__)


Committed = Callable[[ApiError | None], None]
"""Called with None when an append is committed, or with the error."""


class ShardState(Enum):
    INITIAL = "Initial"
    LOADING = "Loading"
    ACTIVE = "Active"
    FAILED = "Failed"
    CLOSED = "Closed"


TRANSITIONS: Final[Mapping[ShardState, tuple[ShardState, ...]]] = {
    ShardState.INITIAL: (ShardState.LOADING, ShardState.ACTIVE, ShardState.FAILED, ShardState.CLOSED),
    ShardState.LOADING: (ShardState.ACTIVE, ShardState.FAILED, ShardState.CLOSED),
    ShardState.ACTIVE: (ShardState.CLOSED,),
    ShardState.FAILED: (ShardState.CLOSED,),
    ShardState.CLOSED: (),
}


class SharedBatch:
    """Records of several operations that are replayed, but not written yet.

    Attributes:
        room_bytes: how much more may be added.
        follows: the callbacks of its operations, and of those that have seen their effects.
    """

    __slots__ = ("encoded", "follows", "room_bytes")

    def __init__(self, room_bytes: int) -> None:
        self.encoded: list[tuple[bytes, bytes | None]] = []
        self.room_bytes = room_bytes
        self.follows: list[Committed] = []


class HostedShard[ShardT: Shard]:
    """One partition's coordinator state machine, with its load state, timers and pending appends.

    Attributes:
        uncommitted: a list of callbacks per append that waits for in-sync replicas, in log order.
        shared: the batch that operations join now. Its callbacks are the last of `uncommitted`.
        is_writable: the last append succeeded.
    """

    __slots__ = (
        "is_writable", "leader_epoch", "loader", "partition", "repairs", "shard", "shared", "size", "state",
        "timers", "uncommitted",
    )  # fmt: skip

    def __init__(self, partition: Partition) -> None:
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self.repairs = partition.log.repair_count
        self.state = ShardState.INITIAL
        self.shard: ShardT
        self.size: StateSize
        self.timers: ShardTimers
        self.loader: LogLoader
        self.uncommitted: deque[list[Committed]] = deque()
        self.shared: SharedBatch | None = None
        self.is_writable = False

    def __repr__(self) -> str:
        return f"{self.partition.topic}-{self.partition.partition} ({self.state.value})"

    def become(self, to: ShardState) -> None:
        assert to in TRANSITIONS[self.state], f"{self} cannot become {to.value}"
        self.state = to

    def is_current(self, partition: Partition | None) -> bool:
        """Whether this broker still leads the shard's partition, online and in the same leader epoch.

        A shard that could not be loaded is outdated by a repair of its log.
        """
        return (
            partition is self.partition
            and partition.leader_epoch == self.leader_epoch
            and self.can_host(partition)
            and (self.state is not ShardState.FAILED or partition.log.repair_count == self.repairs)
        )

    @staticmethod
    def can_host(partition: Partition) -> bool:
        return partition.is_leader and partition.state is PartitionState.ONLINE

    @property
    def has_replicated_all_synced(self) -> bool:
        """Whether pending appends wait only for the local disk. Otherwise another broker may lead by now."""
        log = self.partition.log
        held = log.durability.held
        return self.partition.high_watermark >= (log.log_end_offset if held is None else held.message_offset)

    def when_committed(self, follows: Committed) -> None:
        """Call `follows` when the latest pending append is committed or fails; at once if there is none."""
        if self.uncommitted:
            self.uncommitted[-1].append(follows)
        else:
            follows(None)

    def call_back(self, appended: list[Committed], error: ApiError | None) -> None:
        """Call the callbacks of an append that is committed or has failed."""
        for follows in appended:
            try:
                follows(error)
            except Exception:  # the other requests still get their responses
                _log.exception(
                    "%s: internal error in a callback after a commit; please report this",
                    self,
                )

    def close(self) -> None:
        """Cancel the shard's timers, release its memory, and fail pending requests with NOT_COORDINATOR."""
        if self.state is ShardState.CLOSED:
            return
        was_active = self.state is ShardState.ACTIVE
        self.become(ShardState.CLOSED)
        self.shared = None
        self.timers.close()
        self.size.close()
        gone = ApiError(ErrorCode.NOT_COORDINATOR)
        while self.uncommitted:
            self.call_back(self.uncommitted.popleft(), gone)
        if was_active:
            self.shard.unloaded()


AnyHosted = HostedShard[Any]
