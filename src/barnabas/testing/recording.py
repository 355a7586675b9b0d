"""Writes a test broker's history for an exploration: what was stored, delivered and committed.

The brokers of a cluster append to one file, which orders their events and outlasts a kill. An event is
written before its response is sent, so it precedes whatever the client does next.
"""

from __future__ import annotations

import json
import os
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import iter_batches, parse_header, parse_records
from barnabas.system.file_calls import open_for_append
from barnabas.testing.events import OLD_TIMESTAMPS, POLLING, STREAMS_ASSIGNOR, Event, Kind
from barnabas.testing.node_settings import SERVICE_LISTENER
from barnabas.testing.traffic import RecentTraffic, groups_in, keep, structs, topic_of, topics_in
from barnabas.testing.value_hashes import short_hash, value_hash

if TYPE_CHECKING:
    from barnabas.client.consumer import ConsumedRecord
    from barnabas.handlers.services import BrokerServices
    from barnabas.net.contracts import ClientConnection
    from barnabas.protocol.frames import RequestHeader
    from barnabas.protocol.records import Record

_EVENTS_MAX: Final = 100_000
"""The most events that one broker process records.

That many events take about 15 MB, and exploration needs a second or two to check them.
"""

_BYTES_MAX: Final = 32 * 1024 * 1024
"""The size limit of a history file. A limit on the number of events is not enough, as names can be long."""

_RECORDS_MAX: Final = 50_000
"""The most records whose keys and hashes are recorded. Later batches are only counted."""

_KEY_BYTES_MAX: Final = 36
_POSITIONS_MAX: Final = 10_000
_PRODUCER_EXPIRATION_MS: Final = 86_400_000

Completion = Callable[[Any], None]
"""A callback that writes a request's events to the history once the response is known.

Its argument is normally the response. If the request needs no response, the argument is None. If the response
was dropped, the argument is a string that says why.
"""


def _topic_id(services: BrokerServices, name: str) -> int:
    return zlib.crc32(topic.topic_id) if (topic := services.image.topics.get(name)) else 0


def _records(data: Any) -> list[Record]:
    """Return the records of a produced batch; none if it is corrupt."""
    try:
        return parse_records(data or b"", 0, parse_header(data or b""))
    except DecodeError:
        return []


def keys_in(request: messages.ProduceRequest) -> set[bytes]:
    partitions = (one for topic in request.topic_data for one in topic.partition_data)
    return {bytes(record.key or b"") for one in partitions for record in _records(one.records)}


def fingerprint(record: Record | ConsumedRecord) -> tuple[str, str]:
    key = bytes(record.key or b"")
    is_text = len(key) <= _KEY_BYTES_MAX and key.isascii() and key.decode().isprintable()
    value = None if record.value is None else bytes(record.value)
    return key.decode() if is_text else f"#{short_hash(key)}", value_hash(value)


def _joined(request: Any) -> Event:
    assignors = [protocol.name for protocol in getattr(request, "protocols", ())]
    is_streams = STREAMS_ASSIGNOR in assignors or request.api_key == ApiKey.STREAMS_GROUP_HEARTBEAT
    return Event(
        kind="joined", group=request.group_id, assignor=STREAMS_ASSIGNOR if is_streams else "consumer"
    )


