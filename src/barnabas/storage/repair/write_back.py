"""Writes a removed active segment back from its descriptor, which may be the only copy of its records.

The log refuses appends and rolls meanwhile, so the copy has nothing to catch up with. It is made under a
quarantine name, which startup keeps after a crash, and gets the segment's name once it is synced. Slices and
syncs in flight finish on the old descriptor. If the partition's whole directory is gone, that is made first.
"""

import errno
import logging
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import pairwise

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage import quarantine
from barnabas.storage.flush.small_files import replace_durably
from barnabas.storage.log import Log
from barnabas.storage.notes.segment_notes import SEGMENTS_FILE, SegmentNote, encode_segments
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import topic_id_content
from barnabas.storage.repair.ranges import LogChangedError, require_room
from barnabas.storage.repair.replacement import PIECE_BYTES
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.system.disk import DiskFile, FileReplacements
from barnabas.timing.steps import StepRunner, Steps, in_thread

log = logging.getLogger("barnabas.storage.repair.log_repair")


def copy_path(segment: LogSegment) -> str:
    """Return the name of the unfinished copy. All attempts of a run share it, and no earlier run has."""
    return f"{segment.path(LOG_SUFFIX)}.{segment.created_ms}{quarantine.SUFFIX}"


def write_back(
    known: Log, require_current: Callable[[], None] = lambda: None, *, leaves_room: bool = True
) -> Steps[None]:
    """Restore the active segment's file. Raises OSError or LogChangedError, and then leaves `copy_path`."""
    segment, disk = known.segments.active, known.directory.disk
    staged, size = copy_path(segment), segment.size
    known.directory.require_in_place()  # an empty mount point lacks the partition's directory too
    disk.make_dir(known.path)
    if leaves_room:
        require_room(disk, known.path, size)
    yield from _restore_directory(known, require_current)
    with closing(disk.open(staged, create=True)) as copy:
        for position in range(0, size, PIECE_BYTES):
            source, length = segment.leased, min(PIECE_BYTES, size - position)
            source.acquire()
            try:
                yield from in_thread(partial(_copy_piece, source.file, copy, position, length))
            finally:
                source.release()
            require_current()
        copy.truncate(size)
        yield from in_thread(copy.sync)
    require_current()
    if segment.is_removed() and disk.exists(path := segment.path(LOG_SUFFIX)):
        kept = yield from in_thread(partial(quarantine.quarantine, disk, path, 0))
        require_current()
        if kept is not None:
            log.warning("%s was replaced by another file, which is kept as %s", path, kept)
    if segment.size != size:  # appends go on whenever the open file has the segment's name
        raise OSError(errno.EAGAIN, "records were appended during the copy")
    yield from install(known, segment, staged)
    log.warning("%s was removed, and is written back", segment.path(LOG_SUFFIX))
    with suppress(ApiError):  # it may take the log directory offline, so it comes after the copy
        known.reopen_offsets_note()


def _restore_directory(known: Log, require_current: Callable[[], None]) -> Steps[None]:
    """If partition.metadata is gone too, so is probably the rest. Restore what shows which segments are lost.

    Without that, a restart could take their offsets for the work of retention or compaction.
    """
    disk, files = known.directory.disk, FileReplacements(known.directory.disk)
    path = f"{known.path}/{PARTITION_METADATA_FILE}"
    if known.topic_id is None or not known.topic_id_durable or disk.exists(path):
        return

    def is_current() -> bool:
        require_current()
        return True

    notes = []
    for segment, following in pairwise(known.segments):
        known.report_if_removed(segment)
        notes.append(
            SegmentNote(segment.base_offset, segment.size, following.base_offset, segment.aborts_crc or 0)
        )
    yield from in_thread(partial(disk.sync_dir, known.directory.path))
    require_current()
    yield from known.leader_epochs.persist_in_steps(disk, is_current)
    files.add(f"{known.path}/{SEGMENTS_FILE}", encode_segments(notes))
    files.add(path, topic_id_content(known.topic_id))
    yield from replace_durably(disk, known.path, files, is_current)


def _copy_piece(source: DiskFile, copy: DiskFile, position: int, length: int) -> None:
    piece = source.read_at(position, length)
    if len(piece) < length:
        raise OSError(errno.EIO, "the file ends before its last batch", source.path)
    copy.write_at(position, [piece])


def install(known: Log, segment: LogSegment, staged: str) -> Steps[None]:
    """Make a synced copy the active segment's file. Raises OSError or LogChangedError."""
    if segment.sealed or not segment.is_removed():
        raise LogChangedError
    known.watch.notify()
    known.is_idle = False
    known.durability.names_unsynced = True  # appends resume before the sync below has finished
    segment.adopt_file(staged)
    with suppress(OSError):  # a roll or a shutdown writes them again, and recovery rebuilds them
        segment.write_indexes()
    known.sync_withheld()
    yield from in_thread(partial(known.directory.disk.sync_dir, known.path))


def write_back_now(known: Log) -> None:
    """Make one attempt on this thread, for a log that no `LogRepair` serves. Raises KAFKA_STORAGE_ERROR."""
    segment, disk = known.segments.active, known.directory.disk
    try:
        StepRunner().run(write_back(known))
    except (OSError, LogChangedError) as error:
        with suppress(OSError):
            disk.unlink(copy_path(segment))
        problem = f"{segment.path(LOG_SUFFIX)} was removed and cannot be written back: {error}"
        if known.corruption is None:
            log.error("%s; keep the broker running until it is", problem)
            known.report_damage(problem)
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, problem) from error
    known.set_findings({})


def write_back_before_closing(known: Log) -> bool:
    """Make the last attempt, on this thread and with any room that is left. Return whether it succeeded."""
    segment = known.segments.active
    try:
        StepRunner().run(write_back(known, leaves_room=False))
    except (OSError, LogChangedError) as error:
        log.error(
            "%s was removed and cannot be written back: %s; this replica loses offsets %d to %d, except "
            "for any in %s", segment.path(LOG_SUFFIX), error, segment.base_offset, known.log_end_offset - 1,
            copy_path(segment),
        )  # fmt: skip
        return False
    return True
