"""Replaces small files of a partition directory without blocking the event loop on their syncs.

The worker thread only syncs. Files are written and renamed on the event loop, because by the time a thread
runs, the path may belong to a new topic of the same name.
"""

from collections.abc import Callable
from functools import partial

from barnabas.storage.segment_files import sync_files
from barnabas.system.disk import Disk, FileReplacements
from barnabas.timing.steps import Steps, in_thread


def replace_durably(
    disk: Disk, directory: str, files: FileReplacements, is_wanted: Callable[[], bool]
) -> Steps[bool]:
    """Sync temporary files and rename them into place; return whether they are durable and still wanted.

    Args:
        is_wanted: checked after each wait. False once the directory has moved or has another writer.

    Raises:
        OSError: a sync or a rename failed.
    """
    try:
        yield from in_thread(partial(sync_files, disk, files.temporary_paths))
        if not is_wanted():
            return False
        files.rename_all()
        yield from in_thread(partial(disk.sync_dir, directory))
    except FileNotFoundError:
        if is_wanted():
            raise
    return is_wanted()