class Recorder:
    """Turns a broker's requests and responses into events, and appends them to the run's history file.

    Args:
        position: this broker's index among the brokers of its cluster.
    """

    def __init__(self, path: str, position: int) -> None:
        self._file, self._position = open_for_append(path), position
        self._count = self._size_bytes = self._records_count = 0
        self._has_ended = False
        self._polled: set[tuple[str, str]] = set()
        self._positions: dict[tuple[str, str, int], int] = {}

    def close(self) -> None:
        self.write(Event(kind="ended"))
        self._has_ended = True  # responses that are still due
        os.close(self._file)

    def write(self, event: Event) -> None:
        if self._has_ended:
            return
        self._count += 1
        self._has_ended = self._count >= _EVENTS_MAX or self._size_bytes >= _BYTES_MAX
        fields = {"kind": "truncated"} if self._has_ended else event.stored_fields()
        line = json.dumps(fields | {"time_ms": time.time_ns() // 10**6}).encode() + b"\n"
        self._size_bytes += os.write(self._file, line)

    def note_request(
        self,
        services: BrokerServices,
        header: RequestHeader,
        request: Any,
        number: int,
        *,
        is_service: bool = False,
    ) -> Event:
        """Write a `request` event to the history, and return it.

        A request that clients send continually, such as a Fetch, is written only once for each API and group.

        Args:
            number: how many requests of the same API the broker counted before this one.
            is_service: the request came from the service under test.
        """
        event = Event(
            kind="request",
            client=header.client_id,
            group=min(groups_in(request), default=""),
            topic=" ".join(sorted(topics_in(request, services.image))),
            broker=self._position,
            sequence=number,
            api=messages.BY_KEY[header.api_key].name,
            is_service=is_service,
        )
        if event.api not in POLLING or not number or (event.api, event.group) not in self._polled:
            self.write(event)
            if not self._has_ended:
                self._polled.add((event.api, event.group))
        return event

    def batches(
        self, services: BrokerServices, client: str, request: Any, connection: ClientConnection
    ) -> Iterator[Event]:
        """Build and yield an event of the kind `stored` for each batch of a Produce request.

        This method does not write the events to the history. They are incomplete, because the broker has not
        handled the request yet, so each batch's offset and error are unknown.
        """
        for topic in request.topic_data:
            for one in topic.partition_data:
                with suppress(DecodeError):
                    batch = parse_header(one.records or b"")
                    age_ms = services.clock.wall_ms() - batch.max_timestamp
                    is_old = batch.max_timestamp >= 0 and age_ms > _PRODUCER_EXPIRATION_MS
                    self._records_count += max(0, batch.records_count)
                    records = _records(one.records) if self._records_count <= _RECORDS_MAX else []
                    yield Event(
                        kind="stored",
                        client=client,
                        connection=zlib.crc32(connection.id.encode()),
                        topic=(name := topic_of(topic, services.image)),
                        topic_id=_topic_id(services, name),
                        partition=one.index,
                        offset=-1,
                        count=batch.records_count,
                        transaction=request.transactional_id or "" if batch.is_transactional else "",
                        detail=OLD_TIMESTAMPS if is_old else "",
                        records=tuple(map(fingerprint, records)),
                        producer="idempotent" if batch.has_producer_id else "" if request.acks else "acks=0",
                        is_service=connection.listener_name == SERVICE_LISTENER,
                    )

    def follow(
        self,
        services: BrokerServices,
        recent: RecentTraffic,
        connection: ClientConnection,
        header: RequestHeader,
        request: Any,
    ) -> Completion | None:
        """Write the events that are known as soon as a request arrives, such as a group join or a seek.

        Other events depend on the response, such as whether a produced batch was stored. Return a callback
        that takes the response and writes those events. Return None if the request has no such events.
        """
        client, image = header.client_id, services.image
        is_service = connection.listener_name == SERVICE_LISTENER
        match header.api_key:
            case ApiKey.API_VERSIONS if request.client_software_name:
                self.write(Event(kind="software", client=client, library=request.client_software_name))
            case ApiKey.PRODUCE:
                return partial(
                    self._complete, services, list(self.batches(services, client, request, connection))
                )
            case ApiKey.FETCH:
                self._note_seeks(services, client, connection, request)
                return partial(self._deliver, services, client, connection, recent)
            case ApiKey.OFFSET_COMMIT | ApiKey.TXN_OFFSET_COMMIT:
                commits = [
                    Event(
                        kind="committed",
                        client=client,
                        group=request.group_id,
                        topic=topic_of(topic, image),
                        partition=one.partition_index,
                        offset=one.committed_offset,
                        transaction=getattr(request, "transactional_id", ""),
                    )
                    for topic in request.topics
                    for one in topic.partitions
                ]
                return partial(self._complete, services, commits)
            case ApiKey.END_TXN | ApiKey.INIT_PRODUCER_ID if request.transactional_id:
                how = "commit" if getattr(request, "committed", False) else "abort"
                how = how if header.api_key == ApiKey.END_TXN else "a new producer, which aborts any"
                ending = Event(kind="transaction", transaction=request.transactional_id, ending=how)
                return lambda response: None if getattr(response, "error_code", 1) else self.write(ending)
            case ApiKey.OFFSET_FETCH:
                for group in request.groups or [request]:
                    for name in sorted(topics_in(group, image)):
                        member = zlib.crc32(connection.id.encode())
                        self.write(
                            Event(
                                kind="assigned",
                                client=client,
                                connection=member,
                                group=group.group_id,
                                topic=name,
                                is_service=is_service,
                            )
                        )
            case ApiKey.JOIN_GROUP:
                self.write(_joined(request))
            case ApiKey.LEAVE_GROUP:
                self.write(Event(kind="left", group=request.group_id))
            case ApiKey.CONSUMER_GROUP_HEARTBEAT | ApiKey.STREAMS_GROUP_HEARTBEAT if (
                request.member_epoch <= 0
            ):
                self.write(
                    Event(kind="left", group=request.group_id) if request.member_epoch else _joined(request)
                )
        return None

    def _note_seeks(
        self, services: BrokerServices, client: str, connection: ClientConnection, request: Any
    ) -> None:
        """Record a `sought` event for each partition in which a Fetch request shows that the consumer seeked.

        That is so if the fetch offset is not where this connection's earlier fetches left off.
        """
        for topic in request.topics:
            name = topic_of(topic, services.image)
            for one in topic.partitions:
                if self._positions.get(key := (connection.id, name, one.partition), 0) != one.fetch_offset:
                    keep(self._positions, key, one.fetch_offset, _POSITIONS_MAX)
                    place = {"topic": name, "partition": one.partition, "offset": one.fetch_offset}
                    self.write(Event(kind="sought", client=client, **place))

    def _complete(self, services: BrokerServices, events: list[Event], response: Any) -> None:
        """Write the events of a Produce request or an offset commit, now that its response is known.

        An event is written as refused if the response has an error for its partition, or if the response was
        dropped.
        """
        results = {}
        for topic in getattr(response, "responses", None) or getattr(response, "topics", ()):
            for one in structs(topic):
                if hasattr(one, "error_code"):
                    number = one.index if hasattr(one, "index") else one.partition_index
                    results[topic_of(topic, services.image), number] = one
        for event in events:
            result, error = results.get(event.place), response if isinstance(response, str) else ""
            if result is not None and result.error_code:
                error = ErrorCode(result.error_code).name
            if error:
                kind: Kind = "refused" if event.kind == "stored" else "commit refused"
                self.write(replace(event, kind=kind, detail="", error=error))
            else:
                is_restamped = getattr(result, "log_append_time_ms", -1) >= 0
                offset = getattr(result, "base_offset", event.offset)
                self.write(replace(event, offset=offset, detail="" if is_restamped else event.detail))

    def _deliver(
        self,
        services: BrokerServices,
        client: str,
        connection: ClientConnection,
        recent: RecentTraffic,
        response: Any,
    ) -> None:
        for topic in getattr(response, "responses", ()):
            name = topic_of(topic, services.image)
            for one in (one for one in topic.partitions if one.records):
                query, ranges = recent.last_fetch(connection, name, one.partition_index), []
                with suppress(DecodeError):
                    for _, batch in iter_batches(one.records, allow_partial_tail=True):
                        start = max(batch.base_offset, query.get("offset", 0))
                        if batch.records_count and not batch.is_control and start < batch.next_offset:
                            ranges.append((start, batch.next_offset, batch.records_count))
                if ranges:
                    key = connection.id, name, one.partition_index
                    keep(self._positions, key, ranges[-1][1], _POSITIONS_MAX)
                    self.write(
                        Event(
                            kind="delivered",
                            client=client,
                            topic=name,
                            topic_id=_topic_id(services, name),
                            partition=one.partition_index,
                            offset=ranges[0][0],
                            end=ranges[-1][1],
                            count=sum(min(count, end - start) for start, end, count in ranges),
                            isolation="read_committed" if query.get("read_committed") else "read_uncommitted",
                            is_service=connection.listener_name == SERVICE_LISTENER,
                        )
                    )
