"""Protocol selection and subscription parsing for classic groups.

Member metadata is opaque to the broker, except for consumer subscriptions: offsets of subscribed topics must
not expire.

Tied votes are broken in Java hash table order, as in Apache Kafka, so that a group that moves between the two
brokers selects the same protocol. Using the first member's preference would give different results.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from barnabas.base.errors import DecodeError
from barnabas.coordinator.model.consumer_protocol import read_subscription
from barnabas.coordinator.runtime.partition_for import java_hash_code

_TABLE_SIZE: Final = 16
_TABLE_LOAD: Final = 0.75


def select_protocol(candidates: Collection[str], wishes: Iterable[Sequence[tuple[str, bytes]]]) -> str:
    """Return the protocol with the most votes; each member votes for the first candidate in its list.

    Args:
        candidates: protocols that every member supports; not empty.
        wishes: each member's protocols, in order of preference.
    """
    votes: dict[str, int] = {}
    for protocols in wishes:
        vote = next(name for name, _ in protocols if name in candidates)
        votes[vote] = votes.get(vote, 0) + 1
    most = max(votes.values())
    return next(name for name in _in_java_order(votes) if votes[name] == most)


def subscribed_topics(subscriptions: Iterable[bytes]) -> frozenset[str] | None:
    """Return the union of the topics in version-prefixed ConsumerProtocolSubscription messages.

    Returns None if one cannot be decoded, because the topics are then unknown.
    Newer versions are read as the newest known one, as clients do.
    """
    topics: set[str] = set()
    for subscription in set(map(bytes, subscriptions)):
        try:
            topics.update(read_subscription(subscription).topics)
        except DecodeError:
            return None
    return frozenset(topics)


def _in_java_order(names: Collection[str]) -> list[str]:
    """Sort in java.util.HashMap iteration order: by bucket, then by insertion."""
    size = _TABLE_SIZE
    while len(names) > size * _TABLE_LOAD:
        size *= 2

    def bucket(name: str) -> int:
        value = java_hash_code(name) & 0xFFFFFFFF
        return (value ^ value >> 16) & (size - 1)

    return sorted(names, key=bucket)
