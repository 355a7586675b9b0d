"""DescribeProducers (key 61), v0.

Returns the producer state of partitions, for finding hanging transactions (KIP-664).

Behaviour
- A follower describes its own replica. A broker without one returns NOT_LEADER_OR_FOLLOWER.
- A producer's sequence is -1 after a transaction marker; its transaction start offset is -1 if none is open.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.protocol import messages
from barnabas.replica.partition import Partition

_NO_OFFSET = -1
_Partition = messages.DescribeProducersResponsePartitionResponse


def handle(
    context: RequestContext, request: messages.DescribeProducersRequest
) -> messages.DescribeProducersResponse:
    return messages.DescribeProducersResponse(
        topics=[
            messages.DescribeProducersResponseTopicResponse(
                name=topic.name,
                partitions=[_describe(context, topic.name, number) for number in topic.partition_indexes],
            )
            for topic in request.topics
        ]
    )


def error_response(
    request: messages.DescribeProducersRequest, error: ApiError, version: int
) -> messages.DescribeProducersResponse:
    return messages.DescribeProducersResponse(
        topics=[
            messages.DescribeProducersResponseTopicResponse(
                name=topic.name,
                partitions=[_failed(number, error) for number in topic.partition_indexes],
            )
            for topic in request.topics
        ]
    )


def _describe(context: RequestContext, topic: str, number: int) -> _Partition:
    try:
        validate_topic_name(topic)
        if topic not in context.services.image.topics:
            why = "This server does not host this topic-partition."
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, why)
        partition = context.services.replicas.partitions.get(topic, number)
    except ApiError as error:
        return _failed(number, error)
    return _Partition(partition_index=number, active_producers=_producers(partition))


def _producers(partition: Partition) -> list[messages.DescribeProducersResponseProducerState]:
    return [
        messages.DescribeProducersResponseProducerState(
            producer_id=state.producer_id,
            producer_epoch=state.epoch,
            last_sequence=state.last_sequence,
            last_timestamp=state.last_timestamp,
            coordinator_epoch=state.coordinator_epoch,
            current_txn_start_offset=(
                _NO_OFFSET if state.txn_first_offset is None else state.txn_first_offset
            ),
        )
        for state in partition.log.producers.producers.values()
    ]


def _failed(number: int, error: ApiError) -> _Partition:
    return _Partition(partition_index=number, error_code=error.code, error_message=error.message)
