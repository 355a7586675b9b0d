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
from barnabas.config.broker_checks import usable_configs
from barnabas.config.definitions import TOPIC as TOPIC_CONFIGS
from barnabas.config.definitions import BrokerConfigs, topic_value
from barnabas.config.settings import Settings, load_settings
from barnabas.config.topic_table import TOPIC_SYNONYMS
from barnabas.config.value_types import value_text
from barnabas.metadata.formatting import (
    BOOTSTRAP_CHECKPOINT,
    META_PROPERTIES,
    PLACEHOLDERS,
    MetaProperties,
    read_meta_properties,
    standalone_quorum,
    write_meta_properties,
)
from barnabas.metadata.image import ConfigResourceType, Endpoint, MetadataDelta, MetadataImage
from barnabas.metadata.log_replay import MetadataReplay
from barnabas.metadata.metadata_log import DIRECTORY_NAME, TOPIC
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.metadata.snapshot_records import image_records
from barnabas.metadata.snapshots import SnapshotId, encode_snapshot, read_snapshot, write_snapshot_file
from barnabas.metadata.takeover import check_image, check_quorum
from barnabas.protocol.messages import ConfigRecord
from barnabas.server.remembered_protections import RememberedProtections
from barnabas.server.unchecked_transactions import is_noted
from barnabas.storage.backup_marks import read_mark
from barnabas.storage.checkpoints.directory_checkpoints import make_dirs_durably
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_directory import stray_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, DiskFile

_PENDING: Final = broker_files.PENDING_CONVERSION.name
_KEEP_RECORDS: Final = (
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
)


