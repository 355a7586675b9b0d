"""`partition.metadata`: the topic id of a partition directory (KIP-516).

It is synced before the first append, so that a later topic of the same name can never adopt the records (ADR
14). Whoever appends first waits for `Log.store_topic_id`, which makes the two syncs on a worker thread.
"""

from barnabas.base import broker_files
from barnabas.base.uuids import uuid_from_text, uuid_text
from barnabas.system.disk import Disk, write_file_durably

FILE_NAME = broker_files.PARTITION_METADATA.name
_VERSION = "0"
_HEAD = b"version: 0\ntopic_id: "
_UUID_CHARS = 22


class PartitionMetadataError(ValueError):
    """The partition.metadata file is invalid."""


class TornPartitionMetadataError(PartitionMetadataError):
    """The file has no topic id, as after a power failure before it was synced."""


def read_topic_id(disk: Disk, directory: str) -> bytes | None:
    """Return the topic id of a partition directory, or None if the file is missing or empty.

    Raises:
        PartitionMetadataError: the file is corrupt or has a later version.
        TornPartitionMetadataError: it has no topic id, which is harmless for a log without records.
    """
    path = f"{directory}/{FILE_NAME}"
    try:
        file = disk.open_readonly(path)
    except FileNotFoundError:
        return None
    try:
        content = file.read_at(0, 1024)
    finally:
        file.close()
    if not content:
        return None  # a power failure before the sync leaves this
    try:
        if content.startswith(_HEAD) and len(content) == len(_HEAD) + _UUID_CHARS:
            return uuid_from_text(content[len(_HEAD) :].decode("ascii"))  # the usual layout, also Kafka's
        fields = dict(line.split(": ", 1) for line in content.decode("utf-8").splitlines() if line)
        version = fields["version"]
        if version.isdecimal() and version != _VERSION:
            raise PartitionMetadataError(f"{path} has version {version!r}, only 0 is known")
        return uuid_from_text(fields["topic_id"])
    except PartitionMetadataError:
        raise
    except ValueError, KeyError:
        raise TornPartitionMetadataError(f"{path} names no topic id") from None


def topic_id_content(topic_id: bytes) -> bytes:
    return _HEAD + uuid_text(topic_id).encode("ascii")


def write_topic_id(disk: Disk, directory: str, topic_id: bytes, *, durable: bool = True) -> None:
    """Write partition.metadata. `durable` may be False only if no record depends on it."""
    path = f"{directory}/{FILE_NAME}"
    if durable:
        write_file_durably(disk, path, topic_id_content(topic_id))
        return
    file = disk.open(path, create=True)
    try:
        file.write_at(0, [topic_id_content(topic_id)])
    finally:
        file.close()
