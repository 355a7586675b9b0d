"""Validates the log directories at every startup, and formats empty ones.

Formatting matches Apache Kafka 4.4's storage tool for a standalone quorum: each directory gets
`meta.properties`, and the metadata directory gets a bootstrap snapshot with the voters and the features. All
directories are checked before any is written. An unformatted directory that is not empty is rejected, since
it may hold someone's data. `meta.properties` is written last, so formatting starts over after a crash.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base import broker_files
from barnabas.base.entropy import Entropy
from barnabas.base.uuids import random_uuid, uuid_from_text, uuid_text
from barnabas.config.java_properties import parse_properties
from barnabas.metadata.features import bootstrap_feature_records
from barnabas.metadata.image import Endpoint
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.metadata.snapshots import (
    BOOTSTRAP_ID,
    PART_SUFFIX,
    Quorum,
    encode_snapshot,
    read_snapshot_file,
    write_snapshot_file,
)
from barnabas.protocol import messages
from barnabas.storage.backup_marks import incomplete_reason, read_mark
from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE
from barnabas.storage.partition_directory import VOLUME_DIRECTORIES
from barnabas.system.disk import TEMPORARY_SUFFIX, Disk, write_file_durably

META_PROPERTIES: Final = broker_files.META_PROPERTIES.name
BOOTSTRAP_CHECKPOINT: Final = broker_files.BOOTSTRAP_CHECKPOINT.name
_ID_KEYS: Final = "broker.id", "node.id"
"""By the version of meta.properties."""
_FILE_BYTES_MAX: Final = 64 * 1024
PLACEHOLDERS: Final = frozenset(
    {".gitkeep", ".keep", ".gitignore", ".DS_Store", "Thumbs.db", "desktop.ini", *VOLUME_DIRECTORIES}
)
"""What file systems, version control and file managers leave in a folder that its user considers empty."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogDirs:
    """The cluster id and directory ids of validated log directories.

    Attributes:
        directory_ids: path -> directory.id, in the order of log.dirs.
        formatted: the paths that this startup formats.
    """

    cluster_id: str
    metadata_dir: str
    directory_ids: dict[str, bytes]
    formatted: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MetaProperties:
    """A meta.properties file. Apache Kafka leaves it at version 0 after a migration from ZooKeeper."""

    cluster_id: str
    node_id: int
    directory_id: bytes | None
    version: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class LogDirsPlan:
    """Validated log directories, and what must still be written to them.

    Attributes:
        log_dirs: their state after `prepare_log_dirs`.
        unnamed: paths whose meta.properties has no directory.id, as before Kafka 3.7.
        of_zookeeper: paths whose meta.properties is of version 0.
    """

    log_dirs: LogDirs
    node_id: int
    unnamed: tuple[str, ...] = ()
    of_zookeeper: tuple[str, ...] = ()

    @property
    def is_new(self) -> bool:
        """Whether the metadata directory is yet to be formatted."""
        return self.log_dirs.metadata_dir in self.log_dirs.formatted


def open_log_dirs(
    *,
    disk: Disk,
    log_dirs: Sequence[str],
    metadata_dir: str,
    node_id: int,
    controller_endpoint: Endpoint,
    entropy: Entropy,
    now_ms: int,
    cluster_id: str | None = None,
) -> LogDirs:
    """Validate the log directories, format the empty ones, and return their cluster and directory ids.

    Args:
        controller_endpoint: this node's address as a voter.
        now_ms: milliseconds since 1970.
    Raises:
        MetadataError, OSError: as `inspect_log_dirs` and `prepare_log_dirs`.
    """
    plan = inspect_log_dirs(
        disk=disk,
        log_dirs=log_dirs,
        metadata_dir=metadata_dir,
        node_id=node_id,
        entropy=entropy,
        cluster_id=cluster_id,
    )
    prepare_log_dirs(disk, plan, controller_endpoint=controller_endpoint, now_ms=now_ms)
    return plan.log_dirs


