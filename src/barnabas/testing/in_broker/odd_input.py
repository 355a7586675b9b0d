"""The faults that put unusual input into a topic, such as tombstones, or give it extra partitions.

A produced batch is split in two. The log then gets four parts, in this order: unusual records, the first
half, more unusual records, and the second half. This module appends the first three parts. The second half
stays in the Produce request, so that the ordinary handler appends it and responds. Faults that write
transaction markers add a fifth part after it, so that the log ends with a marker.

Each unusual record copies the key and headers of the record that follows it, or of the batch's last record.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import DecodeError
from barnabas.base.uuids import NULL_UUID
from barnabas.controller.topic_changes import TopicCreation
from barnabas.protocol import messages
from barnabas.protocol.record_batch import crc_matches, parse_header, parse_records
from barnabas.protocol.records import Record
from barnabas.replica.produce import AppendOutcome, AppendPartition
from barnabas.security.resources import Operation, Resource
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.testing.events import Event
from barnabas.testing.kinds import OddInput
from barnabas.testing.odd_batches import part_of
from barnabas.testing.rules import FaultRule
from barnabas.testing.traffic import topic_of

if TYPE_CHECKING:
    from barnabas.handlers.services import BrokerServices
    from barnabas.net.contracts import ClientConnection


def _insert(
    services: BrokerServices, kind: OddInput, topic: str, data: Any, note: Callable[[Event], None]
) -> Callable[[], None] | None:
    def append(batch: bytes) -> int:
        outcomes: list[AppendOutcome] = []
        appended = [AppendPartition(topic, NULL_UUID, data.index, batch)]
        origin = AppendOrigin.COORDINATOR if parse_header(batch).is_transactional else AppendOrigin.CLIENT
        services.replicas.append(
            acks=0, timeout_ms=0, partitions=appended, respond=outcomes.append, origin=origin
        )
        result = outcomes[0].results[0]
        return -1 if result.error_code else result.base_offset

    def append_odd(model: Record) -> None:
        offsets = [append(one) for one in kind.batches(model, services.clock.wall_ms())]
        if offsets[0] >= 0:
            note(
                Event(
                    kind="inserted",
                    topic=topic,
                    partition=data.index,
                    offset=offsets[0],
                    detail=kind.inserted,
                )
            )

    try:
        header = parse_header(data.records or b"")
        records = parse_records(data.records, 0, header) if crc_matches(data.records, 0, header) else []
    except DecodeError:  # the ordinary path refuses it
        return None
    if not records:
        return None
    append_odd(records[0])
    # A transaction's batch must pass the coordinator's check first, so it stays whole.
    half = 0 if header.is_transactional else len(records) // 2
    if half and append(part_of(header, records[:half])) >= 0:
        append_odd(records[half])
        data.records = part_of(header, records[half:])
    if kind.is_last_too and not header.is_transactional:  # a transaction ends with a marker of its own
        return partial(append_odd, records[-1])
    return None


def insert(
    services: BrokerServices,
    connection: ClientConnection,
    rule: FaultRule,
    request: Any,
    note: Callable[[Event], None],
) -> list[Callable[[], None]]:
    """Insert a fault's unusual records, such as tombstones, among the records of a Produce request.

    Each batch is split in two. This function appends unusual records, the first half, and more unusual
    records to the log. It leaves only the second half in the Produce request.

    Return the functions that append what must follow the second halves. Call them after the request.
    """
    endings: list[Callable[[], None]] = []
    if not (isinstance(rule.kind, OddInput) and rule.kind.inserted):
        return endings
    access = services.authorizer and services.authorizer.access(connection.principal, connection.peer_host)
    for topic in request.topic_data:
        name = topic_of(topic, services.image)
        if rule.covers(name) and (not access or access.allows(Operation.WRITE, Resource.TOPIC, name)):
            for data in topic.partition_data:
                if ending := _insert(services, rule.kind, name, data, note):
                    endings.append(ending)
    return endings


def widen(services: BrokerServices, rule: FaultRule, request: Any) -> None:
    """Add the `add_partitions` fault's extra partitions to the topics that a request creates."""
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
