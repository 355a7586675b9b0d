"""The faults that change a topic's input: gaps, aborted transactions, tombstones, poison and partitions.

A produced batch is split in two, and odd input is appended before each half. The second half stays in the
request, so the ordinary handler responds. Odd records copy the key and headers of the record that follows.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import DecodeError
from barnabas.base.uuids import NULL_UUID
from barnabas.controller.topic_changes import TopicCreation
from barnabas.protocol import messages
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import (
    BatchHeader,
    TimestampType,
    crc_matches,
    parse_header,
    parse_records,
)
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.protocol.records import Record
from barnabas.replica.produce import AppendOutcome, AppendPartition
from barnabas.security.resources import Operation, Resource
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.testing.exploration.history import Event
from barnabas.testing.rules import FaultRule
from barnabas.testing.traffic import topic_of

if TYPE_CHECKING:
    from barnabas.handlers.services import Services
    from barnabas.net.contracts import ClientConnection

_GAP_OFFSETS: Final = 3
_UNDECODABLE: Final = b"\xff\xfe\x00 poison"
"""Neither UTF-8 nor JSON, Protobuf or the framing of a schema registry."""

_UNKNOWN_SCHEMA: Final = b"\x00\x7f\xff\xff\xff"
_DESCRIPTIONS: Final = {
    "add_gaps": "a gap",
    "add_aborted": "an aborted copy of the next record",
    "add_tombstones": "a tombstone",
    "add_poison": "a poison value",
}


def _filled(builder: BatchBuilder, records: Sequence[Record], *, keeps_offsets: bool = False) -> bytes:
    for one in records:
        offset = one.offset if keeps_offsets else None
        builder.append(
            timestamp=one.timestamp, key=one.key, value=one.value, headers=one.headers, offset=offset
        )
    return builder.build()


def part_of(header: BatchHeader, records: Sequence[Record], *, is_stored: bool = False) -> bytes:
    """Return a batch with consecutive records of another, and that batch's producer and sequence numbers."""
    skipped = records[0].offset - header.base_offset
    has_append_time = header.timestamp_type is TimestampType.LOG_APPEND_TIME
    builder = BatchBuilder(
        codec=header.codec,
        base_offset=records[0].offset if is_stored else 0,
        partition_leader_epoch=header.partition_leader_epoch,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=(header.base_sequence + skipped) % 2**31 if header.base_sequence >= 0 else -1,
        is_transactional=header.is_transactional,
        log_append_time_ms=header.max_timestamp if has_append_time else None,
    )
    return _filled(builder, records, keeps_offsets=is_stored)


def _odd_batches(action: str, model: Record, now_ms: int) -> Iterator[tuple[bytes, AppendOrigin]]:
    producer_id = 2**62 + secrets.randbits(60)  # far above those that the controller hands out

    def marker(kind: ControlType) -> tuple[bytes, AppendOrigin]:
        return build_end_txn_batch(
            control_type=kind,
            coordinator_epoch=0,
            producer_id=producer_id,
            producer_epoch=0,
            timestamp=now_ms,
        ), AppendOrigin.COORDINATOR

    if action == "add_gaps":  # markers are the usual cause of gaps, and every client skips them
        yield from [marker(ControlType.COMMIT)] * _GAP_OFFSETS
    elif action == "add_aborted":
        builder = BatchBuilder(
            producer_id=producer_id, producer_epoch=0, base_sequence=0, is_transactional=True
        )
        yield _filled(builder, [model]), AppendOrigin.COORDINATOR
        yield marker(ControlType.ABORT)
    else:
        value = bytes(model.value or b"")
        has_schema_id = len(value) >= len(_UNKNOWN_SCHEMA) and value[0] == 0
        poison = _UNKNOWN_SCHEMA + value[len(_UNKNOWN_SCHEMA) :] if has_schema_id else _UNDECODABLE
        odd = replace(model, value=poison if action == "add_poison" else None)
        yield _filled(BatchBuilder(), [odd]), AppendOrigin.CLIENT


def _insert(services: Services, action: str, topic: str, data: Any, note: Callable[[Event], None]) -> None:
    def append(batch: bytes, origin: AppendOrigin) -> int:
        outcomes: list[AppendOutcome] = []
        appended = [AppendPartition(topic, NULL_UUID, data.index, batch)]
        services.replicas.append(
            acks=0, timeout_ms=0, partitions=appended, respond=outcomes.append, origin=origin
        )
        result = outcomes[0].results[0]
        return -1 if result.error_code else result.base_offset

    def append_odd(model: Record) -> None:
        offsets = [append(*one) for one in _odd_batches(action, model, services.clock.wall_ms())]
        if offsets[0] >= 0:
            note(
                Event(
                    kind="inserted",
                    topic=topic,
                    partition=data.index,
                    offset=offsets[0],
                    detail=_DESCRIPTIONS[action],
                )
            )

    try:
        header = parse_header(data.records or b"")
        records = parse_records(data.records, 0, header) if crc_matches(data.records, 0, header) else []
    except DecodeError:  # the ordinary path refuses it
        return
    if not records:
        return
    append_odd(records[0])
    # A transaction's batch must pass the coordinator's check first, so it stays whole.
    half = 0 if header.is_transactional else len(records) // 2
    if half and append(part_of(header, records[:half]), AppendOrigin.CLIENT) >= 0:
        append_odd(records[half])
        data.records = part_of(header, records[half:])


def insert(
    services: Services,
    connection: ClientConnection,
    rule: FaultRule,
    request: Any,
    note: Callable[[Event], None],
) -> None:
    """Append a rule's odd input and the first half of each batch, and leave the rest in a Produce request."""
    access = services.authorizer and services.authorizer.access(connection.principal, connection.peer_host)
    for topic in request.topic_data if rule.action in _DESCRIPTIONS else ():
        name = topic_of(topic, services.image)
        if rule.covers(name) and (not access or access.allows(Operation.WRITE, Resource.TOPIC, name)):
            for data in topic.partition_data:
                _insert(services, rule.action, name, data, note)


def widen(services: Services, rule: FaultRule, request: Any) -> None:
    """Give a topic more partitions when a CreateTopics or Metadata request creates it."""
    extra = rule.count or 0
    for topic in request.topics or ():
        if not topic.name or not rule.covers(topic.name) or topic.name in services.image.topics:
            continue
        default = services.controller.default_partitions()
        if isinstance(request, messages.CreateTopicsRequest):
            if not topic.assignments:
                topic.num_partitions = (
                    default if topic.num_partitions == -1 else topic.num_partitions
                ) + extra
        elif request.allow_auto_topic_creation and services.settings.auto_create_topics_enable:
            services.controller.create_topics(
                [TopicCreation(name=topic.name, num_partitions=default + extra)]
            )
