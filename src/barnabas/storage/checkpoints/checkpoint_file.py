"""Kafka's checkpoint file format: a version line, a count line, then one line per entry.

A file is replaced atomically through a temporary file. One that does not parse is rejected whole, and each
caller decides what that means.
"""

from collections.abc import Iterable, Mapping

from barnabas.base import broker_files
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, write_file_durably

_VERSION = "0"
_BYTES_MAX = 64 * 1024 * 1024
"""Enough for 200,000 partitions with the longest topic names."""

RECOVERY_POINT_FILE = broker_files.RECOVERY_POINTS.name
LOG_START_OFFSET_FILE = broker_files.LOG_START_OFFSETS.name
HIGH_WATERMARK_FILE = broker_files.HIGH_WATERMARKS.name
CLEANER_OFFSET_FILE = broker_files.CLEANER_OFFSETS.name
OFFSET_MAX = 2**63 - 1
LEADER_EPOCH_FILE = broker_files.LEADER_EPOCHS.name


class OpenPoint(int):
    """A recovery point inside a segment or at its end, as a running broker checkpoints it.

    The records below it are synced, but the segment's indexes may not be. If the segment rolled at this very
    offset, a recovery from here would skip it and trust them. So the file has the offset before, at which
    Apache Kafka and earlier releases start too. It is written with a plus sign, which they accept. The sign
    says that this offset is synced as well, and it goes when another program rewrites the file.
    """

    __slots__ = ()


def recovery_start(point: int) -> int:
    """Return the offset from whose segment on a crash recovery scans, given a checkpointed recovery point."""
    return max(point - isinstance(point, OpenPoint), 0)


class CheckpointError(ValueError):
    """The checkpoint file is corrupt."""


def read_lines(disk: Disk, path: str) -> list[str] | None:
    """Return a checkpoint's entry lines, or None when there is no such file.

    Raises:
        CheckpointError: wrong version, wrong count, or not text.
    """
    try:
        file = disk.open_readonly(path)
    except FileNotFoundError:
        return None
    try:
        size = file.size()
        if size > _BYTES_MAX:
            raise CheckpointError(f"{path} is {size} bytes long, more than any checkpoint")
        content = file.read_at(0, size)
    finally:
        file.close()
    if not size:
        return []  # Kafka creates these files empty
    try:
        lines = content.decode("utf-8").splitlines()
        version, count, entries = lines[0], int(lines[1]), lines[2:]
    except UnicodeDecodeError, IndexError, ValueError:
        raise CheckpointError(f"{path} is not a checkpoint") from None
    if version != _VERSION:
        raise CheckpointError(f"{path} has version {version!r}, only {_VERSION} is known")
    if count != len(entries):
        raise CheckpointError(f"{path} announces {count} entries and has {len(entries)}")
    return entries


def write_lines(disk: Disk, path: str, entries: Iterable[str]) -> None:
    """Replace a checkpoint atomically and durably. Raises OSError."""
    write_file_durably(disk, path, content_of(entries))


def content_of(entries: Iterable[str]) -> bytes:
    """Return the bytes of a checkpoint file: the version, the number of entries, then one per line."""
    lines = list(entries)
    return ("\n".join([_VERSION, str(len(lines)), *lines]) + "\n").encode("utf-8")


def read_offsets(disk: Disk, path: str) -> dict[TopicPartition, int]:
    """Return a checkpoint's offsets; empty if it is missing. Raise CheckpointError if it is corrupt."""
    offsets: dict[TopicPartition, int] = {}
    for line in read_lines(disk, path) or ():
        try:
            topic, partition, offset = line.split()
            key, value = TopicPartition(topic, int(partition)), int(offset)
        except ValueError:
            raise CheckpointError(f"{path} holds the line {line!r}") from None
        if offset.startswith("+") and path.endswith(RECOVERY_POINT_FILE):
            value = OpenPoint(value + 1)
        if value > OFFSET_MAX:
            # As a log start offset, this would empty the log and overflow int64.
            raise CheckpointError(f"{path} holds the line {line!r}, whose offset is too large")
        if key.partition < 0:
            raise CheckpointError(f"{path} holds the line {line!r}, whose partition is negative")
        if key in offsets:
            raise CheckpointError(f"{path} holds the line {line!r} a second time")
        offsets[key] = value
    return offsets


def write_offsets(disk: Disk, path: str, offsets: Mapping[TopicPartition, int]) -> None:
    write_lines(disk, path, offset_lines(offsets))


def offset_lines(offsets: Mapping[TopicPartition, int]) -> list[str]:
    return [
        f"{key[0]} {key[1]} +{offset - 1}" if type(offset) is OpenPoint else f"{key[0]} {key[1]} {offset}"
        for key, offset in offsets.items()
    ]
