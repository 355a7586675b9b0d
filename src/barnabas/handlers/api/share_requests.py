"""Shared code of the share group handlers: sessions, acknowledgements and leader hints."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.share.coordinator import ShareGroups
from barnabas.coordinator.share.group import ShareGroup
from barnabas.fetch.share.in_flight import OUTCOMES, Acknowledgement
from barnabas.fetch.share.partition import Done
from barnabas.fetch.share.service import PartitionKey, ShareSession
from barnabas.handlers.brokers import broker_endpoint
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps, gather, wait_for

_MEMBER_ID_CHARS_MAX: Final = 36
_KEY_CHARS_MAX: Final = 8_000_000
_RENEW: Final = 4

SessionRequest = messages.ShareFetchRequest | messages.ShareAcknowledgeRequest


def share_groups(context: RequestContext) -> ShareGroups:
    """Return the broker's share group components, or raise UNSUPPORTED_VERSION if `share.version` is 0."""
    if not context.services.feature_level("share.version"):
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
    return context.services.shares


def find_group(context: RequestContext, group_id: str) -> Steps[ShareGroup | ApiError]:
    """Return a share group that this broker coordinates, or the ApiError of the failed lookup."""
    groups = context.services.groups
    return wait_for(
        lambda done: groups.read(group_id, lambda shard, _: shard.shares.group(group_id), done, done)
    )


def checked_member_id(member_id: str | None) -> str:
    """Return the member id, or raise INVALID_REQUEST if it is empty or too long."""
    if not member_id or len(member_id) > _MEMBER_ID_CHARS_MAX:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    return member_id


def check_key_size(group_id: str, partition_count: int) -> None:
    """Raise INVALID_REQUEST if the group id's length times the partition count is too large.

    The id is hashed once for each partition, which could take minutes.
    """
    if len(group_id) * partition_count > _KEY_CHARS_MAX:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The group id is too long for this many partitions.")


def session_of(context: RequestContext, request: SessionRequest) -> ShareSession:
    """Open or continue the request's share session and return it, or raise ApiError."""
    service = share_groups(context).service
    # A large request is decoded on a thread, and nothing would end a session whose connection closed by then.
    if request.group_id is None or not context.connection.is_open:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    member = checked_member_id(request.member_id)
    return service.session(request.group_id, member, request.share_session_epoch, context.connection)


def topic_name(context: RequestContext, topic_id: bytes) -> str:
    """Return a topic's name; empty if the id is unknown."""
    topic = context.services.image.topics_by_id.get(topic_id)
    return "" if topic is None else topic.name


def check_readable(context: RequestContext, name: str) -> None:
    """Raise UNKNOWN_TOPIC_ID for an empty name, or TOPIC_AUTHORIZATION_FAILED without Read on the topic."""
    if not name:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
    if not context.allows(Operation.READ, Resource.TOPIC, name):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def batches_by_partition(request: SessionRequest) -> dict[PartitionKey, list[Any]]:
    found: dict[PartitionKey, list[Any]] = {}
    for topic in request.topics:
        for partition in topic.partitions:
            key = bytes(topic.topic_id), partition.partition_index
            found.setdefault(key, []).extend(partition.acknowledgement_batches)
    return found


def acknowledge(
    context: RequestContext,
    session: ShareSession,
    batches: Mapping[PartitionKey, list[Any]],
    *,
    may_renew: bool,
) -> Steps[dict[PartitionKey, ApiError | None]]:
    """Apply and store acknowledgements, atomically per partition; return partition -> error or None."""
    service = context.services.shares.service

    def start(key: PartitionKey, done: Done) -> None:
        try:
            check_readable(context, topic_name(context, key[0]))
            acks = _parse(batches[key], _RENEW if may_renew else _RENEW - 1)
            if (share := service.loaded(session.group_id, key)) is not None:
                share.acknowledge(session.member, acks, done)
                return
            service.led(key)
            error = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "No records have been acquired.")
            done(error if acks else None)
        except ApiError as error:
            done(error.with_traceback(None))  # which refers to the results, and would make a cycle

    return gather(batches, start)


def _parse(batches: Sequence[Any], type_max: int) -> list[Acknowledgement]:
    acks: list[Acknowledgement] = []
    previous = -1
    for batch in batches:
        first, last, types = batch.first_offset, batch.last_offset, batch.acknowledge_types
        if not (
            previous <= first <= last
            and len(types) in (1, last - first + 1)
            and 0 <= min(types) <= max(types) <= type_max
        ):
            raise ApiError(ErrorCode.INVALID_REQUEST)
        previous = last
        for kind, run in groupby(types):
            end = last + 1 if len(types) == 1 else first + len(list(run))
            acks.append((first, end - 1, OUTCOMES[kind]))
            first = end
    return acks


def add_partitions(
    context: RequestContext,
    response: Any,
    entries: Iterable[tuple[PartitionKey, Any]],
    make_topic: Callable[..., Any],
    make_endpoint: Callable[..., Any],
) -> None:
    """Add partition entries to a response, grouped by topic; name the leader on NOT_LEADER_OR_FOLLOWER."""
    topics: dict[bytes, list[Any]] = {}
    leaders = set()
    for (topic_id, number), entry in entries:
        entry.partition_index = number
        topics.setdefault(topic_id, []).append(entry)
        if entry.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER:
            leader = context.services.replicas.partitions.leader_of(topic_name(context, topic_id), number)
            entry.current_leader.leader_id, entry.current_leader.leader_epoch = leader
            leaders.add(leader[0])
    response.responses = [make_topic(topic_id=key, partitions=found) for key, found in topics.items()]
    for node_id in leaders:
        if (at := broker_endpoint(context, node_id)) is not None:
            response.node_endpoints.append(
                make_endpoint(node_id=node_id, host=at.host, port=at.port, rack=at.rack)
            )
