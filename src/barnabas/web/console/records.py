"""Browsing and tailing records, with bounded work and memory for each page."""

import heapq
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice

from starlette.responses import Response

from barnabas.client.cluster import PartitionInfo
from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import ClientError, ConnectionLostError
from barnabas.client.selection import RecordFilter, read_record
from barnabas.redrive.dead_letters import BINARY_NUMBERS, Letter, parse_letter
from barnabas.redrive.progress import ProgressStore, default_group
from barnabas.redrive.run import SENT_BEFORE, prepare_letter
from barnabas.web.console.access import TIMEOUT_S
from barnabas.web.console.formats import moment
from barnabas.web.console.offsets import bound_kind, seek, timestamp_ms
from barnabas.web.console.schemas import DECODE_BYTES_MAX, RecordDecoder
from barnabas.web.console.visit import PAGE_ROWS, Row, Visit, integer

PARTITIONS_MAX = 100
SCAN_RECORDS_MAX = 20_000
SCAN_BYTES_MAX = 32 << 20
PREVIEW_BYTES = 1024
DETAIL_BYTES = 256 << 10
_HEADERS_MAX = 100
_PREVIEW_HEADERS_MAX = 4
_PREVIEW_HEADER_BYTES = 80
_TRACE_BYTES = 64 << 10
_STATUS_S = 2.0
_END_SEARCH_S = 3.0
_PREVIEW_DECODE_BYTES = 64 << 10
_DECODING_COST = 16


def _shortened(record: ConsumedRecord, bytes_max: int, decoder: RecordDecoder) -> Row:
    def part(data: bytes | None, limit: int) -> Row | None:
        return None if data is None else {"data": data[:limit], "size": len(data)}

    if bytes_max == DETAIL_BYTES:
        encoded_max, headers_max = DECODE_BYTES_MAX, _HEADERS_MAX
        header_bytes, trace_bytes = PREVIEW_BYTES, _TRACE_BYTES
    else:
        encoded_max, headers_max = _PREVIEW_DECODE_BYTES, _PREVIEW_HEADERS_MAX
        header_bytes = trace_bytes = _PREVIEW_HEADER_BYTES
    return record._asdict() | {
        "key": part(record.key, encoded_max if decoder.takes("key", record.key) else bytes_max),
        "value": part(record.value, encoded_max if decoder.takes("value", record.value) else bytes_max),
        "header_count": len(record.headers),
        "headers": [
            (
                part(name.encode(errors="replace"), header_bytes),
                part(value, trace_bytes if name.endswith("stacktrace") else header_bytes),
                int.from_bytes(value, signed=True)
                if name in BINARY_NUMBERS and value and len(value) <= 8
                else None,
            )
            for name, value in record.headers[:headers_max]
        ],
    }


def _wanted(visit: Visit) -> RecordFilter:
    """Return the filter for the parameters `key`, `value` and `header`."""
    headers = []
    if visit.text("header"):
        name, equals, value = visit.text("header").partition("=")
        headers.append((name, value.encode() if equals else None))
    return RecordFilter(
        key_contains=visit.text("key").encode() or None,
        value_contains=visit.text("value").encode() or None,
        headers=headers,
    )


def _consumer(visit: Visit, positions: dict[int, int]) -> Consumer:
    committed = bool(visit.text("committed"))
    return Consumer(
        visit.cluster, visit.text("topic"), positions, read_committed=committed, partition_bytes=128 << 10
    )


class _OutOfTimeError(Exception):
    """The page's time for reading is used up."""


