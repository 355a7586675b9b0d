"""The metadata log, `__cluster_metadata-0`, of a single-node quorum.

`become_leader` writes the next epoch to `quorum-state` and then a leader change to the log, as a Raft leader
does. Every append is synced before it returns, so no acknowledged change is lost in a crash. A failed sync
takes the directory offline, and the record is not applied.

The files follow Apache Kafka's conventions exactly, so that it can take over the directory. Brokers can fetch
the log as observers. Voting is not implemented, because a single voter does not need it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import Final

from barnabas.base import broker_files
from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.base.uuids import METADATA_TOPIC_ID
from barnabas.metadata.batches import build_control_batch, build_data_batches
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.metadata.log_replay import MetadataReplay, known_end
from barnabas.metadata.quorum_state import QuorumState, read_quorum_state, write_quorum_state
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.metadata.snapshot_records import image_records
from barnabas.metadata.snapshots import (
    Quorum,
    SnapshotId,
    encode_snapshot,
    remove_leftovers,
    remove_snapshot,
    write_snapshot_file,
)
from barnabas.metadata.takeover import check_features, check_first_features, check_image, check_quorum
from barnabas.protocol import messages
from barnabas.protocol.control_records import ControlType
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.loading.recovery import CorruptLogError, OpeningLog, open_log
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import synced_note
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.storage.quarantine import quarantine, quarantined_bytes
from barnabas.storage.segment_cache import SegmentCache
from barnabas.timing.steps import StepRunner, Steps, in_thread

log = logging.getLogger(__name__)

TOPIC: Final = "__cluster_metadata"
DIRECTORY_NAME: Final = broker_files.METADATA_LOG.name


@dataclass(frozen=True, slots=True, kw_only=True)
class MetadataLogConfig:
    """Kafka's metadata.log.* and metadata.max.* configs.

    Attributes:
        max_snapshot_interval_ms: 0 disables snapshots by time.
        clean_stop_snapshot_bytes: not a Kafka config. A clean shutdown writes a snapshot if there is more
            than this to replay, which keeps the next startup fast.
    """

    segment_bytes: int = 1024 * 1024 * 1024
    segment_ms: int = 7 * 86_400_000
    max_record_bytes_between_snapshots: int = 20 * 1024 * 1024
    max_snapshot_interval_ms: int = 3_600_000
    max_retention_bytes: int = 100 * 1024 * 1024
    max_retention_ms: int = 7 * 86_400_000
    clean_stop_snapshot_bytes: int = 64 * 1024


class MetadataLog:
    """The metadata log of a single-node quorum, with its snapshots.

    Call load(), open() and become_leader(), write() the startup records and flush(). Then append() any number
    of times, and close().

    Attributes:
        epoch: the leader epoch this broker appends in; 0 before become_leader().
        bootstrap_records: the initial records from the bootstrap snapshot.
    """

    def __init__(
        self,
        *,
        directory: LogDirectory,
        node_id: int,
        clock: Timeline,
        entropy: Entropy,
        config: MetadataLogConfig,
    ) -> None:
        self.node_id = node_id
        self.epoch = 0
        self.bootstrap_records: list[VersionedRecord] = []
        self._directory = directory
        self._path = f"{directory.path}/{DIRECTORY_NAME}"
        self._clock = clock
        self._config = config
        self._deletions = PendingDeletions(directory.disk)
        self._entropy = entropy
        self._log: Log | None = None
        self._loaded: MetadataReplay | None = None
        self._known_end = 0
        self._quorum = Quorum(kraft_version=0)
        self._snapshots: list[SnapshotId] = []
        self._last_timestamp = -1
        self._last_epoch = 0
        self._bytes_since_snapshot = 0
        self._snapshot_at_ms = clock.monotonic_ms()

    @property
    def end_offset(self) -> int:
        """The offset the next record gets."""
        return self._opened.log_end_offset

    @property
    def high_watermark(self) -> int:
        """Same as end_offset: one voter commits by itself."""
        return self._opened.log_end_offset

    @property
    def log_start_offset(self) -> int:
        return self._opened.log_start_offset

    @property
    def quorum(self) -> Quorum:
        """The voters recorded in the log."""
        return self._quorum

    @property
    def last_timestamp(self) -> int:
        """The last record's timestamp, in ms since 1970; -1 without one."""
        return self._last_timestamp

    @property
    def log(self) -> Log:
        """The segments, for reading only."""
        return self._opened

    @property
    def _opened(self) -> Log:
        assert self._log is not None, "the metadata log is not open"
        return self._log

    def load(
        self, image: MetadataImage, bootstrap: Sequence[VersionedRecord] = (), *, is_standalone: bool = True
    ) -> MetadataDelta:
        """Replay the newest snapshot and all that follows into `image`; changes nothing on disk.

        Args:
            bootstrap: the initial records to use if there is no bootstrap snapshot.
            is_standalone: refuse metadata that involves other brokers.
        Raises:
            MetadataError: corrupt or unsupported content, or a cluster that this node cannot run alone.
            ApiError: KAFKA_STORAGE_ERROR.
        """
        replay = MetadataReplay(self._directory.disk, self._path, image)
        try:
            # First, because the broker beside `serve --check` may append meanwhile.
            self._known_end = known_end(self._directory.disk, self._path)
            replay.run()
        except OSError as error:
            raise self._directory.failed(error, f"reading {self._path}") from error
        self.bootstrap_records = replay.bootstrap_records or list(bootstrap)
        try:
            check_quorum(replay.quorum, replay.elected_voters, self.node_id)
            if not image.features:
                check_first_features(_feature_levels(self.bootstrap_records))
            if is_standalone:
                check_image(image, self.node_id)
            elif self.node_id in image.brokers:
                raise MetadataError("this is the directory of a standalone broker, not of a controller")
            else:
                check_features(image.features.items())
        except MetadataError as error:
            raise MetadataError(f"{self._directory.path}: {error}") from error
        if not replay.is_whole or replay.end_offset < self._known_end:
            # Nothing may act on metadata that damage has rolled back, so try the recovery in memory now.
            from barnabas.system.overlay_disk import OverlayDisk  # noqa: PLC0415 - rarely needed

            trial = LogDirectory(OverlayDisk(self._directory.disk), self._directory.path)
            self._open_log(replay, trial, PendingDeletions(trial.disk)).abandon()
        self._loaded = replay
        self._quorum = replay.quorum
        self._snapshots = list(replay.snapshots)
        self._last_timestamp = replay.last_timestamp
        self._last_epoch = replay.last_epoch
        self._bytes_since_snapshot = replay.bytes_since_snapshot
        return replay.delta

    def repair(self) -> bool:
        """Restore the flipped bits of a log that `load` found damaged; return whether that was all."""
        from barnabas.storage.repair.unopened import UnopenedRepair  # noqa: PLC0415 - rarely needed

        disk = self._directory.disk
        attempt = UnopenedRepair(disk, self._path, Evidence(known_end=known_end(disk, self._path)), 0)
        StepRunner().run(attempt.run(self._config.segment_bytes, is_only_copy=True, peers=None))
        return attempt.repaired > 0 and not attempt.obstacles

    def open(self) -> None:
        """Open the loaded log for appends, running log recovery if needed.

        Raises:
            MetadataError: the log changed after load(), or is damaged.
            ApiError: KAFKA_STORAGE_ERROR.
        """
        assert self._loaded is not None, "open before load"
        end_offset, disk = self._loaded.end_offset, self._directory.disk
        self._log = self._open_log(self._loaded, self._directory, self._deletions)
        if self.end_offset != end_offset:
            raise MetadataError(
                f"{self._path} ends at offset {self.end_offset}, but it was read up to {end_offset}"
            )
        remove_leftovers(disk, self._path)
        for snapshot, error in self._loaded.corrupt_snapshots.items():
            kept = quarantine(disk, f"{self._path}/{snapshot.file_name}")
            log.warning("%s; the log replaces it%s", error, f", and it is kept in {kept}" if kept else "")

    def _open_log(self, replay: MetadataReplay, directory: LogDirectory, deletions: PendingDeletions) -> Log:
        covered = replay.latest.end_offset
        opening = OpeningLog(
            directory=directory,
            path=self._path,
            topic=TOPIC,
            partition=0,
            config=LogConfig(
                segment_bytes=self._config.segment_bytes,
                segment_ms=self._config.segment_ms,
                max_message_bytes=2**31 - 1,
                retention_bytes=-1,
                retention_ms=-1,
            ),
            clock=self._clock,
            cache=SegmentCache(),
            deletions=deletions,
            random_below=self._entropy.random_below,
            evidence=Evidence(
                scan_from=covered,
                known_end=self._known_end,
                log_start=covered if replay.is_behind_snapshot else 0,
                gapless_from=covered,
                acks_after_sync=True,
            ),
            topic_id=METADATA_TOPIC_ID,
        )
        try:
            # The clean shutdown marker outlasts a startup's first appends, so its snapshot proves no sync.
            noted = synced_note.read_synced(directory.disk, self._path, synced_note.NO_RUN)
            opening.unproven_from = max(covered, noted.end if noted else 0)
            return open_log(opening).log
        except OSError as error:
            raise directory.failed(error, f"reading {self._path}") from error
        except CorruptLogError as error:
            raise MetadataError(
                f"the metadata log is damaged: {error.reason}; run `barnabas doctor {directory.path} "
                "--repair lossless`. If that cannot restore it, restore a backup, or see "
                '"Finding and repairing corruption" in the manual'
            ) from error

    def become_leader(self) -> None:
        """Start the next epoch and write a leader change record. The caller must then flush().

        Raises:
            MetadataError: quorum-state is corrupt.
            ApiError: KAFKA_STORAGE_ERROR.
        """
        disk = self._directory.disk
        before = read_quorum_state(disk, self._path) or QuorumState()
        self.epoch = max(before.leader_epoch, self._last_epoch) + 1
        self._opened.run_number = self.epoch
        data_version = 1 if self._quorum.kraft_version >= 1 else 0
        state = QuorumState(leader_id=self.node_id, leader_epoch=self.epoch, data_version=data_version)
        try:
            write_quorum_state(disk, self._path, state, [self.node_id])
        except OSError as error:
            raise self._directory.failed(error, f"writing {self._path}/quorum-state") from error
        # The next flush syncs the directory, which makes the rename durable. If it is lost before that, the
        # next epoch is derived from the log, so an epoch with durable records is never reused.
        self._opened.durability.names_unsynced = True
        voter = messages.LeaderChangeMessageVoter(voter_id=self.node_id)
        change = messages.LeaderChangeMessage(
            version=0, leader_id=self.node_id, voters=[voter], granting_voters=[voter]
        )
        controls = [(ControlType.LEADER_CHANGE, change)]
        if self.end_offset == 0:
            controls += self._quorum.controls()
        now_ms = self._clock.wall_ms()
        batch = build_control_batch(controls, base_offset=self.end_offset, epoch=self.epoch, timestamp=now_ms)
        self._write([batch], now_ms)

    def append(self, records: Sequence[VersionedRecord]) -> int:
        """Append records and return the offset of the first one, once they are durable.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; they may or may not be there after a restart.
        """
        base_offset = self.write(records)
        self.flush()
        return base_offset

    def write(self, records: Sequence[VersionedRecord]) -> int:
        """Append without syncing and return the first offset. The caller must flush() before publishing.

        Startup uses this to write several times with one fsync.
        """
        assert self.epoch > 0, "append before become_leader"
        base_offset = self.end_offset
        now_ms = self._clock.wall_ms()
        self._write(
            build_data_batches(records, base_offset=base_offset, epoch=self.epoch, timestamp=now_ms), now_ms
        )
        return base_offset

    def _write(self, batches: list[bytes], now_ms: int) -> None:
        self._write_back_if_removed()
        info = self._opened.append_batches(
            [[batch] for batch in batches], leader_epoch=self.epoch, origin=AppendOrigin.COORDINATOR
        )
        self._bytes_since_snapshot += info.bytes_appended
        self._last_timestamp = now_ms
        self._last_epoch = self.epoch

    def _write_back_if_removed(self) -> None:
        """Restore a removed active segment, inline like all I/O of this log. Raises KAFKA_STORAGE_ERROR."""
        if self._log is not None and self._directory.online and self._log.segments.active.needs_write_back():
            from barnabas.storage.repair.write_back import write_back_now  # noqa: PLC0415 - rarely needed

            write_back_now(self._log)

    def flush(self) -> None:
        """Return once everything written is durable.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        opened = self._opened
        # Leader epochs after the newest snapshot can be rebuilt from the batches.
        work = opened.begin_flush(with_epochs=False)
        if work is not None:
            opened.finish_flush(work, work.try_run())

    def read(self, offset: int, max_bytes: int) -> bytes:
        """Return about `max_bytes` of batches from `offset`: the first is whole, the last may be partial."""
        end = self._opened.offset_metadata(self.end_offset)
        records = self._opened.read(offset, end, max_bytes, min_one_message=True).records
        if records is None:
            return b""
        try:
            return records.read()
        finally:
            records.release()

    def epoch_end(self, epoch: int) -> tuple[int, int]:
        """Return the largest epoch of the log that is not above `epoch`, and its end offset."""
        return self._opened.leader_epochs.end_offset_for(epoch, self.end_offset)

    @property
    def latest_snapshot(self) -> SnapshotId | None:
        """The newest snapshot, not counting the bootstrap snapshot."""
        return self._snapshots[-1] if self._newest_end() else None

    def read_snapshot(self, snapshot_id: SnapshotId, position: int, max_bytes: int) -> tuple[int, bytes]:
        """Return a snapshot's total size and up to `max_bytes` of it from `position`.

        Raises:
            ApiError: SNAPSHOT_NOT_FOUND, POSITION_OUT_OF_RANGE.
        """
        if snapshot_id not in self._snapshots or not snapshot_id.end_offset:
            raise ApiError(ErrorCode.SNAPSHOT_NOT_FOUND)
        with closing(self._directory.disk.open_readonly(f"{self._path}/{snapshot_id.file_name}")) as file:
            size = file.size()
            if not 0 <= position < size:
                raise ApiError(ErrorCode.POSITION_OUT_OF_RANGE)
            return size, file.read_at(position, min(max_bytes, size - position))

    def snapshot_due(self) -> bool:
        """Whether a snapshot is due: enough bytes were appended, or some were and enough time has passed."""
        if not self._bytes_since_snapshot or self._newest_end() == self.end_offset:
            return False
        if self._bytes_since_snapshot >= self._config.max_record_bytes_between_snapshots:
            return True
        interval_ms = self._config.max_snapshot_interval_ms
        return interval_ms > 0 and self._clock.monotonic_ms() - self._snapshot_at_ms >= interval_ms

    def _newest_end(self) -> int:
        return self._snapshots[-1].end_offset if self._snapshots else 0

    def write_snapshot(self, image: MetadataImage) -> SnapshotId:
        """Write a snapshot of the image, then delete the snapshots and segments that exceed the retention.

        Args:
            image: with every record of the log replayed, outside of a metadata transaction.
        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        snapshot_id, encode = self._prepare_snapshot(image)
        self._store_snapshot(snapshot_id, encode())
        return snapshot_id

    def write_large_snapshot(self, image: MetadataImage) -> Steps[None]:
        """Like `write_snapshot`, but a worker thread encodes a copy of the image while appends continue."""
        frozen = copy(image)
        # A topic or an entity's quotas are replaced when they change; everything else may change in place.
        frozen.topics = dict(image.topics)
        frozen.configs = {resource: dict(values) for resource, values in image.configs.items()}
        frozen.features, frozen.security = dict(image.features), copy(image.security)
        for name in ("acls", "scram_credentials", "delegation_tokens", "quotas"):
            setattr(frozen.security, name, dict(getattr(image.security, name)))
        frozen.brokers, frozen.controllers = dict(image.brokers), dict(image.controllers)
        snapshot_id, encode = self._prepare_snapshot(frozen)
        covered_bytes = self._bytes_since_snapshot
        batches = yield from in_thread(encode)
        later_bytes = self._bytes_since_snapshot - covered_bytes
        self._store_snapshot(snapshot_id, batches)
        self._bytes_since_snapshot = later_bytes

    def _prepare_snapshot(self, image: MetadataImage) -> tuple[SnapshotId, Callable[[], list[bytes]]]:
        assert not image.in_transaction, "a snapshot within a metadata transaction"
        self._opened.flush()  # with the leader epochs: startup does not read batches before the snapshot
        snapshot_id = SnapshotId(self.end_offset, self._last_epoch)
        return snapshot_id, partial(
            encode_snapshot,
            image_records(image),
            quorum=self._quorum,
            epoch=self._last_epoch,
            last_timestamp=self._last_timestamp,
            timestamp=self._clock.wall_ms(),
        )

    def _store_snapshot(self, snapshot_id: SnapshotId, batches: list[bytes]) -> None:
        try:
            write_snapshot_file(self._directory.disk, self._path, snapshot_id, batches)
            if snapshot_id not in self._snapshots:
                self._snapshots.append(snapshot_id)
            self._bytes_since_snapshot = 0
            self._snapshot_at_ms = self._clock.monotonic_ms()
            self._clean_up()
        except OSError as error:
            raise self._directory.failed(error, f"writing a snapshot in {self._path}") from error

    def _clean_up(self) -> None:
        """Delete the oldest snapshots beyond the retention, and advance the log start to the oldest kept."""
        disk = self._directory.disk
        config = self._config
        now_ms = self._clock.expiry_ms()

        def total_bytes() -> int:
            sizes = map(self._snapshot_bytes, self._snapshots)
            return self._opened.size + sum(sizes)

        while len(self._snapshots) > 1:
            successor = self._snapshots[1]
            age_ms = now_ms - disk.mtime_ms(f"{self._path}/{successor.file_name}")
            too_old = config.max_retention_ms >= 0 and age_ms > config.max_retention_ms
            too_large = config.max_retention_bytes >= 0 and total_bytes() > config.max_retention_bytes
            if not too_old and not too_large:
                return
            # The log must start at a snapshot's end, so advance its start before deleting the snapshot.
            self._opened.advance_log_start(successor.end_offset)
            remove_snapshot(disk, self._path, self._snapshots.pop(0))

    def _snapshot_bytes(self, snapshot_id: SnapshotId) -> int:
        file = self._directory.disk.open_readonly(f"{self._path}/{snapshot_id.file_name}")
        try:
            return file.size()
        finally:
            file.close()

    def run_deletions(self) -> None:
        """Delete the segment files that are due, and restore a removed active one. Call it periodically."""
        with suppress(ApiError):
            self._write_back_if_removed()
        self._deletions.run(self._clock.monotonic_ms())

    def close(self, image: MetadataImage | None = None) -> None:
        """Flush and close. Given the image, first write a snapshot that is due or would speed up startup."""
        if self._log is None:
            return
        if (
            image is not None
            and not image.in_transaction
            and self._directory.online
            and (self.snapshot_due() or self._bytes_since_snapshot > self._config.clean_stop_snapshot_bytes)
        ):
            self.write_snapshot(image)
        self._write_back_if_removed()
        opened, self._log = self._log, None
        if self._directory.online:
            opened.close()
        else:
            opened.abandon()

    def statistics(self) -> dict[str, int]:
        return {
            "log_start_offset": self.log_start_offset,
            "end_offset": self.end_offset,
            "epoch": self.epoch,
            "log_bytes": self._opened.size,
            "bytes_since_snapshot": self._bytes_since_snapshot,
            "snapshots": len(self._snapshots),
            "quarantined_bytes": quarantined_bytes(self._directory.disk, [self._path]),
        }


def _feature_levels(records: Sequence[VersionedRecord]) -> dict[str, int]:
    return {r.message.name: r.message.feature_level for r in records if r.type_name == "FeatureLevelRecord"}
