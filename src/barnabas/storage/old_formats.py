"""Recognizes messages of formats 0 and 1, which Apache Kafka wrote before 0.11 and can still read.

They are intact data, but are not served. So they are never treated as corrupt, and no repair drops them. Only
those that are below the log start offset, and so deleted already, are taken out of their segment.
"""

import zlib
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from struct import Struct
from typing import Final, NamedTuple

from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES, LOG_OVERHEAD_BYTES
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.quarantine import quarantine
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.verifier import Read
from barnabas.system.disk import Disk

OLD_FORMAT: Final = "old-format"
"""The kind of finding for such messages."""

OLD_FORMAT_REMEDY: Final = (
    "this broker reads format 2 (Kafka 0.11 and later): on Apache Kafka, purge those records, wait for "
    "retention, or copy the topic; in a compacted topic, Kafka 4's cleaner rewrites them"
)

_HEAD: Final = Struct(">qiIb")  # offset, length, CRC-32 and magic
_CRC_FROM: Final = 16
_SIZE_MIN, _SIZE_MAX = 26, 64 * 1024 * 1024
_PIECE_BYTES: Final = 4 * 1024 * 1024


class OldMessage(NamedTuple):
    """A message, or a compressed set of them. `end` is the position after it."""

    position: int
    end: int
    last_offset: int
    magic: int


def old_message_at(read: Read, position: int, size: int) -> OldMessage | None:
    """Return the message of format 0 or 1 at a position, if its checksum is right."""
    head = read(position, _HEAD.size) if position + _HEAD.size <= size else b""
    if len(head) < _HEAD.size:
        return None
    offset, length, stored, magic = _HEAD.unpack(head)
    whole = length + LOG_OVERHEAD_BYTES
    if magic not in (0, 1) or not _SIZE_MIN <= whole <= min(size - position, _SIZE_MAX):
        return None
    if zlib.crc32(read(position + _CRC_FROM, whole - _CRC_FROM)) != stored:
        return None
    return OldMessage(position, position + whole, offset, magic)


def old_run_at(read: Read, position: int, size: int) -> OldMessage | None:
    """Return the consecutive messages of one old format from a position on, as if they were one."""
    run = old_message_at(read, position, size)
    while run and (following := old_message_at(read, run.end, size)) and following.magic == run.magic:
        run = run._replace(end=following.end, last_offset=max(run.last_offset, following.last_offset))
    return run


def old_messages_up_to(read: Read, size: int, offset: int) -> Iterator[OldMessage]:
    """Yield a segment's old messages, up to and including the entry that has an offset or the first flaw."""
    position, last_offset = 0, offset - 1
    while last_offset < offset:
        content = read(position, HEADER_BYTES) if position + HEADER_BYTES <= size else b""
        if len(content) == HEADER_BYTES and (head := parse_head(content, 0, position)):
            position, last_offset = position + head.size, head.last_offset
        elif old := old_message_at(read, position, size):
            yield old
            position, last_offset = old.end, old.last_offset
        else:
            return


def begins_with_old(disk: Disk, path: str) -> bool:
    """Whether a segment begins with an old message, as nearly all do that have any. Raises OSError."""
    with closing(disk.open_readonly(path)) as file:
        return old_message_at(file.read_at, 0, file.size()) is not None


def confirmed_start(log_start: int, epochs: Sequence[EpochEntry]) -> int:
    """Return the offset below which both the checkpoint and the leader epochs show records as deleted."""
    return min([log_start, *(one.start_offset for one in epochs[:1])])


def remove_deleted(disk: Disk, stem: str, base_offset: int, log_start: int) -> str | None:
    """Replace a segment's beginning, through its last old message below `log_start`, with an empty batch.

    Returns:
        The quarantine file with those bytes; None if there are no such messages.

    Raises:
        OSError: the segment is unchanged, but may lack its indexes.
    """
    path, last = stem + LOG_SUFFIX, None
    temporary = f"{stem}.rewritten{DELETED_SUFFIX}"  # which startup deletes after a crash
    with closing(disk.open_readonly(path)) as source:
        size = source.size()
        for old in old_messages_up_to(source.read_at, size, log_start):
            last = old if base_offset <= old.last_offset < log_start else last
        if last is None:
            return None
        try:
            with closing(disk.open(temporary, create=True)) as target:
                target.truncate(0)
                written = target.write_at(0, [empty_batch(base_offset, last.last_offset, -1)])
                for position in range(last.end, size, _PIECE_BYTES):
                    written += target.write_at(written, [source.read_at(position, _PIECE_BYTES)])
                target.sync()
            kept = quarantine(disk, path, 0, last.end)
        except OSError:
            with suppress(OSError):
                disk.unlink(temporary)
            raise
    disk.set_mtime_ms(temporary, disk.mtime_ms(path))  # the age of records without timestamps
    for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX):
        with suppress(FileNotFoundError):
            disk.unlink(stem + suffix)
    directory = stem.rpartition("/")[0]
    disk.sync_dir(directory)
    disk.rename(temporary, path)
    disk.sync_dir(directory)
    return kept
