"""Browsing and tailing records, with bounded work and memory for each page."""

import heapq
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from starlette.responses import Response

from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import ClientError, ConnectionLostError
from barnabas.client.selection import read_record
from barnabas.redrive.dead_letters import BINARY_NUMBERS, Letter, parse_letter
from barnabas.redrive.progress import ProgressStore, default_group
from barnabas.redrive.run import SENT_BEFORE, prepare_letter
from barnabas.web.console.access import TIMEOUT_S
from barnabas.web.console.offsets import seek
from barnabas.web.console.schemas import DECODE_BYTES_MAX, RecordDecoder
from barnabas.web.console.visit import PAGE_ROWS, Row, Visit, integer

PARTITIONS_MAX = 100
SCAN_RECORDS_MAX = 20_000
SCAN_BYTES_MAX = 32 << 20
PREVIEW_BYTES = 1024
DETAIL_BYTES = 256 << 10
_HEADERS_MAX = 100
_TRACE_BYTES = 64 << 10
_STATUS_S = 2.0
_PREVIEW_DECODE_BYTES = 64 << 10
_DECODING_COST = 16


def _shortened(record: ConsumedRecord, bytes_max: int, decoder: RecordDecoder) -> Row:
    def part(data: bytes | None, limit: int) -> Row | None:
        return None if data is None else {"data": data[:limit], "size": len(data)}

    encoded_max = DECODE_BYTES_MAX if bytes_max == DETAIL_BYTES else _PREVIEW_DECODE_BYTES
    return record._asdict() | {
        "key": part(record.key, encoded_max if decoder.takes("key", record.key) else bytes_max),
        "value": part(record.value, encoded_max if decoder.takes("value", record.value) else bytes_max),
        "header_count": len(record.headers),
        "headers": [
            (
                part(name.encode(errors="replace"), PREVIEW_BYTES),
                part(value, _TRACE_BYTES if name.endswith("stacktrace") else PREVIEW_BYTES),
                int.from_bytes(value, signed=True)
                if name in BINARY_NUMBERS and value and len(value) <= 8
                else None,
            )
            for name, value in record.headers[: _HEADERS_MAX if bytes_max == DETAIL_BYTES else 0]
        ],
    }


class _Scan:
    """Searches one partition, within its share of a page's limits on records and bytes."""

    def __init__(
        self, visit: Visit, partition: int, shares: int, deadline_s: float, decoder: RecordDecoder
    ) -> None:
        self._visit = visit
        self._partition = partition
        self._deadline_s = deadline_s
        self._records_left, self._bytes_left = SCAN_RECORDS_MAX // shares, SCAN_BYTES_MAX // shares
        self._wanted = visit.text("key").encode(), visit.text("value").encode()
        self._decoder = decoder

    @property
    def _is_spent(self) -> bool:
        return self._records_left <= 0 or self._bytes_left <= 0

    def _matches(self, record: ConsumedRecord) -> bool:
        """Whether the decoded key and value contain the search texts. Decoding uses up the byte limit."""
        for name, wanted in zip(("key", "value"), self._wanted, strict=True):
            data = getattr(record, name) or b""
            if wanted and (part := self._decoder.part({"data": data, "size": len(data)}, name)):
                self._bytes_left -= _DECODING_COST * len(data) * ("stored_size" in part)
                if wanted not in part["data"]:
                    return False
        return True

    def _check_time(self) -> None:
        if time.monotonic() > self._deadline_s:
            raise ConnectionLostError("Reading took too long. Choose one partition and an offset.")

    def read(self, offsets: range) -> Iterator[ConsumedRecord]:
        consumer = Consumer(
            self._visit.cluster,
            self._visit.text("topic"),
            {self._partition: offsets.start},
            read_committed=bool(self._visit.text("committed")),
            partition_bytes=128 << 10,
        )
        while consumer.positions[self._partition] < offsets.stop:
            self._check_time()
            for one in consumer.poll():
                self._check_time()
                if one.offset >= offsets.stop:
                    return
                self._records_left -= 1
                self._bytes_left -= len(one.key or b"") + len(one.value or b"")
                yield one

    def first(self, offsets: range) -> tuple[list[Row], range]:
        """Return up to a page of the first matching records, and the offsets that were not searched."""
        rows = []
        for one in self.read(offsets):
            if self._matches(one):
                rows.append(_shortened(one, PREVIEW_BYTES, self._decoder))
            if len(rows) == PAGE_ROWS or self._is_spent:
                return rows, range(one.offset + 1, offsets.stop)
        return rows, range(offsets.stop, offsets.stop)

    def last(self, offsets: range) -> tuple[list[Row], range]:
        """Return the last matching records, newest first, and the offsets that were not searched.

        A log can only be read forwards, so this reads growing windows.
        """
        rows: list[Row] = []
        window = 4
        while offsets and len(rows) < PAGE_ROWS and not self._is_spent:
            matches = filter(self._matches, self.read(offsets[-window:]))
            shortened = (_shortened(one, PREVIEW_BYTES, self._decoder) for one in matches)
            rows += reversed(deque(shortened, PAGE_ROWS + 1))
            offsets, window = offsets[:-window], window * 2
        return rows, offsets


