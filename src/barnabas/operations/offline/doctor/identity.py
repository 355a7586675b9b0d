"""Works out what a standalone broker's missing or corrupt meta.properties must have been.

The lock file has a copy of the cluster id. The metadata log has the node id, and the directory id of each
partition, whose topic id shows that the directory belongs to that metadata.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace

from barnabas.base.uuids import uuid_text
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.formatting import MetaProperties
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.log_replay import MetadataReplay
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.metadata.records import MetadataError
from barnabas.storage.loading.last_use import cluster_of_last_use, differs_in_one
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_metadata import PartitionMetadataError, read_topic_id
from barnabas.system.disk import Disk


def right_properties(
    disk: Disk, roots: Sequence[str], metadata_root: str | None, stored: Mapping[str, MetaProperties]
) -> dict[str, MetaProperties]:
    """Return the right content of each file that is unreadable or cut, or has one wrong character."""
    image, right = MetadataImage(), {}
    with suppress(MetadataError, OSError):
        if metadata_root is not None:
            MetadataReplay(disk, f"{metadata_root}/{DIRECTORY_NAME}", image).run()
        for root in roots if len(image.brokers) == 1 else ():
            known, found = _infer(disk, root, image, root == metadata_root), stored.get(root)
            if known is None or found == known:
                continue
            if found in (None, replace(known, directory_id=None)) or differs_in_one(
                describe(found or known), describe(known)
            ):
                right[root] = known
    return right


def _infer(disk: Disk, root: str, image: MetadataImage, has_metadata: bool) -> MetaProperties | None:
    (broker,) = image.brokers.values()
    assigned = set()
    for key in partitions_in(disk, root):
        with suppress(PartitionMetadataError):
            partition = image.partition_by_id(read_topic_id(disk, f"{root}/{key}") or b"", key.partition)
            assigned.add(partition and directory_of(partition, broker.broker_id))
    ids = assigned - {None} or (set(broker.log_dirs) if has_metadata else set())
    if len(ids) != 1 or not disk.exists(f"{root}/{LOCK_FILE}"):
        return None
    with closing(disk.open_readonly(f"{root}/{LOCK_FILE}")) as lock:
        cluster_id = cluster_of_last_use(lock, broker.broker_epoch)
    if cluster_id is None:
        return None
    return MetaProperties(cluster_id=cluster_id, node_id=broker.broker_id, directory_id=ids.pop() or None)


def describe(properties: MetaProperties) -> str:
    directory_id = uuid_text(properties.directory_id) if properties.directory_id else ""
    return f"cluster.id={properties.cluster_id}, node.id={properties.node_id}, directory.id={directory_id}"