class _Scan:
    """Searches one partition, within the page's time and its share of the limits on records and bytes.

    Attributes:
        is_cut_short: a limit ended the scan before it had a page of matches.
    """

    def __init__(
        self,
        visit: Visit,
        partition: int,
        shares: int,
        deadline_s: float,
        decoder: RecordDecoder,
        *,
        before_ms: int | None,
    ) -> None:
        self._visit = visit
        self._before_ms = before_ms
        self._partition = partition
        self._deadline_s = deadline_s
        self._records_max, self._bytes_left = SCAN_RECORDS_MAX // shares, SCAN_BYTES_MAX // shares
        self._wanted = replace(_wanted(visit), decode=self._decode, decoded_parts=("key", "value"))
        self._decoder = decoder
        self.read_count = self.match_count = 0
        self.is_cut_short = False

    @property
    def _is_spent(self) -> bool:
        return self.read_count >= self._records_max or self._bytes_left <= 0

    def _decode(self, record: ConsumedRecord, name: str) -> bytes | None:
        """Return the decoded "key" or "value", or None. Decoding uses up the byte limit."""
        data = getattr(record, name)
        part = self._decoder.part({"data": data, "size": len(data)}, name)
        if part is None or "stored_size" not in part:
            return None
        self._bytes_left -= _DECODING_COST * len(data)
        return bytes(part["data"])

    def _row(self, record: ConsumedRecord) -> Row:
        """A row has room for a few headers, so those that were searched for come first."""
        names = [name for name, _ in self._wanted.headers]
        headers = tuple(sorted(record.headers, key=lambda header: header[0] not in names))
        return _shortened(record._replace(headers=headers), PREVIEW_BYTES, self._decoder)

    def _check_time(self) -> None:
        if time.monotonic() > self._deadline_s:
            raise _OutOfTimeError

    def read(self, offsets: range) -> Iterator[tuple[ConsumedRecord, bool]]:
        """Yield each record, and whether it matches."""
        consumer = _consumer(self._visit, {self._partition: offsets.start})
        while consumer.positions[self._partition] < offsets.stop:
            self._check_time()
            for one in consumer.poll():
                if one.offset >= offsets.stop:
                    return
                self._bytes_left -= len(one.key or b"") + len(one.value or b"")
                self._bytes_left -= sum(len(name) + len(value or b"") for name, value in one.headers)
                is_in_time = self._before_ms is None or one.timestamp_ms < self._before_ms
                is_match = is_in_time and self._wanted.matches(one)
                self._check_time()  # after matching, because a decoder that is out of time decodes nothing
                self.read_count += 1
                self.match_count += is_match
                yield one, is_match

    def first(self, offsets: range) -> tuple[list[Row], range]:
        """Return up to a page of the first matching records, and the offsets that were not searched."""
        rows, rest = [], offsets
        with suppress(_OutOfTimeError):
            for one, is_match in self.read(offsets):
                rest = range(one.offset + 1, offsets.stop)
                if is_match:
                    rows.append(self._row(one))
                if len(rows) == PAGE_ROWS or self._is_spent:
                    break
            else:
                rest = range(offsets.stop, offsets.stop)
        self.is_cut_short = bool(rest) and len(rows) < PAGE_ROWS
        return rows, rest

    def last(self, offsets: range) -> tuple[list[Row], range]:
        """Return the last matching records, newest first, and the offsets that were not searched.

        A log can only be read forwards, so this reads growing windows.
        """
        rows: list[Row] = []
        window = 4
        while offsets and len(rows) < PAGE_ROWS and not self._is_spent:
            counts = self.read_count, self.match_count
            matches = (self._row(one) for one, is_match in self.read(offsets[-window:]) if is_match)
            try:
                rows += reversed(deque(matches, PAGE_ROWS + 1))
            except _OutOfTimeError:  # the next page reads this window again
                self.read_count, self.match_count = counts
                break
            offsets, window = offsets[:-window], window * 2
        self.is_cut_short = bool(offsets) and len(rows) < PAGE_ROWS
        return rows, offsets


def _bounds(visit: Visit) -> dict[str, str]:
    """Return the parameters `position`, `at` and `before`, with each time as a date.

    The next page gets these, because a time such as 10m would move on and skip records.
    """
    position = visit.choice("position", "latest", "earliest", "offset", "time")
    at, before = visit.text("at").strip(), visit.text("before").strip()
    if at and position in ("latest", "earliest"):
        position = bound_kind(at)
    if position == "time":
        at = moment(timestamp_ms(at))
    if before and bound_kind(before) == "time":
        before = moment(timestamp_ms(before))
    return {"position": position, "at": at, "before": before}


