"""Flushes or closes many logs at once, as at shutdown.

Each log needs syncs of its segment, indexes, snapshot and directory. For many logs, syncfs replaces them all:
write what is in memory, sync, rename the replacement files, and sync again. Recovery points move last, so a
crash in between is like one in `Log.flush`. Where syncfs is missing or unreliable, each log is synced
separately.
"""

import logging
from collections.abc import Callable, Iterable

from barnabas.base.errors import ApiError
from barnabas.storage.flush.work import FlushWork
from barnabas.storage.log import Log
from barnabas.storage.log_closing import begin_close
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.disk import DiskFile, FileReplacements

log = logging.getLogger(__name__)

TOGETHER_FROM = 32
"""From this many changed logs on, sync the whole volume, although that includes other processes' writes."""


def flush_logs(directory: LogDirectory, logs: Iterable[Log], volume: DiskFile | None) -> bool:
    """Sync the logs of one directory. Return False if that failed.

    Args:
        volume: a file on the directory's volume, open since before this process first wrote there. None syncs
            each log separately.
    """
    return _make_durable(directory, list(logs), volume, Log.begin_flush, _never)


def close_logs(
    directory: LogDirectory, logs: Iterable[Log], volume: DiskFile | None, out_of_time: Callable[[], bool]
) -> bool:
    """Close the logs of one directory for a clean shutdown. Return whether all were flushed.

    Args:
        volume: as for `flush_logs`.
        out_of_time: checked before each log. Once true, the rest are closed without a flush.
    """
    to_close = list(logs)
    try:
        return _make_durable(directory, to_close, volume, _begin_close, out_of_time)
    finally:
        for known in to_close:
            known.abandon()


_Begin = Callable[[Log, int | None, FileReplacements | None], FlushWork | None]


def _begin_close(known: Log, _: int | None, replacements: FileReplacements | None) -> FlushWork | None:
    return begin_close(known, replacements)


def _never() -> bool:
    return False


def _share_its_volume(directory: LogDirectory, logs: Iterable[Log]) -> bool:
    """Whether no partition's directory is missing, a mount point or a link to another volume."""
    try:
        paths = (directory.path, *(known.path for known in logs))
        return len({directory.disk.identity(path)[0] for path in paths}) == 1
    except FileNotFoundError:
        return False


def _make_durable(
    directory: LogDirectory,
    logs: list[Log],
    volume: DiskFile | None,
    begin: _Begin,
    out_of_time: Callable[[], bool],
) -> bool:
    if directory.sync_failure is not None:  # at shutdown, the thread that met it may have had no callback
        directory.failed(directory.sync_failure, f"syncing a log in {directory.path}")
        return False
    changed = [known for known in logs if not known.is_idle]
    try:
        together = (
            volume is not None
            and len(changed) >= TOGETHER_FROM
            and _share_its_volume(directory, changed)
            and volume.sync_volume()
        )
    except OSError as error:
        directory.failed(error, f"syncing the volume of {directory.path}")
        return False
    begun: list[tuple[Log, FlushWork]] = []
    replacements = FileReplacements(directory.disk) if together else None
    for known in logs:
        if out_of_time():
            return False
        try:
            work = begin(known, None, replacements)
            if work is None:
                continue
            if together:
                work.release()  # the volume's sync needs no open files
                begun.append((known, work))
            else:
                known.finish_flush(work, work.try_run())
        except ApiError as error:
            log.debug("flushing %s: %s", known.name, error)
            return False
    if replacements is None or volume is None:
        return True
    try:
        volume.sync_volume()
        if replacements.rename_all():
            volume.sync_volume()
    except OSError as error:
        directory.failed(error, f"syncing the volume of {directory.path}")
        return False
    for known, work in begun:
        known.finish_flush(work)
    return True
