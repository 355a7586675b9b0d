"""Asks another replica whether it has any record of a range that this one has lost (R26).

Only a statement shows that it has none: the bounds of its log, a gap or an empty batch there, or a range that
its own repair has surveyed. An error alone does not. A replica returns CORRUPT_MESSAGE for intact batches
that follow a corrupt header too, and serves nothing above its high watermark.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.cluster.channel import OnResponse
from barnabas.protocol import messages as m
from barnabas.replica.fetch import CONSUMER_REPLICA_ID, DEBUGGING_REPLICA_ID, NO_LEADER_EPOCH
from barnabas.storage.offset_lookup import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from barnabas.storage.repair.replacement import fetch_sound
from barnabas.timing.steps import Steps, wait_for

Send = Callable[[m.Message, OnResponse], None]

HAS_NONE: Final = "has none of them"

_MAX_WAIT_MS: Final = 200
"""Time for a read from tiered storage."""


def inquire(send: Send, topic_id: bytes, key: tuple[str, int], offsets: range) -> Steps[str]:
    """Return HAS_NONE, or else what a replica has responded about some offsets."""
    try:
        offset = max(offsets.start, (yield from _bound(send, key, EARLIEST_TIMESTAMP)))
        stop = min(offsets.stop, (yield from _bound(send, key, LATEST_TIMESTAMP)))
        while offset < stop:
            try:
                batches = yield from fetch_sound(partial(fetch_range, send, topic_id, key), offset, 1)
            except ApiError:
                declined = yield from _fetch(send, topic_id, key, offset, 1, replica_id=DEBUGGING_REPLICA_ID)
                if declined.error_code != ErrorCode.CORRUPT_MESSAGE or declined.high_watermark <= offset:
                    raise
                offset = declined.high_watermark  # the end of the range that it has lost
                continue
            if not batches or (head := batches[0][0]).last_offset < offset:
                return f"serves no sound batch at offset {offset}, and may have some"
            if head.record_count and head.base_offset < stop:
                return f"has offset {max(offset, head.base_offset)}"
            offset = head.last_offset + 1
    except ApiError as error:
        if error.code is ErrorCode.NETWORK_EXCEPTION:
            return "has not responded"
        return f"responds with {error.code.name}, and may have some"
    return HAS_NONE


def _bound(send: Send, key: tuple[str, int], timestamp: int) -> Steps[int]:
    """Return the start or the end of a replica's log, whatever its high watermark. Raises ApiError."""
    request = list_offset_request(key, timestamp, NO_LEADER_EPOCH, DEBUGGING_REPLICA_ID)
    response: Any = yield from wait_for(partial(send, request))
    if response is None:
        raise ApiError(ErrorCode.NETWORK_EXCEPTION)
    found = response.topics[0].partitions[0]
    # A stuck follower returns its offset with REPLICA_NOT_AVAILABLE.
    if found.offset < 0 or found.error_code not in (ErrorCode.NONE, ErrorCode.REPLICA_NOT_AVAILABLE):
        raise ApiError(ErrorCode(found.error_code or ErrorCode.OFFSET_NOT_AVAILABLE))
    return int(found.offset)


def fetch_range(
    send: Send,
    topic_id: bytes,
    key: tuple[str, int],
    offset: int,
    max_bytes: int,
    *,
    replica_id: int = CONSUMER_REPLICA_ID,
) -> Steps[bytes]:
    """Return a replica's records from `offset`. Raises ApiError."""
    found = yield from _fetch(send, topic_id, key, offset, max_bytes, replica_id=replica_id)
    if found.error_code:
        raise ApiError(ErrorCode(found.error_code))
    return bytes(found.records or b"")


def _fetch(
    send: Send, topic_id: bytes, key: tuple[str, int], offset: int, max_bytes: int, *, replica_id: int
) -> Steps[Any]:
    partition = m.FetchRequestFetchPartition(
        partition=key[1], fetch_offset=offset, partition_max_bytes=max_bytes
    )
    topic = m.FetchRequestFetchTopic(topic=key[0], topic_id=topic_id, partitions=[partition])
    request = m.FetchRequest(max_wait_ms=_MAX_WAIT_MS, min_bytes=1, max_bytes=max_bytes, topics=[topic])
    request.replica_state = m.FetchRequestReplicaState(replica_id=replica_id)
    response = yield from wait_for(partial(send, request))
    if response is None or not (response.error_code or response.responses):  # a throttled one is empty
        raise ApiError(ErrorCode.NETWORK_EXCEPTION, "no response")
    if response.error_code:
        raise ApiError(ErrorCode(response.error_code))
    return response.responses[0].partitions[0]


def list_offset_request(
    key: tuple[str, int], timestamp: int, leader_epoch: int, replica_id: int
) -> m.Message:
    """Return a follower's request for the start or the end of its leader's log."""
    partition = m.ListOffsetsRequestListOffsetsPartition(
        partition_index=key[1], current_leader_epoch=leader_epoch, timestamp=timestamp
    )
    topic = m.ListOffsetsRequestListOffsetsTopic(name=key[0], partitions=[partition])
    return m.ListOffsetsRequest(replica_id=replica_id, topics=[topic])
