"""The state of one KIP-848 group: members, target assignments and derived indexes.

Only replay changes persistent state. It also maintains the subscription counts and partition owners, from
which operations compute the next state; see `consumer/update.py`.

The indexes cost a little per record, but make the cost of an unchanged heartbeat independent of group size.
That matters when 10,000 members heartbeat every few seconds.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.commits import check_commit
from barnabas.coordinator.consumer.epoch_group import NO_EPOCH, EpochGroup
from barnabas.coordinator.consumer.member import ConsumerGroupMember
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.consumer.subscriptions import Counts, Subscriptions
from barnabas.coordinator.model.group import GroupType, OffsetCommitCheck
from barnabas.coordinator.runtime.outcome import CoordinatorRecord

CONSUMER_PROTOCOL: Final = "consumer"

_NO_TARGET: Final[Partitions] = {}


class ConsumerGroup(EpochGroup[ConsumerGroupMember, Partitions]):
    """A group of the consumer protocol (KIP-848). Implements `Group`.

    Attributes:
        resolved_regexes: the topics that each subscription regex matched.
        has_partition_metadata_record: Kafka before 4.1 wrote one; it is deleted at the next change.
        checked_at_epoch: the group epoch when topic metadata was last checked; None forces a check. Not
            stored.
        resolved_topics_created: `ConsumerGroupCore.topics_created` at the last regex resolution; None forces
            one. Not stored.
    """

    __slots__ = (
        "_owners",
        "checked_at_epoch",
        "classic_member_count",
        "classic_protocols",
        "has_partition_metadata_record",
        "resolved_regexes",
        "resolved_topics_created",
        "subscriptions",
    )

    protocol = CONSUMER_PROTOCOL
    member_class = ConsumerGroupMember

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.subscriptions = Subscriptions()
        self.classic_member_count = 0
        self.classic_protocols = Counts()
        """How many members of the classic protocol support each of its protocols."""
        self.resolved_regexes: dict[str, ResolvedRegex] = {}
        self.has_partition_metadata_record = False
        self.checked_at_epoch: int | None = None
        self.resolved_topics_created: int | None = None
        self._owners: dict[bytes, dict[int, str]] = {}  # topic id -> partition -> member id

    # Queries

    @property
    def type(self) -> GroupType:
        return GroupType.CONSUMER

    @property
    def is_homogeneous(self) -> bool:
        return self.subscriptions.are_homogeneous(len(self.members))

    def target(self, member_id: str) -> Partitions:
        return self.targets.get(member_id, _NO_TARGET)

    def target_for(self, member_id: str, instance_id: str | None) -> Partitions:
        """Return a member's target assignment, looked up through `instance_id` if it is static."""
        if instance_id is None:
            return self.target(member_id)
        return self.target(self.static_members.get(instance_id, ""))

    def partition_epoch(self, topic_id: bytes, partition: int) -> int:
        """Return the epoch of the member that owns or is revoking a partition; -1 if there is none."""
        owner = self._owners.get(topic_id, {}).get(partition)
        return NO_EPOCH if owner is None else self.members[owner].member_epoch

    def other_owners(self, member: ConsumerGroupMember) -> list[ConsumerGroupMember]:
        member_ids: set[str | None] = set()
        for topic_id, partitions in _owned(member):
            member_ids.update(map(self._owners.get(topic_id, {}).get, partitions))
        return [
            self.members[owner] for owner in member_ids if owner is not None and owner != member.member_id
        ]

    def waits_for_others(self, member: ConsumerGroupMember) -> bool:
        """Whether another member still owns a partition of this member's target assignment."""
        return any(
            partition not in member.assigned.get(topic_id, ())
            and self.partition_epoch(topic_id, partition) != NO_EPOCH
            for topic_id, partitions in self.target(member.member_id).items()
            for partition in partitions
        )

    # The `Group` interface

    def check_offset_commit(
        self,
        member_id: str,
        group_instance_id: str | None,
        generation_id_or_member_epoch: int,
        *,
        is_transactional: bool,
        api_version: int,
    ) -> OffsetCommitCheck | None:
        return check_commit(
            self.members,
            self.group_id,
            member_id,
            group_instance_id,
            generation_id_or_member_epoch,
            is_transactional=is_transactional,
            api_version=api_version,
        )

    def is_subscribed_to(self, topic: str) -> bool:
        return topic in self.subscriptions.topics

    def tombstones(self) -> list[CoordinatorRecord]:
        return self.tombstones_for(self.members)

    def tombstones_for(self, member_ids: Collection[str]) -> list[CoordinatorRecord]:
        """Return the tombstones that delete the group, assuming that it has these members."""
        group_id = self.group_id
        return [
            *(records.current_assignment_tombstone(group_id, member_id) for member_id in member_ids),
            *(records.target_tombstone(group_id, member_id) for member_id in member_ids),
            records.target_epoch_tombstone(group_id),
            *(records.member_tombstone(group_id, member_id) for member_id in member_ids),
            *(records.regex_tombstone(group_id, regex) for regex in self.resolved_regexes),
            records.partition_metadata_tombstone(group_id),
            records.group_epoch_tombstone(group_id),
        ]

    # Mutators, called by replay

    def set_regex(self, regex: str, resolved: ResolvedRegex | None) -> None:
        """Store the topics that a regex resolved to, or remove the regex if `resolved` is None."""
        before = self.resolved_regexes.pop(regex, None)
        if resolved is not None:
            self.resolved_regexes[regex] = resolved
        self.subscriptions.count_regex_topics(
            frozenset() if before is None else before.topics,
            frozenset() if resolved is None else resolved.topics,
        )

    def drop_stale_targets(self) -> None:
        """Drop each target that shares a partition with a later one, since the assignors assume that none do.

        Call this after the last record of a load: targets also overlap in the middle of a batch.
        """
        taken: dict[bytes, set[int]] = {}
        for member_id, target in reversed(list(self.targets.items())):
            if any(not numbers.isdisjoint(taken.get(topic_id, ())) for topic_id, numbers in target.items()):
                self.remove_target(member_id)
                continue
            for topic_id, numbers in target.items():
                taken.setdefault(topic_id, set()).update(numbers)

    def _update_counts(self, before: ConsumerGroupMember | None, after: ConsumerGroupMember | None) -> None:
        self.subscriptions.count_member(before, after)
        old_classic = None if before is None else before.classic
        new_classic = None if after is None else after.classic
        if old_classic is not new_classic:
            for classic, step in ((old_classic, -1), (new_classic, 1)):
                if classic is not None:
                    self.classic_member_count += step
                    for name in {protocol.name for protocol in classic.protocols}:
                        self.classic_protocols.add(name, step)
        if before is not None:
            self._release_partitions(before)
        if after is not None:
            self._claim_partitions(after)

    def _release_partitions(self, member: ConsumerGroupMember) -> None:
        for topic_id, partitions in _owned(member):
            owners = self._owners.get(topic_id, {})
            for partition in partitions:
                if owners.get(partition) == member.member_id:
                    del owners[partition]
            if not owners:
                self._owners.pop(topic_id, None)

    def _claim_partitions(self, member: ConsumerGroupMember) -> None:
        for topic_id, partitions in _owned(member):
            owners = self._owners.setdefault(topic_id, {})
            for partition in partitions:
                if partition in owners and self.partition_epoch(topic_id, partition) >= member.member_epoch:
                    raise ValueError(
                        f"group {self.group_id}: partition {partition} cannot be held at epoch "
                        f"{member.member_epoch}, it is still held at epoch "
                        f"{self.partition_epoch(topic_id, partition)}"
                    )
                owners[partition] = member.member_id


def _owned(member: ConsumerGroupMember) -> list[tuple[bytes, Mapping[int, int]]]:
    """Return (topic id, partition -> epoch) of what a member has or is revoking. A topic can occur twice."""
    return [*member.assigned.items(), *member.pending_revocation.items()]
