"""Refuses message formats 0 and 1 before anything in a log directory is changed.

Startup must stop before it removes the clean shutdown marker, so that the previous broker can still use the
directory. Formats are checked only if another broker used it last (`last_use.py`).

Startup looks only at logs that begin with an old message, and there at the entry at the log start offset.
An old message elsewhere affects only its own partition, and `doctor` finds all of them.
"""

from collections.abc import Iterable
from contextlib import closing, suppress

from barnabas.storage.checkpoints.checkpoint_file import LOG_START_OFFSET_FILE, CheckpointError, read_offsets
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.loading.segment_check import refuse_old_format
from barnabas.storage.old_formats import begins_with_old, old_messages_up_to
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk


def check_formats(disk: Disk, roots: Iterable[str]) -> None:
    """Raise UnsupportedLogError if the first records that a partition would serve have format 0 or 1."""
    for root in roots:
        starts = {}
        with suppress(OSError, CheckpointError):
            starts = read_offsets(disk, f"{root}/{LOG_START_OFFSET_FILE}")
        for key in partitions_in(disk, root):
            with suppress(OSError):  # it is reported when the log is opened
                _check_format(disk, f"{root}/{key}", starts.get(key, 0))


def _check_format(disk: Disk, path: str, log_start: int) -> None:
    stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(path) if name.endswith(LOG_SUFFIX))
    bases = [int(stem) for stem in stems if is_offset(stem)]
    for base in [base for base in bases if base <= log_start][-1:] or bases[:1]:
        if not begins_with_old(disk, segment := f"{path}/{base:020d}{LOG_SUFFIX}"):
            continue
        with closing(disk.open_readonly(segment)) as file:
            for old in old_messages_up_to(file.read_at, file.size(), log_start):
                if old.last_offset >= log_start:
                    refuse_old_format(file, file.size(), old.position)
