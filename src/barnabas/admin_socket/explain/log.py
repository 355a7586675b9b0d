"""Words the steps that a log's read has noted: segment, index entry, header scan, end, limit and slice."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from barnabas.storage.batch_scan import REPORTED_HEADERS_MAX

if TYPE_CHECKING:
    from barnabas.replica.fetch import FetchPartitionResult
    from barnabas.storage.log import Log
    from barnabas.storage.offset_metadata import LogOffsetMetadata
    from barnabas.storage.read_trace import Cut, LogTrace, SegmentLookup
    from barnabas.storage.segment import LogSegment

LogStep = tuple[str, str, str, dict[str, object]]
"""(name, rule id, text, JSON facts) of an explanation step."""


def log_steps(
    log: Log,
    trace: LogTrace,
    offset: int,
    bound: LogOffsetMetadata,
    result: FetchPartitionResult,
    *,
    limit: str,
) -> Iterator[LogStep]:
    """Yield the steps from an offset to its slice (F18-F23). `limit` names the byte limit of the read."""
    why = "the last one whose base offset is at or below the fetch offset"
    for lookup in trace.lookups:
        segment = lookup.segment
        text = (
            f"{segment.path('.log').rpartition('/')[2]} of {len(log.segments)}, {segment.size} bytes: {why}"
        )
        yield "segment", "F18", text, {"base_offset": segment.base_offset, "size": segment.size}
        yield from _position_steps(lookup, offset, trace.cut if lookup is trace.lookups[-1] else None)
        why = "the previous segment has no batch at or after the offset"
    if trace.cut is None:
        yield "segment", "F18", "no segment has a batch at or after the offset: empty", {}
    elif trace.cut.end is None:
        yield "end", "F20", "the bound's file position is unknown: empty", {"end_position": None}
    else:
        yield from _cut_steps(log, trace.lookups[-1].segment, trace.cut, bound, limit)
        yield from _slice_steps(result, trace.cut)


def _position_steps(lookup: SegmentLookup, offset: int, found: Cut | None) -> Iterator[LogStep]:
    position = found.position if found else None
    batch = f"batch at byte {position}, {found.first_batch_bytes} bytes long" if found else ""
    if lookup.index_entry is None:
        where = batch or "none reaches the offset"
        text = f"looked up in the in-memory list of recent batches, without the index: {where}"
        yield "position", "F19", text, {"source": "memory", "position": position}
        return
    (entry_offset, start), entries = lookup.index_entry, len(lookup.segment.offset_index)
    if start == 0:
        text = f"none of the {entries} index entries is at or below offset {offset}: scanning from byte 0"
    else:
        text = f"the nearest of {entries} index entries maps offset {entry_offset} to byte {start}"
    yield "index", "F19", text, {"entries": entries, "offset": entry_offset, "position": start}
    heads = lookup.scanned
    text = f"scanned {len(heads)} batch header{'' if len(heads) == 1 else 's'} from byte {start}: "
    text += f"the {batch}, is the first to reach {offset}" if found else f"none reaches offset {offset}"
    if found and len(heads) < REPORTED_HEADERS_MAX:
        text += f" ({heads[-1].base_offset}..{heads[-1].last_offset})"
    headers = [{"position": head.position, **head._asdict()} for head in heads]
    yield "scan", "F19", text, {"headers": headers, "position": position}


def _cut_steps(
    log: Log, segment: LogSegment, cut: Cut, bound: LogOffsetMetadata, limit: str
) -> Iterator[LogStep]:
    assert cut.end is not None
    if bound.segment_base_offset > segment.base_offset:
        text = f"the bound is in a later segment: reading stops at the end of this one, byte {cut.end}"
    else:
        text = f"the bound is in this segment: reading stops at byte {cut.end}, a batch boundary"
    yield "end", "F20", text, {"end_position": cut.end}
    available, first = cut.end - cut.position, cut.first_batch_bytes
    if cut.limit_bytes < first:
        cut_by, rule = "nothing fits", "F7"
        text = (
            f"{limit} cannot hold the first batch ({first} bytes), and an earlier partition already "
            "returned records"
        )
    elif cut.length == available:
        at_end = cut.end == segment.size and segment is not log.segments.active
        cut_by, rule = ("segment end", "F23") if at_end else ("bound", "F21")
        why = "a fetch never crosses a segment" if at_end else "the bound is a batch boundary"
        text = f"{available} bytes are available, within {limit}: {why}"
    elif cut.limit_bytes > cut.max_bytes:
        cut_by, rule = "first batch", "F7"
        text = f"the first batch is sent whole, {first} bytes, even above {limit}"
    else:
        cut_by, rule = "limit", "F21"
        text = f"{limit} cuts {available} bytes to {cut.length}; it may split the last batch"
    facts = {"available_bytes": available, "max_bytes": cut.max_bytes, "first_batch_bytes": first}
    yield "cut", rule, text, {**facts, "length": max(cut.length, 0), "cut_by": cut_by}


def _slice_steps(result: FetchPartitionResult, cut: Cut) -> Iterator[LogStep]:
    if (records := result.records) is None:
        yield "slice", "F7", "no records: the first batch exceeds the remaining limit", {"length": 0}
        return
    text = (
        f"{records.length} bytes from byte {records.position} of {records.path}, referenced but not read yet"
    )
    if records.length < cut.length:
        text += "; the CRC check dropped the rest, which is corrupt or too much to check at once"
    yield "slice", "F22", text, {"file": records.path, "position": records.position, "length": records.length}
    if is_cached := records.leased.file.is_cached(records.position, records.length):
        text = "fully in the page cache: no disk read is needed"
    else:
        text = "not fully in the page cache: a worker thread loads it without blocking other connections"
    yield "residency", "F44", text, {"in_page_cache": is_cached}
    if (aborted := result.aborted_transactions) is not None:
        text = "no aborted transaction overlaps the slice"
        if aborted:
            text = f"{len(aborted)} aborted transactions for the consumer to skip: " + ", ".join(
                f"producer {entry.producer_id} from {entry.first_offset}" for entry in aborted[:3]
            )
        listed = [{"producer_id": entry.producer_id, "first_offset": entry.first_offset} for entry in aborted]
        yield "aborted", "F17", text, {"aborted_transactions": listed}
