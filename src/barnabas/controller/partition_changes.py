"""Plans a partition change: completes a reassignment, updates the ELR (KIP-966), then elects a leader."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from barnabas.config.definitions import MIN_INSYNC_REPLICAS, BrokerConfigs, topic_value
from barnabas.controller.config_changes import ELR_FEATURE
from barnabas.controller.directory_changes import directory_of
from barnabas.controller.placement import candidate, is_active
from barnabas.metadata.image import NO_LEADER, ConfigResourceType, MetadataImage, PartitionImage, TopicImage
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import partition_record_version
from barnabas.protocol import messages

RECOVERED: Final = 0
RECOVERING: Final = 1

_LISTS: Final = (
    "isr", "replicas", "removing_replicas", "adding_replicas", "eligible_leader_replicas", "last_known_elr",
)  # fmt: skip


class Election(IntEnum):
    """Which replicas an election may choose. The first two have the codes of ElectLeaders."""

    PREFERRED = 0
    UNCLEAN = 1
    AS_CONFIGURED = 2
    CLEAN = 3


def without(replicas: Iterable[int], removed: Collection[int]) -> tuple[int, ...]:
    return tuple(replica for replica in replicas if replica not in removed)


def all_partitions(image: MetadataImage) -> Iterator[tuple[TopicImage, PartitionImage]]:
    return ((topic, one) for topic in image.topics.values() for one in topic.partitions.values())


@dataclass(frozen=True, slots=True)
class PartitionRules:
    """Plans partition changes against an image.

    Attributes:
        defaults: the broker configs that topics inherit.
        joining, leaving: a broker that the same commit makes active or inactive.
        lost_data: `leaving` may have lost records, as after a crash, so it cannot stay in an ELR.
    """

    image: MetadataImage
    defaults: BrokerConfigs | None = None
    joining: int | None = None
    leaving: int | None = None
    lost_data: bool = False

    def plan(
        self, topic: TopicImage, wanted: PartitionImage, election: Election = Election.AS_CONFIGURED
    ) -> list[VersionedRecord]:
        """Return [the record that changes a partition to `wanted`], or [] if nothing changes.

        The record also updates the ELR and the leader, and completes a reassignment that is ready.
        """
        before = topic.partitions[wanted.partition]
        after = _complete_reassignment(wanted)
        has_elr = bool(self.image.features.get(ELR_FEATURE))
        if has_elr:
            after = replace(after, eligible_leader_replicas=self._elr(topic, before, after))
        after = self._elect(topic, before, after, election)
        if after.leader != NO_LEADER:
            after = replace(after, last_known_elr=())
        elif not has_elr:  # the last member stays in the ISR, or nobody could lead again
            after = replace(after, isr=after.isr or before.isr)
        elif before.leader != NO_LEADER:
            after = replace(after, last_known_elr=(before.leader,))
        return [] if after == before else [self._record(topic, before, after)]

    def allows_unclean(self, topic: TopicImage) -> bool:
        return bool(self._config(topic, "unclean.leader.election.enable"))

    def _config(self, topic: TopicImage, name: str) -> int:
        defaults = self.defaults or BrokerConfigs(broker={}, cluster={}, static={})
        value = topic_value(name, self.image.config(ConfigResourceType.TOPIC, topic.name), defaults)[0]
        assert isinstance(value, int)
        return value

    def _elr(self, topic: TopicImage, before: PartitionImage, after: PartitionImage) -> tuple[int, ...]:
        """Return a partition's eligible leader replicas (ELR) after a change; empty at or above min ISR.

        Below min ISR the high watermark cannot advance, so a replica that leaves has all committed records.
        """
        if len(after.isr) >= min(self._config(topic, MIN_INSYNC_REPLICAS), len(after.replicas)):
            return ()
        complete = {*before.eligible_leader_replicas, *before.isr}.intersection(after.replicas)
        return tuple(
            one for one in sorted(complete - set(after.isr)) if not (self.lost_data and one == self.leaving)
        )

    def _can_lead(self, partition: PartitionImage, node_id: int) -> bool:
        broker = self.image.brokers.get(node_id)
        if broker is None or node_id == self.leaving or not (node_id == self.joining or is_active(broker)):
            return False
        is_online = not broker.log_dirs or directory_of(partition, node_id) in (None, *broker.log_dirs)
        return is_online or node_id == partition.leader

    def _elect(
        self, topic: TopicImage, before: PartitionImage, after: PartitionImage, election: Election
    ) -> PartitionImage:
        able = [replica for replica in after.replicas if self._can_lead(before, replica)]
        complete = after.isr or after.eligible_leader_replicas
        preferred = after.replicas[:1] if election is Election.PREFERRED else ()
        for leader in (*preferred, before.leader, *able):
            if leader in able and leader in complete:
                elr = without(after.eligible_leader_replicas, [leader])
                return replace(after, leader=leader, isr=after.isr or (leader,), eligible_leader_replicas=elr)
        # When no replica is known to be complete, the last leader is the one that lost the least.
        unclean = [] if complete else [replica for replica in before.last_known_elr if replica in able]
        if election is Election.UNCLEAN or (
            election is Election.AS_CONFIGURED and self.allows_unclean(topic)
        ):
            unclean += able
        if not unclean:
            return replace(after, leader=NO_LEADER)
        leader = unclean[0]
        return replace(
            after, leader=leader, isr=(leader,), eligible_leader_replicas=(), leader_recovery_state=RECOVERING
        )

    def _record(self, topic: TopicImage, before: PartitionImage, after: PartitionImage) -> VersionedRecord:
        version = partition_record_version(self.image.metadata_version)
        change = messages.PartitionChangeRecord(partition_id=before.partition, topic_id=topic.topic_id)
        for name in _LISTS:
            if getattr(before, name) != getattr(after, name):
                setattr(change, name, list(getattr(after, name)))
        # Naming the same leader bumps its epoch, which fences a removed replica.
        if after.leader != before.leader or without(before.replicas, after.replicas):
            change.leader = after.leader
        if after.leader_recovery_state != before.leader_recovery_state:
            change.leader_recovery_state = after.leader_recovery_state
        if version >= 1 and (after.replicas, after.directories) != (before.replicas, before.directories):
            known = dict(zip(before.replicas, after.directories, strict=True))
            change.directories = [
                known.get(one) or candidate(self.image.brokers[one]).directory for one in after.replicas
            ]
        return VersionedRecord(change, version)


def _complete_reassignment(partition: PartitionImage) -> PartitionImage:
    adding, removing = partition.adding_replicas, partition.removing_replicas
    replicas, isr = without(partition.replicas, removing), without(partition.isr, removing)
    shrinks_too_early = len(adding) < len(removing) and len(isr) < len(replicas)
    if not (adding or removing) or not isr or without(adding, isr) or shrinks_too_early:
        return partition
    return replace(partition, replicas=replicas, isr=isr, adding_replicas=(), removing_replicas=())
