"""Reads the expected topics, topic ids and directory ids from the metadata log and meta.properties.

The log is opened as at startup, on an overlay that discards writes, so errors that would prevent startup are
found too.
"""

from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace

from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.base.uuids import uuid_text
from barnabas.metadata.formatting import (
    META_PROPERTIES,
    MetaProperties,
    read_bootstrap_checkpoint,
    read_meta_properties,
)
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.metadata.log_replay import MetadataReplay
from barnabas.metadata.metadata_log import DIRECTORY_NAME, MetadataLog, MetadataLogConfig
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.operations.offline.doctor.findings import Finding, Fix, at_startup
from barnabas.operations.offline.doctor.identity import describe, right_properties
from barnabas.storage.loading.last_use import cluster_of_last_use
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.notes.damage_marks import UNCOMPACTED, UNTIERED
from barnabas.system.disk import Disk
from barnabas.system.overlay_disk import OverlayDisk

_INTERNAL_COMPACTED = frozenset(("__consumer_offsets", "__transaction_state", "__share_group_state"))


@dataclass(slots=True, kw_only=True)
class Cluster:
    """The cluster metadata found in the data directories.

    Attributes:
        image: None when there is no metadata log among the directories, or it cannot be replayed.
        properties: the meta.properties of each directory that has one.
        right_properties: what a missing or corrupt meta.properties must have been, where that is certain.
        deleted_topic_ids: of topics that were deleted since the newest snapshot of the metadata.
    """

    image: MetadataImage | None = None
    properties: dict[str, MetaProperties] = field(default_factory=dict)
    right_properties: dict[str, MetaProperties] = field(default_factory=dict)
    metadata_root: str | None = None
    deleted_topic_ids: set[bytes] = field(default_factory=set)
    findings: list[Finding] = field(default_factory=list)

    def topic_id(self, topic: str) -> bytes | None:
        """Return a topic's id in the metadata; None if it is unknown."""
        known = None if self.image is None else self.image.topics.get(topic)
        return None if known is None else known.topic_id

    def log_config(self, topic: str, facts: Sequence[str]) -> LogConfig:
        """Return the configs that let a log lack offsets. Without metadata, `facts` alone rule them out."""
        compacted, tiered = UNCOMPACTED not in facts, UNTIERED not in facts
        if self.image is not None:
            configs = self.image.config(ConfigResourceType.TOPIC, topic)
            compacted = self.is_compacted(topic)
            names = "remote.storage.enable", "remote.log.delete.on.disable"
            tiered = any(configs.get(name, "").strip().lower() == "true" for name in names)
        policy = frozenset(["compact" if compacted else "delete"])
        return LogConfig(cleanup_policy=policy, remote_storage_enable=tiered)

    def last_run(self, root: str) -> int | None:
        """Return the epoch of a standalone broker's last startup; None if it is unknown."""
        properties = self.properties.get(root)
        broker = self.image.brokers.get(properties.node_id) if self.image and properties else None
        return None if broker is None else broker.broker_epoch

    def is_compacted(self, topic: str) -> bool:
        """Whether a topic's logs may have gaps from compaction; assumed so without a metadata log."""
        if topic in _INTERNAL_COMPACTED:
            return True
        if self.image is None:
            return self.metadata_root is None  # a broker in a cluster, which copies its leaders' gaps
        return "compact" in self.image.config(ConfigResourceType.TOPIC, topic).get("cleanup.policy", "")


def read_cluster(disk: Disk, roots: Sequence[str]) -> Cluster:
    """Read and cross-check each directory's meta.properties and the metadata log."""
    cluster = Cluster()
    for root in roots:
        path = f"{root}/{META_PROPERTIES}"
        try:
            properties = read_meta_properties(disk, root)
        except (MetadataError, OSError) as error:
            cluster.findings.append(at_startup("meta-properties", path, str(error)))
            continue
        if properties is None:
            cause = "is missing: startup would format the directory, or refuse it"
            cluster.findings.append(at_startup("meta-properties", path, cause))
            continue
        cluster.properties[root] = properties
    _compare_properties(cluster)
    cluster.metadata_root = next((root for root in roots if disk.is_dir(f"{root}/{DIRECTORY_NAME}")), None)
    if cluster.metadata_root is not None:
        _load_image(disk, cluster)
    _compare_registration(disk, cluster)
    cluster.right_properties = right_properties(disk, roots, cluster.metadata_root, cluster.properties)
    cluster.findings += (
        at_startup("meta-properties", f"{root}/{META_PROPERTIES}", f"should have {describe(right)}")
        for root, right in cluster.right_properties.items()
        if not any(finding.file == f"{root}/{META_PROPERTIES}" for finding in cluster.findings)
    )
    repairable = {f"{root}/{META_PROPERTIES}" for root in cluster.right_properties}
    cluster.findings = [replace(f, fix=Fix.REBUILD) if f.file in repairable else f for f in cluster.findings]
    return cluster


