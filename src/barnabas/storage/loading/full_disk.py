"""Applies retention to a full log directory before startup writes to it.

Startup needs space for the metadata log, indexes and producer snapshots, and ordinary retention needs an open
log. So each log is recovered and expired on an overlay, which keeps all writes in memory. The segments that
are gone there are then deleted from the disk. Only a standalone broker may do this, because it takes the end
of a log for its high watermark.
"""

import logging
from contextlib import closing, suppress

from barnabas.base.errors import ApiError
from barnabas.base.uuids import NULL_UUID
from barnabas.storage.checkpoints.directory_checkpoints import take_clean_marker
from barnabas.storage.deletions import PendingDeletions, remove_tree
from barnabas.storage.loading.directory_loading import LogOpening
from barnabas.storage.loading.evidence import DirectoryEvidence
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.loading.recovery import OpeningLog, open_log
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_directory import DELETE_SUFFIX
from barnabas.storage.producer_state.snapshots import BATCHES_SUFFIX
from barnabas.storage.producer_state.snapshots import SUFFIX as SNAPSHOT_SUFFIX
from barnabas.storage.retention import RetentionRules, delete_expired
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, file_stem
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk
from barnabas.system.overlay_disk import OverlayDisk

_log = logging.getLogger(__name__)


def free_space(directory: LogDirectory, opening: LogOpening, trusts_future_timestamps: bool) -> None:
    """Free a full directory: finish pending deletions, apply retention to untiered logs. Raises OSError."""
    disk, root = directory.disk, directory.path
    _log.warning("%s is full; applying retention before startup", root)
    _remove_all(disk, root, DELETE_SUFFIX)
    evidence = DirectoryEvidence.read(directory, logs_move=opening.logs_move)
    rules = RetentionRules.at_present(opening.clock, trusts_future=trusts_future_timestamps)
    for key in partitions_in(disk, root):
        path, topic_id = f"{root}/{key}", opening.topic_id_for(key.topic)
        if topic_id in (None, NULL_UUID) or not disk.is_dir(path):
            continue
        _remove_all(disk, path, DELETED_SUFFIX)
        config = opening.config_for(key.topic)
        if config.remote_storage_enable or not config.delete or opening.clock.hold_on(*key) is not None:
            continue
        overlay = OverlayDisk(disk)
        on_overlay = OpeningLog(
            directory=LogDirectory(overlay, root), path=path, topic=key.topic, partition=key.partition,
            config=config, clock=opening.clock, cache=SegmentCache(), deletions=PendingDeletions(overlay),
            random_below=lambda _: 0, evidence=evidence.of(key, config),
            producer_expiration_ms=opening.producer_expiration_ms,
        )  # fmt: skip
        with suppress(ApiError, UnsupportedLogError):  # reported when the log is really opened
            trial, torn_bytes, _ = open_log(on_overlay)
            # A torn end is quarantined only on the overlay, so its segment must stay.
            limit = trial.segments.active.base_offset if torn_bytes else trial.log_end_offset
            try:
                # So are segments that were put before the log start.
                may_delete = trial.topic_id == topic_id and not on_overlay.has_unwanted_segments
                if may_delete and delete_expired(trial, limit, rules):
                    take_clean_marker(directory)  # it vouches that the first segments are all there
                    _repeat_deletions(trial, disk)
            finally:
                trial.abandon()
    _log.warning("%s now has %d bytes free", root, disk.space(root)[1])


def _remove_all(disk: Disk, path: str, suffix: str) -> None:
    for name in disk.list_dir(path):
        if name.endswith(suffix):
            remove_tree(disk, f"{path}/{name}")


def _repeat_deletions(trial: Log, disk: Disk) -> None:
    """Delete from the real disk the segments that retention removed in `trial`, an in-memory dry run.

    The producer snapshot of the new first segment is written to the freed space.
    """
    path, first_offset = trial.path, trial.segments.first.base_offset
    first = file_stem(path, first_offset)
    stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(path) if name.endswith(LOG_SUFFIX))
    expired = [f"{path}/{stem}" for stem in filter(is_offset, stems) if int(stem) < first_offset]
    for stem in expired:
        if stem == expired[-1]:  # the name of the next segment must be durable, or offsets could be reused
            disk.open(first + LOG_SUFFIX, create=True).close()
            disk.sync_dir(path)
        # The log file goes last: indexes without it would look like a lost segment.
        for suffix in (BATCHES_SUFFIX, SNAPSHOT_SUFFIX, *reversed(SEGMENT_SUFFIXES)):
            with suppress(FileNotFoundError):
                disk.unlink(stem + suffix)
    overlay = trial.directory.disk
    for snapshot in filter(overlay.exists, trial.producers.paths(first_offset)):
        with closing(overlay.open_readonly(snapshot)) as source:
            content = source.read_at(0, source.size())
        with closing(disk.open(snapshot, create=True)) as target:
            target.write_at(0, [content])
            target.truncate(len(content))
            target.sync()
    disk.sync_dir(path)
