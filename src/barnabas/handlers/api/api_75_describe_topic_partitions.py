"""DescribeTopicPartitions (key 75), v0.

Describes topics page by page, with eligible leader replicas (KIP-966).

Behaviour
- Topics are sorted by name. An empty list means all topics.
- A page holds at most `max.request.partition.size.limit` partitions, or the client's limit if that is lower,
  but at least one. The cursor is where the next request starts.
- A cursor with an unrequested topic or a negative partition fails the whole request.
- Authorized operations are always included.
- A standalone broker reports no leader for a partition that it has yet to open; see new_partitions.
"""

from __future__ import annotations

from collections.abc import Collection

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api.new_partitions import unopened
from barnabas.handlers.brokers import known_brokers
from barnabas.handlers.request import RequestContext
from barnabas.handlers.topics import (
    OPERATIONS_NOT_ASKED,
    is_internal,
    topic_operations,
)
from barnabas.metadata.image import NO_LEADER, PartitionImage
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps

_Topic = messages.DescribeTopicPartitionsResponseDescribeTopicPartitionsResponseTopic
_Partition = messages.DescribeTopicPartitionsResponseDescribeTopicPartitionsResponsePartition


def handle(context: RequestContext, request: messages.DescribeTopicPartitionsRequest) -> None:
    context.run(request, _respond(context, request))


def _respond(context: RequestContext, request: messages.DescribeTopicPartitionsRequest) -> Steps[None]:
    names, first_partition = _names(context, request)
    limit = context.services.settings.max_request_partition_size_limit
    remaining = max(1, min(limit, request.response_partition_limit))
    response = messages.DescribeTopicPartitionsResponse()
    for name in names:
        yield None
        if not context.allows(Operation.DESCRIBE, Resource.TOPIC, name, quiet=not request.topics):
            if request.topics:
                response.topics.append(_Topic(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, name=name))
            first_partition = 0
            continue
        if remaining <= 0:
            response.next_cursor = _cursor(name, 0)
            break
        topic, next_partition = _describe(context, name, first_partition, remaining)
        response.topics.append(topic)
        if next_partition is not None:
            response.next_cursor = _cursor(name, next_partition)
            break
        remaining -= len(topic.partitions)
        first_partition = 0
    yield from context.respond_large(response, len(response.topics))


def error_response(
    request: messages.DescribeTopicPartitionsRequest, error: ApiError, version: int
) -> messages.DescribeTopicPartitionsResponse:
    return messages.DescribeTopicPartitionsResponse(
        topics=[
            _Topic(error_code=error.code, name=topic.name, topic_authorized_operations=OPERATIONS_NOT_ASKED)
            for topic in request.topics
        ]
    )


def _names(
    context: RequestContext, request: messages.DescribeTopicPartitionsRequest
) -> tuple[list[str], int]:
    """Return the sorted topic names from the cursor on, and the first partition to describe."""
    topics = context.services.image.topics
    names = sorted({topic.name for topic in request.topics} or topics)
    cursor = request.cursor
    if cursor is None:
        return names, 0
    if cursor.partition_index < 0:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"the cursor names partition {cursor.partition_index}")
    if request.topics and cursor.topic_name not in names:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"the cursor names topic {cursor.topic_name!r}, which was not requested",
        )
    names = [name for name in names if name >= cursor.topic_name]
    begins_there = bool(names) and names[0] == cursor.topic_name
    return names, cursor.partition_index if begins_there else 0


def _describe(
    context: RequestContext, name: str, first_partition: int, count_max: int
) -> tuple[_Topic, int | None]:
    """Describe up to `count_max` partitions of a topic; also return the next partition, if any."""
    topic = context.services.image.topics.get(name)
    if topic is None:
        error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        try:
            validate_topic_name(name)
        except ApiError as invalid:
            error = invalid.code
        unknown = _Topic(
            error_code=error,
            name=name,
            is_internal=is_internal(name),
            topic_authorized_operations=topic_operations(context, name),
        )
        return unknown, None
    numbers = [number for number in sorted(topic.partitions) if number >= first_partition]
    listed = numbers[:count_max]
    reachable = {broker.node_id for broker in known_brokers(context)}
    leaderless = {number for number in listed if topic.partitions[number].leader not in reachable}
    leaderless.update(unopened(context.services, topic.topic_id))
    described = _Topic(
        name=name,
        topic_id=topic.topic_id,
        is_internal=is_internal(name),
        partitions=[_partition(context, topic.partitions[number], leaderless) for number in listed],
        topic_authorized_operations=topic_operations(context, name),
    )
    return described, numbers[count_max] if len(numbers) > count_max else None


def _partition(context: RequestContext, partition: PartitionImage, leaderless: Collection[int]) -> _Partition:
    return _Partition(
        error_code=ErrorCode.NONE,  # as in Apache Kafka, only leader_id -1 shows a missing leader
        partition_index=partition.partition,
        leader_id=NO_LEADER if partition.partition in leaderless else partition.leader,
        leader_epoch=partition.leader_epoch,
        replica_nodes=list(partition.replicas),
        isr_nodes=list(partition.isr),
        eligible_leader_replicas=list(partition.eligible_leader_replicas),
        last_known_elr=list(partition.last_known_elr),
        offline_replicas=context.services.replicas.offline_replicas(partition),
    )


def _cursor(name: str, partition: int) -> messages.DescribeTopicPartitionsResponseCursor:
    return messages.DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=partition)