def inspect_log_dirs(
    *,
    disk: Disk,
    log_dirs: Sequence[str],
    metadata_dir: str,
    node_id: int,
    entropy: Entropy,
    cluster_id: str | None,
    holds_metadata: bool = True,
) -> LogDirsPlan:
    """Validate the directories and plan their formatting, without writing anything.

    Args:
        log_dirs: absolute paths; they may be missing.
        metadata_dir: where the metadata log lives: metadata.log.dir, or the first of log_dirs.
        cluster_id: the required id. None accepts the stored id, or generates one.
        holds_metadata: False for a broker under remote controllers.
    Raises:
        MetadataError: a directory belongs to another cluster or node, holds other files, or is corrupt.
        OSError: an I/O error.
    """
    paths = list(dict.fromkeys([*log_dirs, metadata_dir] if holds_metadata else log_dirs))
    for path in paths:
        if reason := incomplete_reason(disk, path):
            raise MetadataError(reason)
    found = {path: read_meta_properties(disk, path) for path in paths}
    known = {path: properties for path, properties in found.items() if properties is not None}
    of_zookeeper = tuple(path for path, properties in known.items() if not properties.version)
    if of_zookeeper and holds_metadata:
        raise MetadataError(
            f"{zookeeper_text(of_zookeeper[0])}: migrate the cluster to KRaft with Apache Kafka 3.9 first. "
            "A broker that was migrated needs process.roles=broker"
        )
    existing = _check_owner(known, node_id, cluster_id)
    stored = {path: properties.directory_id for path, properties in known.items()}
    named = [directory_id for directory_id in stored.values() if directory_id is not None]
    if len(set(named)) != len(named):
        copies = [path for path, one in stored.items() if one is not None and named.count(one) > 1]
        raise MetadataError(
            f"{' and '.join(copies)} have the same directory.id: one is a copy of the other; take the copy "
            "out of log.dirs"
        )
    if holds_metadata and existing is not None and metadata_dir not in known:
        raise MetadataError(
            f"{metadata_dir} holds no metadata, but other log.dirs belong to cluster {existing}; "
            "metadata.log.dir, or the order of log.dirs, was changed; after restoring a merged backup, "
            "remove metadata.log.dir"
        )
    for path in paths:
        if path not in known:
            _check_empty(disk, path)
        elif holds_metadata and path != metadata_dir and disk.exists(f"{path}/{DIRECTORY_NAME}"):
            raise MetadataError(
                f"{path} holds a metadata log, but it is looked for in {metadata_dir}: metadata.log.dir, or "
                "the order of log.dirs, was changed"
            )
    if holds_metadata and existing is not None and not _has_metadata(disk, metadata_dir):
        raise MetadataError(
            f"{metadata_dir} is formatted, but its metadata is missing: neither {DIRECTORY_NAME} nor "
            f"{BOOTSTRAP_CHECKPOINT} is there; if metadata.log.dir was removed from the settings, put it back"
            "; otherwise restore them from a copy, or start on an empty directory"
            "; the directory of a broker in a cluster needs process.roles=broker"
        )
    return LogDirsPlan(
        log_dirs=LogDirs(
            cluster_id=cluster_id or existing or uuid_text(random_uuid(entropy)),
            metadata_dir=metadata_dir,
            directory_ids={path: stored.get(path) or random_uuid(entropy) for path in paths},
            # Format the metadata directory first, so that after a crash the others get its cluster id.
            formatted=tuple(sorted((p for p in paths if p not in known), key=lambda p: p != metadata_dir)),
        ),
        node_id=node_id,
        unnamed=tuple(path for path, directory_id in stored.items() if directory_id is None),
        of_zookeeper=of_zookeeper,
    )


def zookeeper_text(path: str) -> str:
    return f"{path}/{META_PROPERTIES} is of version 0, of a broker that was run with ZooKeeper"


