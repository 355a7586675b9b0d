"""The replicas of one partition: which are assigned, which are in sync, and how far each follower is."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from barnabas.replica.follower_state import FollowerState
from barnabas.storage.offset_metadata import LogOffsetMetadata

if TYPE_CHECKING:
    from barnabas.replica.partition import Partition


class IsrPolicy(Protocol):
    """What a leader needs from the cluster to change the ISR."""

    def is_alive(self, broker_id: int) -> bool:
        """Whether the broker is registered and not fenced."""

    def is_joining(self, follower: FollowerState, log_end_offset: int) -> bool:
        """Whether a follower outside the ISR is caught up and eligible, so the HW waits for it."""

    def outsider_fetched(self, partition: Partition, follower: FollowerState) -> None:
        """Called when a follower outside the ISR has fetched, since it may now be able to join."""

    def leader_failed(self, partition: Partition, reason: str) -> None:
        """Called when the leader's log is corrupt, so that another replica may take over."""


class ReplicaSet:
    """One partition's assigned replicas, ISR and, on the leader, follower progress.

    Attributes:
        all_in_sync: every assigned replica is in the ISR; cached because each append checks it.
        followers: by node id; empty unless this broker is the leader.
        proposed: the ISR that the controller was asked for; empty without a pending proposal (R4).
        policy: None on a standalone broker.
        purged_to: on the leader, no purge beyond this offset has been acknowledged (R17).
    """

    __slots__ = ("all_in_sync", "followers", "isr", "policy", "proposed", "purged_to", "replicas")

    def __init__(self) -> None:
        self.replicas: tuple[int, ...] = ()
        self.isr: tuple[int, ...] = ()
        self.proposed: tuple[int, ...] = ()
        self.policy: IsrPolicy | None = None
        self.all_in_sync = False
        self.purged_to = 0
        self.followers: dict[int, FollowerState] = {}

    def assign(self, replicas: Sequence[int], isr: Sequence[int]) -> None:
        for replica_id in self.followers.keys() & set(self.isr).difference(isr):
            # It may be offline now. If it still counted as caught up, the high watermark would wait for it.
            self.followers[replica_id].forget_catching_up()
        self.replicas = tuple(replicas)
        self.isr = tuple(isr)
        self.all_in_sync = bool(isr) and len(isr) >= len(replicas)

    def lead(self, leader_id: int, log_end_offset: int, now_ms: int, *, is_new_epoch: bool) -> None:
        """Become leader: track the other replicas as followers. A new leader epoch resets their progress."""
        kept = self.followers
        self.followers = {}
        for replica_id in self.replicas:
            if replica_id == leader_id:
                continue
            follower = kept.get(replica_id) or FollowerState(replica_id)
            if is_new_epoch or replica_id not in kept:
                follower.reset(
                    now_ms=now_ms, leader_log_end_offset=log_end_offset, in_sync=replica_id in self.isr
                )
            self.followers[replica_id] = follower

    def resign(self) -> None:
        """Stop tracking followers: another broker leads."""
        self.followers = {}

    def least_in_sync(self, reached: LogOffsetMetadata) -> LogOffsetMetadata:
        """Return the lowest log end offset of the leader (`reached`) and the in-sync or joining followers."""
        end = reached.message_offset
        for follower in self.followers.values():
            has = follower.log_end_offset_metadata
            if has.message_offset < reached.message_offset and (
                self.all_in_sync or self.awaits(follower, end)
            ):
                reached = has
        return reached

    def awaits(self, follower: FollowerState, log_end_offset: int) -> bool:
        """Whether the high watermark waits for a follower: it is in the ISR or about to join (R4, R6)."""
        return (
            follower.replica_id in self.isr
            or follower.replica_id in self.proposed
            or (self.policy is not None and self.policy.is_joining(follower, log_end_offset))
        )

    def lowest_log_start(self, own: int) -> int:
        """Return the lowest log start offset of the live replicas, given the leader's own (R17).

        A purge up to there may then be acknowledged, so this raises `purged_to`.
        """
        policy, lowest = self.policy, own
        for number, follower in self.followers.items():
            if policy is None or policy.is_alive(number) or number in self.proposed:
                lowest = min(lowest, follower.log_start_offset)
        self.purged_to = max(self.purged_to, lowest)
        return lowest

    def credit_idle(self, end: int, until_ms: int) -> None:
        """Set the last caught-up time of ISR members at the log end: their fetches skip idle partitions."""
        for follower in self.followers.values():
            if follower.log_end_offset == end and follower.replica_id in self.isr:
                follower.last_caught_up_ms = until_ms

    def lagging(self, end: int, now_ms: int, lag_max_ms: int) -> tuple[int, ...]:
        """Return the ISR members that have not caught up with the leader in the last `lag_max_ms`."""
        return tuple(
            follower.replica_id
            for follower in self.followers.values()
            if follower.replica_id in self.isr and not follower.is_caught_up(end, now_ms, lag_max_ms)
        )