def records(visit: Visit) -> Row:
    cluster, name = visit.cluster, visit.text("topic")
    form = visit.choice("format", "text", "json", "hex")
    to = visit.choice("position", "latest", "earliest", "offset", "time")
    is_tail = to == "latest"
    partitions = cluster.topic(name).partitions
    if visit.text("partition"):
        partitions = (cluster.leader_of(name, visit.number("partition")),)
    found = seek(
        cluster,
        partitions,
        "earliest" if is_tail else to,
        visit.text("at"),
        committed=bool(visit.text("committed")),
    )
    spans = _resumed(
        {number: span for (_, number), span in found.items() if span}, visit.text("cursor"), is_tail
    )
    chosen, deadline_s = list(spans)[:PARTITIONS_MAX], time.monotonic() + TIMEOUT_S
    matches, cursor, decoder = [], {}, RecordDecoder(visit)
    for number in chosen:
        scan = _Scan(visit, number, len(chosen), deadline_s, decoder)
        rows, rest = (scan.last if is_tail else scan.first)(spans[number])
        matches.append(rows)
        if rest:
            cursor[number] = rest[-1 if is_tail else 0]
    merged = heapq.merge(*matches, key=lambda row: row["timestamp_ms"], reverse=is_tail)
    shown = [decoder.record(row, PREVIEW_BYTES) for row in islice(merged, PAGE_ROWS)]
    cursor |= {row["partition"]: row["offset"] for row in reversed(list(merged))}
    return {
        "records": shown,
        "format": form,
        "is_tail": is_tail,
        "cursor": ",".join(f"{number}:{offset}" for number, offset in cursor.items()),
        "unavailable": len(partitions) - len(found),
        "skipped": len(spans) - len(chosen),
    }


def _resumed(spans: dict[int, range], cursor: str, is_tail: bool) -> dict[int, range]:
    """Return the offset ranges left to show. `cursor` has each unfinished partition's next offset."""
    if not cursor:
        return spans
    left = {}
    for entry in cursor.split(","):
        number, offset = (integer(text, "The cursor", bits=64) for text in entry.partition(":")[::2])
        if span := spans.get(number):
            left[number] = (
                range(span.start, min(span.stop, offset + 1))
                if is_tail
                else range(max(span.start, offset), span.stop)
            )
    return left


def chosen_record(visit: Visit) -> ConsumedRecord:
    partition, offset = visit.number("partition"), visit.number("offset", bits=64)
    return read_record(visit.cluster, visit.text("topic"), partition, offset)


def record(visit: Visit) -> Row | Response:
    found, decoder = chosen_record(visit), RecordDecoder(visit)
    if visit.text("download"):
        part = visit.choice("download", "value", "key")
        name = f"{found.topic}-{found.partition}-{found.offset}.{part}"
        headers = {"Content-Disposition": f'attachment; filename="{name}"'}
        return Response(getattr(found, part), headers=headers, media_type="application/octet-stream")
    return {
        "record": decoder.record(_shortened(found, DETAIL_BYTES, decoder), DETAIL_BYTES),
        "format": visit.choice("format", "text", "json", "hex"),
        "letter": (letter := parse_letter(found)),
        "status": _status(visit, found, letter) if letter.topic else "",
    }


def _status(visit: Visit, record: ConsumedRecord, letter: Letter) -> str:
    """Return whether a dead letter was sent."""
    with suppress(ClientError):
        store = ProgressStore(visit.cluster, record.topic, visit.text("group", default_group(record.topic)))
        progress = store.load(record.partition)
        if topics := progress.sent.destinations(letter, record.offset):
            return f"Sent to {', '.join(sorted(topics))}"
        unsure = progress.unsure.destinations(letter, record.offset)
        with suppress(ClientError):
            group = visit.text("group")
            _, warnings = prepare_letter(visit.cluster, record, _STATUS_S, group=group, prefer="origin")
            if SENT_BEFORE in warnings:
                how = "" if unsure else ", by another letter about the same record"
                return f"Sent to {letter.topic}{how}"
        return f"Possibly sent to {', '.join(sorted(unsure))}" if unsure else "Not sent"
    return "Unknown, because the progress group cannot be read"
