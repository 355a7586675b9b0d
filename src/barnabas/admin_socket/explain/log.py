"""The explanation steps for a log read: segment, index entry, header scan, end position, limit and slice.

Each step calls the same function as a real read. Only the header scan is repeated here, because a read does
not expose it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from barnabas.storage import batch_scan, log_read
from barnabas.storage.append_info import FetchDataInfo

if TYPE_CHECKING:
    from barnabas.replica.fetch import FetchPartitionResult
    from barnabas.storage.log import Log
    from barnabas.storage.offset_metadata import LogOffsetMetadata
    from barnabas.storage.segment import LogSegment
    from barnabas.system.region import FileSlice

REPORTED_HEADERS_MAX: Final = 200
"""The most scanned headers that are reported. With a corrupt index, the scan could cover a whole segment."""

LogStep = tuple[str, str, str, dict[str, object]]
"""(name, rule id, text, JSON facts) of an explanation step."""


class LogRead(NamedTuple):
    """The parameters of a log read.

    Attributes:
        bound: where reading stops: the log end, high watermark or last stable offset.
        max_bytes: the smallest remaining byte limit.
        limit_words: a description of that limit.
    """

    offset: int
    bound: LogOffsetMetadata
    max_bytes: int
    min_one_message: bool
    limit_words: str
    include_aborted: bool


class _BatchLocation(NamedTuple):
    segment: LogSegment
    position: int
    size: int


def explain_log_read(log: Log, read: LogRead, result: FetchPartitionResult) -> tuple[list[LogStep], bool]:
    """Return the steps that explain a log read, and whether they agree with its actual `result`."""
    steps, location = _find(log, read.offset)
    if location is None:
        return steps, result.records is None
    segment = location.segment
    found = result.offset_metadata
    agrees = (found.segment_base_offset, found.position_in_segment) == (
        segment.base_offset,
        location.position,
    )
    end = log_read.end_position(segment, read.bound)
    steps.append(_end_step(segment, read, end))
    if end is None:
        return steps, agrees and result.records is None
    cut, length = _cut_step(log, location, read, end)
    steps.append(cut)
    limit = max(read.max_bytes, location.size) if read.min_one_message else read.max_bytes
    records = result.records
    if length <= 0 or limit < location.size:
        steps.append(
            ("slice", "F7", "no records: the first batch exceeds the remaining limit", {"length": 0})
        )
        return steps, agrees and records is None
    if records is None:
        return steps, False
    agrees = agrees and (records.position, records.length) == (location.position, length)
    steps.append(
        (
            "slice",
            "F22",
            f"{length} bytes from byte {location.position} of {records.path}, referenced but not read yet",
            {"file": records.path, "position": location.position, "length": length},
        )
    )
    steps.append(_residency_step(records))
    if read.include_aborted:
        steps.append(_aborted_step(log, segment, result))
    return steps, agrees


def _find(log: Log, offset: int) -> tuple[list[LogStep], _BatchLocation | None]:
    """Return the steps that describe the search for an offset's batch, and its location or None (F18)."""
    steps: list[LogStep] = []
    segment = log.segments.floor(offset)
    why = "the last one whose base offset is at or below the fetch offset"
    while segment is not None:
        facts: dict[str, object] = {"base_offset": segment.base_offset, "size": segment.size}
        count = len(log.segments)
        name = segment.path(".log").rpartition("/")[2]
        steps.append(("segment", "F18", f"{name} of {count}, {segment.size} bytes: {why}", facts))
        in_memory = segment.remembers(offset)
        found = segment.find(offset)
        steps += _position_steps(segment, offset, found, in_memory=in_memory)
        if found is not None:
            return steps, _BatchLocation(segment, *found)
        why = "the previous segment has no batch at or after the offset"
        segment = log.segments.higher(segment.base_offset)
    steps.append(("segment", "F18", "no segment has a batch at or after the offset: empty", {}))
    return steps, None


