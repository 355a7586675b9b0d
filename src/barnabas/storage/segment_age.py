"""Reads the largest timestamp of a sealed segment from its files, on any thread.

The last entry of the time index has it. Retention deletes records by this value, so it must be plausible: an
index that a crash left padded ends in zeros, which read as 1970. The fallbacks are the whole index, then
every batch header.
"""

from contextlib import suppress
from typing import NamedTuple

from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import parse_head, read_heads
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.loading.trust import last_batch
from barnabas.storage.segment import LOG_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from barnabas.system.disk import Disk


class MaxTimestamp(NamedTuple):
    """The largest record timestamp of a segment, -1 for none, and the last offset of its batch."""

    max_timestamp: int
    max_timestamp_offset: int


def read_max_timestamp(disk: Disk, directory: str, base_offset: int, size: int) -> MaxTimestamp:
    """Return a sealed segment's largest timestamp and its offset, for retention. Raises OSError.

    They come from the time index, or else from the batches, which end at position `size`.
    """
    stem = file_stem(directory, base_offset)
    floor = _first_timestamp(disk, stem + LOG_SUFFIX, size)
    with suppress(ApiError, FileNotFoundError):  # the index may be cut short or outdated
        floor = max(floor, last_batch(disk, stem, base_offset, size).max_timestamp)
    for read in (_last_entry, _whole_index):
        try:
            age = read(disk, stem + TIME_INDEX_SUFFIX, base_offset)
        except FileNotFoundError:
            break
        if age is not None and age.max_timestamp >= floor:
            return age
    return _all_batches(disk, stem + LOG_SUFFIX, base_offset, size)


def _first_timestamp(disk: Disk, path: str, size: int) -> int:
    """Return the first batch's max timestamp, or -1: a lower bound for the segment's."""
    file = disk.open_readonly(path)
    try:
        header = file.read_at(0, min(size, HEADER_BYTES))
    finally:
        file.close()
    head = parse_head(header, 0, 0) if len(header) == HEADER_BYTES else None
    return head.max_timestamp if head is not None else NO_TIMESTAMP


def _last_entry(disk: Disk, path: str, base_offset: int) -> MaxTimestamp | None:
    entry = TimeIndex.load_last(disk, path, base_offset)
    return None if entry is None else MaxTimestamp(*entry)


def _whole_index(disk: Disk, path: str, base_offset: int) -> MaxTimestamp:
    return MaxTimestamp(*TimeIndex.load(disk, path, base_offset).last_entry())


def _all_batches(disk: Disk, path: str, base_offset: int, size: int) -> MaxTimestamp:
    timestamp, offset = NO_TIMESTAMP, base_offset
    file = disk.open_readonly(path)
    try:
        for head in read_heads(file, 0, size):
            if head.max_timestamp > timestamp:
                timestamp, offset = head.max_timestamp, head.last_offset
    except ApiError:
        # Newer records may follow the corruption. Fall back to the mtime, which is no older than any of them.
        return MaxTimestamp(NO_TIMESTAMP, base_offset)
    finally:
        file.close()
    return MaxTimestamp(timestamp, offset)
