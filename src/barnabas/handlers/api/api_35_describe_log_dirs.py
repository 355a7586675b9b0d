"""DescribeLogDirs (key 35), v1-5.

Returns the replicas in each log directory (KIP-113) and its total and free space (KIP-827).

Behaviour
- Null topics means all replicas. An empty list returns only the directories.
- Unknown topics and partitions are left out.
- An offline directory gets KAFKA_STORAGE_ERROR; the others are still described.
- offset_lag is how far a replica is behind the high watermark; 0 for a leader.
- A future replica has its own entry with is_future_key. Its lag is relative to the current log's end.
Versions
- 3 top-level error; 4 total and usable bytes; 5 cordoned directories (KIP-1066), from metadata version 4.3
"""

from __future__ import annotations

from collections.abc import Iterator

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.metadata.snapshot_records import CORDONED_SINCE
from barnabas.protocol import messages
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps

_UNKNOWN = -1


def handle(context: RequestContext, request: messages.DescribeLogDirsRequest) -> None:
    context.run(request, _respond(context, request))


def _respond(context: RequestContext, request: messages.DescribeLogDirsRequest) -> Steps[None]:
    wanted: set[tuple[str, int]] | None = None
    if request.topics is not None:
        wanted = {(topic.topic, partition) for topic in request.topics for partition in topic.partitions}
    response = messages.DescribeLogDirsResponse()
    for directory in context.services.logs.directories:
        response.results.append((yield from _describe(context, directory, wanted)))
    entries = sum(len(topic.partitions) for result in response.results for topic in result.topics)
    yield from context.respond_large(response, entries)


def error_response(
    request: messages.DescribeLogDirsRequest, error: ApiError, version: int
) -> messages.DescribeLogDirsResponse:
    return messages.DescribeLogDirsResponse(error_code=error.code)


def _describe(
    context: RequestContext, directory: LogDirectory, wanted: set[tuple[str, int]] | None
) -> Steps[messages.DescribeLogDirsResponseDescribeLogDirsResult]:
    result = messages.DescribeLogDirsResponseDescribeLogDirsResult(
        log_dir=directory.path.encode(errors="replace").decode(),  # a path need not be UTF-8
        total_bytes=_UNKNOWN,
        usable_bytes=_UNKNOWN,
    )
    result.is_cordoned = directory.cordoned and context.services.image.metadata_version >= CORDONED_SINCE
    if not directory.online:
        result.error_code = ErrorCode.KAFKA_STORAGE_ERROR
        return result
    topics: dict[str, messages.DescribeLogDirsResponseDescribeLogDirsTopic] = {}
    for name, partition in _replicas(context, directory, wanted):
        topic = topics.get(name.topic)
        if topic is None:
            topic = messages.DescribeLogDirsResponseDescribeLogDirsTopic(name=name.topic)
            topics[name.topic] = topic
        topic.partitions.append(partition)
        yield None
    result.topics = list(topics.values())
    try:
        result.total_bytes, result.usable_bytes = directory.disk.space(directory.path)
    except OSError:
        # Leave the sizes at -1. A failing directory is detected by its reads and writes.
        return result
    return result


def _replicas(
    context: RequestContext, directory: LogDirectory, wanted: set[tuple[str, int]] | None
) -> Iterator[tuple[TopicPartition, messages.DescribeLogDirsResponseDescribeLogDirsPartition]]:
    logs = context.services.logs
    for name, log in logs.registry.logs_of(directory).items():
        if wanted is None or name in wanted:
            yield name, _replica(context, name, log)
    if logs.registry.made_future_logs is not None:
        for name, future in logs.registry.made_future_logs.futures_in(directory).items():
            if wanted is None or name in wanted:
                yield (
                    name,
                    messages.DescribeLogDirsResponseDescribeLogDirsPartition(
                        partition_index=name.partition,
                        partition_size=future.size,
                        offset_lag=future.source.log_end_offset - future.end_offset,
                        is_future_key=True,
                    ),
                )


def _replica(
    context: RequestContext, name: TopicPartition, log: Log
) -> messages.DescribeLogDirsResponseDescribeLogDirsPartition:
    high_watermark = context.services.replicas.partitions.high_watermark(name)
    return messages.DescribeLogDirsResponseDescribeLogDirsPartition(
        partition_index=name.partition,
        partition_size=log.size,
        offset_lag=_UNKNOWN if high_watermark is None else max(high_watermark - log.log_end_offset, 0),
    )
