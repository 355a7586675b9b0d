"""Writes what a log needs at a clean shutdown, so that the next startup can open it without recovery.

The syncs are returned as work, so that a shutdown can run those of many logs together.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from barnabas.storage.flush.work import FlushWork
from barnabas.storage.notes import segment_notes
from barnabas.storage.partition_metadata import write_topic_id
from barnabas.system.disk import FileReplacements

if TYPE_CHECKING:
    from barnabas.storage.log import Log


def begin_close(log: Log, replacements: FileReplacements | None = None) -> FlushWork | None:
    """Write the final snapshot and indexes for a clean shutdown, and return the syncs left, or None.

    The argument and the result are as for `Log.begin_flush`. Call `Log.abandon` last.
    """
    log.directory.check()
    log.run_number = None  # the checkpoint will have its end
    if not log.config.remote_storage_enable:
        log.deleter.delete_segments_before_start()  # startup takes any that it finds for put back
    try:
        if log.is_idle:
            _write_idle(log)
            return None
        if log.log_start_offset and log.config.compact:  # see `sort_early_segments`
            segment_notes.forget_segments_before(log.directory.disk, log.path, log.segments.first.base_offset)
        log.producers.take_snapshot()
        # The one that recovery wrote is not synced, so it must not outlast a clean shutdown.
        log.producers.drop_stray_snapshots(log.segments.base_offsets)
        log.segment_factory.trim(log.segments.active)
        active = log.segments.active
        active.finish_indexes()
        if active.may_have_aborts and log.directory.disk.exists(active.index_paths()[-1]):
            segment_notes.add_segment(log.directory.disk, active, -1)
    except OSError as error:
        raise log.directory.failed(error, f"closing {log.name}") from error
    # The new snapshot's name must be durable before the clean shutdown marker is.
    log.durability.names_unsynced = True
    work = log.begin_flush(replacements=replacements)
    assert work is not None
    work.add_file_paths(log.segments.active.index_paths())
    work.add_file_paths(log.producers.paths(log.log_end_offset))
    return work


def _write_idle(log: Log) -> None:
    """At shutdown, finish a log that is new and empty, or unchanged since the last clean shutdown.

    Write any pending leader epochs and topic id, and durably trim preallocated space. The topic id is not
    synced: if an empty log is lost, the metadata recreates it.
    """
    if not log.topic_id_stored and log.topic_id is not None:
        write_topic_id(log.directory.disk, log.path, log.topic_id, durable=False)
    log.leader_epochs.persist(log.directory.disk, log.log_end_offset)
    active = log.segments.active
    if log.segment_factory.trim(active):
        active.leased.file.sync()  # after a clean shutdown, the file size is trusted
