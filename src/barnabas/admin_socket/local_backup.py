"""The admin socket's commands for `barnabas backup`: hold one moment of all logs while a tool copies it.

The hold lasts as long as the tool's connection, so a tool that is killed or hangs releases it. It also ends
before a disk is full, because its links keep retention from making room.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from barnabas.admin_socket.group_statistics import encode_json
from barnabas.base.broker_files import Place, copied_by_name
from barnabas.metadata.quorum_state import FILE_NAME as QUORUM_STATE_FILE
from barnabas.metadata.snapshots import list_snapshots
from barnabas.storage.backup_links import HeldLog, Links, spare_bytes
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system import file_calls

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.handlers.services import BrokerServices

CLUSTER_PROCEDURE: Final = (
    "this node belongs to a cluster. Stop all brokers and then all controllers, and copy the directories of "
    'every node; see "Backup and restore" in the manual'
)
_CHECK_MS: Final = 100


def backup_begin(local: LocalServices, _arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Take the moment, and yield where its files are."""
    if local.backup is not None and local.backup.is_held():
        raise ValueError("another backup of this broker is running")
    if reason := _obstacle(local.services):
        raise ValueError(reason)
    local.backup = Hold(local)
    return local.backup.take()


def backup_check(local: LocalServices, _arguments: Mapping[str, Any]) -> None:
    """Raise ValueError if the hold has ended. The request also keeps the connection from being idle."""
    if local.backup is None or local.backup.connection is not local.caller:
        raise ValueError("the broker no longer holds the files of this backup")
    local.backup.require_held()


def _obstacle(services: BrokerServices) -> str | None:
    """Return why a backup would not be whole, or None."""
    if services.replication is not None:
        return CLUSTER_PROCEDURE
    if reason := _disk_obstacle(services):
        return reason
    for key, reason in services.logs.registry.damaged.reasons().items():
        return f"{key} must be repaired first: {reason}"
    if count := services.replicas.partitions.unopened_count:
        return f"the backup would lack offline partitions ({count}); the broker's log names them"
    return None


def _disk_obstacle(services: BrokerServices) -> str | None:
    for directory in services.logs.directories:
        if not directory.online:
            return f"{directory.path} is offline"
        try:
            total_bytes, free_bytes = directory.disk.space(directory.path)
        except OSError as error:
            return str(error)
        if directory.is_full or free_bytes < spare_bytes(total_bytes):
            return (
                f"the disk of {directory.path} is nearly full; make room, or stop the broker for the backup"
            )
    return None


class Hold:
    """The moment of one backup, from its request until its links are queued for deletion."""

    def __init__(self, local: LocalServices) -> None:
        assert local.caller is not None
        self.connection = local.caller
        self._services = services = local.services
        self._call_later = local.reactor.call_later
        self._disk = services.logs.directories[0].disk
        unique = f"{services.clock.wall_ms():016x}{services.clock.monotonic_us():016x}"
        self._links = Links(self._disk, file_calls.link, unique)
        self._logs: list[HeldLog] = []
        self._ended_because = ""
        self._call_later(_CHECK_MS, self._watch)

    def take(self) -> Iterator[bytes]:
        """Yield the description of the moment. All that precedes the first chunk is that moment."""
        services, links = self._services, self._links
        registry, metadata = services.logs.registry, HeldLog(services.own_controller.log.log, links)
        self._logs = [metadata]
        self._logs += (HeldLog(log, links) for log in registry.logs.values())
        topics = dict(services.image.topics)
        cleaned = dict(registry.checkpoints.cleaner_offsets)
        for offsets in registry.checkpoints.read_cleaner_offsets.values():  # until the cleaner starts
            cleaned.update(offsets)
        snapshots = [snapshot.file_name for snapshot in list_snapshots(self._disk, metadata.log.path)]
        for name in (QUORUM_STATE_FILE, *snapshots):
            links.add(metadata.files, metadata.root, f"{metadata.log.path}/{name}", is_required=True)
        roots: dict[str, dict[str, str]] = {}
        for root in dict.fromkeys([*(one.path for one in services.logs.directories), metadata.root]):
            for name in copied_by_name(Place.ROOT):
                links.add(roots.setdefault(root, {}), root, f"{root}/{name}")
        head = {
            "time_s": services.clock.wall_ms() // 1000,
            "cluster_id": services.cluster_id,
            "broker_epoch": services.controller.broker_epoch,
            "metadata_epoch": services.own_controller.log.epoch,
            "roots": roots,
            "link_folders": list(links.folders.values()),
        }
        yield encode_json(head)[:-1] + b',"logs":['
        for held in self._logs:
            self.require_held()
            log, topic = held.log, topics.get(held.log.topic)
            if held is not metadata and (topic is None or log.topic_id not in (None, topic.topic_id)):
                held.release()  # its deletion was under way
                continue
            for _ in held.link_in_steps():
                yield b""
                self.require_held()
            entry = held.to_json() | {"cleaned": cleaned.get(TopicPartition(log.topic, log.partition))}
            yield encode_json(entry) if held is metadata else b"," + encode_json(entry)
        self._logs = []
        yield b"]}"

    def require_held(self) -> None:
        if not self.is_held():
            raise ValueError(self._ended_because)

    def is_held(self) -> bool:
        """End the hold if it must end, and return whether it goes on."""
        if self._ended_because:
            return False
        if not self.connection.is_open:
            self._end("the connection is closed")
        elif self._links.error is not None:
            self._end(f"a hard link failed, which only a running broker's backup needs: {self._links.error}")
        return not self._ended_because

    def _watch(self) -> None:
        if self.is_held() and (reason := _disk_obstacle(self._services)):
            self._end(reason)
        if self.is_held():
            self._call_later(_CHECK_MS, self._watch)

    def _end(self, reason: str) -> None:
        self._ended_because = reason
        for held in self._logs:
            held.release()
        self._logs = []
        deletions = self._services.logs.registry.deletions
        for folder in self._links.folders.values():
            deletions.add(folder, 0)
        deletions.run(self._services.clock.monotonic_ms())
