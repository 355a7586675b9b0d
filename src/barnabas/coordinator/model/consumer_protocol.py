"""The consumer protocol messages embedded in JoinGroup and SyncGroup.

The broker decodes them for classic members of KIP-848 groups, for migration, and to find a classic group's
subscribed topics. Each starts with a version. Newer versions are read as the newest known one, as clients do.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from barnabas.base.errors import DecodeError
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages

CONSUMER_PROTOCOL_TYPE: Final = "consumer"

_VERSION_BYTES: Final = 2
_VERSION_MAX: Final = 3
_ENTRIES_MAX: Final = 100_000


def protocol_version(message: bytes) -> int:
    """Return the version prefix of a subscription or assignment, capped at the newest known version.

    Raises:
        DecodeError: the version is missing or negative.
    """
    version = int.from_bytes(message[:_VERSION_BYTES], "big", signed=True)
    if len(message) < _VERSION_BYTES or version < 0:
        raise DecodeError("no version of the consumer protocol")
    return min(version, _VERSION_MAX)


def read_subscription(message: bytes) -> messages.ConsumerProtocolSubscription:
    """Decode a consumer's subscription, or raise DecodeError."""
    return messages.ConsumerProtocolSubscription.decode_from(
        message, protocol_version(message), _VERSION_BYTES, objects_max=_ENTRIES_MAX
    )[0]


def read_assignment(message: bytes) -> messages.ConsumerProtocolAssignment:
    """Decode a consumer's assignment, or raise DecodeError."""
    return messages.ConsumerProtocolAssignment.decode_from(
        message, protocol_version(message), _VERSION_BYTES, objects_max=_ENTRIES_MAX
    )[0]


def write_assignment(partitions: Mapping[str, list[int]], version: int) -> bytes:
    """Encode topic name -> partitions as a version-prefixed ConsumerProtocolAssignment."""
    assignment = messages.ConsumerProtocolAssignment(
        assigned_partitions=[
            messages.ConsumerProtocolAssignmentTopicPartition(topic=topic, partitions=numbers)
            for topic, numbers in partitions.items()
        ]
    )
    return version.to_bytes(_VERSION_BYTES, "big") + bytes(assignment.encode(version))


def named(
    partitions: Mapping[bytes, Mapping[int, int]] | Partitions, image: MetadataImage
) -> dict[str, list[int]]:
    """Convert topic id -> partitions to topic name -> sorted partitions, omitting deleted topics."""
    return {
        image.topics_by_id[topic_id].name: sorted(numbers)
        for topic_id, numbers in partitions.items()
        if topic_id in image.topics_by_id
    }