def _position_steps(
    segment: LogSegment, offset: int, found: tuple[int, int] | None, *, in_memory: bool
) -> list[LogStep]:
    """Return the steps that describe how an offset's file position is found, in memory or by index (F19)."""
    if in_memory:
        where = (
            "none reaches the offset" if found is None else f"batch at byte {found[0]}, {found[1]} bytes long"
        )
        text = f"looked up in the in-memory list of recent batches, without the index: {where}"
        return [("position", "F19", text, {"source": "memory", "position": found and found[0]})]
    entry_offset, start = segment.offset_index.lookup(offset)
    entries = len(segment.offset_index)
    facts: dict[str, object] = {"entries": entries, "offset": entry_offset, "position": start}
    if start == 0:
        text = f"none of the {entries} index entries is at or below offset {offset}: scanning from byte 0"
    else:
        text = f"the nearest of {entries} index entries maps offset {entry_offset} to byte {start}"
    end = segment.size if found is None else found[0] + found[1]
    heads: list[dict[str, int]] = []
    for head in batch_scan.read_heads(segment.leased.file, start, end):
        if len(heads) == REPORTED_HEADERS_MAX:
            break
        heads.append({"position": head.position, "base_offset": head.base_offset,
                      "last_offset": head.last_offset, "size": head.size})  # fmt: skip
    count = f"scanned {len(heads)} batch header{('' if len(heads) == 1 else 's')} from byte {start}"
    if found is None:
        scanned = f"{count}: none reaches offset {offset}"
    else:
        scanned = (
            f"{count}: the batch at byte {found[0]}, {found[1]} bytes long, is the first to reach {offset}"
        )
        if len(heads) < REPORTED_HEADERS_MAX:
            scanned += f" ({heads[-1]['base_offset']}..{heads[-1]['last_offset']})"
    return [
        ("index", "F19", text, facts),
        ("scan", "F19", scanned, {"headers": heads, "position": found and found[0]}),
    ]


def _end_step(segment: LogSegment, read: LogRead, end: int | None) -> LogStep:
    bound = read.bound
    if end is None:
        text = "the bound's file position is unknown: empty"
    elif bound.segment_base_offset > segment.base_offset:
        text = f"the bound is in a later segment: reading stops at the end of this one, byte {end}"
    else:
        text = f"the bound is in this segment: reading stops at byte {end}, a batch boundary"
    return "end", "F20", text, {"end_position": end}


def _cut_step(log: Log, location: _BatchLocation, read: LogRead, end: int) -> tuple[LogStep, int]:
    available = end - location.position
    limit = max(read.max_bytes, location.size) if read.min_one_message else read.max_bytes
    length = min(available, limit)
    facts: dict[str, object] = {
        "available_bytes": available,
        "max_bytes": read.max_bytes,
        "first_batch_bytes": location.size,
        "length": max(length, 0),
    }
    if limit < location.size:
        cut_by, rule = "nothing fits", "F7"
        text = (
            f"{read.limit_words} cannot hold the first batch ({location.size} bytes), and an earlier "
            "partition already returned records"
        )
    elif available <= limit:
        later = log.segments.higher(location.segment.base_offset) is not None
        at_end = end == location.segment.size and later
        cut_by, rule = ("segment end", "F23") if at_end else ("bound", "F21")
        why = "a fetch never crosses a segment" if at_end else "the bound is a batch boundary"
        text = f"{available} bytes are available, within {read.limit_words}: {why}"
    elif limit > read.max_bytes:
        cut_by, rule = "first batch", "F7"
        text = f"the first batch is sent whole, {location.size} bytes, even above {read.limit_words}"
    else:
        cut_by, rule = "limit", "F21"
        text = f"{read.limit_words} cuts {available} bytes to {length}; it may split the last batch"
    return ("cut", rule, text, {**facts, "cut_by": cut_by}), length


def _residency_step(records: FileSlice) -> LogStep:
    is_cached = records.leased.file.is_cached(records.position, records.length)
    if is_cached:
        text = "fully in the page cache: no disk read is needed"
    else:
        text = "not fully in the page cache: a worker thread loads it without blocking other connections"
    return "residency", "F44", text, {"in_page_cache": is_cached}


def _aborted_step(log: Log, segment: LogSegment, result: FetchPartitionResult) -> LogStep:
    assert result.records is not None
    data = FetchDataInfo(result.offset_metadata, result.records)
    found = log_read.aborted_transactions(log.segments, segment, data, log.log_end_offset)
    listed = [{"producer_id": entry.producer_id, "first_offset": entry.first_offset} for entry in found]
    text = "no aborted transaction overlaps the slice"
    if found:
        text = f"{len(found)} aborted transactions for the consumer to skip: " + ", ".join(
            f"producer {entry.producer_id} from {entry.first_offset}" for entry in found[:3]
        )
    return "aborted", "F17", text, {"aborted_transactions": listed}
