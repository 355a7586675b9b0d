"""ListOffsets (key 2), v1-11.

Returns offsets by timestamp, or the earliest or latest offset.

Behaviour
- Special timestamps: -1 latest, -2 earliest, -3 largest timestamp (v7, KIP-734), -4 earliest local (v8,
  KIP-405), -5 latest tiered (v9, KIP-1005), -6 earliest pending upload (v11, KIP-1023); older versions get
  UNSUPPORTED_VERSION.
- A duplicate partition gets INVALID_REQUEST.
- read_committed consumers (v2) see the last stable offset as the latest.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from struct import Struct

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages
from barnabas.protocol.varint import encode_uvarint
from barnabas.replica.fetch import CONSUMER_REPLICA_ID
from barnabas.replica.list_offsets import latest_offset
from barnabas.replica.offset_requests import ListOffsetsParams, ListOffsetsPartition, ListOffsetsResult
from barnabas.storage.offset_lookup import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
)

_FIRST_VERSION = {
    LATEST_TIMESTAMP: 1,
    EARLIEST_TIMESTAMP: 1,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL_TIMESTAMP: 8,
    LATEST_TIERED_TIMESTAMP: 9,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP: 11,
}
_READ_COMMITTED = 1
_ISOLATION_LEVELS = (0, _READ_COMMITTED)
_FIRST_WITH_THROTTLE_TIME = 2
_FIRST_WITH_LEADER_EPOCH = 4
_FIRST_FLEXIBLE = 6


def handle(context: RequestContext, request: messages.ListOffsetsRequest) -> None:
    """Look up each partition's offset and respond in request order.

    A timestamp search that needs data outside the page cache responds asynchronously (F44).
    """
    if request.isolation_level not in _ISOLATION_LEVELS:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"unknown isolation level {request.isolation_level}")
    version = context.api_version
    params = ListOffsetsParams(
        replica_id=request.replica_id,
        read_committed=request.isolation_level == _READ_COMMITTED,
        version=version,
        timeout_ms=max(request.timeout_ms, 0),
    )
    if _wants_latest_offsets(request):
        body = _encode_latest(context.services, params, request)
        if context.is_whole and context.log_entry is None:
            context.respond_parts((context.served.pack_header(context.correlation_id) + body,))
        else:
            context.respond(messages.ListOffsetsResponse.decode(body, version))
        return
    named = Counter(
        (topic.name, part.partition_index) for topic in request.topics for part in topic.partitions
    )
    wanted = [
        ListOffsetsPartition(
            topic=topic.name,
            partition=part.partition_index,
            timestamp=part.timestamp,
            current_leader_epoch=part.current_leader_epoch,
        )
        for topic in request.topics
        for part in topic.partitions
    ]
    errors = [_request_error(asked, named, version) for asked in wanted]

    def respond(found: list[ListOffsetsResult]) -> None:
        following = iter(found)
        results = [
            next(following) if error is None else ListOffsetsResult(error_code=error) for error in errors
        ]
        context.respond(_response(request, iter(results), version))

    context.services.replicas.list_offsets(
        params,
        [asked for asked, error in zip(wanted, errors, strict=True) if error is None],
        respond,
        context.connection,
    )


def _wants_latest_offsets(request: messages.ListOffsetsRequest) -> bool:
    """Return whether a ListOffsets has no duplicates and wants only latest offsets, which need no search."""
    return len({topic.name for topic in request.topics}) == len(request.topics) and all(
        len({one.partition_index for one in topic.partitions if one.timestamp == LATEST_TIMESTAMP})
        == len(topic.partitions)
        for topic in request.topics
    )


def _encode_latest(
    services: BrokerServices, params: ListOffsetsParams, request: messages.ListOffsetsRequest
) -> bytes:
    """Return the encoded response body for latest offsets, without building message objects.

    Lag exporters request every partition, and message objects would double the cost.
    """
    is_flexible, has_epochs = params.version >= _FIRST_FLEXIBLE, params.version >= _FIRST_WITH_LEADER_EPOCH
    replicas, extension = services.replicas, services.extension
    no_tags = b"\0" * is_flexible
    pack = Struct(">ihqqi" + "x" * is_flexible).pack

    def length(count: int, size_bytes: int) -> bytes:
        return encode_uvarint(count + 1) if is_flexible else count.to_bytes(size_bytes, "big")

    def encode_one(name: str, requested: messages.ListOffsetsRequestListOffsetsPartition) -> bytes:
        try:
            partition = replicas.partitions.get(name, requested.partition_index)
            code, offset, epoch = latest_offset(partition, params, requested.current_leader_epoch)
        except ApiError as error:
            code, offset, epoch = error.code, -1, -1
        result = pack(requested.partition_index, code, -1, offset, epoch)
        return result if has_epochs else result[:-4]

    def encode_all(name: str, wanted: Sequence[messages.ListOffsetsRequestListOffsetsPartition]) -> bytes:
        in_python = partial(encode_one, name)
        if extension is None or params.replica_id != CONSUMER_REPLICA_ID:
            return b"".join(map(in_python, wanted))
        return extension.encode_latest_offsets(
            replicas.grants, name, wanted, params.read_committed, params.version, in_python
        )

    parts = [bytes(4 if params.version >= _FIRST_WITH_THROTTLE_TIME else 0), length(len(request.topics), 4)]
    for topic in request.topics:
        name = topic.name.encode()
        parts += length(len(name), 2), name, length(len(topic.partitions), 4)
        parts += encode_all(topic.name, topic.partitions), no_tags
    return b"".join(parts) + no_tags


def error_response(
    request: messages.ListOffsetsRequest, error: ApiError, version: int
) -> messages.ListOffsetsResponse:
    count = sum(len(topic.partitions) for topic in request.topics)
    return _response(request, iter([ListOffsetsResult(error_code=error.code)] * count), version)


def _request_error(
    asked: ListOffsetsPartition, named: Counter[tuple[str, int]], version: int
) -> ErrorCode | None:
    if named[asked.topic, asked.partition] > 1:
        return ErrorCode.INVALID_REQUEST
    if asked.timestamp < 0 and version < _FIRST_VERSION.get(asked.timestamp, 1 << 15):
        return ErrorCode.UNSUPPORTED_VERSION
    return None


def _response(
    request: messages.ListOffsetsRequest, results: Iterator[ListOffsetsResult], version: int
) -> messages.ListOffsetsResponse:
    return messages.ListOffsetsResponse(
        topics=[
            messages.ListOffsetsResponseListOffsetsTopicResponse(
                name=topic.name,
                partitions=[
                    _partition_response(part.partition_index, next(results), version)
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def _partition_response(
    index: int, result: ListOffsetsResult, version: int
) -> messages.ListOffsetsResponseListOffsetsPartitionResponse:
    return messages.ListOffsetsResponseListOffsetsPartitionResponse(
        partition_index=index,
        error_code=result.error_code,
        timestamp=result.timestamp,
        offset=result.offset,
        leader_epoch=result.leader_epoch if version >= _FIRST_WITH_LEADER_EPOCH else -1,
    )
