"""Locates the records of a batch and extracts their keys. Only the alias table leads here.

Records are described in bounded chunks, so that a batch of millions of tiny records does not become millions
of objects.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.protocol.record_walk import malformed_record, parse_record
from barnabas.protocol.records import RECORD_BYTES_MIN

PORTION_RECORDS_MAX = 8192
"""Records per chunk: a few MiB of objects."""


class RecordPlaces(NamedTuple):
    """The positions, offsets and keys of consecutive records in a batch.

    Attributes:
        first_index: within the batch.
        starts: the position of each record's length field, followed by the end of the last record.
        valueless: the indexes of tombstones, relative to `first_index`.
    """

    first_index: int
    starts: Sequence[int]
    offset_deltas: Sequence[int]
    keys: list[bytes | None]
    valueless: list[int]


def iter_record_places(
    section: bytes,
    records_count: int,
    *,
    is_dense: bool,
    wants_keys: bool = True,
    offset_delta_max: int = 0x7FFFFFFF,
) -> Iterator[RecordPlaces]:
    """Yield the RecordPlaces of all records in `section`, in chunks.

    Args:
        section: the uncompressed records.
        is_dense: the offset deltas are 0, 1, 2, ... as a producer sends them, and need not be read.
        offset_delta_max: the batch's last offset delta. Deltas that are read must ascend and not exceed it.
        wants_keys: if False, every key is reported as None.
    Raises:
        DecodeError: malformed, truncated, or bytes left over.
    """
    end = len(section)
    if records_count < 0 or records_count * RECORD_BYTES_MIN > end:
        raise DecodeError(f"{records_count} records cannot fit into {end} bytes")
    index = position = 0
    last_delta = -1
    while index < records_count:
        count = min(records_count - index, PORTION_RECORDS_MAX)
        starts, deltas, keys, valueless = locate_records_in_python(section, position, count, wants_keys)
        places = RecordPlaces(
            index, starts, range(index, index + count) if is_dense else deltas, keys, valueless
        )
        if not is_dense:
            if deltas[0] <= last_delta or deltas[-1] > offset_delta_max or not _ascends(deltas):
                raise DecodeError(f"offsets of the records before byte {places.starts[-1]} are out of order")
            last_delta = deltas[-1]
        yield places
        index += len(places.keys)
        position = places.starts[-1]
    if position != end:
        raise DecodeError(f"{end - position} bytes are left after {records_count} records")


def _ascends(deltas: Sequence[int]) -> bool:
    return all(earlier < later for earlier, later in pairwise(deltas))


def locate_records_in_python(
    section: bytes, position: int, count: int, wants_keys: bool, /
) -> tuple[list[int], list[int], list[bytes | None], list[int]]:
    """Return RecordPlaces' four lists for `count` records."""
    starts, deltas, keys, valueless = [position], [], [], []
    for index in range(count):
        try:
            end, _, delta, key_start, key_size, value_size = parse_record(section, starts[-1], len(section))
        except DecodeError as error:
            raise malformed_record(index, count) from error
        starts.append(end)
        deltas.append(delta)
        keys.append(section[key_start : key_start + key_size] if wants_keys and key_size >= 0 else None)
        if value_size < 0:
            valueless.append(index)
    return starts, deltas, keys, valueless
