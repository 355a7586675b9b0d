"""Checks that log directories are usable, before anything in them is changed.

If a partition is in two directories or uses message format 0 or 1, startup must stop before it removes the
clean shutdown marker, so that the previous broker can still use the directory. Formats are checked only if
another broker used it last. The lock file records that, since neither broker otherwise reads it.

Startup looks only at logs that begin with an old message, and there at the entry at the log start offset.
An old message elsewhere affects only its own partition, and `doctor` finds all of them.
"""

import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress

from barnabas.base.entropy import Entropy
from barnabas.base.uuids import random_uuid
from barnabas.storage.checkpoints.checkpoint_file import LOG_START_OFFSET_FILE, CheckpointError, read_offsets
from barnabas.storage.letter_case import TopicNameFor, as_in_metadata
from barnabas.storage.loading.directory_loading import METADATA_PARTITION, LogManagerError
from barnabas.storage.loading.segment_check import refuse_old_format
from barnabas.storage.old_formats import begins_with_old, old_messages_up_to
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.partition_directory import parse_name, stray_name
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, DiskFile

_log = logging.getLogger(__name__)

_OWN_RUN = b"barnab"
_USE = "barnabas, broker epoch "
_CLUSTER = "cluster "
_USE_BYTES_MAX = 400


def find_twins(
    disk: Disk,
    roots: Iterable[str],
    assigned: Callable[[TopicPartition], str | None],
    name_for: TopicNameFor = lambda _: None,
) -> list[tuple[str, TopicPartition]]:
    """Return (log directory, partition) of each duplicate copy that the metadata does not assign.

    A disk failure and a power failure during the last step of a move leave two copies.

    Args:
        roots: log.dirs. One that cannot be listed is skipped, and goes offline later.
        assigned: returns the root that the metadata assigns a partition to, or None.

    Raises:
        LogManagerError: the metadata names neither copy.
    """
    seen: dict[TopicPartition, str] = {}
    duplicates = []
    for root in roots:
        for key in partitions_in(disk, root):
            other = seen.setdefault(key, root)
            if other == root or len({as_in_metadata(disk, one, key, name_for) for one in (root, other)}) > 1:
                continue
            if assigned(key) not in (root, other):
                raise LogManagerError(
                    f"{key} is in {root} and in {other}: a move between directories was interrupted, or "
                    "one is a copy; remove the one with fewer records (see barnabas dump-log)"
                )
            duplicates.append((other if assigned(key) == root else root, key))
            seen[key] = assigned(key) or root
    return duplicates


def set_aside(disk: Disk, twins: Iterable[tuple[str, TopicPartition]], entropy: Entropy) -> None:
    """Rename partition directories to `-stray`, keeping their records. Raises OSError."""
    for root, key in twins:
        name = stray_name(key, entropy.random_bytes(16).hex())
        _log.warning("%s/%s is not in its assigned directory; renaming it to %s", root, key, name)
        disk.rename(f"{root}/{key}", f"{root}/{name}")
        disk.sync_dir(root)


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


def partitions_in(disk: Disk, root: str) -> Iterator[TopicPartition]:
    """Yield the partitions of a log directory; none if it cannot be listed."""
    try:
        names = disk.list_dir(root)
    except OSError:
        return
    for name in names:
        key = parse_name(name)
        if key is not None and key != METADATA_PARTITION:
            yield key


def used_here_last(locks: Iterable[DiskFile], broker_epoch: int) -> bool:
    """Whether Barnabas, not Kafka, last used all directories: their lock files name `broker_epoch`.

    Args:
        broker_epoch: of the last registration in the metadata log; -1 without one.
    """
    expected = _epoch_line(broker_epoch)
    try:
        return all(lock.read_at(0, len(expected)) == expected for lock in locks)
    except OSError:
        return False


def new_incarnation_id(entropy: Entropy, *, follows_own_run: bool) -> bytes:
    """Return an id for a registration. It shows `is_own_run` even if the run never writes its lock files."""
    made = random_uuid(entropy)
    return _OWN_RUN + made[len(_OWN_RUN) :] if follows_own_run else made


def is_own_run(incarnation_id: bytes) -> bool:
    """Whether Barnabas made a registration, on directories that no other program had used before it."""
    return incarnation_id.startswith(_OWN_RUN)


def note_use(locks: Iterable[DiskFile], broker_epoch: int, cluster_id: str) -> None:
    """Durably write the broker epoch and cluster id to the lock files.

    A failure is only logged, so that a broker starts on a full disk. The next startup then checks more.

    Args:
        cluster_id: a second copy, which is the only way to detect a flipped bit in meta.properties.
    """
    note = use_note(broker_epoch, cluster_id)
    for lock in locks:
        with warning_on_failure(f"write {lock.path}"):
            if lock.size() not in (0, len(note)):  # a torn write must not shift the cluster id
                lock.truncate(0)
                lock.sync()
            lock.write_at(0, [note])
            lock.sync()


def use_note(broker_epoch: int, cluster_id: str) -> bytes:
    return _epoch_line(broker_epoch) + f"{_CLUSTER}{cluster_id}\n".encode()


def cluster_of_last_use(lock: DiskFile, broker_epoch: int) -> str | None:
    """Return the cluster id in a lock file completely written at `broker_epoch`, or None. Raises OSError."""
    use, found, rest = lock.read_at(0, _USE_BYTES_MAX).partition(_CLUSTER.encode())
    if not found or use != _epoch_line(broker_epoch) or not rest.endswith(b"\n"):
        return None
    return rest.removesuffix(b"\n").decode("utf-8", "replace")


def differs_in_one(found: str, expected: str) -> bool:
    """Whether two ids differ in exactly one character, which only corruption explains."""
    return len(found) == len(expected) and sum(a != b for a, b in zip(found, expected, strict=True)) == 1


def _epoch_line(broker_epoch: int) -> bytes:
    return f"{_USE}{broker_epoch}\n".encode()
