"""The ACL checks of a fetch (F9)."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final, Protocol

from barnabas.base.errors import ErrorCode
from barnabas.fetch.sender import FetchSender
from barnabas.replica.fetch import FetchOutcome, FetchPartition, FetchPartitionResult, release_records
from barnabas.security.resources import Operation, Resource

DENIED: Final = ErrorCode.TOPIC_AUTHORIZATION_FAILED
_LOGGED_TOPICS_MAX: Final = 100


class Permitted(Protocol):
    """Topic name -> whether the client may read it. A change of the ACLs replaces the object."""

    def __getitem__(self, topic: str, /) -> bool: ...


class _Constant:
    def __init__(self, *, allowed: bool) -> None:
        self._allowed = allowed

    def __getitem__(self, topic: str) -> bool:
        return self._allowed


NOTHING: Final = _Constant(allowed=False)
_EVERYTHING: Final = _Constant(allowed=True)


def permitted_topics(context: FetchSender, from_follower: bool) -> Permitted:
    """Return a map from topic name to whether this client may fetch it.

    A follower needs ClusterAction and no more; a consumer needs Read on each topic.
    """
    if from_follower:
        return _EVERYTHING if context.allows(Operation.CLUSTER_ACTION, Resource.CLUSTER) else NOTHING
    authorizer, connection = context.services.authorizer, context.connection
    assert authorizer is not None
    return authorizer.access(connection.principal, connection.peer_host).readable


def log_denials(context: FetchSender, failed: Iterable[tuple[FetchPartition, ErrorCode]]) -> None:
    """Log the ACL denial of each topic in `failed` that a consumer may not read, up to a limit."""
    for topic in islice(
        dict.fromkeys(partition.topic for partition, code in failed if code is DENIED), _LOGGED_TOPICS_MAX
    ):
        context.allows(Operation.READ, Resource.TOPIC, topic)


def without_revoked(outcome: FetchOutcome, permitted: Permitted) -> FetchOutcome:
    """Return the outcome with TOPIC_AUTHORIZATION_FAILED instead of the records of topics now denied."""
    results = list(outcome.results)
    for position, partition in enumerate(outcome.partitions):
        if not permitted[partition.topic]:
            release_records([results[position]])
            results[position] = FetchPartitionResult(DENIED)
    return FetchOutcome(
        outcome.partitions,
        results,
        outcome.reason,
        outcome.records_bytes,
        outcome.parked_us,
        outcome.answered_us,
    )
