"""DeleteRecords (key 21), v0-2.

Advances a partition's log start offset, which makes earlier records unreadable.

Behaviour
- Offset -1 stands for the high watermark. The response has the new log start offset, once all replicas have
  it.
- Unknown topics and partitions get UNKNOWN_TOPIC_OR_PARTITION with low watermark -1.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.replica.offset_requests import DeleteRecordsPartition, DeleteRecordsResult


def handle(context: RequestContext, request: messages.DeleteRecordsRequest) -> None:
    wanted = [
        DeleteRecordsPartition(topic=topic.name, partition=part.partition_index, offset=part.offset)
        for topic in request.topics
        for part in topic.partitions
    ]
    context.services.replicas.delete_records(
        request.timeout_ms,
        wanted,
        lambda results: context.respond(_response(request, results)),
        context.connection,
    )
    if not context.is_whole:  # so that chunks share a checkpoint, which lists every log, and their timeout
        context.allow_pipelining()


def error_response(
    request: messages.DeleteRecordsRequest, error: ApiError, version: int
) -> messages.DeleteRecordsResponse:
    count = sum(len(topic.partitions) for topic in request.topics)
    return _response(request, [DeleteRecordsResult(error.code)] * count)


def _response(
    request: messages.DeleteRecordsRequest, results: list[DeleteRecordsResult]
) -> messages.DeleteRecordsResponse:
    following = iter(results)
    response = messages.DeleteRecordsResponse()
    for topic in request.topics:
        responses = []
        for part in topic.partitions:
            result = next(following)
            responses.append(
                messages.DeleteRecordsResponseDeleteRecordsPartitionResult(
                    partition_index=part.partition_index,
                    low_watermark=result.low_watermark,
                    error_code=result.error_code,
                )
            )
        response.topics.append(
            messages.DeleteRecordsResponseDeleteRecordsTopicResult(name=topic.name, partitions=responses)
        )
    return response
