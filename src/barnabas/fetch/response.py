"""Builds and sends Fetch responses. Records stay file slices, so none is copied here (F40).

Fields are assigned one by one, which takes half the time of keyword arguments.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache, partial

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch.context import FetchContext
from barnabas.native import extension
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchPartition, FetchPartitionResult, release_records
from barnabas.timing.steps import Steps, in_thread

NATIVE_VERSIONS = frozenset(range(11, 19))
"""The versions that the C extension can encode."""

FIRST_WITH_TOPIC_IDS = 13
_LAST_WITHOUT_STORAGE_ERROR = 5
_FIRST_WITH_LEADERS = 16

Failed = Sequence[tuple[FetchPartition, ErrorCode]]
"""Requested partitions that do not exist or may not be read."""


def write_response(
    context: FetchContext,
    session_id: int,
    partitions: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    failed: Failed,
    *,
    from_follower: bool,
) -> None:
    """Send the response: the results, then the failed partitions (F8). The connection frees the slices."""
    version = context.api_version
    is_large = len(results) + len(failed) > INLINE_FETCH_PARTITIONS_MAX
    if extension and version in NATIVE_VERSIONS and not (failed or is_large or context.log_entry):
        header = context.served.pack_header(context.correlation_id)
        parts = extension.encode_fetch_response(version, header, session_id, partitions, results)
        if parts is not None:  # otherwise a result needs a tagged field
            context.respond_parts(parts)
            return
    response = messages.FetchResponse()
    response.session_id = session_id
    leaders = [result.leader_id for result in results if result.leader_id >= 0]
    if leaders and version >= _FIRST_WITH_LEADERS and not from_follower:
        response.node_endpoints = context.leader_endpoints(list(dict.fromkeys(leaders)))
    if is_large:
        topics = partial(response_topics, version, partitions, results, failed)
        context.run(None, _write_large(context, response, topics, results))
    else:
        response.responses = response_topics(version, partitions, results, failed)
        context.respond(response)


def write_internal_error(context: FetchContext, partitions: Sequence[FetchPartition]) -> None:
    """Send UNKNOWN_SERVER_ERROR for the whole fetch and, before version 13, for each partition too."""
    code = ErrorCode.UNKNOWN_SERVER_ERROR
    response = messages.FetchResponse(error_code=code)
    if context.api_version < FIRST_WITH_TOPIC_IDS:
        response.responses = response_topics(context.api_version, (), (), [(one, code) for one in partitions])
    context.respond(response)


def _write_large(
    context: FetchContext,
    response: messages.FetchResponse,
    topics: Callable[[], list[messages.FetchResponseFetchableTopicResponse]],
    results: Sequence[FetchPartitionResult],
) -> Steps[None]:
    try:
        response.responses = yield from in_thread(topics)
    except Exception:  # such as the eviction of the connection
        release_records(results)
        raise
    yield from context.respond_large(response)


def response_topics(
    version: int,
    partitions: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    failed: Failed,
) -> list[messages.FetchResponseFetchableTopicResponse]:
    """Group partitions by topic; only consecutive ones share an entry (F8)."""
    topics: list[messages.FetchResponseFetchableTopicResponse] = []
    for index, partition in enumerate(partitions):
        _append(topics, version, partition, _partition_data(partition.partition, results[index], version))
    if failed:
        failed_data = cache(failed_partition)  # equal entries share their objects, to save memory
        for partition, code in failed:
            _append(topics, version, partition, failed_data(partition.partition, code))
    return topics


def _append(
    topics: list[messages.FetchResponseFetchableTopicResponse],
    version: int,
    partition: FetchPartition,
    data: messages.FetchResponsePartitionData,
) -> None:
    by_id = version >= FIRST_WITH_TOPIC_IDS
    if topics and (
        topics[-1].topic_id == partition.topic_id if by_id else topics[-1].topic == partition.topic
    ):
        topics[-1].partitions.append(data)
    else:
        topic = messages.FetchResponseFetchableTopicResponse()
        topic.topic, topic.topic_id, topic.partitions = partition.topic, partition.topic_id, [data]
        topics.append(topic)


def _partition_data(
    index: int, result: FetchPartitionResult, version: int
) -> messages.FetchResponsePartitionData:
    data = messages.FetchResponsePartitionData()
    data.partition_index = index
    data.error_code = result.error_code
    data.high_watermark = result.high_watermark
    data.last_stable_offset = result.last_stable_offset
    data.log_start_offset = result.log_start_offset
    data.preferred_read_replica = result.preferred_read_replica
    data.records = b"" if result.records is None else result.records
    data.aborted_transactions = None
    if result.aborted_transactions is not None:
        data.aborted_transactions = [
            messages.FetchResponseAbortedTransaction(
                producer_id=one.producer_id, first_offset=one.first_offset
            )
            for one in result.aborted_transactions
        ]
    if version <= _LAST_WITHOUT_STORAGE_ERROR and result.error_code == ErrorCode.KAFKA_STORAGE_ERROR:
        data.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
    if result.diverging_epoch is not None:
        epoch, end_offset = result.diverging_epoch
        data.diverging_epoch = messages.FetchResponseEpochEndOffset(epoch=epoch, end_offset=end_offset)
    if result.leader_id >= 0 and version >= _FIRST_WITH_LEADERS:
        data.current_leader = messages.FetchResponseLeaderIdAndEpoch(
            leader_id=result.leader_id, leader_epoch=result.leader_epoch
        )
    return data


def failed_partition(index: int, code: ErrorCode) -> messages.FetchResponsePartitionData:
    return messages.FetchResponsePartitionData(
        partition_index=index, error_code=code, high_watermark=-1, records=b""
    )
