"""DeleteShareGroupOffsets (key 92), v0.

Deletes a share group's state for whole topics (KIP-932).

Behaviour
- The group must be empty. It reads these topics from `share.auto.offset.reset` afterwards.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.share.state import UNKNOWN_PARTITION
from barnabas.handlers.api.share_requests import share_groups
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

_Topic = messages.DeleteShareGroupOffsetsResponseDeleteShareGroupOffsetsResponseTopic


def handle(context: RequestContext, request: messages.DeleteShareGroupOffsetsRequest) -> None:
    lifecycle, topics = share_groups(context).lifecycle, context.services.image.topics
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID, "The group id is invalid.")
    names = [topic.topic_name for topic in request.topics]
    ids = {name: topics[name].topic_id for name in names if name in topics}

    def respond() -> Steps[None]:
        deleted = (yield from lifecycle.delete(request.group_id, ids.values())) if names else set()
        entries = [
            _Topic(topic_name=name, topic_id=ids[name])
            if ids.get(name) in deleted
            else _Topic(
                topic_name=name,
                error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                error_message="There is no offset information to delete."
                if name in ids
                else UNKNOWN_PARTITION,
            )
            for name in names
        ]
        yield from context.respond_large(
            messages.DeleteShareGroupOffsetsResponse(responses=entries), len(entries)
        )

    context.run(request, respond())


def error_response(
    request: messages.DeleteShareGroupOffsetsRequest, error: ApiError, version: int
) -> messages.DeleteShareGroupOffsetsResponse:
    return messages.DeleteShareGroupOffsetsResponse(error_code=error.code, error_message=error.message)
