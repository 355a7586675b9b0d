"""The released single-partition codecs, expressed with the general ones."""

# ruff: noqa: PLR0917 - the released signatures

from collections.abc import Mapping
from functools import partial
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.compat import fetch
from barnabas.protocol import compression_sizes, messages, schema
from barnabas.protocol.codec_runtime import Codec
from barnabas.protocol.native_decoder import native_decoder
from barnabas.replica.fetch import FetchPartition, FetchPartitionResult
from barnabas.replica.produce import AppendPartitionResult
from barnabas.system.disk import Buffer
from barnabas.system.region import FileSlice


def _request_decoder(name: str, version: int, names: Mapping[str, Any], generated: Codec) -> Codec:
    classes = {spec.class_name: getattr(messages, spec.class_name) for spec in schema.load(name).structs}
    return native_decoder(name, version, {**classes, **names}, generated)


fetch_decoder = partial(_request_decoder, "FetchRequest")
produce_decoder = partial(_request_decoder, "ProduceRequest")


def response_start(session_id: int) -> bytes:
    return fetch.response_start(session_id)


def empty_response(version: int, prefix: bytes, session_id: int) -> Any:
    return fetch.encode_fetch_response(version, prefix, session_id, (), ())


def fetch_response(
    version: int, prefix: bytes, session_id: int, topic: str, topic_id: bytes, partition: int,
    error_code: ErrorCode, high_watermark: int, last_stable_offset: int, log_start_offset: int,
    read_committed: bool, preferred_read_replica: int, records: FileSlice | None,
) -> Any:  # fmt: skip
    requested = FetchPartition(topic, topic_id, partition, 0, 0)
    result = FetchPartitionResult(error_code, high_watermark, last_stable_offset, log_start_offset)
    result.records, result.preferred_read_replica = records, preferred_read_replica
    result.aborted_transactions = () if read_committed else None
    return fetch.encode_fetch_response(version, prefix, session_id, [requested], [result])


def produce_response(
    version: int, prefix: bytes, topic: str, topic_id: bytes, partition: int, error_code: ErrorCode,
    base_offset: int, log_append_time_ms: int, log_start_offset: int,
) -> Any:  # fmt: skip
    data = messages.ProduceRequestPartitionProduceData(index=partition)
    requested = messages.ProduceRequestTopicProduceData(name=topic, topic_id=topic_id, partition_data=[data])
    result = AppendPartitionResult(error_code, base_offset, -1, log_append_time_ms, log_start_offset)
    return fetch.encode_produce_response(version, prefix, [requested], [result])


def lz4_size_max(data: Buffer) -> int:
    return compression_sizes.lz4_blocks(data)[0]


def zstd_size_max(data: Buffer) -> tuple[int, int]:
    return compression_sizes.zstd_frames(data)[:2]
