"""Describes streams groups: for StreamsGroupDescribe, and to members that serve interactive queries."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping
from typing import Any

from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.coordinator.streams.group import NO_OFFSETS, StreamsGroup, TaskOffsets
from barnabas.coordinator.streams.member import NO_TASKS, StreamsGroupMember, Task, Tasks, by_subtopology
from barnabas.coordinator.streams.topology import InternalTopic, Topology
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.protocol.varint import encode_uvarint
from barnabas.timing.steps import Steps

_CACHED_BYTES_MAX = 256
"""Per task. It keeps the cached endpoints in proportion to the records, by which memory is limited."""

_FIRST_ENDPOINT_AT = len(m.StreamsGroupHeartbeatResponse(partitions_by_user_endpoint=[]).encode(0)) - 1


def describe_in_steps(
    group: StreamsGroup, config: StreamsGroupConfig
) -> Steps[m.StreamsGroupDescribeResponseDescribedGroup]:
    """Return a generator that describes a snapshot of the group, yielding after each member."""
    described = m.StreamsGroupDescribeResponseDescribedGroup(
        group_id=group.group_id,
        group_state=group.state_name,
        group_epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name=config.assignor_name,
    )
    topology, layout = group.topology, group.layout
    members = [
        (member, group.targets.get(name, NO_TASKS), group.task_offsets.get(name, NO_OFFSETS))
        for name, member in group.members.items()
    ]

    def fill() -> Steps[m.StreamsGroupDescribeResponseDescribedGroup]:
        if topology is not None:
            is_ready = layout is not None and layout.problem is None
            described.topology = _topology(topology, layout.partitions if layout and is_ready else {})
        for member in members:
            described.members.append(_member(*member))
            yield None
        return described

    return fill()


def _topology(topology: Topology, partitions: Mapping[str, int]) -> m.StreamsGroupDescribeResponseTopology:
    def topics(some: Iterable[InternalTopic]) -> list[Any]:
        classes = m.StreamsGroupDescribeResponseTopicInfo, m.StreamsGroupDescribeResponseKeyValue
        return [
            topic._replace(partitions=partitions.get(topic.name, topic.partitions)).message(*classes)
            for topic in sorted(some)
        ]

    return m.StreamsGroupDescribeResponseTopology(
        epoch=topology.epoch,
        subtopologies=[
            m.StreamsGroupDescribeResponseSubtopology(
                subtopology_id=name,
                source_topics=sorted(part.sources),
                repartition_sink_topics=sorted(part.repartition_sinks),
                state_changelog_topics=topics(part.changelogs),
                repartition_source_topics=topics(part.repartition_sources),
            )
            for name, part in sorted(topology.subtopologies.items())
        ],
    )


def _member(
    member: StreamsGroupMember, target: Tasks, offsets: TaskOffsets
) -> m.StreamsGroupDescribeResponseMember:
    def assignment(tasks: Tasks) -> m.StreamsGroupDescribeResponseAssignment:
        return m.StreamsGroupDescribeResponseAssignment(**tasks.fields(m.StreamsGroupDescribeResponseTaskIds))

    def listed(by_task: Mapping[Task, int]) -> list[m.StreamsGroupDescribeResponseTaskOffset]:
        return [
            m.StreamsGroupDescribeResponseTaskOffset(subtopology_id=name, partition=number, offset=offset)
            for (name, number), offset in sorted(by_task.items())
        ]

    described = m.StreamsGroupDescribeResponseMember(
        member_id=member.member_id,
        member_epoch=member.member_epoch,
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        topology_epoch=member.topology_epoch,
        process_id=member.process_id,
        client_tags=[m.StreamsGroupDescribeResponseKeyValue(key=k, value=v) for k, v in member.client_tags],
        task_offsets=listed(offsets.offsets),
        task_end_offsets=listed(offsets.end_offsets),
        assignment=assignment(member.assigned),
        target_assignment=assignment(target),
    )
    if member.endpoint is not None:
        host, port = member.endpoint
        described.user_endpoint = m.StreamsGroupDescribeResponseEndpoint(host=host, port=port)
    return described


def partitions_by_endpoint(
    group: StreamsGroup, updated: StreamsGroupMember, topology: Topology, image: MetadataImage
) -> list[bytes]:
    """Return the input partitions of each member that has an endpoint, once `updated` is written.

    Deleted topics are left out. The entries are encoded, for `with_endpoints`: in a rebalance nearly every
    heartbeat gets all of them, while only one has changed.
    """

    def partitions(tasks: Iterable[Task]) -> list[m.StreamsGroupHeartbeatResponseTopicPartition]:
        return [
            m.StreamsGroupHeartbeatResponseTopicPartition(topic=name, partitions=existing)
            for part, numbers in by_subtopology(tasks).items()
            if part in topology.subtopologies
            for name in dict.fromkeys(topology.subtopologies[part].inputs)
            if (topic := image.topics.get(name)) is not None
            and (existing := numbers[: bisect_left(numbers, len(topic.partitions))])
        ]

    listed = []
    for member_id, member in group.members_with(updated).items():
        if member.endpoint is None:
            continue
        is_written = member is group.members.get(member_id)
        entry = group.endpoints.get(member_id) if is_written else None
        if entry is None:
            (host, port), tasks = member.endpoint, member.assigned
            found = m.StreamsGroupHeartbeatResponseEndpointToPartitions(
                user_endpoint=m.StreamsGroupHeartbeatResponseEndpoint(host=host, port=port),
                active_partitions=partitions(tasks.active),
                standby_partitions=partitions(tasks.standby | tasks.warmup),
            )
            alone = m.StreamsGroupHeartbeatResponse(partitions_by_user_endpoint=[found]).encode(0)
            entry = alone[_FIRST_ENDPOINT_AT:-1]
            if is_written and len(entry) <= _CACHED_BYTES_MAX * (4 + sum(map(len, tasks))):
                group.endpoints[member_id] = entry
        listed.append(entry)
    return listed


def with_endpoints(response: m.StreamsGroupHeartbeatResponse, entries: list[bytes], version: int) -> bytes:
    """Encode a response with encoded endpoints. They are its last field, before an empty list of tags."""
    head = response.encode(version)[:-2]
    return b"".join((head, encode_uvarint(len(entries) + 1), *entries, b"\0"))
