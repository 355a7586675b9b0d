"""OffsetForLeaderEpoch (key 23), v2-4.

Returns the end offset of a leader epoch, so that clients can detect log truncation (KIP-320).

Behaviour
- The response has the largest epoch at or below the requested one and its end offset, or -1 and -1 if there
  is none.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.replica.offset_requests import EpochEndOffset, LeaderEpochPartition


def handle(
    context: RequestContext, request: messages.OffsetForLeaderEpochRequest
) -> messages.OffsetForLeaderEpochResponse:
    wanted = [
        LeaderEpochPartition(
            topic=topic.topic,
            partition=part.partition,
            leader_epoch=part.leader_epoch,
            current_leader_epoch=part.current_leader_epoch,
        )
        for topic in request.topics
        for part in topic.partitions
    ]
    return _response(request, context.services.replicas.offset_for_leader_epoch(wanted))


def error_response(
    request: messages.OffsetForLeaderEpochRequest, error: ApiError, version: int
) -> messages.OffsetForLeaderEpochResponse:
    count = sum(len(topic.partitions) for topic in request.topics)
    return _response(request, [EpochEndOffset(error_code=error.code)] * count)


def _response(
    request: messages.OffsetForLeaderEpochRequest, results: list[EpochEndOffset]
) -> messages.OffsetForLeaderEpochResponse:
    following = iter(results)
    response = messages.OffsetForLeaderEpochResponse()
    for topic in request.topics:
        responses = []
        for part in topic.partitions:
            result = next(following)
            responses.append(
                messages.OffsetForLeaderEpochResponseEpochEndOffset(
                    error_code=result.error_code,
                    partition=part.partition,
                    leader_epoch=result.leader_epoch,
                    end_offset=result.end_offset,
                )
            )
        response.topics.append(
            messages.OffsetForLeaderEpochResponseOffsetForLeaderTopicResult(
                topic=topic.topic, partitions=responses
            )
        )
    return response
