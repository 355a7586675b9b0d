"""Browsing and tailing records, with bounded work and memory for each page."""

import heapq
import json
import math
import time
from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import NamedTuple

from starlette.responses import Response

from barnabas.base.time_text import doubt_about
from barnabas.client.admin import offsets_at
from barnabas.client.cluster import PartitionInfo
from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import ConnectionLostError
from barnabas.client.key_formats import KEY_FORMATS, Guess
from barnabas.client.number_formats import NUMBER_FORMATS
from barnabas.client.record_filter import RecordFilter
from barnabas.client.record_json import record_document
from barnabas.client.selection import held_back, held_back_text, read_record
from barnabas.operations.redrive.dead_letters import BINARY_NUMBERS, NO_OWN_HEADERS, parse_letter
from barnabas.operations.web.console.access import TIMEOUT_S
from barnabas.operations.web.console.download import Download
from barnabas.operations.web.console.formats import moment
from barnabas.operations.web.console.letters import headers_of, holds_letters, letter_status, own_headers
from barnabas.operations.web.console.offsets import bound_kind, offset_of, seek, timestamp_ms
from barnabas.operations.web.console.record_search import Scan, reads_committed, wanted_records
from barnabas.operations.web.console.schemas import DECODE_BYTES_MAX, RecordDecoder
from barnabas.operations.web.console.visit import PAGE_ROWS, Row, Visit, integer

PARTITIONS_MAX = 100
SCAN_RECORDS_MAX = 20_000
STEP_S = 1.0
PREVIEW_BYTES = 1024
DETAIL_BYTES = 256 << 10
_HEADERS_MAX = 100
_PREVIEW_HEADERS_MAX = 4
_PREVIEW_HEADER_BYTES = 80
_TRACE_BYTES = 64 << 10
_END_SEARCH_S = 3.0
_PREVIEW_DECODE_BYTES = 64 << 10
_LAST_DATE_MS = 253_402_300_799_999
_SHARES_MAX = 30
_PIECE_BYTES = 256 << 10
_COUNTS = ("read_count", "match_count", "undecoded_count")


def _shortened(record: ConsumedRecord, bytes_max: int, decoder: RecordDecoder) -> Row:
    def part(data: bytes | None, limit: int) -> Row | None:
        return None if data is None else {"data": data[:limit], "size": len(data)}

    if bytes_max == DETAIL_BYTES:
        encoded_max, headers_max = DECODE_BYTES_MAX, _HEADERS_MAX
        header_bytes, trace_bytes = PREVIEW_BYTES, _TRACE_BYTES
    else:
        encoded_max, headers_max = _PREVIEW_DECODE_BYTES, _PREVIEW_HEADERS_MAX
        header_bytes = trace_bytes = _PREVIEW_HEADER_BYTES
    decodes_key = decoder.key_format.window is not None or decoder.takes("key", record.key)
    return record._asdict() | {
        "key": part(record.key, encoded_max if decodes_key else bytes_max),
        "value": part(record.value, encoded_max if decoder.takes("value", record.value) else bytes_max),
        "header_count": len(record.headers),
        "headers": [
            (
                part(name.encode(errors="surrogateescape"), header_bytes),
                part(value, trace_bytes if name.endswith("stacktrace") else header_bytes),
                int.from_bytes(value, signed=True)
                if name in BINARY_NUMBERS and value and len(value) <= 8
                else None,
            )
            for name, value in record.headers[:headers_max]
        ],
    }


class _Bounds(NamedTuple):
    """The parameters `position`, `at` and `before`, with each time as a date.

    The next page gets these, because a time such as 10m would move on and skip records.
    """

    position: str
    at: str
    before: str

    def kind(self, text: str) -> str:
        """Return whether `at` or `before` is an "offset" or a "time"."""
        return bound_kind(text, self.position)

    def time_ms(self, text: str) -> int | None:
        return timestamp_ms(text) if text and self.kind(text) == "time" else None

    @property
    def is_tail(self) -> bool:
        return self.position == "latest" and not self.at


def _bounds(visit: Visit, warn: Callable[[str], None]) -> _Bounds:
    position = visit.choice("position", "latest", "earliest", "offset", "time")

    def fixed(name: str) -> str:
        text = visit.text(name).strip()
        if text and bound_kind(text, position) == "time":
            return moment(min(timestamp_ms(text, warn), _LAST_DATE_MS))
        return text

    return _Bounds(position, fixed("at"), fixed("before"))


def _spans(
    visit: Visit, partitions: Sequence[PartitionInfo], bounds: _Bounds, warn: Callable[[str], None]
) -> dict[int, range]:
    """Return the offsets that can be within the bounds, of each partition that is available."""

    def seek_to(to: str, at: str) -> dict[int, range]:
        found = seek(visit.cluster, partitions, to, at, committed=reads_committed(visit))
        if to == "offset" and all(offset_of(at) > span.stop for span in found.values()) and doubt_about(at):
            warn(f"No partition has reached offset {at}. If that is a time: {doubt_about(at)}.")
        return {number: span for (_, number), span in found.items()}

    spans = seek_to(bounds.kind(bounds.at) if bounds.at else "earliest", bounds.at)
    if not bounds.before or bounds.kind(bounds.before) == "time":
        return spans  # any later offset can have an earlier time
    later = seek_to("offset", bounds.before)
    return {
        number: range(span.start, max(span.start, later[number].start))
        for number, span in spans.items()
        if number in later
    }


