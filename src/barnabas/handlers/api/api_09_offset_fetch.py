"""OffsetFetch (key 9), v1-10.

Returns the committed offsets of groups.

Behaviour
- A partition without a committed offset, or of a missing group, gets offset -1 and no error.
- Null topics means all of the group's offsets.
- Each group has its own result.
- An offset committed for a deleted topic of the same name is not returned.
Versions
- 2 all topics, top-level error; 5 leader epochs; 7 RequireStable (KIP-447); 8 several groups (KIP-709);
  9 member id and epoch (KIP-848); 10 topic ids
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.offsets.fetches import ResponseBudget, fetch_offsets, no_offset
from barnabas.handlers.request import RequestContext
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages

_FIRST_WITH_ERROR_OF_GROUP = 2
_FIRST_WITH_GROUPS = 8
_FIRST_WITH_TOPIC_IDS = 10

Group = messages.OffsetFetchRequestOffsetFetchRequestGroup
GroupResponse = messages.OffsetFetchResponseOffsetFetchResponseGroup
TopicResponse = messages.OffsetFetchResponseOffsetFetchResponseTopics


def handle(
    context: RequestContext, request: messages.OffsetFetchRequest
) -> messages.OffsetFetchResponse | None:
    version = context.api_version
    requested = request.groups if version >= _FIRST_WITH_GROUPS else [_only_group(request)]
    if not requested:
        return messages.OffsetFetchResponse()
    responses: dict[int, GroupResponse] = {}

    def on_group_response(position: int, response: GroupResponse) -> None:
        responses[position] = response
        if len(responses) == len(requested):
            in_order = [responses[index] for index in range(len(requested))]
            context.respond(
                messages.OffsetFetchResponse(groups=in_order)
                if version >= _FIRST_WITH_GROUPS
                else _single_group_response(in_order[0])
            )

    room = ResponseBudget()
    for position, group in enumerate(requested):
        _fetch_group(context, group, request.require_stable, room, partial(on_group_response, position))
    return None


def error_response(
    request: messages.OffsetFetchRequest, error: ApiError, version: int
) -> messages.OffsetFetchResponse:
    if version >= _FIRST_WITH_GROUPS:
        return messages.OffsetFetchResponse(
            groups=[_group_error(group, error, version) for group in request.groups]
        )
    return _single_group_response(_group_error(_only_group(request), error, version))


def _fetch_group(
    context: RequestContext,
    group: Group,
    require_stable: bool,
    room: ResponseBudget,
    on_group_response: Callable[[GroupResponse], None],
) -> None:
    image = context.services.image
    version = context.api_version
    unknown = _resolve_topics(image, group, by_id=version >= _FIRST_WITH_TOPIC_IDS)
    wants_all_topics = group.topics is None

    def complete(response: GroupResponse) -> None:
        if wants_all_topics and version >= _FIRST_WITH_TOPIC_IDS:
            response.topics = _with_ids(image, response.topics)
        response.topics += unknown
        on_group_response(response)

    context.services.groups.read(
        group.group_id,
        lambda shard, _: fetch_offsets(shard.offsets, group, require_stable=require_stable, room=room),
        complete,
        lambda error: on_group_response(_group_error(group, error, version)),
    )


def _resolve_topics(image: MetadataImage, group: Group, *, by_id: bool) -> list[TopicResponse]:
    """Fill in known topics' names and ids; remove unknown ids from the request and return their errors."""
    unknown: list[TopicResponse] = []
    for topic in group.topics or ():
        known = image.topics_by_id.get(topic.topic_id) if by_id else image.topics.get(topic.name)
        if known is not None:
            topic.name = known.name
            topic.topic_id = known.topic_id
        elif by_id:
            error = ErrorCode.UNKNOWN_TOPIC_ID
            partitions = [no_offset(number, error) for number in topic.partition_indexes]
            unknown.append(TopicResponse(topic_id=topic.topic_id, partitions=partitions))
    if unknown:
        group.topics = [topic for topic in group.topics or () if topic.name]
    return unknown


def _with_ids(image: MetadataImage, topics: list[TopicResponse]) -> list[TopicResponse]:
    """Fill in topic ids, and drop topics that no longer exist."""
    for topic in topics:
        known = image.topics.get(topic.name)
        topic.topic_id = NULL_UUID if known is None else known.topic_id
    return [topic for topic in topics if topic.topic_id != NULL_UUID]


def _only_group(request: messages.OffsetFetchRequest) -> Group:
    topics = None
    if request.topics is not None:
        topics = [
            messages.OffsetFetchRequestOffsetFetchRequestTopics(
                name=topic.name, partition_indexes=topic.partition_indexes
            )
            for topic in request.topics
        ]
    return Group(group_id=request.group_id, topics=topics)


def _single_group_response(group: GroupResponse) -> messages.OffsetFetchResponse:
    """Convert one group's result to the response before v8, reusing its partition entries."""
    topic_class = messages.OffsetFetchResponseOffsetFetchResponseTopic
    return messages.OffsetFetchResponse(
        error_code=group.error_code,
        topics=[topic_class(name=one.name, partitions=cast("Any", one.partitions)) for one in group.topics],
    )


def _group_error(group: Group, error: ApiError, version: int) -> GroupResponse:
    """Return the response entry of a failed group. Version 1 reports the error per partition."""
    if version >= _FIRST_WITH_ERROR_OF_GROUP:
        return GroupResponse(group_id=group.group_id, error_code=error.code)
    topics = [
        TopicResponse(
            name=topic.name, partitions=[no_offset(number, error.code) for number in topic.partition_indexes]
        )
        for topic in group.topics or ()
    ]
    return GroupResponse(group_id=group.group_id, topics=topics)
