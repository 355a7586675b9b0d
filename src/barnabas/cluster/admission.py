"""Decides whether a broker may join its cluster with its present log directories (R22). Read-only.

The controller elects the last leader when it trusts no other replica, and followers then match that leader.
So a broker that has lost records may join only while another replica leads.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final

from barnabas.base.uuids import uuid_text
from barnabas.cluster.last_run import ClockLead, MetadataPosition, read_last_run
from barnabas.config.definitions import MIN_INSYNC_REPLICAS
from barnabas.controller.directory_changes import directory_of
from barnabas.controller.partition_changes import all_partitions
from barnabas.metadata.features import DURABLE_BATCHES
from barnabas.metadata.formatting import LogDirs
from barnabas.metadata.image import (
    DIRECTORY_LOST,
    BrokerRegistration,
    ConfigResourceType,
    MetadataImage,
    PartitionImage,
)
from barnabas.storage.checkpoints import checkpoint_file, directory_checkpoints
from barnabas.storage.letter_case import as_in_metadata
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_directory import DELETE_SUFFIX, FUTURE_SUFFIX, parse_name
from barnabas.storage.partition_metadata import PartitionMetadataError, read_topic_id
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.topic_partition import TopicPartition

_log = logging.getLogger(__name__)

_NAMES_MAX: Final = 20


class Admission:
    """Detects data loss in a broker's log directories or the controllers' metadata, before it joins."""

    def __init__(
        self, image: MetadataImage, node_id: int, directories: Sequence[LogDirectory], log_dirs: LogDirs
    ) -> None:
        self._image = image
        self._node_id = node_id
        self._all_online = all(directory.online for directory in directories)
        self._empty = log_dirs.formatted
        self._ids = log_dirs.directory_ids
        self.formatted = [one for one in directories if one.online and one.path not in self._empty]
        self._runs = {one: read_last_run(one) for one in self.formatted}
        self._clean_epochs = {one: directory_checkpoints.clean_marker_epoch(one) for one in self.formatted}

    @property
    def position(self) -> MetadataPosition:
        """The position of the newest metadata record that any of the log directories has seen."""
        return max((run.position for run in self._runs.values()), default=MetadataPosition())

    @property
    def clock_lead(self) -> ClockLead | None:
        """The newest lead over the controller's clock that the previous runs have stored."""
        leads = [run.clock_lead for run in self._runs.values() if run.clock_lead is not None]
        return max(leads, key=lambda lead: lead.since_ms, default=None)

    @property
    def _registration(self) -> BrokerRegistration | None:
        return self._image.brokers.get(self._node_id)

    @cached_property
    def _logs(self) -> Mapping[TopicPartition, LogDirectory]:
        return {
            as_in_metadata(one.disk, one.path, key, self._image.topic_name) if one.ignores_case else key: one
            for one in self.formatted
            for key in partitions_in(one.disk, one.path)
        }

    @cached_property
    def _taken_names(self) -> set[str]:
        """The lower-case names of the logs in directories that ignore case. No other log ever had them."""
        return {str(key).lower() for key, one in self._logs.items() if one.ignores_case}

    def lower_min_isr(self, own: int) -> int | None:
        """Return the cluster's `min.insync.replicas` if it would silently replace a new broker's higher one.

        A broker that has logs or is registered may always return: the cluster already runs with that value,
        and keeping a replica out would only leave fewer copies.
        """
        stored = self._image.config(ConfigResourceType.BROKER, "").get(MIN_INSYNC_REPLICAS, "").strip()
        if not stored.isdecimal() or int(stored) >= own or self._registration is not None or self._logs:
            return None
        return int(stored)

    # Controllers that were reset or restored

    def lost_metadata(self, *, has_position: bool, deleted_topic_ids: Collection[bytes]) -> str | None:
        """Return a message if the controllers have lost metadata and local logs are at risk, else None.

        Args:
            has_position: whether their metadata log appears to contain the record at `position`.
        """
        own = self._registration
        epoch = max([-1, *self._clean_epochs.values(), *(run.broker_epoch for run in self._runs.values())])
        if not self._logs:
            return None
        if not has_position:
            evidence = f"they lack the record at offset {self.position.offset}, which this broker has applied"
        elif own is not None and own.broker_epoch < epoch:
            evidence = f"they have broker epoch {own.broker_epoch}, but this broker has run with {epoch}"
        elif own is None and (unknown := list(self._unknown_logs(deleted_topic_ids))):
            evidence = f"they know neither this broker (was it unregistered?) nor its {_names(unknown)}"
        else:
            return None
        return f"the controllers have lost metadata, or were reset or restored from a backup: {evidence}"

    def _unknown_logs(self, deleted_topic_ids: Collection[bytes]) -> Iterator[TopicPartition]:
        for key, directory in self._logs.items():
            with suppress(PartitionMetadataError, OSError):
                topic_id = read_topic_id(directory.disk, f"{directory.path}/{key}")
                if (
                    topic_id
                    and topic_id not in self._image.topics_by_id
                    and topic_id not in deleted_topic_ids
                ):
                    yield key

    # Directories that are empty, incomplete or restored

    def lost_replicas(self) -> dict[TopicPartition, str]:
        """Return the local replicas that may lack records but could be elected, each with the reason.

        Call while this broker is fenced, so that it cannot become the last leader of another partition.
        """
        lost = {}
        for topic, partition in all_partitions(self._image):
            if self._node_id in partition.replicas and (
                self._node_id in partition.eligible_leader_replicas or not self._has_other_leader(partition)
            ):
                key = TopicPartition(topic.name, partition.partition)
                with suppress(PartitionMetadataError, OSError):  # the log will not open, so it cannot lead
                    if why := self._loss(key, topic.topic_id, directory_of(partition, self._node_id)):
                        lost[key] = why
        return lost

    def _has_other_leader(self, partition: PartitionImage) -> bool:
        leader = self._image.brokers.get(partition.leader)
        return leader is not None and not leader.fenced and leader.broker_id != self._node_id

    def refusal(self, lost: Mapping[TopicPartition, str]) -> str | None:
        """Return why startup is refused; None if another live broker leads every partition in `lost`."""
        at_risk = {
            key: partition
            for key in sorted(lost)
            if (partition := self._image.partition(*key)) and not self._has_other_leader(partition)
        }
        if not at_risk:
            return None
        # List replicated partitions first, and user topics before the many internal partitions.
        keys = sorted(at_risk, key=lambda key: (key.topic.startswith("__"), len(at_risk[key].replicas) == 1))
        for start in range(_NAMES_MAX, len(keys), _NAMES_MAX):
            _log.warning("also without a live in-sync replica: %s", _names(keys[start : start + _NAMES_MAX]))
        return f"{lost[keys[0]]}, and no other broker has a live in-sync replica of {_names(keys)}"

    def _loss(self, key: TopicPartition, topic_id: bytes, assigned: bytes | None) -> str | None:
        directory = self._logs.get(key)
        if directory is None:
            can_be_created = self._all_online and str(key).lower() not in self._taken_names
            return self._why_absent(key, assigned) if can_be_created else None
        own, directory_id, path = self._registration, self._ids[directory.path], f"{directory.path}/{key}"
        was_replaced = own and directory_id not in own.log_dirs and assigned not in (None, directory_id)
        if was_replaced or directory in self._outdated:
            return _outdated(directory.path)
        stored = read_topic_id(directory.disk, path)
        segments = [f"{path}/{name}" for name in directory.disk.list_dir(path) if name.endswith(LOG_SUFFIX)]
        if stored is None and (key in self._had_records or any(map(directory.disk.size, segments))):
            return f"{path} has no topic id in partition.metadata"
        if stored != topic_id and stored in self._image.topics_by_id:
            return f"{path} belongs to the topic {self._image.topics_by_id[stored].name}"
        return f"{path} has no segments" if not segments and key in self._had_records else None

    def _why_absent(self, key: TopicPartition, assigned: bytes | None) -> str | None:
        missing = f"the directory of {key} is missing"
        if assigned == DIRECTORY_LOST:
            return missing
        own, present = self._registration, set(self._ids.values())
        if assigned is None:
            is_gone = own is not None and not (own.log_dirs and present.issuperset(own.log_dirs))
        else:
            is_gone = assigned not in present
        if is_gone and self._empty:
            return f"{' and '.join(self._empty)} is empty (is its disk mounted?)"
        if is_gone and assigned is not None:
            return f"none of log.dirs has the directory.id {uuid_text(assigned)}"
        for directory in self._outdated:
            if assigned in (None, self._ids[directory.path]):
                return _outdated(directory.path)
        return missing if key in self._had_records and key not in self._renamed else None

    @cached_property
    def _outdated(self) -> list[LogDirectory]:
        """The log directories whose content predates the broker's last registration, as from a backup."""
        own = self._registration
        if own is None:
            return []
        incarnation = uuid_text(own.incarnation_id)
        return [
            one
            for one in self.formatted
            if self._ids[one.path] in own.log_dirs
            and self._clean_epochs[one] != own.broker_epoch
            # Other releases and Apache Kafka leave only the clean shutdown marker as evidence.
            and (
                incarnation not in self._runs[one].incarnations
                if DURABLE_BATCHES in own.features
                else self._clean_epochs[one] >= 0
            )
        ]

    @cached_property
    def _had_records(self) -> set[TopicPartition]:
        names = checkpoint_file.RECOVERY_POINT_FILE, checkpoint_file.HIGH_WATERMARK_FILE
        checkpoints = (directory_checkpoints.read(one, name) for one in self.formatted for name in names)
        return {key for offsets in checkpoints for key, offset in offsets.items() if offset > 0}

    @cached_property
    def _renamed(self) -> set[TopicPartition | None]:
        """Partitions with a -future or -delete directory, whose checkpoint entries may be outdated."""
        return {
            parse_name(name.rpartition(".")[0])
            for one in self.formatted
            for name in one.disk.list_dir(one.path)
            if name.endswith((FUTURE_SUFFIX, DELETE_SUFFIX))
        }


def _outdated(path: str) -> str:
    return f"{path} is older than this broker's last run (was it restored from a backup?)"


def _names(keys: Sequence[TopicPartition]) -> str:
    shown = keys[:_NAMES_MAX]
    more = f" and {len(keys) - len(shown)} more" if len(keys) > len(shown) else ""
    return ", ".join(map(str, shown)) + more