def _up_to_time(visit: Visit, spans: dict[int, range], time_ms: int) -> dict[int, range]:
    """Return each span up to its first record at or after a time."""
    partitions = [visit.cluster.leader_of(visit.text("topic"), number) for number in spans]
    rests = {
        number: range(max(offset, spans[number].start), spans[number].stop)
        for (_, number), offset in offsets_at(visit.cluster, partitions, time_ms).items()
        if offset >= 0
    }
    stops = _first_late_offsets(visit, rests, time_ms)
    return {number: range(span.start, stops.get(number, span.stop)) for number, span in spans.items()}


def _first_late_offsets(visit: Visit, spans: dict[int, range], time_ms: int) -> dict[int, int]:
    """Return the offset of the first record at or after a time in each span, or else the span's end.

    ListOffsets takes a transaction marker for a record, so older records can follow the offset that it finds.
    A span that is too long to read here also gets its end, and the scan leaves out its late records.
    """
    stops = {number: span.stop for number, span in spans.items() if span}
    consumer = Consumer(
        visit.cluster,
        visit.text("topic"),
        {number: spans[number].start for number in stops},
        read_committed=reads_committed(visit),
        partition_bytes=128 << 10,
    )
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


def _row(wanted: RecordFilter, decoder: RecordDecoder, record: ConsumedRecord) -> Row:
    """A row has room for a few headers, so those that were searched for come first."""
    names = [name for name, _ in wanted.headers]
    headers = tuple(sorted(record.headers, key=lambda header: header[0] not in names))
    return _shortened(record._replace(headers=headers), PREVIEW_BYTES, decoder)


def records(visit: Visit) -> Row | Response:
    name, form, warnings = visit.text("topic"), _format(visit), list[str]()
    bounds = _bounds(visit, warnings.append)
    partitions = visit.cluster.topic(name).partitions
    if visit.text("partition"):
        partitions = (visit.cluster.leader_of(name, visit.number("partition")),)
    found = _spans(visit, partitions, bounds, warnings.append)
    wanted = replace(wanted_records(visit), before_time_ms=bounds.time_ms(bounds.before))
    if wanted.has_conditions or wanted.before_time_ms is not None:
        wanted = replace(wanted, from_time_ms=bounds.time_ms(bounds.at))
    if visit.text("download"):
        if len(found) < len(partitions):
            raise ConnectionLostError("Some partitions are unavailable. Enter a partition to download it.")
        return Download(f"{name}.jsonl", _json_lines(visit, found, wanted))
    stops_early = False
    if bounds.is_tail and not wanted.has_conditions and wanted.before_time_ms is not None:
        # Reading back from the end would parse every later record before it showed one.
        earlier = _up_to_time(visit, found, wanted.before_time_ms)
        found, stops_early = earlier, earlier != found
    step = _step(visit, found, wanted, is_tail=bounds.is_tail)
    left_out = {"skipped": step["skipped"], "unavailable": len(partitions) - len(found)}
    if visit.text("cursor"):  # it lacks the partitions that an earlier step left out
        left_out = {name: max(count, visit.number(name)) for name, count in left_out.items()}
    return (
        step
        | left_out
        | {
            "left_out": {name: count or None for name, count in left_out.items()},
            "format": form,
            "is_tail": bounds.is_tail,
            "bounds": bounds._asdict(),
            "starts_at_offset": bounds.kind(bounds.at) == "offset",
            "warnings": warnings,
            "held_back": _held_back(visit, list(found)),
            "stops_early": stops_early,
            "is_search": wanted.has_conditions,
            "searched_parts": wanted.searched_parts,
            "key_problem": _key_problem(visit),
        }
    )


def _held_back(visit: Visit, partitions: Sequence[int]) -> list[str]:
    """Return a text for each partition in which an open transaction keeps records off the page."""
    if not reads_committed(visit):
        return []
    name = visit.text("topic")
    return [held_back_text(name, *one) for one in held_back(visit.cluster, name, partitions).items()]


