"""Turns a standalone broker's metadata into the directory of a separate controller.

The standalone broker and the controller are never both startable, and an interrupted run can be repeated:

1. The controller's directory gets one snapshot, and its `meta.properties` in a pending subdirectory.
2. The broker's metadata log is renamed to `-stray`. From here on it cannot start alone.
3. `meta.properties` is put in place. From here on the controller can start.

Partition logs are not touched.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from barnabas.base import broker_files
from barnabas.base.clock import Clock
from barnabas.base.entropy import Entropy
from barnabas.base.uuids import random_uuid
from barnabas.metadata.formatting import (
    BOOTSTRAP_CHECKPOINT,
    META_PROPERTIES,
    PLACEHOLDERS,
    MetaProperties,
    read_meta_properties,
    standalone_quorum,
    write_meta_properties,
)
from barnabas.metadata.image import Endpoint, MetadataImage
from barnabas.metadata.log_replay import MetadataReplay
from barnabas.metadata.metadata_log import DIRECTORY_NAME, TOPIC
from barnabas.metadata.records import MetadataError
from barnabas.metadata.snapshot_records import image_records
from barnabas.metadata.snapshots import SnapshotId, encode_snapshot, write_snapshot_file
from barnabas.metadata.takeover import check_image, check_quorum
from barnabas.server.unchecked_transactions import is_noted
from barnabas.storage.backup_marks import read_mark
from barnabas.storage.checkpoints.directory_checkpoints import make_dirs_durably
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_directory import stray_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk

_PENDING: Final = broker_files.PENDING_CONVERSION.name


def convert(
    source: str,
    target: str,
    controller_id: int,
    endpoint: Endpoint,
    *,
    disk: Disk,
    clock: Clock,
    entropy: Entropy,
) -> MetaProperties:
    """Move a broker's metadata to the new controller directory `target`; return the broker's identity.

    Raises:
        MetadataError: the conversion is not possible; nothing was changed.
        OSError: a disk failed; run it again.
    """
    broker = read_meta_properties(disk, source)
    if broker is None:
        raise MetadataError(f"{source} is not a data directory: it has no {META_PROPERTIES}")
    if controller_id == broker.node_id:
        raise MetadataError(f"node id {controller_id} is the broker's; the controller needs another one")
    if read_mark(disk, source) is not None:
        raise MetadataError(f"{source} is a backup or was just restored; start the broker on it once first")
    if f"{target}/".startswith(f"{source}/"):
        raise MetadataError(f"the controller's directory must be outside {source}")
    lock = disk.lock(f"{source}/{LOCK_FILE}")
    if lock is None:
        raise MetadataError(f"{source} is in use; stop the broker first")
    with closing(lock):
        if disk.exists(f"{source}/{DIRECTORY_NAME}"):
            image, replay = _load(disk, source, broker.node_id)
            directory_id = random_uuid(entropy)
            _begin(
                disk,
                target,
                MetaProperties(
                    cluster_id=broker.cluster_id, node_id=controller_id, directory_id=directory_id
                ),
            )
            batches = encode_snapshot(
                image_records(image),
                quorum=standalone_quorum(controller_id, directory_id, endpoint),
                epoch=replay.last_epoch,
                last_timestamp=replay.last_timestamp,
                timestamp=clock.wall_ms(),
            )
            write_snapshot_file(
                disk, f"{target}/{DIRECTORY_NAME}", SnapshotId(replay.end_offset, replay.last_epoch), batches
            )
            _retire(disk, source, entropy)
        disk.sync_dir(source)
        _finish(disk, source, target, (broker.cluster_id, controller_id))
    return broker


def _load(disk: Disk, source: str, node_id: int) -> tuple[MetadataImage, MetadataReplay]:
    image = MetadataImage()
    replay = MetadataReplay(disk, f"{source}/{DIRECTORY_NAME}", image)
    replay.run()
    check_quorum(replay.quorum, replay.elected_voters, node_id)
    check_image(image, node_id)
    if node_id not in image.brokers or not image.brokers[node_id].fenced or is_noted(disk, source):
        # Only a standalone startup repairs leader epochs and transactions after a crash.
        raise MetadataError(f"{source} was not shut down cleanly; start the broker once and stop it")
    image.controllers.clear()
    return image, replay


def _begin(disk: Disk, target: str, controller: MetaProperties) -> None:
    names = set(disk.list_dir(target) if disk.exists(target) else ()) - PLACEHOLDERS
    earlier = read_meta_properties(disk, f"{target}/{_PENDING}")
    is_repeated = earlier is not None and earlier.cluster_id == controller.cluster_id
    if not names <= ({_PENDING, DIRECTORY_NAME} if is_repeated else {_PENDING}):
        raise MetadataError(f"{target} is not empty; choose a new folder for the controller")
    make_dirs_durably(disk, target)  # as a parent, it would be open to other users
    make_dirs_durably(disk, f"{target}/{_PENDING}")
    write_meta_properties(disk, f"{target}/{_PENDING}", controller)
    make_dirs_durably(disk, f"{target}/{DIRECTORY_NAME}")
    for name in disk.list_dir(f"{target}/{DIRECTORY_NAME}"):
        disk.unlink(f"{target}/{DIRECTORY_NAME}/{name}")


def _retire(disk: Disk, source: str, entropy: Entropy) -> None:
    if disk.exists(f"{source}/{BOOTSTRAP_CHECKPOINT}"):  # with it, startup would create an empty cluster
        disk.unlink(f"{source}/{BOOTSTRAP_CHECKPOINT}")
        disk.sync_dir(source)
    retired = stray_name(TopicPartition(TOPIC, 0), entropy.random_bytes(16).hex())
    disk.rename(f"{source}/{DIRECTORY_NAME}", f"{source}/{retired}")


def _finish(disk: Disk, source: str, target: str, identity: tuple[str, int]) -> None:
    pending = f"{target}/{_PENDING}"
    controller = read_meta_properties(disk, pending) or read_meta_properties(disk, target)
    if controller is None or (controller.cluster_id, controller.node_id) != identity:
        raise MetadataError(
            f"{source} has no metadata log: it is already converted, or it is not the first of log.dirs"
        )
    if disk.exists(pending):
        write_meta_properties(disk, target, controller)
        for name in disk.list_dir(pending):
            disk.unlink(f"{pending}/{name}")
        disk.remove_dir(pending)
