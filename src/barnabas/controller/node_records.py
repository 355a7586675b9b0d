"""The records for a node's lifecycle: bootstrap, registration, leader elections and shutdown.

They match the records of Apache Kafka's combined node, in the same order, so that it can use the log.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from barnabas.base.entropy import Entropy
from barnabas.base.uuids import random_uuid
from barnabas.config.definitions import MIN_INSYNC_REPLICAS
from barnabas.controller.config_changes import ELR_FEATURE
from barnabas.controller.directory_changes import leaderless_records
from barnabas.metadata.features import SUPPORTED_FEATURES
from barnabas.metadata.image import (
    DIRECTORY_MIGRATING,
    DIRECTORY_UNASSIGNED,
    METADATA_VERSION,
    BrokerRegistration,
    ConfigResourceType,
    ControllerRegistration,
    Endpoint,
    MetadataImage,
    PartitionImage,
    TopicImage,
)
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import (
    CONTROLLER_REGISTRATION_SINCE,
    CORDONED_SINCE,
    TRANSACTIONS_SINCE,
    partition_record_version,
    register_broker_record,
    register_controller_record,
)
from barnabas.protocol import messages
from barnabas.storage.loading.last_use import new_incarnation_id


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeIdentity:
    """The id, endpoints, log directories and static configs with which this node registers.

    Attributes:
        endpoints: advertised listeners for clients.
        log_dirs: directory ids in the order of log.dirs.
        static_configs: from properties, environment and overrides.
        provided_configs: those of them whose value came from a config provider.
        is_broker: False for the controller of a test cluster, whose brokers register over the network.
    """

    node_id: int
    endpoints: tuple[Endpoint, ...]
    controller_endpoint: Endpoint
    log_dirs: tuple[bytes, ...]
    rack: str | None = None
    static_configs: Mapping[str, str] = field(default_factory=dict)
    provided_configs: frozenset[str] = frozenset()
    is_broker: bool = True


def _release_has_elr(node: NodeIdentity) -> bool:
    if (release := node.static_configs.get("compatibility.kafka.version")) is None:
        return True
    from barnabas.protocol.releases import find_release  # noqa: PLC0415 - rarely needed

    return find_release(release).capped_level(ELR_FEATURE, 1) > 0


def first_records(features: Sequence[VersionedRecord], node: NodeIdentity) -> list[VersionedRecord]:
    """Return a new metadata log's first records: features and, for ELR, min.insync.replicas (KIP-966).

    A node that is limited to a Kafka release without ELR leaves ELR off, and so stores no config.
    """
    records = list(features)
    if not _release_has_elr(node):
        records = [record for record in records if getattr(record.message, "name", None) != ELR_FEATURE]
    levels = {r.message.name: r.message.feature_level for r in records if r.type_name == "FeatureLevelRecord"}
    if levels.get(ELR_FEATURE):
        records.append(
            VersionedRecord(
                messages.ConfigRecord(
                    resource_type=ConfigResourceType.BROKER,
                    resource_name="",
                    name=MIN_INSYNC_REPLICAS,
                    value=node.static_configs.get(MIN_INSYNC_REPLICAS, "1"),
                )
            )
        )
    if levels.get(METADATA_VERSION, 0) >= TRANSACTIONS_SINCE:
        begin = messages.BeginTransactionRecord(name="Bootstrap records")
        records = [VersionedRecord(begin), *records, VersionedRecord(messages.EndTransactionRecord())]
    return records


def registration_records(
    node: NodeIdentity,
    *,
    metadata_version: int,
    next_offset: int,
    entropy: Entropy,
    follows_own_run: bool = False,
) -> tuple[list[VersionedRecord], int]:
    """Return the records that register and unfence this node, and its broker epoch (-1 if not a broker).

    Args:
        next_offset: the offset of the first record. A broker's epoch is the offset of its registration.
    """
    records: list[VersionedRecord] = []
    if metadata_version >= CONTROLLER_REGISTRATION_SINCE:
        controller = ControllerRegistration(
            controller_id=node.node_id,
            incarnation_id=random_uuid(entropy),
            zk_migration_ready=False,
            endpoints=(node.controller_endpoint,),
            features=SUPPORTED_FEATURES,
        )
        records.append(register_controller_record(controller))
    if not node.is_broker:
        return records, -1
    broker_epoch = next_offset + len(records)
    registration = BrokerRegistration(
        broker_id=node.node_id,
        broker_epoch=broker_epoch,
        incarnation_id=new_incarnation_id(entropy, follows_own_run=follows_own_run),
        endpoints=node.endpoints,
        features=SUPPORTED_FEATURES,
        rack=node.rack,
        fenced=True,
        log_dirs=node.log_dirs,
    )
    records.append(register_broker_record(registration, metadata_version))
    if metadata_version >= CORDONED_SINCE:
        records.append(cordon_record(node, broker_epoch, ()))
    change = messages.BrokerRegistrationChangeRecord(
        broker_id=node.node_id, broker_epoch=broker_epoch, fenced=-1
    )
    records.append(VersionedRecord(change))
    return records, broker_epoch


def cordon_record(node: NodeIdentity, broker_epoch: int, log_dirs: Sequence[bytes]) -> VersionedRecord:
    """Return the record that says which log directories get no new replicas (KIP-1066)."""
    change = messages.BrokerRegistrationChangeRecord(
        broker_id=node.node_id, broker_epoch=broker_epoch, cordoned_log_dirs=list(log_dirs)
    )
    return VersionedRecord(change, 3)


def shutdown_records(node: NodeIdentity, broker_epoch: int) -> list[VersionedRecord]:
    """Return the records for a clean shutdown: controlled shutdown, then fencing."""
    shutdown = messages.BrokerRegistrationChangeRecord(
        broker_id=node.node_id, broker_epoch=broker_epoch, in_controlled_shutdown=1
    )
    fence = messages.BrokerRegistrationChangeRecord(
        broker_id=node.node_id, broker_epoch=broker_epoch, fenced=1
    )
    return [VersionedRecord(shutdown, 1), VersionedRecord(fence)]


def offline_records(
    image: MetadataImage, node: NodeIdentity, broker_epoch: int, offline: Collection[bytes]
) -> list[VersionedRecord]:
    """Return the records that take failed log directories offline; none if that is recorded already."""
    registered = image.brokers[node.node_id].log_dirs
    left = [one for one in registered if one not in offline]
    if len(left) == len(registered):
        return []
    records = list(leaderless_records(image, node.node_id, offline))
    change = messages.BrokerRegistrationChangeRecord(
        broker_id=node.node_id, broker_epoch=broker_epoch, log_dirs=left
    )
    return [*records, VersionedRecord(change, 2)]


def election_records(
    image: MetadataImage, node_id: int, *, was_clean: bool, log_dirs: Collection[bytes] = ()
) -> Iterator[VersionedRecord]:
    """Yield the records that elect a standalone node leader of its partitions at startup.

    After an unclean shutdown every leader epoch is bumped: unsynced records may be lost, and clients must be
    able to distinguish the new records that reuse their offsets.

    Args:
        log_dirs: if given, the ids of the online directories. Partitions elsewhere get no leader.
    """
    version = partition_record_version(image.metadata_version)
    lost: set[bytes] = set()
    if log_dirs:
        known = {*log_dirs, DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED}
        lost = {
            one
            for topic in image.topics.values()
            for partition in topic.partitions.values()
            for replica, one in zip(partition.replicas, partition.directories, strict=True)
            if replica == node_id and one not in known
        }
    if lost:
        yield from leaderless_records(image, node_id, lost)
    for topic in image.topics.values():
        for partition in topic.partitions.values():
            if node_id not in partition.replicas:
                continue
            if lost and partition.directories[partition.replicas.index(node_id)] in lost:
                continue
            if was_clean and partition.leader == node_id and partition.isr == (node_id,):
                continue
            yield _election(topic, partition, node_id, version)


def _election(topic: TopicImage, partition: PartitionImage, node_id: int, version: int) -> VersionedRecord:
    has_elr = version >= 2 and bool(partition.eligible_leader_replicas or partition.last_known_elr)
    return VersionedRecord(
        messages.PartitionChangeRecord(
            partition_id=partition.partition,
            topic_id=topic.topic_id,
            leader=node_id,
            isr=[node_id] if partition.isr != (node_id,) else None,
            eligible_leader_replicas=[] if has_elr else None,
            last_known_elr=[] if has_elr else None,
        ),
        version,
    )
