"""Finds a partition that is in two log directories, and renames the copy that is not assigned.

If neither is assigned, startup must stop before it removes the clean shutdown marker, so that the previous
broker can still use the directories.
"""

import logging
from collections.abc import Callable, Iterable

from barnabas.base.entropy import Entropy
from barnabas.storage.letter_case import TopicNameFor, as_in_metadata
from barnabas.storage.loading.directory_loading import LogManagerError
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.partition_directory import stray_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk

_log = logging.getLogger(__name__)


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
