"""Dumps the batches and records of segments and snapshots, with every check that needs no other file.

Batches are read one at a time with positioned reads, so memory is bounded by the largest batch. If a live
segment is truncated meanwhile, the result is a short read, where mmap would cause SIGBUS.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from barnabas.base.errors import DecodeError
from barnabas.operations.offline.dump.findings import Findings, Problem, Row
from barnabas.protocol.compression import DecompressedTooLargeError
from barnabas.protocol.control_records import parse_control_type
from barnabas.protocol.message_json import bytes_to_json
from barnabas.protocol.record_batch import (
    HEADER_BYTES,
    BatchHeader,
    TimestampType,
    parse_records,
)
from barnabas.protocol.records import Record
from barnabas.storage import quarantine
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.old_formats import old_run_at
from barnabas.storage.repair.survey import Survey
from barnabas.storage.verifier import Fault, Verifier
from barnabas.system.disk import DiskFile

DecodeRecord = Callable[[Record], dict[str, Any]]
"""Decodes the key and value of an internal topic's record into extra fields."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSpan:
    position: int
    header: BatchHeader


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchOptions:
    """How much of each batch to show.

    Attributes:
        deep: yield records too, and check each against its batch.
        print_data: show keys, values and headers.
    """

    deep: bool = False
    print_data: bool = False
    decode: DecodeRecord | None = None


def read_spans(file: DiskFile, *, resync: bool = False) -> Iterator[BatchSpan | Problem]:
    """Yield each batch's position and header, and a Problem where there is no complete batch.

    Args:
        resync: then search for the next valid batch instead of stopping.
    """
    size, position = file.size(), 0
    reader = BatchReader(file, size)
    while position < size:
        try:
            header = reader.header_at(position)
        except CorruptBatchError as error:
            if old := old_run_at(file.read_at, position, size):
                text = f"the records up to offset {old.last_offset} have message format {old.magic}"
                yield Problem(text=f"{text}, which only Apache Kafka reads", position=position, damage=False)
                position = old.end
                continue
            yield Problem(text=error.reason, position=position)
            survey = Survey(Verifier(file.read_at, size), end_offset=None, has_gaps=True)
            position = survey.resync(position) if resync else size
            continue
        yield BatchSpan(position=position, header=header)
        position += header.size_bytes


def dump_batches(file: DiskFile, base_offset: int | None, options: BatchOptions) -> Findings:
    """Yield the batches, their records if `deep` is set, and any problems.

    Args:
        base_offset: the lowest valid offset, from the file name; None if the name has none.
    """
    next_offset = base_offset
    last_epoch = -1
    for span in read_spans(file, resync=file.path.endswith(quarantine.SUFFIX)):
        if isinstance(span, Problem):
            yield span
            next_offset = next_offset if span.damage else None  # skipped records are no gap
            continue
        header, position = span.header, span.position
        verifier = Verifier(
            file.read_at,
            file.size(),
            position=position,
            next_offset=next_offset or 0,
            piece_bytes=HEADER_BYTES,
        )
        any(verifier.batches(position + header.size_bytes))
        fault = verifier.flaw and verifier.flaw.fault
        valid = fault in (None, Fault.ORDER)
        yield Row(kind="batch", values=batch_values(header, position, valid))
        if fault is Fault.CRC:
            yield Problem(text=f"CRC of the batch at offset {header.base_offset} is wrong", position=position)
        elif verifier.flaw is not None:
            yield Problem(text=verifier.flaw.what, position=position)
        elif next_offset not in (None, base_offset, header.base_offset):
            # Compaction leaves such gaps, and so do offsets that a leader assigned and then lost.
            text = f"offsets {next_offset} to {header.base_offset - 1} are missing"
            yield Problem(text=text, position=position, damage=False)
        if header.partition_leader_epoch < last_epoch:
            yield Problem(
                text=f"leader epoch {header.partition_leader_epoch} follows {last_epoch}", position=position
            )
        last_epoch = max(last_epoch, header.partition_leader_epoch)
        if options.deep and valid:
            yield from _dump_records(file.read_at(position, header.size_bytes), header, position, options)
        next_offset = (
            header.next_offset
            if fault is not Fault.ORDER or header.base_offset < (next_offset or 0)
            else None
        )


def batch_values(header: BatchHeader, position: int, valid: bool) -> dict[str, Any]:
    """Return a batch's header fields by name, for dump-log's output."""
    codec = header.attributes & 0x07
    try:
        codec_name = header.codec.name.lower()
    except DecodeError:
        codec_name = str(codec)
    append_time = header.timestamp_type is TimestampType.LOG_APPEND_TIME
    values: dict[str, Any] = {
        "base_offset": header.base_offset,
        "last_offset": header.last_offset,
        "count": header.records_count,
        "position": position,
        "size": header.size_bytes,
        "codec": codec_name,
        "timestamp_type": "LogAppendTime" if append_time else "CreateTime",
        "max_timestamp": header.max_timestamp,
        "leader_epoch": header.partition_leader_epoch,
        "producer_id": header.producer_id,
        "producer_epoch": header.producer_epoch,
        "base_sequence": header.base_sequence,
        "transactional": header.is_transactional,
        "control": header.is_control,
        "crc": header.crc,
        "valid": valid,
    }
    if header.delete_horizon_ms is not None:
        values["delete_horizon_ms"] = header.delete_horizon_ms
    return values


def _dump_records(data: bytes, header: BatchHeader, position: int, options: BatchOptions) -> Findings:
    try:
        records = parse_records(data, 0, header)
    except DecodeError as error:
        yield Problem(
            text=f"records of the batch at offset {header.base_offset}: {error}",
            position=position,
            damage=not isinstance(error, DecompressedTooLargeError),
        )
        return
    previous = header.base_offset - 1
    for record in records:
        if not previous < record.offset <= header.last_offset:
            yield Problem(
                text=f"record offset {record.offset} follows {previous}"
                f" in a batch of {header.base_offset} to {header.last_offset}",
                position=position,
            )
        previous = record.offset
        yield Row(kind="record", values=_record_values(record, header, options))
    newest = max((record.timestamp for record in records), default=header.max_timestamp)
    if newest != header.max_timestamp:
        yield Problem(
            text=f"max timestamp is {header.max_timestamp}, the newest record's {newest}", position=position
        )


def _record_values(record: Record, header: BatchHeader, options: BatchOptions) -> dict[str, Any]:
    values: dict[str, Any] = {
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key_size": -1 if record.key is None else len(record.key),
        "value_size": -1 if record.value is None else len(record.value),
    }
    if header.base_sequence >= 0:
        delta = record.offset - header.base_offset
        values["sequence"] = (header.base_sequence + delta) & 0x7FFFFFFF
    if header.is_control:
        try:
            values["control_type"] = parse_control_type(record.key).name
        except DecodeError as error:
            values["undecodable"] = str(error)
    if options.decode is not None:
        values |= options.decode(record)
    if options.print_data:
        values["key"] = bytes_to_json(record.key)
        values["value"] = bytes_to_json(record.value)
        values["headers"] = [[name, bytes_to_json(content)] for name, content in record.headers]
    return values
