"""The one writer of Fetch responses. Records stay file slices: no record byte is copied here (F40)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache, partial

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch.context import FetchContext
from barnabas.fetch.encoding import (
    DIRECT_VERSIONS,
    FIRST_WITH_TOPIC_IDS,
    RESPONSE_START_BYTES,
    encode_response,
    response_start,
)
from barnabas.fetch.session_cache import INVALID_SESSION_ID
from barnabas.fetch.shared_reads import SharedRead
from barnabas.protocol import messages
from barnabas.replica.fetch import (
    FetchPartition,
    FetchPartitionResult,
    release_records,
)
from barnabas.timing.steps import Steps, in_thread

_LAST_WITHOUT_STORAGE_ERROR = 5
_FIRST_WITH_LEADERS = 16

Failed = Sequence[tuple[FetchPartition, ErrorCode]]
"""Requested partitions that do not exist."""


def write_response(  # noqa: PLR0917 - keyword arguments are slower, and this runs for every fetch
    context: FetchContext,
    session_id: int,
    partitions: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    failed: Failed,
    from_follower: bool,
    shared: SharedRead | None,
) -> None:
    """Send the results, then the failed partitions (F8). The connection takes over the slices.

    The encoding is the cheapest that applies; all give the same bytes. The request log needs message objects.

    Args:
        shared: the read that the result is a copy of, if fetches were woken together.
    """
    version = context.api_version
    is_large = len(results) + len(failed) > INLINE_FETCH_PARTITIONS_MAX
    if not failed and not is_large and version in DIRECT_VERSIONS and context.log_entry is None:
        header = context.served.pack_header(context.correlation_id)
        if shared is not None and results and _has_shared_body(context, shared, partitions, results):
            release_records(results)
            context.respond_parts((header + response_start(session_id) + shared.body,))
            return
        parts = encode_response(version, header, session_id, partitions, results)
        if parts is not None:
            context.respond_parts(parts)
            return
    response = messages.FetchResponse(session_id=session_id)
    if version >= _FIRST_WITH_LEADERS and not from_follower:
        leaders = {result.leader_id: None for result in results if result.leader_id >= 0}
        response.node_endpoints = context.leader_endpoints(list(leaders))
    if is_large:
        topics = partial(_topics, version, partitions, results, failed)
        context.run(None, _write_large(context, response, topics, results))
    else:
        response.responses = _topics(version, partitions, results, failed)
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


def _has_shared_body(
    context: FetchContext,
    read: SharedRead,
    partitions: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
) -> bool:
    """Make `read.body` fit this version and listener; False when the listener sends from the file (F41)."""
    served, traffic = context.served, context.connection.traffic
    if read.body_served is not served or read.body_traffic is not traffic:
        parts = encode_response(context.api_version, b"", INVALID_SESSION_ID, partitions, results)
        whole = None if parts is None else context.connection.copied(parts)
        if whole is None:
            return False
        read.body, read.body_served, read.body_traffic = whole[RESPONSE_START_BYTES:], served, traffic
    return True


def _topics(
    version: int,
    partitions: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    failed: Failed,
) -> list[messages.FetchResponseFetchableTopicResponse]:
    """Group partitions by topic; only consecutive ones share an entry (F8)."""
    entries = [
        (partition, _partition_data(partition.partition, result, version))
        for partition, result in zip(partitions, results, strict=True)
    ]
    if failed:
        # Many missing topics fail alike, and each entry is four objects.
        failed_data = cache(failed_partition)
        entries += [(partition, failed_data(partition.partition, code)) for partition, code in failed]
    topics: list[messages.FetchResponseFetchableTopicResponse] = []
    last: str | bytes | None = None
    for partition, data in entries:
        name = partition.topic_id if version >= FIRST_WITH_TOPIC_IDS else partition.topic
        if name != last:
            last = name
            topics.append(
                messages.FetchResponseFetchableTopicResponse(
                    topic=partition.topic, topic_id=partition.topic_id
                )
            )
        topics[-1].partitions.append(data)
    return topics


def _partition_data(
    index: int, result: FetchPartitionResult, version: int
) -> messages.FetchResponsePartitionData:
    aborted = result.aborted_transactions
    data = messages.FetchResponsePartitionData(
        partition_index=index,
        error_code=result.error_code,
        high_watermark=result.high_watermark,
        last_stable_offset=result.last_stable_offset,
        log_start_offset=result.log_start_offset,
        aborted_transactions=None
        if aborted is None
        else [
            messages.FetchResponseAbortedTransaction(
                producer_id=entry.producer_id, first_offset=entry.first_offset
            )
            for entry in aborted
        ],
        preferred_read_replica=result.preferred_read_replica,
        records=b"" if result.records is None else result.records,
    )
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
    """Return the entry of a partition that was not read."""
    return messages.FetchResponsePartitionData(
        partition_index=index, error_code=code, high_watermark=-1, records=b""
    )
