"""Computes the effect of one member's change: group epoch, target assignment and reconciliation.

A heartbeat and a classic member's JoinGroup run the same four steps, each of which needs the still unwritten
result of the previous one. ConsumerGroupUpdate carries that state and collects the records, which are
appended as one batch. With thousands of topics, a heartbeat takes several runs (`runtime/pacing.py`), and new
targets are appended first.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from typing import TypeVar

from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.core import ConsumerGroupCore
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import ConsumerGroupMember, MemberState
from barnabas.coordinator.consumer.reconcile import Goal, OwnedPartitions, reconcile
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.consumer.subscriptions import Subscriptions
from barnabas.coordinator.consumer.topics import TOPIC_SIZE, may_lag
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.runtime.pacing import Pacer

_log = logging.getLogger(__name__)

T = TypeVar("T")


class ConsumerGroupUpdate:
    """Collects the records for one member's change: its metadata, the group epoch and assignments.

    Attributes:
        before: the member's current state; it has epoch 0 if it is new.
        member: its next state, updated by each step.
        group_epoch: after this update.
    """

    __slots__ = (
        "_core",
        "_has_moved",
        "_is_homogeneous",
        "_metadata_hash",
        "_now_ms",
        "_pacer",
        "before",
        "group",
        "group_epoch",
        "member",
        "records",
    )

    def __init__(  # noqa: PLR0917 - the place of each is plain
        self,
        core: ConsumerGroupCore,
        group: ConsumerGroup,
        before: ConsumerGroupMember,
        member: ConsumerGroupMember,
        made: list[CoordinatorRecord],
        now_ms: int,
        pacer: Pacer | None = None,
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
        self._metadata_hash = group.metadata_hash
        self._has_moved = False
        self._now_ms = now_ms
        self._pacer = pacer or Pacer()

    def _once(self, name: str, size: int, calculate: Callable[[], T], *inputs: object) -> T:
        """Calculate from the group, its topics, the member and `inputs`."""
        known = self.group if self.group.changes else None  # a new group is another object in each run
        state = known, self.group.changes, self._metadata_hash, self.member, inputs
        return self._pacer.once(name, size, state, calculate)

    @property
    def _topic_count(self) -> int:
        return max(self.group.subscriptions.topic_count, len(self.member.subscribed_topic_names))

    def note_member(self) -> bool:
        """Add a member record if its metadata changed; return whether its subscribed topic names changed."""
        if self.member is self.before or self.member == self.before:
            return False
        size = len(self.member.subscribed_topic_names)
        self.records.append(
            self._pacer.record("member record", size, records.member_record, self.group.group_id, self.member)
        )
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
        count, is_current = self._topic_count, True
        if may_lag(count):
            self._is_homogeneous = self._once(
                "alike", count // 4, lambda: self._are_alike(self._subscriptions())
            )
            if bump:
                metadata_hash, is_current = group.recheck(), False
            else:
                metadata_hash, bump, is_current = self._lagging_check()
        else:
            metadata_hash, self._is_homogeneous = self._once(
                "hash", TOPIC_SIZE * count, self._subscribed, self._core.topics.changes
            )
        self._metadata_hash = metadata_hash
        if bump or metadata_hash != group.metadata_hash:
            self.group_epoch += 1
            self.records.append(records.group_epoch_record(group.group_id, self.group_epoch, metadata_hash))
            _log.debug("group %r: epoch %d", group.group_id, self.group_epoch)
        group.checked_at_epoch = self.group_epoch if is_current else None
        if group.has_partition_metadata_record:
            self.records.append(records.partition_metadata_tombstone(group.group_id))

    def _lagging_check(self) -> tuple[int, bool, bool]:
        """Return the metadata hash, whether a target has a deleted topic, and whether both are still current.

        A topic can be assigned and deleted without ever being part of a stored hash.
        """
        group, existing = self.group, self._core.context.image.topics_by_id
        now = group, group.rechecks

        def check() -> tuple[object, int, bool]:
            targets = list(group.targets.values()) if group.assignment_epoch == group.group_epoch else []
            has_deleted = any(topic_id not in existing for target in targets for topic_id in target)
            return now, self._subscribed()[0], has_deleted

        size = TOPIC_SIZE * self._topic_count
        then, metadata_hash, has_deleted = self._pacer.once("lagging check", size, None, check)
        return metadata_hash, has_deleted, then == now

    def _subscribed(self) -> tuple[int, bool]:
        """Return the metadata hash after this update, and whether all members then subscribe alike."""
        after = self._subscriptions()
        return self._core.topics.metadata_hash(after.topics), self._are_alike(after)

    def _subscriptions(self) -> Subscriptions:
        """Return the group's subscriptions after this update."""
        group = self.group
        after = group.subscriptions.copy()
        after.count_member(self.before, self.member)
        old_regex = self.before.subscribed_topic_regex
        if old_regex and old_regex not in after.regexes and old_regex in group.resolved_regexes:
            after.count_regex_topics(group.resolved_regexes[old_regex].topics, ())
        return after

    def _are_alike(self, after: Subscriptions) -> bool:
        group = self.group
        is_new = self.member.member_id not in group.members and (
            self.member.instance_id is None or self.member.instance_id not in group.static_members
        )
        return after.are_homogeneous(len(group.members) + is_new)

    def find_target(self) -> tuple[int, Partitions]:
        """Return the assignment epoch and the member's target, running the assignor if they are stale.

        The assignor runs at most once per `group.consumer.assignment.interval.ms`, so that a burst of joins
        or leaves costs few assignments (KIP-1263). The old targets apply in between.
        """
        group = self.group
        member = self.member
        targets = self._assign() if group.assignment_epoch < self.group_epoch and self._may_assign() else None
        if targets is None:
            return group.assignment_epoch, group.target_for(member.member_id, member.instance_id)
        old, is_alone = self.group.targets_with(self.member), not self.records
        for member_id, target in targets.items():
            if target != old.get(member_id):
                inputs = group.group_id, member_id, target
                self.records.append(
                    self._pacer.record(("target", member_id), size_of(target), records.target_record, *inputs)
                )
        self.records.append(records.target_epoch_record(group.group_id, self.group_epoch, self._now_ms))
        if is_alone:
            self._pacer.write_first(self.records)
        return self.group_epoch, targets[member.member_id]

    def _may_assign(self) -> bool:
        if self._pacer.skips_assignment or self._core.assigner.is_running(self.group.group_id):
            self._pacer.skips_assignment = True
            return False
        interval_ms = self._core.config(self.group.group_id).group_consumer_assignment_interval_ms
        return not self.group.was_assigned_within(interval_ms, self._now_ms)

    def _assignor_input(self) -> tuple[dict[str, MemberSpec], dict[bytes, int]]:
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
                target=old.get(member_id, {}),
                instance_id=member.instance_id,
            )
        wanted = frozenset().union(*topic_ids.values())
        by_id = core.context.image.topics_by_id
        return specs, {topic_id: len(by_id[topic_id].partitions) for topic_id in wanted}

    def _assign(self) -> dict[str, Partitions] | None:
        core = self._core
        named = sum([len(member.subscribed_topic_names) for member in self.group.members.values()])
        size = 2 * self._topic_count + named // 8
        if may_lag(self._topic_count) and self._pacer.would_stall(size):
            self._pacer.skips_assignment = True
            return None
        specs, counts = self._once("assignor", size, self._assignor_input)
        name = self._assignor_name()
        started_us = core.context.clock.monotonic_us()
        is_homogeneous = self._is_homogeneous
        if is_homogeneous is None:
            is_homogeneous = self.group.is_homogeneous
        targets = core.assigner.assign(self.group.group_id, name, specs, is_homogeneous, counts, keep=True)
        if targets is None:
            self._pacer.skips_assignment = True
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
        """Move the member one step towards its target assignment; start or cancel its rebalance timeout."""
        self.plan_move(target_epoch, target, subscription_changed=subscription_changed, owned=owned)
        self.finish()

    def plan_move(
        self,
        target_epoch: int,
        target: Partitions,
        *,
        subscription_changed: bool,
        owned: OwnedPartitions | None,
    ) -> None:
        """Add the record of the member's next step. Raises FENCED_MEMBER_EPOCH, see `reconcile`."""
        group, member = self.group, self.member
        if not subscription_changed and member.is_reconciled_to(target_epoch):
            return

        def move() -> ConsumerGroupMember | None:
            goal = Goal(
                target_epoch=target_epoch,
                target=target,
                topic_ids=subscribed_topic_ids(self._core, member, group.resolved_regexes),
                subscription_changed=subscription_changed,
                partition_epoch=group.partition_epoch,
            )
            moved = reconcile(member, goal, owned)
            return None if moved == member else moved

        size = len(member.subscribed_topic_names) + len(group.subscriptions.by_regex)
        size += size_of(member.assigned) + size_of(target)
        moved = self._once("reconcile", size, move, target_epoch, target)
        if moved is not None:
            self.member = moved
            size = size_of(moved.assigned) + size_of(moved.pending_revocation)
            self.records.append(
                self._pacer.record(
                    "assignment", size, records.current_assignment_record, group.group_id, moved
                )
            )
        self._has_moved = moved is not None

    def finish(self) -> None:
        """Start or cancel the rebalance timeout of a member that moves. The run is then the last."""
        self._pacer.finish()
        group, moved = self.group, self.member
        if not self._has_moved or moved.uses_classic_protocol:
            return
        if moved.state is MemberState.UNREVOKED_PARTITIONS:
            self._core.start_rebalance_timeout(group.group_id, moved)
        else:
            self._core.end_rebalance(group.group_id, moved.member_id)


def size_of(partitions: Mapping[bytes, Collection[int]]) -> int:
    """Return the work of going through an assignment, for a `Pacer`."""
    return TOPIC_SIZE * len(partitions) + sum(map(len, partitions.values())) // 4


def subscribed_topic_ids(
    core: ConsumerGroupCore, member: ConsumerGroupMember, resolved: Mapping[str, ResolvedRegex]
) -> frozenset[bytes]:
    """Return the ids of the existing topics that a member names or that its resolved regex matched."""
    names = member.subscribed_topic_names
    found = resolved.get(member.subscribed_topic_regex)
    return core.topics.topic_ids(names if found is None else names | found.topics)
