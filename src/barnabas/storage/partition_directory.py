"""The names of partition directories: `topic-N`, and its -delete, -stray and -future forms.

Deletion starts with a rename. That frees the name at once, and after a crash the new name shows that the
directory may be removed.
"""

from barnabas.base import broker_files
from barnabas.storage.topic_partition import TopicPartition

DELETE_SUFFIX = broker_files.DELETED_LOG.suffix
STRAY_SUFFIX = broker_files.STRAY_LOG.suffix
FUTURE_SUFFIX = broker_files.FUTURE_LOG.suffix
FSCK_DIRECTORY = "lost+found"
VOLUME_DIRECTORIES = frozenset((FSCK_DIRECTORY, ".snapshot", ".snapshots", ".zfs", ".velero"))
"""What file systems and backup tools put at the top of a volume. Most cannot be moved or deleted."""
_NAME_BYTES_MAX = 255
_UNIQUE_DIGITS = 32
_PARTITION_MAX = 2**31 - 1


def parse_name(name: str) -> TopicPartition | None:
    topic, dash, number = name.rpartition("-")
    if not dash or not topic or not number.isascii() or not number.isdigit():
        return None
    partition = int(number)
    return TopicPartition(topic, partition) if partition <= _PARTITION_MAX else None


def delete_name(key: TopicPartition, unique: str) -> str:
    """Return the directory name of a deleted partition. `unique` is 32 hexadecimal digits."""
    return _unique_name(key, unique, DELETE_SUFFIX)


def stray_name(key: TopicPartition, unique: str) -> str:
    return _unique_name(key, unique, STRAY_SUFFIX)


def future_name(key: TopicPartition, unique: str) -> str:
    """Return the directory name of a future log (KIP-113), even if too long for the file system."""
    return f"{key}.{unique}{FUTURE_SUFFIX}"


def fits_future_name(key: TopicPartition) -> bool:
    """Whether the topic name is short enough for `future_name` (KAFKA-4893)."""
    return len(future_name(key, "0" * _UNIQUE_DIGITS)) <= _NAME_BYTES_MAX


def parse_future_name(name: str) -> TopicPartition | None:
    if not name.endswith(FUTURE_SUFFIX):
        return None
    partition, dot, unique = name.removesuffix(FUTURE_SUFFIX).rpartition(".")
    return parse_name(partition) if dot and len(unique) == _UNIQUE_DIGITS else None


def _unique_name(key: TopicPartition, unique: str, suffix: str) -> str:
    rest = f".{unique}{suffix}"
    return f"{key}"[: _NAME_BYTES_MAX - len(rest)] + rest