def _step(visit: Visit, found: dict[int, range], wanted: RecordFilter, *, is_tail: bool) -> Row:
    """Search from the parameter `cursor` on for about STEP_S. The counts add to those of earlier steps."""
    spans = _resumed({number: span for number, span in found.items() if span}, visit.text("cursor"), is_tail)
    chosen, deadline_s = list(spans)[:PARTITIONS_MAX], time.monotonic() + TIMEOUT_S
    decoder, share_s = RecordDecoder(visit), STEP_S / min(max(len(chosen), 1), _SHARES_MAX)
    scans = {number: Scan(visit, number, wanted, decoder, deadline_s) for number in chosen}
    matches, cursor, offsets_left, has_advanced = [], {}, 0, False
    for number, scan in scans.items():
        search = scan.last if is_tail else scan.first
        rows, rest = search(spans[number], share_s, partial(_row, wanted, decoder))
        matches.append(rows)
        has_advanced |= not rest or rest != spans[number]
        if rest:
            cursor[number] = rest[-1 if is_tail else 0]
            offsets_left += len(rest)
    if scans and not has_advanced:
        raise ConnectionLostError("Reading took too long. Choose one partition and an offset.")
    merged = heapq.merge(*matches, key=lambda row: row["timestamp_ms"], reverse=is_tail)
    stored = list(islice(merged, PAGE_ROWS))
    cursor |= {row["partition"]: row["offset"] for row in reversed(list(merged))}
    counts = {
        name: visit.number(name, bits=64) + sum(getattr(scan, name) for scan in scans.values())
        for name in _COUNTS
    }
    return counts | {
        "counts": counts,
        "records": [decoder.record(row, PREVIEW_BYTES) for row in stored],
        "cursor": ",".join(f"{number}:{offset}" for number, offset in cursor.items()),
        "skipped": len(spans) - len(chosen),
        "is_cut_short": any(scan.is_cut_short for scan in scans.values()),
        "encodings": [one for one in _distinct_encodings(scans.values()) if _fits_page(*one, stored)],
        "offsets": sum(map(len, found.values())),
        "offsets_left": offsets_left,
    }


def _distinct_encodings(scans: Iterable[Scan]) -> list[tuple[str, Guess]]:
    """Return one guess for each part and format, although partitions may differ in how sure it is."""
    found = sorted(one for scan in scans for one in scan.encodings)
    return list({(part, guess.name): (part, guess) for part, guess in found}.values())


def _fits_page(part: str, guess: Guess, rows: Sequence[Row]) -> bool:
    """Whether a format decodes at least half of a page's keys or values. A guess rests on a single one."""
    if guess.name not in KEY_FORMATS:
        return True
    whole = [one["data"] for row in rows if (one := row[part]) and one["size"] == len(one["data"])]
    return 2 * sum(map(KEY_FORMATS[guess.name].fits, whole)) >= len(whole)


def _json_line(record: ConsumedRecord, decoder: RecordDecoder) -> bytes:
    """The fingerprints let `produce` find the record's schemas in a registry that has other ids."""
    document = record_document(record)
    for part in ("key", "value"):
        if found := decoder.schema_fingerprint(part, getattr(record, part)):
            document[f"{part}_schema_fingerprint"] = found
    return json.dumps(document, ensure_ascii=False).encode() + b"\n"


def _json_lines(visit: Visit, spans: dict[int, range], wanted: RecordFilter) -> Generator[bytes]:
    """Yield all matches with their stored bytes, in pieces that each take a short time."""
    decoder, lines = RecordDecoder(visit, math.inf), bytearray()
    with visit.cluster:
        for number, span in spans.items():
            until_s = time.monotonic() + STEP_S
            for one in Scan(visit, number, wanted, decoder, math.inf).read(span):
                if one is not None:
                    lines += _json_line(one, decoder)
                if len(lines) >= _PIECE_BYTES or time.monotonic() > until_s:
                    yield bytes(lines)
                    lines, until_s = bytearray(), time.monotonic() + STEP_S
            yield bytes(lines)
            lines.clear()


def _format(visit: Visit) -> str:
    visit.choice("key_format", *KEY_FORMATS)
    visit.choice("value_format", "text", *NUMBER_FORMATS)
    return visit.choice("format", "text", "json", "hex")


def _key_problem(visit: Visit) -> str:
    """Return why the parameter `whole_key` does not fit the chosen key format, or ""."""
    chosen, typed = KEY_FORMATS[visit.text("key_format", "text")], visit.text("whole_key").encode()
    with suppress(ValueError):
        typed = chosen.window.split_text(typed)[0] if chosen.window else typed
    try:
        if typed and chosen.number and visit.text("format") != "hex":
            chosen.number.encode(typed.decode())
    except ValueError as error:
        return str(error)
    return ""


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
    return _as_letter(visit, found) | {
        "record": decoder.record(_shortened(found, DETAIL_BYTES, decoder), DETAIL_BYTES),
        "format": _format(visit),
        "encodings": [
            (part, guess)
            for part in ("key", "value")
            for guess in decoder.missed_encodings(part, getattr(found, part))
        ],
    }


def _as_letter(visit: Visit, found: ConsumedRecord) -> Row:
    """Ordinary records name topics too, so a guess at the headers is only offered in an ordinary topic."""
    own = headers_of(visit, found)
    is_guess = own != own_headers(visit)
    is_doubtful = is_guess and not holds_letters(visit, found.topic)
    letter = parse_letter(found, NO_OWN_HEADERS if is_doubtful else own)
    return {
        "letter": letter,
        "own_headers": {"topic_header": own.topic, "partition_header": own.partition},
        "is_guess": is_guess,
        "status": letter_status(visit, found, letter, own).text if letter.topic else "",
    }
