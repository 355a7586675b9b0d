"""Shared consumer group operations: group lookup, member timeouts and member removal.

The timeouts are those of KIP-848: the session timeout, the rebalance timeout for revoking partitions, and the
join and sync timeouts of classic members. A member that misses one is fenced: it is removed, and its next
heartbeat fails.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.assigning import Assigner
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import ConsumerGroupMember
from barnabas.coordinator.consumer.migration import downgrade, may_downgrade, remaining_members
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.group import Group, GroupContext
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome

if TYPE_CHECKING:
    from barnabas.coordinator.classic.groups import ClassicGroups

_log = logging.getLogger(__name__)

SESSION: Final = "consumer session"
REBALANCE: Final = "consumer rebalance"
JOIN: Final = "consumer join"
SYNC: Final = "consumer sync"
_MEMBER_TIMERS: Final = (SESSION, REBALANCE, JOIN, SYNC)


class ConsumerGroupCore:
    """Operations shared by a shard's consumer groups: group lookup, member timeouts and member removal.

    Attributes:
        topics_created: counts topic creations during the shard's life, to detect stale regex resolutions.
    """

    __slots__ = ("assigner", "classic", "context", "groups", "topics", "topics_created")

    def __init__(self, context: GroupContext, groups: dict[str, Group], classic: ClassicGroups) -> None:
        self.context = context
        self.groups = groups
        self.classic = classic
        self.assigner = Assigner(context)
        self.topics = GroupTopics(context.image)
        self.topics_created = 0

    def group(self, group_id: str, kind: str = "Group") -> ConsumerGroup:
        """Return a consumer group, or raise GROUP_ID_NOT_FOUND with the message "<kind> <id> not found"."""
        found = self.groups.get(group_id)
        if found is None:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"{kind} {group_id} not found.")
        if not isinstance(found, ConsumerGroup):
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a consumer group.")
        return found

    def config(self, group_id: str) -> GroupConfig:
        return self.context.config_of(group_id)

    # Timeouts

    def start_session(self, group_id: str, member_id: str, timeout_ms: int | None = None) -> None:
        """Restart a member's session timeout; `timeout_ms` defaults to the group's configured one."""
        if timeout_ms is None:
            timeout_ms = self.config(group_id).consumer_session_timeout_ms
        self.fence_after(SESSION, group_id, member_id, timeout_ms, "its session expired")

    def start_rebalance_timeout(self, group_id: str, member: ConsumerGroupMember) -> None:
        """Start the timer that removes a member unless it revokes partitions within its rebalance timeout."""
        epoch = member.member_epoch
        timeout_ms = member.rebalance_timeout_ms

        def fence(now_ms: int) -> Outcome[None]:
            group = self.groups.get(group_id)
            found = group.members.get(member.member_id) if isinstance(group, ConsumerGroup) else None
            if found is None or found.member_epoch != epoch:
                return Outcome()
            reason = f"it did not revoke its partitions of epoch {epoch} within {timeout_ms} ms"
            return self._fence(group_id, member.member_id, reason, now_ms)

        self.context.timers.schedule((REBALANCE, group_id, member.member_id), timeout_ms, fence)

    def end_rebalance(self, group_id: str, member_id: str) -> None:
        self.context.timers.cancel((REBALANCE, group_id, member_id))

    def fence_after(self, timer: str, group_id: str, member_id: str, timeout_ms: int, reason: str) -> None:
        """Remove a member from its group after `timeout_ms`, unless the timer is reset or cancelled first."""
        self.context.timers.schedule(
            (timer, group_id, member_id),
            timeout_ms,
            lambda now_ms: self._fence(group_id, member_id, reason, now_ms),
        )

    def cancel_timers(self, group_id: str, member_id: str) -> None:
        for timer in _MEMBER_TIMERS:
            self.context.timers.cancel((timer, group_id, member_id))

    # Member removal

    def _fence(self, group_id: str, member_id: str, reason: str, now_ms: int) -> Outcome[None]:
        group = self.groups.get(group_id)
        member = group.members.get(member_id) if isinstance(group, ConsumerGroup) else None
        if not isinstance(group, ConsumerGroup) or member is None:
            return Outcome()
        _log.info("group %r: member %r is fenced: %s", group_id, member_id, reason)
        return self.remove_members(group, [member], now_ms)

    def remove_members(
        self, group: ConsumerGroup, members: Collection[ConsumerGroupMember], now_ms: int
    ) -> Outcome[Any]:
        """Return the outcome that removes members and bumps the group epoch.

        If only classic members remain, the group is downgraded where allowed.
        """
        if not members:
            return Outcome()
        group_id = group.group_id
        if may_downgrade(group, members, self.config(group_id)):
            return downgrade(
                self,
                group,
                group.tombstones(),
                remaining_members(group, members),
                now_ms,
                reason="its last consumer left",
            )
        made: list[CoordinatorRecord] = []
        after = group.subscriptions.copy()
        for member in members:
            made.extend(records.member_tombstones(group_id, member.member_id))
            after.count_member(member, None)
        for regex, resolved in group.resolved_regexes.items():
            if regex not in after.regexes and regex in group.subscriptions.regexes:
                made.append(records.regex_tombstone(group_id, regex))
                after.count_regex_topics(resolved.topics, ())
        epoch = group.group_epoch + 1
        made.append(records.group_epoch_record(group_id, epoch, self.topics.metadata_hash(after.topics)))
        if len(members) == len(group.members):
            # The group is empty: nothing needs assigning, and the next member need not wait.
            made.append(records.target_epoch_record(group_id, epoch, 0))
        _log.debug("group %r: epoch %d, %d members removed", group_id, epoch, len(members))

        def appended(error: ApiError | None) -> None:
            for member in members:
                # A later request may already have rejoined with the same member id.
                if error is None and member.member_id not in group.members:
                    self.cancel_timers(group_id, member.member_id)

        return Outcome(records=made, appended=appended)
