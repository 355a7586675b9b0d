"""Replays `__cluster_metadata-0` read-only: the newest snapshot, then the log after it.

Startup replays before it runs log recovery, which truncates a torn tail, rebuilds indexes and completes
deletions. So a log that this broker cannot use is left byte for byte unchanged. The replay stops where
recovery will truncate, and `MetadataLog.open` checks that both reach the same offset. A corrupt snapshot is
passed over if an older one and the log hold the same records.

Opening the log first and replaying from it was rejected: that modifies the directory before a record of an
unknown type can be detected.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

from barnabas.metadata.batches import LogRecord, read_records
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.metadata.quorum_state import read_quorum_state
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.metadata.snapshots import (
    BOOTSTRAP_ID,
    IncompleteSnapshotError,
    Quorum,
    SnapshotId,
    list_snapshots,
    read_snapshot,
)
from barnabas.protocol.control_records import ControlType
from barnabas.protocol.record_batch import (
    BatchHeader,
)
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.notes import synced_note
from barnabas.storage.producer_state.snapshots import offsets_in
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk, DiskFile

_PIECE_BYTES: Final = 4 * 1024 * 1024


class MetadataReplay:
    """One replay of the metadata log into `image`, and its results.

    Args:
        path: of the directory `__cluster_metadata-0`, which need not exist.

    Attributes:
        snapshots: oldest first, without the bootstrap snapshot.
        latest: the snapshot that was loaded, or else the bootstrap snapshot.
        corrupt_snapshots: those that were passed over, each with what is wrong.
        is_whole: the replay reached the end of the last segment.
        is_behind_snapshot: the log ends before `latest` does.
        bootstrap_records: the initial records from the bootstrap snapshot.
        quorum: the voters recorded in the log.
        elected_voters: of a static quorum, from the last leader change record or else quorum-state.
        end_offset: the offset after the last valid batch, and at least the end of `latest`.
        last_timestamp: of the last record, in ms since 1970; -1 without one.
        last_epoch: of the last batch.
        bytes_since_snapshot: of the batches that were replayed.
    """

    __slots__ = (
        "_disk",
        "_image",
        "_path",
        "bootstrap_records",
        "bytes_since_snapshot",
        "corrupt_snapshots",
        "delta",
        "elected_voters",
        "end_offset",
        "is_behind_snapshot",
        "is_whole",
        "last_epoch",
        "last_timestamp",
        "latest",
        "quorum",
        "snapshots",
    )

    def __init__(self, disk: Disk, path: str, image: MetadataImage) -> None:
        self._disk = disk
        self._path = path
        self._image = image
        self.delta = MetadataDelta()
        self.snapshots: list[SnapshotId] = []
        self.latest = BOOTSTRAP_ID
        self.corrupt_snapshots: dict[SnapshotId, MetadataError] = {}
        self.is_whole = True
        self.is_behind_snapshot = False
        self.bootstrap_records: list[VersionedRecord] = []
        self.quorum = Quorum(kraft_version=0)
        self.elected_voters: set[int] = set()
        self.end_offset = 0
        self.last_timestamp = -1
        self.last_epoch = 0
        self.bytes_since_snapshot = 0

    def run(self) -> None:
        """Replay the snapshot and the log. Call it once.

        Raises:
            MetadataError: corrupt or unsupported content, or a gap between snapshot and log.
            OSError: an I/O error.
        """
        disk, path = self._disk, self._path
        if not disk.is_dir(path):
            return
        state = read_quorum_state(disk, path)
        if state is not None:
            self.elected_voters.update(state.voters)
        found = list_snapshots(disk, path)
        self.snapshots = [snapshot for snapshot in found if snapshot != BOOTSTRAP_ID]
        if BOOTSTRAP_ID in found:
            self._load_bootstrap()
        while self.snapshots and not self._load_snapshot(self.snapshots[-1]):
            self.snapshots.pop()
        self.end_offset = self.latest.end_offset
        try:
            self._replay_segments()
        except MetadataError:
            self._require_snapshots()
            raise
        if not self._image.features or self.end_offset < max(found, default=BOOTSTRAP_ID).end_offset:
            self._require_snapshots()

    def _require_snapshots(self) -> None:
        for snapshot, error in sorted(self.corrupt_snapshots.items(), reverse=True):
            raise MetadataError(
                f"{error}, and the log does not replace that snapshot up to offset {snapshot.end_offset}; "
                f"run `barnabas doctor {os.path.dirname(self._path)} --repair lossless`, or restore a backup"
            ) from error

    def _read(self, snapshot: SnapshotId) -> list[LogRecord]:
        """Return a snapshot's records, or none if it is corrupt. Unsupported records raise MetadataError."""
        try:
            return read_snapshot(self._disk, self._path, snapshot)
        except MetadataError as error:
            with closing(self._disk.open_readonly(f"{self._path}/{snapshot.file_name}")) as file:
                is_valid = sum(len(batch) for batch, _ in whole_batches(file)) == file.size()
            if is_valid and not isinstance(error, IncompleteSnapshotError):
                raise
            self.corrupt_snapshots[snapshot] = error
            return []

    def _load_bootstrap(self) -> None:
        for entry in self._read(BOOTSTRAP_ID):
            if entry.record is not None:
                self.bootstrap_records.append(entry.record)
            else:
                self._note_control(entry)

    def _load_snapshot(self, latest: SnapshotId) -> bool:
        entries = self._read(latest)
        for entry in entries:
            self._replay(entry, f"{self._path}/{latest.file_name}")
            if entry.message is not None and entry.control is ControlType.SNAPSHOT_HEADER:
                self.last_timestamp = entry.message.last_contained_log_timestamp
        if entries:
            self.latest, self.last_epoch = latest, latest.epoch
        return bool(entries)

    def _replay_segments(self) -> None:
        names = self._disk.list_dir(self._path)
        stems = [name.removesuffix(LOG_SUFFIX) for name in names if name.endswith(LOG_SUFFIX)]
        bases = sorted(int(stem) for stem in stems if is_offset(stem))
        if bases and bases[0] > self.latest.end_offset:
            raise MetadataError(
                f"{self._path}: the log begins at offset {bases[0]}, but the newest snapshot ends at "
                f"{self.latest.end_offset}; the records between are missing, so restore a backup"
            )
        # Skip the segments that the snapshot covers entirely.
        first = max((number for number, base in enumerate(bases) if base <= self.end_offset), default=0)
        last = -1
        for number in range(first, len(bases)):
            following = bases[number + 1] if number + 1 < len(bases) else None
            file = self._disk.open_readonly(f"{self._path}/{bases[number]:020d}{LOG_SUFFIX}")
            try:
                last, whole = self._replay_file(file, max(last, bases[number] - 1), following)
            finally:
                file.close()
            if not whole or (following is not None and last + 1 != following):
                self.is_whole = False
                break  # recovery will stop here too
        self.is_behind_snapshot = last + 1 < self.latest.end_offset

    def _replay_file(self, file: DiskFile, last: int, following: int | None) -> tuple[int, bool]:
        """Replay a segment; return its last valid offset, and whether the whole file is valid."""
        position = 0
        for batch, header in whole_batches(file):
            if header.base_offset <= last or (following is not None and header.last_offset >= following):
                return last, False
            last = header.last_offset
            position += header.size_bytes
            if last < self.latest.end_offset:
                continue
            for entry in read_records(batch, where=self._path, from_offset=self.latest.end_offset):
                self._replay(entry, self._path)
                self.last_timestamp = entry.timestamp
            self.last_epoch = max(self.last_epoch, header.partition_leader_epoch)
            self.bytes_since_snapshot += header.size_bytes
            self.end_offset = last + 1
        return last, position == file.size()

    def _replay(self, entry: LogRecord, where: str) -> None:
        if entry.record is None:
            self._note_control(entry)
            return
        try:
            self._image.replay(entry.record, self.delta)
        except MetadataError as error:
            raise MetadataError(f"{where}, offset {entry.offset}: {error}") from error

    def _note_control(self, entry: LogRecord) -> None:
        message = entry.message
        if message is None:
            return
        if entry.control is ControlType.KRAFT_VERSION:
            self.quorum = Quorum(kraft_version=message.kraft_version, voters=self.quorum.voters)
        elif entry.control is ControlType.KRAFT_VOTERS:
            self.quorum = Quorum(kraft_version=self.quorum.kraft_version, voters=message)
        elif entry.control is ControlType.LEADER_CHANGE:
            self.elected_voters = {voter.voter_id for voter in message.voters}


def known_end(disk: Disk, path: str) -> int:
    """Return the offset up to which the metadata log in `path` is known to have been synced."""
    if not disk.is_dir(path):
        return 0
    epoch = 0
    with suppress(MetadataError):
        state = read_quorum_state(disk, path)
        epoch = 0 if state is None else state.leader_epoch
    ends = [snapshot.end_offset for snapshot in list_snapshots(disk, path)]
    if disk.exists(f"{os.path.dirname(path)}/{CLEAN_SHUTDOWN_FILE}"):
        ends += offsets_in(disk.list_dir(path))  # Apache Kafka too writes one as it closes the log
    synced = synced_note.read_synced(disk, path, epoch)
    return max([synced.end if synced else 0, *ends])


def whole_batches(file: DiskFile) -> Iterator[tuple[memoryview, BatchHeader]]:
    """Yield a segment's batches with their headers, stopping before the first truncated or corrupt one."""
    verifier = Verifier(file.read_at, file.size(), piece_bytes=_PIECE_BYTES)
    return ((batch, BatchHeader._make(header)) for _, header, batch in verifier.batches())
