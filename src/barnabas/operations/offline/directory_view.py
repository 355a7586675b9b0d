"""Opens one partition of a data directory read-only, the way broker startup would.

The broker's own metadata log, log manager and replica layer run on an OverlayDisk, which keeps their locks,
repairs, truncations and writes in memory. So the directory can be inspected after a crash, while a broker
uses it, or without write access. The other partitions are hidden so that the log manager does not open them.

A running broker may differ: it has fetch sessions, and bumps the leader epoch after an unclean shutdown.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass

from barnabas.admin_socket.explain.request import ExplainedBroker, ListenerSending
from barnabas.base.clock import Clock
from barnabas.base.entropy import Entropy
from barnabas.base.timeline import Timeline
from barnabas.config.listeners import SecurityProtocol
from barnabas.config.settings import Settings
from barnabas.config.syncing import NEVER
from barnabas.controller.controller import Controller, NodeIdentity
from barnabas.controller.node_records import election_records
from barnabas.fetch.reader import FetchReader
from barnabas.metadata.formatting import read_meta_properties
from barnabas.metadata.image import ConfigResourceType, MetadataDelta, MetadataImage
from barnabas.metadata.metadata_log import DIRECTORY_NAME, MetadataLog
from barnabas.metadata.topic_configs import LogConfigs
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.server import component_configs as configs
from barnabas.server.security import make_authorizer, make_quotas
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.loading.scans import RecoveryProgress
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.system.disk import Disk
from barnabas.system.overlay_disk import OverlayDisk

ENCRYPTED = (SecurityProtocol.SSL, SecurityProtocol.SASL_SSL)


class DirectoryViewError(Exception):
    """The directory cannot be opened. The message is one line for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectoryView:
    """The in-memory broker state for explaining a fetch from files, with `notes` (caveats) for the user."""

    broker: ExplainedBroker
    notes: tuple[str, ...]


def view_partition(
    settings: Settings,
    topic: str,
    partition: int,
    *,
    disk: Disk,
    clock: Clock,
    entropy: Entropy,
    progress: Callable[[RecoveryProgress], None],
) -> DirectoryView:
    """Open one partition of `log.dirs` without changing any file. The partition need not exist.

    Raises:
        DirectoryViewError: a directory is missing, or there is no metadata log.
        MetadataError, LogManagerError, ApiError, OSError: as at startup.
    """
    log_dirs = [os.path.abspath(path) for path in settings.log_dirs]
    metadata_dir = os.path.abspath(settings.text("metadata.log.dir") or log_dirs[0])
    for path in {*log_dirs, metadata_dir}:
        if not disk.is_dir(path):
            raise DirectoryViewError(f"{path} is not a directory")
    properties = read_meta_properties(disk, metadata_dir)
    if properties is not None and not disk.is_dir(f"{metadata_dir}/{DIRECTORY_NAME}"):
        raise DirectoryViewError(f"{metadata_dir} has no metadata log; ask a cluster's broker with -b")
    if properties is None:
        raise DirectoryViewError(f"{metadata_dir} is not a data directory: it has no metadata log")

    def is_hidden(path: str) -> bool:
        parent, _, name = path.rpartition("/")
        return parent in log_dirs and name != f"{topic}-{partition}" and disk.is_dir(path)

    overlay = OverlayDisk(disk, is_hidden)
    node_id = properties.node_id
    timeline = Timeline(clock)
    controller = _metadata(settings, metadata_dir, node_id, OverlayDisk(disk), timeline, entropy)
    image = controller.image
    log_configs = LogConfigs(controller.broker_configs)

    def log_config(name: str) -> LogConfig:
        # The broker that wrote the files may not have synced, so a torn end is always worth a warning.
        return log_configs.of({**image.config(ConfigResourceType.TOPIC, name), "flush.messages": str(NEVER)})

    logs = LogManager(
        disk=overlay,
        clock=timeline,
        entropy=entropy,
        directories=log_dirs,
        config_for=log_config,
        config=configs.log_manager_config(settings),
    )
    logs.start(progress)
    partitions = HostedPartitions(
        local_id=node_id,
        image=image,
        log_manager=logs.registry,
        log_config_for=log_config,
        now_ms=clock.monotonic_ms,
    )
    known = image.topics.get(topic)
    notes = [state_note(disk, log_dirs)]
    if known is not None and partition in known.partitions:
        notes += elect(image, node_id, known.topic_id, partition)
        delta = MetadataDelta()
        delta.partitions_changed[known.topic_id, partition] = known.partitions[partition]
        partitions.apply_delta(delta)
    return DirectoryView(broker=_explained(settings, image, partitions, node_id, clock), notes=tuple(notes))


def _explained(
    settings: Settings, image: MetadataImage, partitions: HostedPartitions, node_id: int, clock: Clock
) -> ExplainedBroker:
    reader = FetchReader(
        local_id=node_id,
        partitions=partitions,
        now_ms=clock.monotonic_ms,
        watermark_moved=lambda _: None,
        select_replica=None,
        is_throttled=None,
    )
    return ExplainedBroker(
        image=image,
        settings=configs.handler_settings(settings),
        partitions=partitions,
        reader=reader,
        sessions=None,
        authorizer=make_authorizer(settings, image, clock),
        quotas=make_quotas(settings, image, clock),
        listeners=_listeners(settings),
    )


def _metadata(  # noqa: PLR0917 - called once
    settings: Settings, metadata_dir: str, node_id: int, disk: Disk, clock: Timeline, entropy: Entropy
) -> Controller:
    """Return a controller that has only replayed the metadata log."""
    log = MetadataLog(
        directory=LogDirectory(disk, metadata_dir),
        node_id=node_id,
        clock=clock,
        entropy=entropy,
        config=configs.metadata_log_config(settings),
    )
    node = NodeIdentity(
        node_id=node_id,
        endpoints=(),
        controller_endpoint=configs.controller_endpoint(settings),
        log_dirs=(),
        rack=settings.text("broker.rack"),
        static_configs=settings.static_values,
    )
    controller = Controller(log=log, node=node, clock=clock, entropy=entropy)
    controller.load()
    return controller


def _listeners(settings: Settings) -> tuple[ListenerSending, ...]:
    found = []
    for address in settings.listeners:
        config = configs.listener_config(settings, address)
        found.append(
            ListenerSending(
                name=address.name,
                fetch_mode=config.fetch_mode.value,
                zero_copy=address.security_protocol not in ENCRYPTED,
                zero_copy_min_bytes=ListenerTraffic(config).zero_copy_min_bytes,
            )
        )
    return tuple(found)


def elect(image: MetadataImage, node_id: int, topic_id: bytes, partition: int) -> list[str]:
    """Apply the startup leader elections to the image; return a note if this partition's leader changes."""
    before = image.topics_by_id[topic_id].partitions[partition]
    for record in list(election_records(image, node_id, was_clean=True)):
        image.replay(record, MetadataDelta())
    now = image.topics_by_id[topic_id].partitions[partition]
    if (now.leader, now.leader_epoch) == (before.leader, before.leader_epoch):
        return []
    return [f"no leader is elected now; startup elects node {now.leader}, in leader epoch {now.leader_epoch}"]


def state_note(disk: Disk, log_dirs: list[str]) -> str:
    """Return the caveat that results are those of a restarted broker, extended after an unclean shutdown."""
    if all(disk.exists(f"{path}/{CLEAN_SHUTDOWN_FILE}") for path in log_dirs):
        return "as a broker started on these files would respond"
    return (
        "as a broker started on these files would respond; they are in use or were left by a crash, so its "
        "startup would check them first and raise the leader epoch"
    )
