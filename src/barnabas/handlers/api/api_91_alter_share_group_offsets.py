"""AlterShareGroupOffsets (key 91), v0.

Sets start offsets of a share group and discards the delivery state of those partitions (KIP-932).

Behaviour
- The group must be empty. A missing group is created.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.share.state import UNKNOWN_PARTITION
from barnabas.handlers.api.share_requests import share_groups
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

_Topic = messages.AlterShareGroupOffsetsResponseAlterShareGroupOffsetsResponseTopic
_Partition = messages.AlterShareGroupOffsetsResponseAlterShareGroupOffsetsResponsePartition


def handle(context: RequestContext, request: messages.AlterShareGroupOffsetsRequest) -> None:
    lifecycle, image = share_groups(context).lifecycle, context.services.image
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID, "The group id is invalid.")
    ids = {
        one.topic_name: topic.topic_id
        for one in request.topics
        if (topic := image.topics.get(one.topic_name))
    }
    offsets = {
        (ids[topic.topic_name], one.partition_index): one.start_offset
        for topic in request.topics
        for one in topic.partitions
        if image.partition(topic.topic_name, one.partition_index)
    }
    unknown = _Partition(error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, error_message=UNKNOWN_PARTITION)

    def respond() -> Steps[None]:
        results = (yield from lifecycle.reset(request.group_id, offsets)) if offsets else {}
        response = messages.AlterShareGroupOffsetsResponse()
        for topic in request.topics:
            entry = _Topic(topic_name=topic.topic_name, topic_id=ids.get(topic.topic_name, NULL_UUID))
            response.responses.append(entry)
            for one in topic.partitions:
                result = results.get((entry.topic_id, one.partition_index), unknown)
                entry.partitions.append(
                    _Partition(
                        partition_index=one.partition_index,
                        error_code=result.error_code,
                        error_message=result.error_message,
                    )
                )
        yield from context.respond_large(response, sum(1 + len(topic.partitions) for topic in request.topics))

    context.run(request, respond())


def error_response(
    request: messages.AlterShareGroupOffsetsRequest, error: ApiError, version: int
) -> messages.AlterShareGroupOffsetsResponse:
    return messages.AlterShareGroupOffsetsResponse(error_code=error.code, error_message=error.message)
