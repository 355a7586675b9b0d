"""Produce responses encoded straight from the appends' results, as `fetch/encoding.py` does for Fetch."""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from barnabas.native import accelerated
from barnabas.protocol import messages
from barnabas.protocol.codec_runtime import compact_length
from barnabas.replica.produce import AppendPartitionResult

DIRECT_VERSIONS = frozenset(range(9, 14))
FIRST_WITH_TOPIC_IDS = 13

# index, error, base offset, append time, log start offset, record errors, no message, no tagged fields
_pack_partition = Struct(">ihqqqBxx").pack
_EMPTY_ARRAY = 1
_NO_TAGS = b"\0"
_END = bytes(4) + _NO_TAGS  # no throttle time


def encode_response_in_python(
    version: int,
    header: bytes,
    topics: Sequence[messages.ProduceRequestTopicProduceData],
    results: Sequence[AppendPartitionResult],
    /,
) -> bytes | None:
    """Return the response with one result for each partition of `topics`; None if an error has details."""
    pieces = [header, compact_length(len(topics))]
    position = 0
    for topic in topics:
        if version >= FIRST_WITH_TOPIC_IDS:
            pieces.append(topic.topic_id)
        else:
            name = topic.name.encode()
            pieces.append(compact_length(len(name)) + name)
        pieces.append(compact_length(len(topic.partition_data)))
        for partition in topic.partition_data:
            result = results[position]
            position += 1
            if result.error_message is not None or result.record_errors or result.leader_id >= 0:
                return None
            pieces.append(
                _pack_partition(
                    partition.index,
                    result.error_code,
                    result.base_offset,
                    result.log_append_time_ms,
                    result.log_start_offset,
                    _EMPTY_ARRAY,
                )
            )
        pieces.append(_NO_TAGS)
    pieces.append(_END)
    return b"".join(pieces)


encode_response = accelerated("encode_produce_response", encode_response_in_python)
