"""OffsetDelete (key 47), v0.

Deletes committed offsets of a group for topics that none of its members subscribes to (KIP-496).

Behaviour
- Unknown topics and partitions get UNKNOWN_TOPIC_OR_PARTITION, and subscribed topics
  GROUP_SUBSCRIBED_TO_TOPIC. A missing offset is not an error.
- Top-level errors: INVALID_GROUP_ID, GROUP_ID_NOT_FOUND, and NON_EMPTY_GROUP if its members are not
  consumers.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.offsets.commits import delete_offsets
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

TopicResponse = messages.OffsetDeleteResponseOffsetDeleteResponseTopic


def handle(context: RequestContext, request: messages.OffsetDeleteRequest) -> None:
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
    failed = _remove_unknown(context, request)

    def reply(response: messages.OffsetDeleteResponse) -> None:
        merged = {topic.name: topic for topic in failed}
        for topic in response.topics:
            present = merged.setdefault(topic.name, topic)
            if present is not topic:
                present.partitions += topic.partitions
        context.respond(messages.OffsetDeleteResponse(topics=list(merged.values())))

    context.services.groups.write(
        request.group_id,
        lambda shard, _: delete_offsets(shard.offsets, request),
        reply,
        lambda error: context.respond(error_response(request, error, 0)),
    )


def error_response(
    request: messages.OffsetDeleteRequest, error: ApiError, version: int
) -> messages.OffsetDeleteResponse:
    return messages.OffsetDeleteResponse(error_code=error.code)


def _remove_unknown(context: RequestContext, request: messages.OffsetDeleteRequest) -> list[TopicResponse]:
    failed = []
    for topic in request.topics:
        known = context.services.image.topics.get(topic.name)
        partitions = () if known is None else known.partitions
        missing = [one for one in topic.partitions if one.partition_index not in partitions]
        if missing:
            topic.partitions = [one for one in topic.partitions if one.partition_index in partitions]
            partition_responses = [
                messages.OffsetDeleteResponseOffsetDeleteResponsePartition(
                    partition_index=one.partition_index, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                )
                for one in missing
            ]
            failed.append(TopicResponse(name=topic.name, partitions=partition_responses))
    request.topics = [topic for topic in request.topics if topic.partitions]
    return failed
