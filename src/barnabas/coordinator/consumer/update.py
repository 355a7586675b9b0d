"""Computes the effect of one member's change: group epoch, target assignment and reconciliation.

A heartbeat and a classic member's JoinGroup run the same four steps, each of which needs the still unwritten
result of the previous one. ConsumerGroupUpdate carries that state and collects the records, which are
appended as one batch.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping

from barnabas.base.limits import SHARED_BATCH_TARGETS_SIZE_MAX
from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.core import ConsumerGroupCore
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import ConsumerGroupMember, MemberState
from barnabas.coordinator.consumer.reconcile import Goal, OwnedPartitions, reconcile
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.runtime.outcome import CoordinatorRecord

_log = logging.getLogger(__name__)


class ConsumerGroupUpdate:
    """Collects the records for one member's change: its metadata, the group epoch and assignments.

    Attributes:
        before: the member's current state; it has epoch 0 if it is new.
        member: its next state, updated by each step.
        group_epoch: after this update.
    """

    __slots__ = ("_core", "_is_homogeneous", "_now_ms", "before", "group", "group_epoch", "member", "records")

    def __init__(  # noqa: PLR0917 - the place of each is plain
        self,
        core: ConsumerGroupCore,
        group: ConsumerGroup,
        before: ConsumerGroupMember,
        member: ConsumerGroupMember,
        made: list[CoordinatorRecord],
        now_ms: int,
    ) -> None:
        """Begin an update that changes a member from `before` to `member`.

        Args:
            made: earlier records of the batch; this update appends to the list.
            now_ms: wall time.
        """
        self._core = core
        self.group = group
        self.before = before
        self.member = member
        self.records = made
        self.group_epoch = group.group_epoch
        self._is_homogeneous: bool | None = None
        self._now_ms = now_ms

    def note_member(self) -> bool:
        """Add a member record if its metadata changed; return whether its subscribed topic names changed."""
        if self.member is self.before or self.member == self.before:
            return False
        self.records.append(records.member_record(self.group.group_id, self.member))
        return self.member.subscribed_topic_names != self.before.subscribed_topic_names

    def changes_assignor(self) -> bool:
        """Whether the member's new preferred assignor changes which one most members prefer."""
        if self.member.server_assignor == self.before.server_assignor:
            return False
        candidates = self._core.config(self.group.group_id).group_consumer_assignors
        now = self.group.subscriptions.assignors.most_frequent(candidates) or candidates[0]
        return now != self._assignor_name()

    def _assignor_name(self) -> str:
        candidates = self._core.config(self.group.group_id).group_consumer_assignors
        counts = self.group.subscriptions.assignors.copy()
        if self.before.server_assignor is not None:
            counts.add(self.before.server_assignor, -1)
        if self.member.server_assignor is not None:
            counts.add(self.member.server_assignor, 1)
        return counts.most_frequent(candidates) or candidates[0]

    def raise_epoch(self, *, bump: bool) -> None:
        """Add a record that bumps the group epoch, if `bump` is set or its topics' metadata hash changed."""
        group = self.group
        if not bump and group.checked_at_epoch is not None and group.checked_at_epoch <= group.group_epoch:
            return
        after = group.subscriptions.copy()
        after.count_member(self.before, self.member)
        old_regex = self.before.subscribed_topic_regex
        if old_regex and old_regex not in after.regexes and old_regex in group.resolved_regexes:
            after.count_regex_topics(group.resolved_regexes[old_regex].topics, ())
        metadata_hash = self._core.topics.metadata_hash(after.topics)
        is_new = self.member.member_id not in group.members and (
            self.member.instance_id is None or self.member.instance_id not in group.static_members
        )
        self._is_homogeneous = after.are_homogeneous(len(group.members) + is_new)
        if bump or metadata_hash != group.metadata_hash:
            self.group_epoch += 1
            self.records.append(records.group_epoch_record(group.group_id, self.group_epoch, metadata_hash))
            _log.debug("group %r: epoch %d", group.group_id, self.group_epoch)
        group.checked_at_epoch = self.group_epoch
        if group.has_partition_metadata_record:
            self.records.append(records.partition_metadata_tombstone(group.group_id))

    def find_target(self) -> tuple[int, Partitions]:
        """Return the assignment epoch and the member's target, running the assignor if they are stale.

        The assignor runs at most once per `group.consumer.assignment.interval.ms`, so that a burst of joins
        or leaves costs few assignments (KIP-1263). The old targets apply in between. They also apply to
        the heartbeat that stores very large targets, so the member moves with its next heartbeat.
        """
        group = self.group
        member = self.member
        targets = self._assign() if group.assignment_epoch < self.group_epoch and self._may_assign() else None
        if targets is None:
            return group.assignment_epoch, group.target_for(member.member_id, member.instance_id)
        old = group.targets_with(member)
        changed = {member_id: one for member_id, one in targets.items() if one != old.get(member_id)}
        made = [records.target_record(group.group_id, member_id, one) for member_id, one in changed.items()]
        made.append(records.target_epoch_record(group.group_id, self.group_epoch, self._now_ms))
        is_large = sum(map(size_of, changed.values())) > SHARED_BATCH_TARGETS_SIZE_MAX
        if self.records or member.uses_classic_protocol or not is_large:
            self.records += made
            return self.group_epoch, targets[member.member_id]
        if member.is_reconciled_to(group.assignment_epoch):  # else the batch is for the member's move
            self.records += made
        return group.assignment_epoch, group.target_for(member.member_id, member.instance_id)

    def _may_assign(self) -> bool:
        if self._core.assigner.is_running(self.group.group_id):
            return False
        interval_ms = self._core.config(self.group.group_id).group_consumer_assignment_interval_ms
        return not self.group.was_assigned_within(interval_ms, self._now_ms)

    def _assign(self) -> dict[str, Partitions] | None:
        core = self._core
        old = self.group.targets_with(self.member)
        topic_ids: dict[tuple[frozenset[str], str], frozenset[bytes]] = {}
        specs = {}
        for member_id, member in self.group.members_with(self.member).items():
            key = (member.subscribed_topic_names, member.subscribed_topic_regex)
            if key not in topic_ids:
                topic_ids[key] = subscribed_topic_ids(core, member, self.group.resolved_regexes)
            specs[member_id] = MemberSpec(
                topic_ids=topic_ids[key],
                target=dict(old.get(member_id, {})),
                instance_id=member.instance_id,
            )
        wanted = frozenset().union(*topic_ids.values())
        counts = {topic_id: len(core.context.image.topics_by_id[topic_id].partitions) for topic_id in wanted}
        name = self._assignor_name()
        started_us = core.context.clock.monotonic_us()
        is_homogeneous = self._is_homogeneous
        if is_homogeneous is None:
            is_homogeneous = self.group.is_homogeneous
        targets = core.assigner.assign(self.group.group_id, name, specs, is_homogeneous, counts, keep=True)
        if targets is None:
            return None
        _log.debug(
            "group %r: target assignment for epoch %d computed by %s in %d us",
            self.group.group_id,
            self.group_epoch,
            name,
            core.context.clock.monotonic_us() - started_us,
        )
        return targets

    def move_member(
        self,
        target_epoch: int,
        target: Partitions,
        *,
        subscription_changed: bool,
        owned: OwnedPartitions | None,
    ) -> None:
        """Move the member one step towards its target assignment; start or cancel its rebalance timeout.

        Raises:
            ApiError: FENCED_MEMBER_EPOCH, see `reconcile`.
        """
        member = self.member
        if not subscription_changed and member.is_reconciled_to(target_epoch):
            return
        group = self.group
        goal = Goal(
            target_epoch=target_epoch,
            target=target,
            topic_ids=subscribed_topic_ids(self._core, member, group.resolved_regexes),
            subscription_changed=subscription_changed,
            partition_epoch=group.partition_epoch,
        )
        moved = reconcile(member, goal, owned)
        if moved == member:
            return
        self.member = moved
        self.records.append(records.current_assignment_record(group.group_id, moved))
        if moved.uses_classic_protocol:
            return
        if moved.state is MemberState.UNREVOKED_PARTITIONS:
            self._core.start_rebalance_timeout(group.group_id, moved)
        else:
            self._core.end_rebalance(group.group_id, moved.member_id)


def size_of(partitions: Partitions) -> int:
    """Return the size of an assignment, as SHARED_BATCH_TARGETS_SIZE_MAX counts it."""
    return 4 * len(partitions) + sum(map(len, partitions.values())) // 4


def subscribed_topic_ids(
    core: ConsumerGroupCore, member: ConsumerGroupMember, resolved: Mapping[str, ResolvedRegex]
) -> frozenset[bytes]:
    """Return the ids of the existing topics that a member names or that its resolved regex matched."""
    names = member.subscribed_topic_names
    found = resolved.get(member.subscribed_topic_regex)
    return core.topics.topic_ids(names if found is None else names | found.topics)
