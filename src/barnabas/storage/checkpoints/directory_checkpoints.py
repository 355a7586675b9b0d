"""The contents of a log directory's offset checkpoints, and its clean shutdown marker.

The marker is removed before any other write and written after all others, so a crash never looks like a clean
shutdown.
"""

import json
import logging
import os
from collections.abc import Mapping
from contextlib import closing

from barnabas.base import broker_files
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, write_file_durably

log = logging.getLogger(__name__)

CLEAN_SHUTDOWN_FILE = broker_files.CLEAN_SHUTDOWN.name


def read(directory: LogDirectory, name: str) -> dict[TopicPartition, int]:
    """Return a checkpoint's offsets; empty if it is missing or corrupt, so recovery just checks more."""
    return read_if_there(directory, name) or {}


def read_if_there(directory: LogDirectory, name: str) -> dict[TopicPartition, int] | None:
    """Read a checkpoint, or return None if it is missing or corrupt."""
    path = f"{directory.path}/{name}"
    if not directory.disk.exists(path):
        return None
    try:
        return checkpoint_file.read_offsets(directory.disk, path)
    except checkpoint_file.CheckpointError as error:
        log.warning("%s; ignoring the file", error)
        return None


def recovery_points(logs: Mapping[TopicPartition, Log]) -> dict[TopicPartition, int]:
    """Return the recovery points to checkpoint while the logs are open, and note them as checkpointed.

    A point does not rise past a leader epoch that is not written yet, which recovery could then not rebuild.
    """
    points = {}
    for key, known in logs.items():
        durability = known.durability
        limit = max(durability.checkpointed_point, known.leader_epochs.unwritten_from)
        point = points[key] = as_open(known, min(durability.recovery_point, limit))
        durability.checkpointed_point = max(durability.checkpointed_point, int(point))
    return points


def as_open(known: Log, point: int) -> int:
    """Return a recovery point as an `OpenPoint`, unless it is the base offset of a segment."""
    segment = known.segments.floor(point)
    return point if segment is None or segment.base_offset == point else checkpoint_file.OpenPoint(point)


def log_starts(
    logs: Mapping[TopicPartition, Log], unopened: Mapping[TopicPartition, int | None]
) -> dict[TopicPartition, int]:
    """Return the log start offsets to checkpoint: all above 0, and those of unopened logs.

    Kafka omits those that the first segment implies. But a power failure can undo a segment's deletion, and
    its records must stay deleted.

    Args:
        unopened: the checkpointed offsets of the logs that are not open.
    """
    starts = {key: known.log_start_offset for key, known in logs.items() if known.log_start_offset > 0}
    starts.update({key: offset for key, offset in unopened.items() if offset is not None})
    return starts


def high_watermarks(
    logs: Mapping[TopicPartition, Log], known: Mapping[tuple[str, int], int]
) -> dict[TopicPartition, int]:
    return {key: offset for key in logs if (offset := known.get(key)) is not None}


def take_clean_marker(directory: LogDirectory) -> bool:
    """Durably remove the clean shutdown marker, and return whether there was one."""
    path = f"{directory.path}/{CLEAN_SHUTDOWN_FILE}"
    if not directory.disk.exists(path):
        return False
    directory.disk.unlink(path)
    directory.disk.sync_dir(directory.path)
    return True


def clean_marker_epoch(directory: LogDirectory) -> int:
    """Return the broker epoch of the last clean shutdown; -1 without a readable marker."""
    try:
        with closing(directory.disk.open_readonly(f"{directory.path}/{CLEAN_SHUTDOWN_FILE}")) as file:
            epoch = json.loads(file.read_at(0, 4096))["brokerEpoch"]
    except OSError, ValueError, LookupError, TypeError, RecursionError:
        return -1
    return epoch if type(epoch) is int and 0 <= epoch < 2**63 else -1


def write_clean_marker(directory: LogDirectory, broker_epoch: int) -> None:
    """Durably write the marker which says that all logs of the directory were closed cleanly."""
    marker = f'{{"version":0,"brokerEpoch":{broker_epoch}}}'
    path = f"{directory.path}/{CLEAN_SHUTDOWN_FILE}"
    write_file_durably(directory.disk, path, marker.encode("ascii"))


def make_dirs_durably(disk: Disk, path: str) -> None:
    """Create a directory and its parents so that they survive a power failure."""
    target, missing = path, []
    while path and not disk.is_dir(path):
        missing.append(path)
        path = os.path.dirname(path)
    if missing:
        disk.make_dirs(target)
        for made in reversed(missing):
            disk.sync_dir(os.path.dirname(made) or ".")