def _spans(visit: Visit, partitions: Sequence[PartitionInfo], bounds: dict[str, str]) -> dict[int, range]:
    """Return the offsets within the bounds, of each partition that is available."""

    def seek_to(to: str, at: str) -> dict[int, range]:
        found = seek(visit.cluster, partitions, to, at, committed=bool(visit.text("committed")))
        return {number: span for (_, number), span in found.items()}

    spans = seek_to("earliest" if bounds["position"] == "latest" else bounds["position"], bounds["at"])
    if not (before := bounds["before"]):
        return spans
    later = seek_to(bound_kind(before), before)
    stops = {
        number: max(span.start, later[number].start) for number, span in spans.items() if number in later
    }
    if (before_ms := _before_ms(bounds)) is not None:
        rests = {number: range(stop, spans[number].stop) for number, stop in stops.items()}
        stops |= _first_late_offsets(visit, rests, before_ms)
    return {number: range(spans[number].start, stop) for number, stop in stops.items()}


def _before_ms(bounds: dict[str, str]) -> int | None:
    before = bounds["before"]
    return timestamp_ms(before) if before and bound_kind(before) == "time" else None


def _first_late_offsets(visit: Visit, spans: dict[int, range], time_ms: int) -> dict[int, int]:
    """Return the offset of the first record at or after a time in each span, or else the span's end.

    ListOffsets takes a transaction marker for a record, so older records can follow the offset that it finds.
    A span that is too long to read here also gets its end, and the scan leaves out its late records.
    """
    stops = {number: span.stop for number, span in spans.items() if span}
    consumer = _consumer(visit, {number: spans[number].start for number in stops})
    records_left, deadline_s = SCAN_RECORDS_MAX, time.monotonic() + _END_SEARCH_S
    while consumer.positions:
        if records_left <= 0 or time.monotonic() > deadline_s:
            visit.cluster.close()  # fetches may be in flight
            break
        for one in consumer.poll():
            records_left -= 1
            if one.timestamp_ms >= time_ms:
                stops[one.partition] = min(one.offset, stops[one.partition])
                consumer.unassign(one.partition)
        for number, position in list(consumer.positions.items()):
            if position >= stops[number]:
                consumer.unassign(number)
    return stops


def records(visit: Visit) -> Row:
    cluster, name = visit.cluster, visit.text("topic")
    form = visit.choice("format", "text", "json", "hex")
    bounds = _bounds(visit)
    is_tail = bounds["position"] == "latest"
    partitions = cluster.topic(name).partitions
    if visit.text("partition"):
        partitions = (cluster.leader_of(name, visit.number("partition")),)
    found = _spans(visit, partitions, bounds)
    spans = _resumed({number: span for number, span in found.items() if span}, visit.text("cursor"), is_tail)
    chosen, deadline_s = list(spans)[:PARTITIONS_MAX], time.monotonic() + TIMEOUT_S
    matches, cursor, decoder = [], {}, RecordDecoder(visit)
    scans = {
        number: _Scan(visit, number, len(chosen), deadline_s, decoder, before_ms=_before_ms(bounds))
        for number in chosen
    }
    has_advanced = False
    for number, scan in scans.items():
        rows, rest = (scan.last if is_tail else scan.first)(spans[number])
        matches.append(rows)
        has_advanced |= not rest or rest != spans[number]
        if rest:
            cursor[number] = rest[-1 if is_tail else 0]
    if scans and not has_advanced:
        raise ConnectionLostError("Reading took too long. Choose one partition and an offset.")
    merged = heapq.merge(*matches, key=lambda row: row["timestamp_ms"], reverse=is_tail)
    shown = [decoder.record(row, PREVIEW_BYTES) for row in islice(merged, PAGE_ROWS)]
    cursor |= {row["partition"]: row["offset"] for row in reversed(list(merged))}
    return {
        "records": shown,
        "format": form,
        "is_tail": is_tail,
        "bounds": bounds,
        "cursor": ",".join(f"{number}:{offset}" for number, offset in cursor.items()),
        "unavailable": len(partitions) - len(found),
        "skipped": len(spans) - len(chosen),
        "is_search": _wanted(visit).has_conditions,
        "is_cut_short": any(scan.is_cut_short for scan in scans.values()),
        "read_count": sum(scan.read_count for scan in scans.values()),
        "match_count": sum(scan.match_count for scan in scans.values()),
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
