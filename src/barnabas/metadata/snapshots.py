"""Snapshots of the metadata log: `<end offset>-<epoch>.checkpoint`, whole files of record batches.

A snapshot holds the state from all records below its end offset, between a header and a footer. It is written
to a temporary file, synced and renamed, so a file with the final name is complete; the footer is checked
anyway. Formatting writes the bootstrap snapshot, 0-0, which has the initial voters and features and covers no
records of the log.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from barnabas.base import broker_files
from barnabas.metadata.batches import LogRecord, build_control_batch, build_data_batches, read_records
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.protocol import messages
from barnabas.protocol.control_records import ControlType
from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, file_stem
from barnabas.storage.swap_files import is_offset
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk

SUFFIX: Final = broker_files.METADATA_SNAPSHOT.suffix
PART_SUFFIX: Final = broker_files.PARTIAL_SNAPSHOT.suffix
DELETED_SUFFIX: Final = broker_files.DELETED_SNAPSHOT.suffix
_OFFSET_DIGITS: Final = 20
_EPOCH_DIGITS: Final = 10
_RECORDS_PER_BATCH: Final = 1024
_INDEXED_BYTES: Final = 16 * 1024


class IncompleteSnapshotError(MetadataError):
    """A snapshot lacks its header or its footer, or the last records that its name promises."""


class SnapshotId(NamedTuple):
    """A snapshot covers the records below `end_offset`; `epoch` is that of the last one."""

    end_offset: int
    epoch: int

    @property
    def file_name(self) -> str:
        return f"{self.end_offset:020d}-{self.epoch:010d}{SUFFIX}"


BOOTSTRAP_ID: Final = SnapshotId(0, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Quorum:
    """The quorum's configuration. `voters` is the VotersRecord, or None for kraft.version 0."""

    kraft_version: int
    voters: Any = None

    def controls(self) -> list[tuple[ControlType, Any]]:
        """Return the control records that describe the quorum; none for kraft.version 0."""
        if self.kraft_version == 0:
            return []
        kraft = messages.KRaftVersionRecord(version=0, kraft_version=self.kraft_version)
        return [(ControlType.KRAFT_VERSION, kraft), (ControlType.KRAFT_VOTERS, self.voters)]


def list_snapshots(disk: Disk, directory: str) -> list[SnapshotId]:
    """Return a directory's snapshots, oldest first, including the bootstrap snapshot."""
    found = []
    for name in disk.list_dir(directory):
        offset, _, epoch = name.removesuffix(SUFFIX).partition("-")
        digits = offset + epoch
        if (
            name.endswith(SUFFIX)
            and (len(offset), len(epoch)) == (_OFFSET_DIGITS, _EPOCH_DIGITS)
            and digits.isascii()
            and digits.isdecimal()
        ):
            found.append(SnapshotId(int(offset), int(epoch)))
    return sorted(found)


def remove_leftovers(disk: Disk, directory: str) -> None:
    """Delete the files of unfinished snapshots and of those marked as deleted."""
    for name in disk.list_dir(directory):
        if name.endswith((PART_SUFFIX, DELETED_SUFFIX)):
            disk.unlink(f"{directory}/{name}")


def encode_snapshot(
    records: Iterable[VersionedRecord], *, quorum: Quorum, epoch: int, last_timestamp: int, timestamp: int
) -> list[bytes]:
    """Return the batches of a snapshot.

    Args:
        last_timestamp: of the last log record that the snapshot covers.
        timestamp: the current time, in ms since 1970.
    """
    header = messages.SnapshotHeaderRecord(version=0, last_contained_log_timestamp=last_timestamp)
    controls = [(ControlType.SNAPSHOT_HEADER, header), *quorum.controls()]
    batches = [build_control_batch(controls, base_offset=0, epoch=epoch, timestamp=timestamp)]
    offset = len(controls)
    pending: list[VersionedRecord] = []
    for record in records:
        pending.append(record)
        if len(pending) == _RECORDS_PER_BATCH:
            batches += build_data_batches(pending, base_offset=offset, epoch=epoch, timestamp=timestamp)
            offset += len(pending)
            pending = []
    batches += build_data_batches(pending, base_offset=offset, epoch=epoch, timestamp=timestamp)
    offset += len(pending)
    footer = [(ControlType.SNAPSHOT_FOOTER, messages.SnapshotFooterRecord(version=0))]
    batches.append(build_control_batch(footer, base_offset=offset, epoch=epoch, timestamp=timestamp))
    return batches


def write_snapshot_file(
    disk: Disk, directory: str, snapshot_id: SnapshotId, batches: Sequence[bytes]
) -> None:
    """Write a snapshot atomically and durably."""
    path = f"{directory}/{snapshot_id.file_name}"
    part = path.removesuffix(SUFFIX) + PART_SUFFIX
    file = disk.open(part, create=True)
    try:
        file.truncate(0)
        file.write_at(0, batches)
        file.sync()
    finally:
        file.close()
    disk.rename(part, path)
    disk.sync_dir(directory)


def read_snapshot(disk: Disk, directory: str, snapshot_id: SnapshotId) -> list[LogRecord]:
    """Return a snapshot's records; raise MetadataError if it is corrupt, incomplete or outdated."""
    path = f"{directory}/{snapshot_id.file_name}"
    records = read_snapshot_file(disk, path)
    if snapshot_id != BOOTSTRAP_ID:
        covered_ms = records[0].message.last_contained_log_timestamp
        is_of_other_epoch = max(records[0].epoch, records[-1].epoch) < snapshot_id.epoch
        if is_of_other_epoch or 0 < covered_ms < _last_covered_ms(disk, directory, snapshot_id):
            raise IncompleteSnapshotError(f"{path} has the content of an older snapshot")
    return records


def _last_covered_ms(disk: Disk, directory: str, snapshot_id: SnapshotId) -> int:
    """Return the timestamp of the last batch that a snapshot covers; -1 if the log does not show it."""
    offset = snapshot_id.end_offset - 1
    stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(directory) if name.endswith(LOG_SUFFIX))
    base_offset = max((int(one) for one in stems if is_offset(one) and int(one) <= offset), default=offset)
    stem, start = file_stem(directory, base_offset), 0
    with suppress(FileNotFoundError):
        start = OffsetIndex.load(disk, stem + INDEX_SUFFIX, base_offset).lookup(offset)[1]
    with suppress(FileNotFoundError), closing(disk.open_readonly(stem + LOG_SUFFIX)) as file:
        verifier = Verifier(file.read_at, file.size(), position=start, piece_bytes=_INDEXED_BYTES)
        for _, fields, _ in verifier.batches():
            if (header := BatchHeader._make(fields)).last_offset >= offset:
                is_last = (header.last_offset, header.partition_leader_epoch) == (offset, snapshot_id.epoch)
                return header.max_timestamp if is_last else -1
    return -1


def read_snapshot_file(disk: Disk, path: str) -> list[LogRecord]:
    """Like `read_snapshot`, for the file at `path`."""
    file = disk.open_readonly(path)
    try:
        content = file.read_at(0, file.size())
    finally:
        file.close()
    records = list(read_records(content, where=path))
    if not records or records[0].control is not ControlType.SNAPSHOT_HEADER:
        raise IncompleteSnapshotError(f"{path} has no snapshot header")
    if records[-1].control is not ControlType.SNAPSHOT_FOOTER:
        raise IncompleteSnapshotError(f"{path} is truncated: its end is missing")
    return records


def remove_snapshot(disk: Disk, directory: str, snapshot_id: SnapshotId) -> None:
    disk.unlink(f"{directory}/{snapshot_id.file_name}")