def _has_metadata(disk: Disk, metadata_dir: str) -> bool:
    is_backup = read_mark(disk, metadata_dir) is not None  # every backup had a metadata log
    if disk.exists(f"{metadata_dir}/{BOOTSTRAP_CHECKPOINT}") and not is_backup:
        return True
    log_path = f"{metadata_dir}/{DIRECTORY_NAME}"
    return disk.is_dir(log_path) and any(
        name.endswith((".log", ".checkpoint")) for name in disk.list_dir(log_path)
    )


def _check_owner(known: Mapping[str, MetaProperties], node_id: int, cluster_id: str | None) -> str | None:
    """Return the directories' cluster id, None if none is formatted; raise for another node or cluster."""
    for path, properties in known.items():
        if properties.node_id != node_id:
            raise MetadataError(
                f"{path} belongs to node.id {properties.node_id}, but node.id is {node_id}; "
                f"use its own directories or set node.id. {if_damaged(path)}"
            )
    clusters = {path: properties.cluster_id for path, properties in known.items()}
    if len(set(clusters.values())) > 1:
        listed = ", ".join(f"{path}: {name}" for path, name in clusters.items())
        raise MetadataError(
            f"log.dirs belong to different clusters ({listed}); remove the wrong one from log.dirs"
        )
    existing = next(iter(clusters.values()), None)
    if cluster_id is not None and existing is not None and cluster_id != existing:
        raise MetadataError(
            f"log.dirs belong to cluster {existing}, not to {cluster_id}; correct log.dirs or the cluster id"
        )
    return existing


def prepare_log_dirs(
    disk: Disk, plan: LogDirsPlan, *, controller_endpoint: Endpoint | None, now_ms: int
) -> None:
    """Format the empty directories, and add a directory.id to pre-3.7 ones as Apache Kafka does.

    Args:
        controller_endpoint: this node's address as a voter; None if it is not a controller.
        now_ms: milliseconds since 1970.
    Raises:
        OSError: an I/O error.
    """
    dirs = plan.log_dirs
    for path in (*dirs.formatted, *plan.unnamed):
        properties = MetaProperties(
            cluster_id=dirs.cluster_id,
            node_id=plan.node_id,
            directory_id=dirs.directory_ids[path],
            version=0 if path in plan.of_zookeeper else 1,
        )
        if path in plan.unnamed:
            write_meta_properties(disk, path, properties)
            continue
        quorum = None
        if path == dirs.metadata_dir and controller_endpoint is not None:
            quorum = standalone_quorum(plan.node_id, dirs.directory_ids[path], controller_endpoint)
        _format_one(disk, path, properties, quorum, now_ms)


def if_damaged(path: str) -> str:
    """Return the advice for a log directory with a corrupt identity file."""
    return (
        f"If it is damaged, run `barnabas doctor {path} --repair lossless`; in a cluster, move the directory "
        "away, and the broker copies its replicas again"
    )


def read_meta_properties(disk: Disk, path: str) -> MetaProperties | None:
    """Parse a directory's meta.properties; return None if it does not exist.

    Raises:
        MetadataError: it is corrupt, or of an unknown version.
    """
    name = f"{path}/{META_PROPERTIES}"
    if not disk.exists(name):
        return None
    file = disk.open_readonly(name)
    try:
        content = file.read_at(0, min(file.size(), _FILE_BYTES_MAX))
    finally:
        file.close()
    try:
        values = parse_properties(content.decode("utf-8"))
        version = values["version"]
        if version not in ("0", "1"):
            raise MetadataError(
                f"{name} is of version {version}; this broker reads version 1: use a broker of the release "
                f"that wrote it. {if_damaged(path)}"
            )
        if version == "0" and not values.keys() >= {"cluster.id", "broker.id"}:
            raise MetadataError(
                f"{zookeeper_text(path)}, but lacks cluster.id or broker.id: migrate the cluster to KRaft "
                f"with Apache Kafka 3.9 first. {if_damaged(path)}"
            )
        cluster_id = values["cluster.id"]
        node_id = int(values[_ID_KEYS[int(version)]])
        directory = values.get("directory.id")
        directory_id = None if directory is None else uuid_from_text(directory)
    except KeyError as error:
        raise MetadataError(f"{name} lacks {error.args[0]}. {if_damaged(path)}") from error
    except ValueError as error:
        raise MetadataError(f"{name} is corrupt: {error}. {if_damaged(path)}") from error
    return MetaProperties(
        cluster_id=cluster_id, node_id=node_id, directory_id=directory_id, version=int(version)
    )


