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
from barnabas.timing.steps import Steps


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
    members: Iterable[StreamsGroupMember], topology: Topology, image: MetadataImage
) -> list[m.StreamsGroupHeartbeatResponseEndpointToPartitions]:
    """Return the input partitions of each member that has an endpoint. Deleted topics are left out."""
    inputs = {
        name: {topic: len(image.topics[topic].partitions) for topic in part.inputs if topic in image.topics}
        for name, part in topology.subtopologies.items()
    }

    def partitions(tasks: Iterable[Task]) -> list[m.StreamsGroupHeartbeatResponseTopicPartition]:
        return [
            m.StreamsGroupHeartbeatResponseTopicPartition(topic=topic, partitions=existing)
            for name, numbers in by_subtopology(tasks).items()
            for topic, count in inputs.get(name, {}).items()
            if (existing := numbers[: bisect_left(numbers, count)])
        ]

    return [
        m.StreamsGroupHeartbeatResponseEndpointToPartitions(
            user_endpoint=m.StreamsGroupHeartbeatResponseEndpoint(host=endpoint[0], port=endpoint[1]),
            active_partitions=partitions(member.assigned.active),
            standby_partitions=partitions(member.assigned.standby | member.assigned.warmup),
        )
        for member in members
        if (endpoint := member.endpoint) is not None
    ]
