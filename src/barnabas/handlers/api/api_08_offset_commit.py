"""OffsetCommit (key 8), v2-10.

Stores a group's committed offsets.

Behaviour
- Unknown topics and partitions fail individually; the rest are committed atomically, up to 5,000 at a time.
  If all are unknown, the request does not reach the coordinator.
- A commit from a non-member (generation -1) creates a missing group.
- Metadata longer than `offset.metadata.max.bytes`, in UTF-16 code units, gets OFFSET_METADATA_TOO_LARGE.
- A position that a restore has discarded fails individually, with OFFSET_OUT_OF_RANGE.
Versions
- 2-4 client-specified retention; 6 leader epochs (KIP-320); 7 static members (KIP-345); 9 consumer groups
  (KIP-848), GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH; 10 topic ids (KIP-848)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.offsets.commits import commit_offsets
from barnabas.handlers.api.lost_positions import lost_positions
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_FIRST_WITH_TOPIC_IDS = 10

Topic = messages.OffsetCommitRequestOffsetCommitRequestTopic
TopicResponse = messages.OffsetCommitResponseOffsetCommitResponseTopic


def handle(
    context: RequestContext, request: messages.OffsetCommitRequest
) -> messages.OffsetCommitResponse | None:
    version = context.api_version
    failed = _remove_unknown(context, request)
    if lost := lost_positions(context, request):
        refused = messages.OffsetCommitResponse(topics=_remove_lost(request, lost))
        failed = _merged(failed, refused, by_id=version >= _FIRST_WITH_TOPIC_IDS).topics
    if failed and not request.topics:
        return messages.OffsetCommitResponse(topics=failed)

    def with_failures(response: messages.OffsetCommitResponse) -> messages.OffsetCommitResponse:
        return _merged(failed, response, by_id=version >= _FIRST_WITH_TOPIC_IDS) if failed else response

    context.services.groups.write(
        request.group_id,
        lambda shard, now_ms: commit_offsets(shard.offsets, request, version, now_ms),
        context.respond if not failed else lambda response: context.respond(with_failures(response)),
        lambda error: context.respond(with_failures(error_response(request, error, version))),
    )
    return None


def error_response(
    request: messages.OffsetCommitRequest, error: ApiError, version: int
) -> messages.OffsetCommitResponse:
    return messages.OffsetCommitResponse(topics=[_failed(topic, error.code) for topic in request.topics])


def _remove_unknown(context: RequestContext, request: messages.OffsetCommitRequest) -> list[TopicResponse]:
    """Remove unknown topics and partitions from the request and return their errors.

    The other topics get both their name and id filled in.
    """
    image = context.services.image
    by_id = context.api_version >= _FIRST_WITH_TOPIC_IDS
    failed: list[TopicResponse] = []
    for topic in request.topics:
        known = image.topics_by_id.get(topic.topic_id) if by_id else image.topics.get(topic.name)
        if known is None:
            error = ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            failed.append(_failed(topic, error))
            topic.partitions = []
            continue
        topic.name = known.name
        topic.topic_id = known.topic_id
        for partition in topic.partitions:
            if partition.partition_index not in known.partitions:
                break
        else:
            continue
        missing = [one for one in topic.partitions if one.partition_index not in known.partitions]
        topic.partitions = [one for one in topic.partitions if one.partition_index in known.partitions]
        failed.append(
            _failed(
                Topic(name=topic.name, topic_id=topic.topic_id, partitions=missing),
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            )
        )
    # Drop topics that have no partitions left, or came without any.
    request.topics = [topic for topic in request.topics if topic.partitions]
    return failed


def _remove_lost(request: messages.OffsetCommitRequest, lost: set[tuple[str, int]]) -> list[TopicResponse]:
    """Remove the partitions in `lost` from the request and return their errors."""
    failed = []
    for topic in request.topics:
        if commits := [one for one in topic.partitions if (topic.name, one.partition_index) in lost]:
            refused = Topic(name=topic.name, topic_id=topic.topic_id, partitions=commits)
            failed.append(_failed(refused, ErrorCode.OFFSET_OUT_OF_RANGE))
        topic.partitions = [one for one in topic.partitions if (topic.name, one.partition_index) not in lost]
    request.topics = [topic for topic in request.topics if topic.partitions]
    return failed


def _failed(topic: Topic, error: ErrorCode) -> TopicResponse:
    return TopicResponse(
        name=topic.name,
        topic_id=topic.topic_id,
        partitions=[
            messages.OffsetCommitResponseOffsetCommitResponsePartition(
                partition_index=partition.partition_index, error_code=error
            )
            for partition in topic.partitions
        ],
    )


def _merged(
    failed: list[TopicResponse], response: messages.OffsetCommitResponse, *, by_id: bool
) -> messages.OffsetCommitResponse:
    """Merge the failed partitions into the response, ahead of the others and with one entry per topic."""
    merged: dict[bytes | str, TopicResponse] = {}
    for topic in (*failed, *response.topics):
        present = merged.setdefault(topic.topic_id if by_id else topic.name, topic)
        if present is not topic:
            present.partitions += topic.partitions
    return messages.OffsetCommitResponse(topics=list(merged.values()))
