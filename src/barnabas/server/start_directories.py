"""Validates and prepares the log directories at startup.

All directories are checked before any is written, because one may belong to another release or be an empty
mount point.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from barnabas.base.clock import Clock
from barnabas.base.entropy import Entropy
from barnabas.base.uuids import uuid_text
from barnabas.config.settings import Settings
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.formatting import (
    META_PROPERTIES,
    LogDirsPlan,
    if_damaged,
    inspect_log_dirs,
    prepare_log_dirs,
    zookeeper_text,
)
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.metadata.snapshot_records import DIRECTORIES_SINCE
from barnabas.metadata.takeover import check_not_tiered
from barnabas.server import component_configs as configs
from barnabas.server.directory_failures import refuse_missing_directory, usable_directories
from barnabas.server.remembered_protections import RememberedProtections
from barnabas.storage.checkpoints.directory_checkpoints import clean_marker_epoch
from barnabas.storage.loading import duplicate_partitions, format_check, last_use, partition_listing
from barnabas.storage.log_manager import LogManager
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk

_log = logging.getLogger(__name__)


class StartDirectories:
    """Inspects, checks and prepares the log directories at startup. Those that fail go offline."""

    __slots__ = ("_clock", "_disk", "_duplicates", "_entropy", "_logs", "_protections", "_settings")

    def __init__(
        self, settings: Settings, *, disk: Disk, clock: Clock, entropy: Entropy, logs: LogManager
    ) -> None:
        self._settings = settings
        self._disk = disk
        self._clock = clock
        self._entropy = entropy
        self._logs = logs
        self._protections = None if settings.is_temporary else RememberedProtections(settings, disk)
        self._duplicates: list[tuple[str, TopicPartition]] = []

    def inspect(self, metadata_dir: str) -> LogDirsPlan:
        """Check the directories' node and cluster ids and plan their formatting, without writing anything.

        Raises:
            MetadataError, LogManagerError: they are inconsistent, or the metadata directory has failed.
        """
        is_clustered = self._settings.is_clustered
        usable = usable_directories(self._disk, self._logs.directories, metadata_dir)
        plan = inspect_log_dirs(
            disk=self._disk,
            log_dirs=usable,
            metadata_dir=metadata_dir,
            node_id=self._settings.node_id,
            entropy=self._entropy,
            cluster_id=self._settings.cluster_id if is_clustered else None,
            holds_metadata=not is_clustered,
        )
        wanted, stored = self._settings.cluster_id, plan.log_dirs.cluster_id
        if wanted is None or wanted == stored:
            return plan
        if plan.is_new:
            return replace(plan, log_dirs=replace(plan.log_dirs, cluster_id=wanted))
        _log.warning("cluster id %s is ignored: %s belongs to cluster %s", wanted, metadata_dir, stored)
        return plan

    def check(self, plan: LogDirsPlan, image: MetadataImage) -> None:
        """Check the directories' contents against the replayed metadata, without writing anything.

        Raises:
            MetadataError, LogManagerError, UnsupportedLogError: this broker cannot serve them.
        """
        if not self._settings.boolean("remote.log.storage.system.enable"):
            check_not_tiered(image)
        known = image.brokers.get(self._settings.node_id)
        if known is None or not last_use.is_own_run(known.incarnation_id):
            self._logs.find_foreign_roots(known.broker_epoch if known else -1)
        if self._protections is not None:
            used = [root for root in self._online(plan) if root not in plan.log_dirs.formatted]
            self._protections.check(used, image, is_foreign=bool(self._logs.foreign_roots))
        if image.security.acls and not self._settings.text("authorizer.class.name"):
            _log.warning(
                "the stored ACLs are not enforced, because authorizer.class.name is not set; "
                "set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce them"
            )
        roots = [directory.path for directory in self._logs.directories if directory.online]
        paths_by_id = {directory_id: path for path, directory_id in plan.log_dirs.directory_ids.items()}

        def assigned(key: TopicPartition) -> str | None:
            partition = image.partition(*key)
            directory = None if partition is None else directory_of(partition, self._settings.node_id)
            return None if directory is None else paths_by_id.get(directory)

        self._duplicates = duplicate_partitions.find_twins(self._disk, roots, assigned, image.topic_name)
        if self._settings.is_clustered:
            self._check_migrated(plan, image)
            format_check.check_formats(self._disk, self._logs.foreign_roots)
            if len(self._logs.directories) > 1 and image.metadata_version < DIRECTORIES_SINCE:
                raise MetadataError(
                    "several log directories need metadata.version 3.7-IV2 or later, or the controller could "
                    "not move the leaders of a failed one; raise it with kafka-features upgrade, or use "
                    "only one directory"
                )
            return  # `cluster/admission.py` decides about missing data
        if not last_use.used_here_last(self._logs.locks, known.broker_epoch if known else -1):
            format_check.check_formats(self._disk, roots)
            # Unless the last run shut down cleanly, it may be ours, ended before it wrote the lock files.
            if known is not None and known.broker_epoch in map(clean_marker_epoch, self._logs.directories):
                _log.info(
                    "another broker used %s last; taking over %d topics at metadata.version %d",
                    ", ".join(roots), len(image.topics), image.metadata_version,
                )  # fmt: skip
        refuse_missing_directory(plan, image, self._logs.directories)
        self._check_ids(plan, image, roots)

    def _check_migrated(self, plan: LogDirsPlan, image: MetadataImage) -> None:
        """Raise MetadataError for a ZooKeeper broker's directory, unless that broker was migrated."""
        known = image.brokers.get(self._settings.node_id)
        for root in plan.of_zookeeper:
            stored = (image.partition(*key) for key in partition_listing.partitions_in(self._disk, root))
            is_assigned = any(one is not None and self._settings.node_id in one.replicas for one in stored)
            if known.is_migrating_zk_broker if known else not is_assigned:
                raise MetadataError(
                    f"{zookeeper_text(root)}, and the controllers do not know it as a KRaft broker: "
                    "migrate it to KRaft with Apache Kafka 3.9 first"
                )

    def _check_ids(self, plan: LogDirsPlan, image: MetadataImage, roots: list[str]) -> None:
        """Raise MetadataError for a corrupt id in meta.properties, before startup overwrites its copy."""
        known, ids = image.brokers.get(self._settings.node_id), plan.log_dirs.directory_ids
        if known is None:
            return
        cluster_id = plan.log_dirs.cluster_id
        for root, lock in zip(roots, self._logs.locks, strict=False):
            last = last_use.cluster_of_last_use(lock, known.broker_epoch)
            before = [uuid_text(one) for one in known.log_dirs if one not in ids.values()]
            if last is not None and last_use.differs_in_one(cluster_id, last):
                wrong = f"has the cluster.id {cluster_id} instead of {last}"
            elif any(last_use.differs_in_one(uuid_text(ids[root]), one) for one in before):
                wrong = "has a directory.id with one wrong character"
            elif root in plan.unnamed and before and last is not None:
                wrong = "has lost its directory.id"
            else:
                continue
            raise MetadataError(f"{root}/{META_PROPERTIES} {wrong}. {if_damaged(root)}")

    def prepare(self, plan: LogDirsPlan) -> None:
        """Format the empty directories, and rename duplicate partition copies to `-stray`. Raises OSError."""
        prepare_log_dirs(
            self._disk,
            plan,
            controller_endpoint=None
            if self._settings.is_clustered
            else configs.controller_endpoint(self._settings),
            now_ms=self._clock.wall_ms(),
        )
        duplicate_partitions.set_aside(self._disk, self._duplicates, self._entropy)
        if self._protections is not None:
            self._protections.store(self._online(plan))

    def _online(self, plan: LogDirsPlan) -> list[str]:
        offline = {directory.path for directory in self._logs.directories if not directory.online}
        roots = dict.fromkeys([plan.log_dirs.metadata_dir, *plan.log_dirs.directory_ids])
        return [root for root in roots if root and root not in offline]