def _compare_properties(cluster: Cluster) -> None:
    known = list(cluster.properties.items())
    seen: dict[bytes, str] = {}
    for root, properties in known:
        path = f"{root}/{META_PROPERTIES}"
        first_root, first = known[0]
        for name, this, that in (
            ("cluster.id", properties.cluster_id, first.cluster_id),
            ("node.id", properties.node_id, first.node_id),
        ):
            if this != that:
                cause = f"{name} is {this}, in {first_root} it is {that}"
                cluster.findings.append(at_startup("meta-properties", path, cause))
        if properties.directory_id is not None:
            other = seen.setdefault(properties.directory_id, root)
            if other != root:
                cluster.findings.append(
                    at_startup("meta-properties", path, f"has the directory.id of {other}: one is a copy")
                )


def _load_image(disk: Disk, cluster: Cluster) -> None:
    root = cluster.metadata_root
    assert root is not None
    path = f"{root}/{DIRECTORY_NAME}"
    properties = cluster.properties.get(root)
    if properties is None:
        return  # the node id is unknown, which was already reported
    image = MetadataImage()
    overlay = OverlayDisk(disk)
    log = MetadataLog(
        directory=LogDirectory(overlay, root),
        node_id=properties.node_id,
        clock=Timeline(SystemClock()),
        entropy=SystemEntropy(),
        config=MetadataLogConfig(),
    )
    try:
        bootstrap: Sequence[VersionedRecord] = ()
        with suppress(MetadataError):  # it has its own finding
            bootstrap = read_bootstrap_checkpoint(overlay, root)
        loaded = log.load(image, bootstrap)
        log.open()
    except (MetadataError, ApiError, UnsupportedLogError, OSError) as error:
        if _is_observers_copy(disk, path, properties.node_id):
            cluster.metadata_root = None
        else:
            cluster.findings.append(at_startup("metadata", path, f"cannot be replayed: {error}"))
        return
    cluster.image = image
    cluster.deleted_topic_ids = loaded.topic_ids_deleted


def _is_observers_copy(disk: Disk, path: str, node_id: int) -> bool:
    """Whether this is the copy that an Apache Kafka broker keeps of its controllers' log. We never use it."""
    image = MetadataImage()
    replay = MetadataReplay(disk, path, image)
    with suppress(MetadataError, OSError):  # its readable part may show that
        replay.run()
    stored = replay.quorum.voters
    voters = {one.voter_id for one in stored.voters} if stored else replay.elected_voters
    return bool(voters) and node_id not in voters and node_id in image.brokers


def _compare_registration(disk: Disk, cluster: Cluster) -> None:
    image = cluster.image
    if image is None:
        return
    for root, properties in cluster.properties.items():
        broker = image.brokers.get(properties.node_id)
        path = f"{root}/{META_PROPERTIES}"
        if broker is None:
            if image.brokers:
                known = ", ".join(map(str, image.brokers))
                cause = f"node.id is {properties.node_id}, the metadata has {known}"
                cluster.findings.append(at_startup("meta-properties", path, cause))
            continue
        cluster_id = cluster_in_lock_file(disk, root, broker.broker_epoch)
        if cluster_id not in (None, properties.cluster_id):
            cause = (
                f"cluster.id is {properties.cluster_id}, but {LOCK_FILE} records the cluster id {cluster_id}"
            )
            cluster.findings.append(at_startup("meta-properties", path, cause))
        directory_id = properties.directory_id
        if directory_id is None and broker.log_dirs:
            known = ", ".join(map(uuid_text, broker.log_dirs))
            cause = (
                f"has no directory.id, the metadata has {known}: startup assigns a new one, and partitions "
                "in it would be offline"
            )
            cluster.findings.append(at_startup("meta-properties", path, cause))
        if directory_id is not None and broker.log_dirs and directory_id not in broker.log_dirs:
            known = ", ".join(map(uuid_text, broker.log_dirs))
            cause = f"directory.id {uuid_text(directory_id)} was never registered; the metadata has {known}"
            cluster.findings.append(at_startup("meta-properties", path, cause))


def cluster_in_lock_file(disk: Disk, root: str, broker_epoch: int) -> str | None:
    """Return the lock file's cluster id, if the run with this epoch was the last to open the logs."""
    with suppress(OSError), closing(disk.open_readonly(f"{root}/{LOCK_FILE}")) as lock:
        return cluster_of_last_use(lock, broker_epoch)
    return None
