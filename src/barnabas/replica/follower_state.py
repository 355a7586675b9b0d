"""The leader's view of one follower: its log end offset, and when it was last caught up.

A fetch at offset N acknowledges everything before N. A follower also counts as caught up if it reaches the
leader's log end offset as of its previous fetch, since on a busy partition it never reaches the current one.
"""

from typing import Final

from barnabas.storage.offset_metadata import UNKNOWN_OFFSET_METADATA, LogOffsetMetadata

UNKNOWN_BROKER_EPOCH: Final = -1


class FollowerState:
    """One follower of one partition, as its leader sees it. Times are monotonic milliseconds."""

    __slots__ = (
        "asked_for",
        "broker_epoch",
        "last_caught_up_ms",
        "last_fetch_leader_log_end_offset",
        "last_fetch_ms",
        "log_end_offset_metadata",
        "log_start_offset",
        "replica_id",
    )

    def __init__(self, replica_id: int) -> None:
        self.replica_id = replica_id
        self.broker_epoch = UNKNOWN_BROKER_EPOCH
        self.asked_for = -1  # its last fetch offset while it was outside the ISR and behind
        self.reset(now_ms=0, leader_log_end_offset=0, in_sync=False)

    @property
    def log_end_offset(self) -> int:
        """The follower's last fetch offset, or -1 before its first fetch."""
        return self.log_end_offset_metadata.message_offset

    def reset(self, *, now_ms: int, leader_log_end_offset: int, in_sync: bool) -> None:
        """Forget the follower's progress. An ISR member counts as caught up as of `now_ms`."""
        self.log_end_offset_metadata: LogOffsetMetadata = UNKNOWN_OFFSET_METADATA
        self.log_start_offset = -1
        self.last_fetch_leader_log_end_offset = leader_log_end_offset if in_sync else -1
        self.last_fetch_ms = now_ms if in_sync else 0
        self.last_caught_up_ms = now_ms if in_sync else 0

    def forget_catching_up(self) -> None:
        self.last_caught_up_ms, self.last_fetch_leader_log_end_offset = 0, -1

    def fetched(
        self,
        offset_metadata: LogOffsetMetadata,
        *,
        log_start_offset: int,
        now_ms: int,
        leader_log_end_offset: int,
        broker_epoch: int,
    ) -> bool:
        """Record a fetch and return True; for a stale broker epoch, ignore it and return False (KIP-903).

        Args:
            leader_log_end_offset: at the time of the read.
            broker_epoch: the follower's, or -1 if the request has none.
        """
        if broker_epoch != UNKNOWN_BROKER_EPOCH and broker_epoch < self.broker_epoch:
            return False
        offset = offset_metadata.message_offset
        if offset >= leader_log_end_offset:
            self.last_caught_up_ms = max(self.last_caught_up_ms, now_ms)
        elif offset >= self.last_fetch_leader_log_end_offset >= 0:
            self.last_caught_up_ms = max(self.last_caught_up_ms, self.last_fetch_ms)
        self.log_start_offset = log_start_offset
        self.log_end_offset_metadata = offset_metadata
        self.last_fetch_leader_log_end_offset = leader_log_end_offset
        self.last_fetch_ms = now_ms
        self.broker_epoch = max(self.broker_epoch, broker_epoch)
        return True

    def is_caught_up(self, leader_log_end_offset: int, now_ms: int, lag_max_ms: int) -> bool:
        """Whether the follower is at the leader's log end offset, or caught up in the last `lag_max_ms`."""
        return self.log_end_offset == leader_log_end_offset or now_ms - self.last_caught_up_ms <= lag_max_ms
