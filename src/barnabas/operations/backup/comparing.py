"""Finds the topics and groups that a restore has removed, and whether they were another cluster's.

Damage may be the reason for the restore, so data that cannot be read only causes a warning.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

from barnabas.base.errors import DecodeError
from barnabas.coordinator.groups.record_codec import GroupRecordCodec
from barnabas.coordinator.runtime.record_codec import UnknownRecordError
from barnabas.operations.backup.copying import FAILURES
from barnabas.operations.offline.doctor.cluster import Cluster, read_cluster
from barnabas.operations.offline.dump.batches import BatchSpan, read_spans
from barnabas.protocol.record_batch import crc_matches, parse_records
from barnabas.protocol.records import Record
from barnabas.replica.produce import INTERNAL_TOPICS, OFFSETS_TOPIC
from barnabas.storage.partition_directory import parse_name
from barnabas.storage.repair.replacement import segments_in
from barnabas.system.disk import Disk


@dataclass(slots=True, kw_only=True)
class Removed:
    """The sorted names that the replaced data has and the backup lacks."""

    topics: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def compare(disk: Disk, *, replaced: Sequence[str], backup: Sequence[str]) -> Removed:
    """Compare the folders of replaced data with the directories of the backup."""
    removed = Removed()
    if not replaced:
        return removed
    try:
        _compare_metadata(read_cluster(disk, replaced), read_cluster(disk, backup), removed)
        if groups := _groups_in(disk, replaced, removed.warnings):
            removed.groups = sorted(groups - _groups_in(disk, backup, removed.warnings))
    except FAILURES as error:
        removed.warnings.append(f"the removed topics and groups are not all known: {error}")
    return removed


def _compare_metadata(old: Cluster, new: Cluster, removed: Removed) -> None:
    old_ids = {properties.cluster_id for properties in old.properties.values()}
    new_ids = {properties.cluster_id for properties in new.properties.values()}
    for cluster_id in sorted(old_ids - new_ids):
        removed.warnings.append(
            f"the backup belongs to cluster {', '.join(new_ids)}, but the replaced data to cluster "
            f"{cluster_id}. If that is a mistake, restore the folder of replaced data"
        )
    if old.image is None or new.image is None:
        removed.warnings.append("the removed topics are unknown: the replaced metadata cannot be read")
    else:
        removed.topics = sorted(old.image.topics.keys() - new.image.topics.keys() - INTERNAL_TOPICS)


def _groups_in(disk: Disk, roots: Sequence[str], warnings: list[str]) -> set[str]:
    groups: set[str] = set()
    for root in roots:
        for name in disk.list_dir(root):
            partition = parse_name(name)
            if partition is not None and partition.topic == OFFSETS_TOPIC:
                groups.update(_group_ids(_live_keys(disk, f"{root}/{name}", warnings)))
    return groups


def _live_keys(disk: Disk, folder: str, warnings: list[str]) -> set[bytes]:
    """Return the keys whose last readable record is no tombstone."""
    keys: set[bytes] = set()
    for path in segments_in(disk, folder):
        try:
            for record in _records_in(disk, path):
                if record.value is None:
                    keys.discard(bytes(record.key or b""))
                else:
                    keys.add(bytes(record.key or b""))
        except (DecodeError, *FAILURES) as error:
            warnings.append(f"the list of removed groups may be wrong: {path}: {error}")
    return keys


def _records_in(disk: Disk, path: str) -> Iterator[Record]:
    """Yield a segment's records, without transaction markers. Raises DecodeError, OSError."""
    with closing(disk.open_readonly(path)) as file:
        for span in read_spans(file):
            if not isinstance(span, BatchSpan):
                raise DecodeError(span.text)
            batch = file.read_at(span.position, span.header.size_bytes)
            if not crc_matches(batch, 0, span.header):
                raise DecodeError(f"the batch at byte {span.position} has a wrong checksum")
            if not span.header.is_control:
                yield from parse_records(batch, 0, span.header)


def _group_ids(keys: set[bytes]) -> Iterator[str]:
    codec = GroupRecordCodec()
    for encoded in keys:
        try:
            key: Any = codec.decode(encoded, None).key
        except DecodeError, UnknownRecordError:
            continue  # the coordinator skips it too
        yield key.group if hasattr(key, "group") else key.group_id
