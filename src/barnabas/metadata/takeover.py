"""Checks, before anything is written, that this broker can run on a metadata log.

Apache Kafka and this broker may alternate on one directory, so startup cannot assume that it wrote the log.
Another release may have finalised features that change the meaning of records, and other nodes may be voters
or hold replicas. Each error is one line with what was found, what is supported and what to do.

Continuing with only the supported part was rejected: the next snapshot would drop the rest, and an election
without the other brokers' replicas could lose their records.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from barnabas.metadata.features import KRAFT_VERSION, SUPPORTED_FEATURES
from barnabas.metadata.image import METADATA_VERSION, ConfigResourceType, MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.metadata.snapshots import Quorum

_LISTED_NAMES_MAX: Final = 3
"""The most names listed in an error message. The rest are only counted."""

_ZK_MIGRATION_STATES: Final = {1: "before", 2: "in the middle of"}
"""The ZkMigrationStateRecord states of an unfinished migration."""


def check_features(features: Iterable[tuple[str, int]]) -> None:
    """Raise MetadataError for a finalised feature or level that this broker does not support."""
    for name, level in sorted(features):
        supported = SUPPORTED_FEATURES.get(name)
        if supported is None:
            raise MetadataError(
                f"feature {name} is finalised at level {level}, and this broker does not know it; "
                "downgrade it with the release that has it (kafka-features downgrade), or use a "
                "newer broker"
            )
        low, high = supported
        if not low <= level <= high:
            raise MetadataError(
                f"{name} is at level {level}; this broker supports levels {low} to {high}: use a "
                "broker of that release, or move to a supported level"
            )


def check_image(image: MetadataImage, node_id: int) -> None:
    """Refuse a cluster that this node cannot run alone.

    Raises:
        MetadataError: unsupported features, other brokers or replicas, or an unfinished migration.
    """
    check_features(image.features.items())
    state = _ZK_MIGRATION_STATES.get(image.zk_migration_state)
    if state is not None:
        raise MetadataError(
            f"the cluster is {state} its migration from ZooKeeper, which only Apache Kafka 3.x can end"
        )
    _check_replicas(image, node_id)
    _check_brokers(image, node_id)


def _check_replicas(image: MetadataImage, node_id: int) -> None:
    others: set[int] = set()
    shared = []
    for topic in image.topics.values():
        for partition in topic.partitions.values():
            if partition.replicas != (node_id,):
                shared.append(f"{topic.name}-{partition.partition}")
                others.update(partition.replicas)
    others.discard(node_id)
    if shared:
        raise MetadataError(
            f"{_listed(shared, 'partition')} {'has' if len(shared) == 1 else 'have'} replicas on other "
            f"brokers ({_numbers(others)}); this broker runs alone as node {node_id}: move all replicas to "
            "it (kafka-reassign-partitions), or start on the directory of a cluster of one node"
        )


def _check_brokers(image: MetadataImage, node_id: int) -> None:
    """Refuse other unfenced brokers, which may be running. Fenced ones may stay registered."""
    alive = [broker.broker_id for broker in image.brokers.values() if not broker.fenced]
    others = sorted(set(alive) - {node_id})
    if others:
        raise MetadataError(
            f"other brokers belong to this cluster and were not shut down ({_numbers(others)}); this broker "
            f"runs alone as node {node_id}: stop them before the node that is to be taken over, and "
            "unregister them (kafka-cluster unregister)"
        )


def tiered_topics(image: MetadataImage) -> list[str]:
    """Return the names of the topics with `remote.storage.enable`."""
    return sorted(
        name
        for (kind, name), values in image.configs.items()
        if kind is ConfigResourceType.TOPIC
        and values.get("remote.storage.enable", "").strip().lower() == "true"
    )


def check_not_tiered(image: MetadataImage) -> None:
    """Raise MetadataError if any topic is tiered; called when the broker has no tiered storage."""
    if tiered := tiered_topics(image):
        raise MetadataError(
            f"{_listed(tiered, 'topic')} {'keeps' if len(tiered) == 1 else 'keep'} records in tiered storage "
            "(remote.storage.enable): set remote.log.storage.system.enable and remote.log.storage.url. "
            "What an Apache Kafka plugin has stored cannot be read: turn tiering off there first "
            "(remote.storage.enable=false, remote.log.delete.on.disable=true), or delete them there"
        )


def check_quorum(quorum: Quorum, voters: Iterable[int], node_id: int) -> None:
    """Refuse an unsupported kraft.version, or a quorum in which this node is not the only voter.

    Args:
        voters: the ids from quorum-state or the last election, used if the log has no VotersRecord.
    Raises:
        MetadataError: names the voters.
    """
    low, high = SUPPORTED_FEATURES[KRAFT_VERSION]
    if not low <= quorum.kraft_version <= high:
        raise MetadataError(
            f"{KRAFT_VERSION} is at level {quorum.kraft_version}; this broker supports levels {low} to "
            f"{high}: use a broker of that release"
        )
    if quorum.voters is not None:
        voters = [voter.voter_id for voter in quorum.voters.voters]
    ids = sorted(set(voters))
    if quorum.kraft_version > 0 and not ids:
        raise MetadataError(
            "the directory was formatted without initial controllers, to join a quorum that exists; this "
            "broker runs alone: format with --standalone, or let this broker format an empty directory"
        )
    if ids and ids != [node_id]:
        raise MetadataError(
            f"the metadata belongs to a quorum of the voters {ids}; this broker runs alone as node {node_id} "
            "and cannot join one: remove the other voters (kafka-metadata-quorum remove-controller) first"
        )


def check_first_features(levels: dict[str, int]) -> None:
    """Validate the bootstrap feature levels of an empty log; raises as check_features()."""
    low, high = SUPPORTED_FEATURES[METADATA_VERSION]
    level = levels.get(METADATA_VERSION)
    if levels and level is None:
        raise MetadataError(f"the first records name no {METADATA_VERSION}; levels {low} to {high} are known")
    check_features((name, level) for name, level in levels.items() if level)


def _listed(names: list[str], what: str) -> str:
    if len(names) == 1:
        return f"{what} {names[0]}"
    more = f" and {len(names) - _LISTED_NAMES_MAX} more" if len(names) > _LISTED_NAMES_MAX else ""
    return f"{what}s {', '.join(names[:_LISTED_NAMES_MAX])}{more}"


def _numbers(ids: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(ids)))