def write_meta_properties(disk: Disk, path: str, properties: MetaProperties) -> None:
    """Write meta.properties durably."""
    lines = [
        f"version={properties.version}",
        f"cluster.id={properties.cluster_id}",
        f"{_ID_KEYS[properties.version]}={properties.node_id}",
    ]
    if properties.directory_id is not None:
        lines.append(f"directory.id={uuid_text(properties.directory_id)}")
    write_file_durably(disk, f"{path}/{META_PROPERTIES}", ("\n".join(lines) + "\n").encode())


def read_bootstrap_checkpoint(disk: Disk, metadata_dir: str) -> list[VersionedRecord]:
    """Return the records of `bootstrap.checkpoint`, or [] without one. Kafka writes it for static voters.

    Raises:
        MetadataError: it is corrupt.
    """
    path = f"{metadata_dir}/{BOOTSTRAP_CHECKPOINT}"
    if not disk.exists(path):
        return []
    try:
        return [entry.record for entry in read_snapshot_file(disk, path) if entry.record is not None]
    except MetadataError as error:
        raise MetadataError(f"{error}. {if_damaged(metadata_dir)}") from error


def standalone_quorum(node_id: int, directory_id: bytes, endpoint: Endpoint) -> Quorum:
    """Return a quorum of this node alone (KIP-853)."""
    voter = messages.VotersRecordVoter(
        voter_id=node_id,
        voter_directory_id=directory_id,
        endpoints=[messages.VotersRecordEndpoint(name=endpoint.name, host=endpoint.host, port=endpoint.port)],
        kraft_version_feature=messages.VotersRecordKRaftVersionFeature(
            min_supported_version=0, max_supported_version=1
        ),
    )
    return Quorum(kraft_version=1, voters=messages.VotersRecord(version=0, voters=[voter]))


def _format_one(
    disk: Disk, path: str, properties: MetaProperties, quorum: Quorum | None, now_ms: int
) -> None:
    disk.make_dirs(path)
    if quorum is not None:
        log_path = f"{path}/{DIRECTORY_NAME}"
        disk.make_dirs(log_path)
        batches = encode_snapshot(
            bootstrap_feature_records(), quorum=quorum, epoch=0, last_timestamp=now_ms, timestamp=now_ms
        )
        write_snapshot_file(disk, log_path, BOOTSTRAP_ID, batches)
    disk.sync_dir(path)
    write_meta_properties(disk, path, properties)
    parent = os.path.dirname(path.rstrip("/"))
    if parent:
        disk.sync_dir(parent)


def _check_empty(disk: Disk, path: str) -> None:
    if not disk.exists(path):
        return
    if not disk.is_dir(path):
        raise MetadataError(f"{path} is not a directory")
    left_by_formatting = {BOOTSTRAP_ID.file_name, BOOTSTRAP_ID.file_name.replace(".checkpoint", PART_SUFFIX)}
    for name in disk.list_dir(path):
        kind = broker_files.kind_of(name.removesuffix(TEMPORARY_SUFFIX), broker_files.Place.ROOT)
        if name in PLACEHOLDERS or (kind is not None and kind.precedes_format):
            continue
        if name == DIRECTORY_NAME and set(disk.list_dir(f"{path}/{name}")) <= left_by_formatting:
            continue
        raise MetadataError(
            f"{path} holds {name!r} but no {META_PROPERTIES}, so it is neither empty nor a log directory; "
            "name another one in log.dirs"
            + f". {if_damaged(path)}"
            * disk.exists(f"{path}/{RECOVERY_POINT_FILE}")
        )