class Conversion:
    """Moves a broker's metadata to the new controller directory `target`.

    Creating it and both methods raise MetadataError if that is not possible, and nothing was changed then.
    After an OSError, run it again.

    Args:
        settings: the broker's. Without them, its directory tells how it last ran.
    """

    def __init__(
        self,
        source: str,
        target: str,
        controller_id: int,
        endpoint: Endpoint,
        *,
        settings: Settings | None = None,
        disk: Disk,
    ) -> None:
        self.source, self.target, self.controller_id, self.endpoint = source, target, controller_id, endpoint
        self.settings = settings
        self._disk = disk
        broker = read_meta_properties(disk, source)
        if broker is None:
            raise MetadataError(f"{source} is not a data directory: it has no {META_PROPERTIES}")
        self.broker = broker
        if controller_id == broker.node_id:
            raise MetadataError(f"node id {controller_id} is the broker's; the controller needs another one")
        if settings is not None and settings.node_id != broker.node_id:
            raise MetadataError(
                f"{source} belongs to node {broker.node_id}, but node.id is {settings.node_id}"
            )
        if read_mark(disk, source) is not None:
            raise MetadataError(
                f"{source} is a backup or was just restored; start the broker on it once first"
            )
        if f"{target}/".startswith(f"{source}/"):
            raise MetadataError(f"the controller's directory must be outside {source}")
        if self._has_metadata:
            _require_unused(disk, target, broker.cluster_id)
        else:
            _converted_controller(disk, source, target, (broker.cluster_id, controller_id))

    @property
    def _has_metadata(self) -> bool:
        return self._disk.exists(f"{self.source}/{DIRECTORY_NAME}")

    def check(self, *, may_run: bool) -> dict[str, str] | None:
        """Return the defaults that `run` would store. With `may_run`, return None if the broker runs."""
        if (lock := self._lock(may_run=may_run)) is None:
            return None
        with closing(lock):
            return (
                self._defaults(_load(self._disk, self.source, self.broker.node_id)[0])
                if self._has_metadata
                else {}
            )

    def run(self, *, clock: Clock, entropy: Entropy) -> dict[str, str]:
        """Convert, and return the settings that are now stored as defaults of all brokers."""
        disk, source, target, defaults = self._disk, self.source, self.target, {}
        lock = self._lock(may_run=False)
        assert lock is not None
        with closing(lock):
            if self._has_metadata:
                image, replay = _load(disk, source, self.broker.node_id)
                defaults, directory_id = self._defaults(image), random_uuid(entropy)
                for name, text in defaults.items():
                    record = ConfigRecord(resource_type=ConfigResourceType.BROKER, name=name, value=text)
                    image.replay(VersionedRecord(record), MetadataDelta())
                controller = MetaProperties(
                    cluster_id=self.broker.cluster_id, node_id=self.controller_id, directory_id=directory_id
                )
                _begin(disk, target, controller)
                batches = encode_snapshot(
                    image_records(image),
                    quorum=standalone_quorum(self.controller_id, directory_id, self.endpoint),
                    epoch=replay.last_epoch,
                    last_timestamp=replay.last_timestamp,
                    timestamp=clock.wall_ms(),
                )
                snapshot = SnapshotId(replay.end_offset, replay.last_epoch)
                write_snapshot_file(disk, f"{target}/{DIRECTORY_NAME}", snapshot, batches)
                read_snapshot(disk, f"{target}/{DIRECTORY_NAME}", snapshot)  # before the original is given up
                _retire(disk, source, entropy)
            disk.sync_dir(source)
            _finish(disk, source, target, (self.broker.cluster_id, self.controller_id))
        return defaults

    def _lock(self, *, may_run: bool) -> DiskFile | None:
        lock = self._disk.lock(f"{self.source}/{LOCK_FILE}")
        if lock is None and not may_run:
            raise MetadataError(f"{self.source} is in use; stop the broker first")
        return lock

    def _defaults(self, image: MetadataImage) -> dict[str, str]:
        """Return what decides how long records stay, where another broker would have another value.

        Each broker applies its own file, and followers adopt the leader's log start offset. So one broker
        without such a setting would delete the records on all replicas.
        """
        settings = self.settings or load_settings(environ={})
        protections = RememberedProtections(settings, self._disk)
        if self.settings is None:
            static = protections.last_values(self.source)
        else:
            protections.check([self.source], image, is_foreign=False)
            static = settings.static_values
        cluster, own = (
            image.config(ConfigResourceType.BROKER, name) for name in ("", str(self.broker.node_id))
        )
        here = usable_configs(BrokerConfigs(broker=own, cluster=cluster, static=static))[0]
        elsewhere = usable_configs(BrokerConfigs(broker={}, cluster=cluster, static={}))[0]
        return {
            TOPIC_SYNONYMS[name][0][0]: value_text(value, TOPIC_CONFIGS.definition(name).type) or ""
            for name in _KEEP_RECORDS
            if (value := topic_value(name, {}, here)[0]) != topic_value(name, {}, elsewhere)[0]
        }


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


def _require_unused(disk: Disk, target: str, cluster_id: str) -> None:
    names = set(disk.list_dir(target) if disk.exists(target) else ()) - PLACEHOLDERS
    earlier = read_meta_properties(disk, f"{target}/{_PENDING}")
    is_repeated = earlier is not None and earlier.cluster_id == cluster_id
    if not names <= ({_PENDING, DIRECTORY_NAME} if is_repeated else {_PENDING}):
        raise MetadataError(f"{target} is not empty; choose a new folder for the controller")


def _begin(disk: Disk, target: str, controller: MetaProperties) -> None:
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


def _converted_controller(disk: Disk, source: str, target: str, identity: tuple[str, int]) -> MetaProperties:
    controller = read_meta_properties(disk, f"{target}/{_PENDING}") or read_meta_properties(disk, target)
    if controller is None or (controller.cluster_id, controller.node_id) != identity:
        raise MetadataError(
            f"{source} has no metadata log: it is already converted, or it is not the first of log.dirs"
        )
    return controller


def _finish(disk: Disk, source: str, target: str, identity: tuple[str, int]) -> None:
    pending, controller = f"{target}/{_PENDING}", _converted_controller(disk, source, target, identity)
    if disk.exists(pending):
        write_meta_properties(disk, target, controller)
        for name in disk.list_dir(pending):
            disk.unlink(f"{pending}/{name}")
        disk.remove_dir(pending)
