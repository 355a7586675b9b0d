"""Drops a response's cut last batches for a client with a quota, which would pay for bytes that it discards.

Finding the cut costs a read of each batch header, so a slice is trimmed only if it seems to have few
batches, or if the response is full, as it is under a small quota. In a longer slice the cut batch is a small
share. `native/fetch.c` leaves the same responses to Python.
"""

from collections.abc import Mapping
from typing import Final

from barnabas.protocol.record_batch import HEADER_BYTES, LOG_OVERHEAD_BYTES
from barnabas.replica.fetch import FetchOutcome
from barnabas.replica.partition import Partition
from barnabas.system.region import FileSlice

FEW_BATCHES: Final = 16
"""A slice is trimmed if it is shorter than this many times its first batch."""

_HEADERS_MAX: Final = 4 * FEW_BATCHES


def _whole_length(records: FileSlice, *, is_full: bool) -> int:
    """Return the length of a slice's whole batches, or its own length if it is not to be trimmed."""
    whole = 0
    for _ in range(_HEADERS_MAX):
        if whole + HEADER_BYTES > records.length:
            return whole or records.length
        try:
            header = records.leased.try_read_at(records.position + whole, LOG_OVERHEAD_BYTES)
        except OSError:  # sending the slice reports it
            break
        size = LOG_OVERHEAD_BYTES + int.from_bytes(header[8:], "big") if header else 0
        if size < HEADER_BYTES or (not (whole or is_full) and records.length >= FEW_BATCHES * size):
            break  # also if it is not in the page cache, because the event loop must not wait
        if whole + size > records.length:
            return whole or records.length
        whole += size
    return records.length


def trim_cut_batches(
    outcome: FetchOutcome, max_bytes: int, hosted: Mapping[tuple[str, int], Partition]
) -> None:
    """Shorten the slices of a consumer's response to whole batches, and correct the counts of its bytes."""
    is_full = outcome.records_bytes >= max_bytes
    for request, result in zip(outcome.partitions, outcome.results, strict=True):
        if isinstance(records := result.records, FileSlice):
            cut_bytes = records.length - _whole_length(records, is_full=is_full)
            records.length -= cut_bytes
            outcome.records_bytes -= cut_bytes
            if partition := hosted.get((request.topic, request.partition)):
                partition.traffic.bytes_out -= cut_bytes
