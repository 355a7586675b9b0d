"""The records of a streams group, as Apache Kafka 4.4 writes them, and their replay."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from barnabas.coordinator.consumer import replay
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.streams.group import GroupMetadata, StreamsGroup
from barnabas.coordinator.streams.member import (
    STATE_CODES,
    StreamsGroupMember,
    Task,
    Tasks,
    tags_of,
    task_list,
)
from barnabas.coordinator.streams.topology import InternalTopic, Topology
from barnabas.protocol import messages as m


def group_epoch_record(
    group_id: str, epoch: int, metadata_hash: int, metadata: GroupMetadata
) -> CoordinatorRecord:
    stored, failed = metadata.description_epochs
    value = m.StreamsGroupMetadataValue(
        epoch=epoch,
        metadata_hash=metadata_hash,
        validated_topology_epoch=metadata.validated_topology_epoch,
        last_assignment_configs=[
            m.StreamsGroupMetadataValueLastAssignmentConfig(key=key, value=text)
            for key, text in metadata.assignment_configs
        ],
        stored_description_topology_epoch=stored,
        failed_description_topology_epoch=failed,
    )
    return CoordinatorRecord(m.StreamsGroupMetadataKey(group_id=group_id), value)


def member_record(group_id: str, member: StreamsGroupMember) -> CoordinatorRecord:
    value = m.StreamsGroupMemberMetadataValue(
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        topology_epoch=member.topology_epoch,
        process_id=member.process_id,
        client_tags=[
            m.StreamsGroupMemberMetadataValueKeyValue(key=key, value=text) for key, text in member.client_tags
        ],
    )
    if member.endpoint is not None:
        host, port = member.endpoint
        value.user_endpoint = m.StreamsGroupMemberMetadataValueEndpoint(host=host, port=port)
    key = m.StreamsGroupMemberMetadataKey(group_id=group_id, member_id=member.member_id)
    return CoordinatorRecord(key, value)


def target_epoch_record(group_id: str, epoch: int, assigned_at_ms: int) -> CoordinatorRecord:
    """`assigned_at_ms` is wall time; 0 lets the next target be computed at once."""
    return CoordinatorRecord(
        m.StreamsGroupTargetAssignmentMetadataKey(group_id=group_id),
        m.StreamsGroupTargetAssignmentMetadataValue(
            assignment_epoch=epoch, assignment_timestamp=assigned_at_ms
        ),
    )


def target_record(group_id: str, member_id: str, target: Tasks) -> CoordinatorRecord:
    fields = target.fields(m.StreamsGroupTargetAssignmentMemberValueTaskIds)
    return CoordinatorRecord(
        m.StreamsGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id),
        m.StreamsGroupTargetAssignmentMemberValue(**fields),
    )


def current_assignment_record(group_id: str, member: StreamsGroupMember) -> CoordinatorRecord:
    task_ids = m.StreamsGroupCurrentMemberAssignmentValueTaskIds

    def with_epochs(tasks: frozenset[Task]) -> list[Any]:
        entries = task_list(task_ids, tasks)
        for one in entries:
            one.assignment_epochs = [member.epochs[one.subtopology_id, number] for number in one.partitions]
        return entries

    assigned, pending = member.assigned, member.pending_revocation
    return CoordinatorRecord(
        m.StreamsGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member.member_id),
        m.StreamsGroupCurrentMemberAssignmentValue(
            member_epoch=member.member_epoch,
            previous_member_epoch=member.previous_member_epoch,
            state=STATE_CODES[member.state],
            active_tasks=with_epochs(assigned.active),
            standby_tasks=task_list(task_ids, assigned.standby),
            warmup_tasks=task_list(task_ids, assigned.warmup),
            active_tasks_pending_revocation=with_epochs(pending.active),
            standby_tasks_pending_revocation=task_list(task_ids, pending.standby),
            warmup_tasks_pending_revocation=task_list(task_ids, pending.warmup),
        ),
    )


def topology_record(group_id: str, topology: Topology) -> CoordinatorRecord:
    def topics(some: Iterable[InternalTopic]) -> list[Any]:
        classes = m.StreamsGroupTopologyValueTopicInfo, m.StreamsGroupTopologyValueTopicConfig
        return [topic.message(*classes) for topic in some]

    subtopologies = [
        m.StreamsGroupTopologyValueSubtopology(
            subtopology_id=part.subtopology_id,
            source_topics=list(part.sources),
            state_changelog_topics=topics(part.changelogs),
            repartition_sink_topics=list(part.repartition_sinks),
            repartition_source_topics=topics(part.repartition_sources),
            copartition_groups=[
                m.StreamsGroupTopologyValueCopartitionGroup(
                    source_topics=list(group.sources),
                    source_topic_regex=list(group.regexes),
                    repartition_source_topics=list(group.repartition_sources),
                )
                for group in part.copartition_groups
            ],
        )
        for part in topology.subtopologies.values()
    ]
    return CoordinatorRecord(
        m.StreamsGroupTopologyKey(group_id=group_id),
        m.StreamsGroupTopologyValue(epoch=topology.epoch, subtopologies=subtopologies),
    )


def member_tombstones(group_id: str, member_id: str) -> list[CoordinatorRecord]:
    """Return the tombstones that remove a member, in the order that Apache Kafka's replay requires."""
    keys = (
        m.StreamsGroupCurrentMemberAssignmentKey,
        m.StreamsGroupTargetAssignmentMemberKey,
        m.StreamsGroupMemberMetadataKey,
    )
    return [CoordinatorRecord(key(group_id=group_id, member_id=member_id), None) for key in keys]


def _replay_group_epoch(group: StreamsGroup, _: Any, value: m.StreamsGroupMetadataValue) -> None:
    group.set_group_epoch(value.epoch, value.metadata_hash)
    group.metadata = GroupMetadata(
        value.validated_topology_epoch,
        tags_of(value.last_assignment_configs or ()),
        (value.stored_description_topology_epoch, value.failed_description_topology_epoch),
    )


def _replay_target(group: StreamsGroup, key: Any, value: Any) -> None:
    if value is None:
        group.remove_target(key.member_id)
    else:
        group.set_target(key.member_id, Tasks.of(value))


def _replay_topology(group: StreamsGroup, _: Any, value: Any) -> None:
    group.topology = None if value is None else Topology.of(value)
    group.layout = None


REPLAYS: Final[replay.Replays] = {
    17: _replay_group_epoch,
    19: replay.replay_member,
    20: replay.replay_target_epoch,
    21: _replay_target,
    22: replay.replay_current_assignment,
    23: _replay_topology,
}
