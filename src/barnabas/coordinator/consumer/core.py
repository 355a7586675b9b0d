"""Shared consumer group operations: group lookup, member timeouts and member removal."""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.assigning import Assigner
from barnabas.coordinator.consumer.epoch_groups import EpochGroups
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


class ConsumerGroupCore(EpochGroups[ConsumerGroup]):
    """Operations shared by a shard's consumer groups: group lookup, member timeouts and member removal.

    Attributes:
        topics_created: counts topic creations during the shard's life, to detect stale regex resolutions.
    """

    __slots__ = ("assigner", "classic", "topics", "topics_created")

    def __init__(self, context: GroupContext, groups: dict[str, Group], classic: ClassicGroups) -> None:
        super().__init__(context, groups, ConsumerGroup)
        self.classic = classic
        self.assigner = Assigner(context)
        self.topics = GroupTopics(context.image)
        self.topics_created = 0

    def config(self, group_id: str) -> GroupConfig:
        return self.context.config_of(group_id)

    def session_timeout_ms(self, group_id: str) -> int:
        return self.config(group_id).consumer_session_timeout_ms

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
        return self.removal(group, members, made)
