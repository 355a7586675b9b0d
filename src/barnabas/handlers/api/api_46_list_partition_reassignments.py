"""ListPartitionReassignments (key 46), v0.

Lists the ongoing partition reassignments (KIP-455).

Behaviour
- Null topics mean all. Partitions that are not being moved, unknown ones too, are left out.
"""

from __future__ import annotations

from collections.abc import Iterator

from barnabas.base.errors import ApiError
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import PartitionImage
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.ListPartitionReassignmentsRequest
) -> messages.ListPartitionReassignmentsResponse:
    topics: dict[str, messages.ListPartitionReassignmentsResponseOngoingTopicReassignment] = {}
    for name, partition in _requested(context, request):
        if not (partition.adding_replicas or partition.removing_replicas):
            continue
        topic = topics.get(name)
        if topic is None:
            topic = messages.ListPartitionReassignmentsResponseOngoingTopicReassignment(name=name)
            topics[name] = topic
        topic.partitions.append(
            messages.ListPartitionReassignmentsResponseOngoingPartitionReassignment(
                partition_index=partition.partition,
                replicas=list(partition.replicas),
                adding_replicas=list(partition.adding_replicas),
                removing_replicas=list(partition.removing_replicas),
            )
        )
    return messages.ListPartitionReassignmentsResponse(error_message=None, topics=list(topics.values()))


def error_response(
    request: messages.ListPartitionReassignmentsRequest, error: ApiError, version: int
) -> messages.ListPartitionReassignmentsResponse:
    partition = messages.ListPartitionReassignmentsResponseOngoingPartitionReassignment
    topics = [
        messages.ListPartitionReassignmentsResponseOngoingTopicReassignment(
            name=topic.name,
            partitions=[partition(partition_index=index) for index in topic.partition_indexes],
        )
        for topic in request.topics or ()
    ]
    return messages.ListPartitionReassignmentsResponse(
        error_code=error.code, error_message=error.message, topics=topics
    )


def _requested(
    context: NodeContext, request: messages.ListPartitionReassignmentsRequest
) -> Iterator[tuple[str, PartitionImage]]:
    image = context.services.image
    if request.topics is None:
        for topic in image.topics.values():
            for partition in topic.partitions.values():
                yield topic.name, partition
        return
    for requested in request.topics:
        for number in requested.partition_indexes:
            found = image.partition(requested.name, number)
            if found is not None:
                yield requested.name, found
