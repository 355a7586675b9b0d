"""Metadata (key 3), v0-13.

Returns the brokers and the leader of each partition.

Behaviour
- A null topic list (an empty one in v0) means all topics.
- An unknown topic is created if both the client (v4) and `auto.create.topics.enable` allow it. A standalone
  broker returns its leaders at once; Apache Kafka, a cluster and `compatibility.strict` return
  UNKNOWN_TOPIC_OR_PARTITION first, and the client retries. Internal topics are never created this way.
- A standalone broker reports no leader for a partition that it has yet to open; see new_partitions.
- Broker addresses are those of the listener that received the request.
- A leader without that listener is not named. Version 0 also leaves out such replicas, and stopped ones.
- Topics are joined from cached bytes; see metadata_bytes.
Versions
- 1 racks, controller, internal topics; 2 cluster id; 5 offline replicas; 7 leader epochs (KIP-320);
  8 authorized operations (KIP-430); 10 topic ids in responses, 12 in requests (KIP-516)
"""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from itertools import compress, islice
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.controller.topic_changes import PARTITIONS_PER_REQUEST_MAX, TopicCreation
from barnabas.handlers.api.metadata_bytes import encode_response, encode_topic
from barnabas.handlers.api.new_partitions import open_created, unopened
from barnabas.handlers.brokers import known_brokers
from barnabas.handlers.refusals import PER_REQUEST_MAX
from barnabas.handlers.request import RequestContext
from barnabas.handlers.topics import (
    OPERATIONS_NOT_ASKED,
    cluster_operations,
    is_internal,
    topic_operations,
)
from barnabas.metadata.image import NO_LEADER, PartitionImage, TopicImage
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps, map_in_steps

_FIRST_WITH_NULL_FOR_ALL = 1
_FIRST_WITH_STOPPED_REPLICAS = 1
_FIRST_WITH_LISTENER_NOT_FOUND = 6
_FIRST_WITH_LOOKUP_BY_ID = 12
_CREATIONS_PER_COMMIT = 32
_RUN = 64  # entries between yields, because a yield costs more than one entry
_OPENING_MS_MAX = 5000  # the request has no timeout of its own
_DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED


class _Reachable(NamedTuple):
    """The brokers that have the client's listener, and those among them that are not fenced."""

    registered: frozenset[int]
    running: frozenset[int]


def handle(context: RequestContext, request: messages.MetadataRequest) -> None:
    context.run(request, _respond(context, request))


def _respond(context: RequestContext, request: messages.MetadataRequest) -> Steps[None]:
    services = context.services
    requested_topics = request.topics
    ids: dict[bytes, None] = {}
    distinct: dict[str, None] = {}
    for number, requested in enumerate(requested_topics or (), 1):
        _check(context, requested)
        if requested.topic_id != NULL_UUID:
            ids[requested.topic_id] = None
        elif requested.name is not None:
            distinct[requested.name] = None
        if not number % _RUN:
            yield None
    found: list[TopicImage | bytes]
    if requested_topics is None or (not requested_topics and context.api_version < _FIRST_WITH_NULL_FOR_ALL):
        known = list(services.image.topics.values())
        if services.authorizer is not None:
            visible = yield from map_in_steps(
                lambda topic: _may_describe(context, topic.name, quiet=True), known, _RUN
            )
            known = list(compress(known, visible))
        found = [*known]
    elif ids:
        # If any topic is given by id, names are ignored, as in Apache Kafka.
        found = yield from map_in_steps(partial(_by_id, context), list(ids), _RUN)
    else:
        names = list(distinct)
        errors = yield from _create_missing(context, request, names)
        found = yield from map_in_steps(partial(_by_name, context, request, errors), names, _RUN)
        _note_missing(context, names, found)
    brokers = list(known_brokers(context))
    running = [broker for broker in brokers if not broker.is_fenced]
    reachable = _Reachable(*(frozenset([one.node_id for one in some]) for some in (brokers, running)))
    topics = yield from _encoded(context, request, found, reachable)
    response = messages.MetadataResponse(
        brokers=[
            messages.MetadataResponseMetadataResponseBroker(
                node_id=broker.node_id, host=broker.host, port=broker.port, rack=broker.rack
            )
            for broker in running
        ],
        cluster_id=services.cluster_id,
        controller_id=services.node_id,
        cluster_authorized_operations=(
            cluster_operations(context)
            if request.include_cluster_authorized_operations
            else OPERATIONS_NOT_ASKED
        ),
    )
    context.respond_encoded(encode_response(response, topics, context.api_version))


def error_response(
    request: messages.MetadataRequest, error: ApiError, version: int
) -> messages.MetadataResponse:
    return messages.MetadataResponse(
        error_code=error.code,
        topics=[
            messages.MetadataResponseMetadataResponseTopic(
                error_code=error.code, name=requested.name or "", topic_id=requested.topic_id
            )
            for requested in request.topics or ()
        ],
    )


def _check(context: RequestContext, requested: messages.MetadataRequestMetadataRequestTopic) -> None:
    if context.api_version >= _FIRST_WITH_LOOKUP_BY_ID:
        if requested.name is None and requested.topic_id == NULL_UUID:
            raise ApiError(ErrorCode.INVALID_REQUEST, "a topic needs a name or an id")
    elif requested.name is None:
        raise ApiError(ErrorCode.INVALID_REQUEST, "a topic name may not be null in this version")
    elif requested.topic_id != NULL_UUID:
        raise ApiError(ErrorCode.INVALID_REQUEST, "topic ids cannot be requested in this version")


def _may_describe(context: RequestContext, name: str, *, quiet: bool = False) -> bool:
    return context.allows(Operation.DESCRIBE, Resource.TOPIC, name, quiet=quiet)


def _note_missing(context: RequestContext, names: list[str], found: list[TopicImage | bytes]) -> None:
    missing = (name for name, topic in zip(names, found, strict=True) if isinstance(topic, bytes))
    for name in islice(missing, PER_REQUEST_MAX):
        is_visible = _may_describe(context, name, quiet=True)
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_visible else _DENIED
        context.services.refusals.note(context, code, topic=name)


def _may_create(context: RequestContext, name: str) -> bool:
    return _may_describe(context, name, quiet=True) and (
        context.allows(Operation.CREATE, Resource.CLUSTER, quiet=True)
        or context.allows(Operation.CREATE, Resource.TOPIC, name)
    )


def _by_id(context: RequestContext, topic_id: bytes) -> TopicImage | bytes:
    topic = context.services.image.topics_by_id.get(topic_id)
    if topic is not None and _may_describe(context, topic.name):
        return topic
    unknown = messages.MetadataResponseMetadataResponseTopic(
        error_code=ErrorCode.UNKNOWN_TOPIC_ID if topic is None else _DENIED, name=None, topic_id=topic_id
    )
    return encode_topic(unknown, context.api_version)


def _by_name(
    context: RequestContext, request: messages.MetadataRequest, errors: dict[str, ErrorCode], name: str
) -> TopicImage | bytes:
    if not _may_describe(context, name) or errors.get(name) == _DENIED:
        denied = messages.MetadataResponseMetadataResponseTopic(error_code=_DENIED, name=name)
        return encode_topic(denied, context.api_version)
    topic = context.services.image.topics.get(name)
    if topic is not None:
        return topic
    unknown = messages.MetadataResponseMetadataResponseTopic(
        error_code=errors.get(name) or _missing_topic_error(name),
        name=name,
        is_internal=is_internal(name),
        topic_authorized_operations=_topic_operations(context, request, name),
    )
    return encode_topic(unknown, context.api_version)


def _create_missing(
    context: RequestContext, request: messages.MetadataRequest, names: list[str]
) -> Steps[dict[str, ErrorCode]]:
    """Auto-create unknown topics if allowed; return topic name -> error code of its creation."""
    services = context.services
    if not (request.allow_auto_topic_creation and services.settings.auto_create_topics_enable):
        return {}
    yield None
    missing = [name for name in names if name not in services.image.topics and not is_internal(name)]
    allowed = yield from map_in_steps(partial(_may_create, context), missing)
    errors = {name: _DENIED for name, may in zip(missing, allowed, strict=True) if not may}
    missing = list(compress(missing, allowed))
    if missing and len(missing) * services.controller.default_partitions() > PARTITIONS_PER_REQUEST_MAX:
        return errors | dict.fromkeys(missing, ErrorCode.POLICY_VIOLATION)
    for start in range(0, len(missing), _CREATIONS_PER_COMMIT):
        batch = missing[start : start + _CREATIONS_PER_COMMIT]
        if services.quotas is not None:
            from barnabas.handlers.mutation_quota import affordable  # noqa: PLC0415

            batch = affordable(context, batch)
        creations = [TopicCreation(name=name, requester=context.requester) for name in batch]
        if services.create_later is not None:
            services.create_later(creations)
            continue
        errors |= {result.name: result.error for result in services.controller.create_topics(creations)}
        yield None
        yield from open_created(context, batch, context.received_us // 1000 + _OPENING_MS_MAX)
    return errors


def _missing_topic_error(name: str) -> ErrorCode:
    try:
        validate_topic_name(name)
    except ApiError as error:
        return error.code
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _encoded(
    context: RequestContext,
    request: messages.MetadataRequest,
    found: list[TopicImage | bytes],
    reachable: _Reachable,
) -> Steps[list[bytes]]:
    image = context.services.image
    key = (ApiKey.METADATA, context.api_version, OPERATIONS_NOT_ASKED, reachable)
    topics = []
    for topic in found:
        if isinstance(topic, bytes):
            topics.append(topic)
            continue
        if request.include_topic_authorized_operations:  # the only part that differs between principals
            key = (ApiKey.METADATA, context.api_version, topic_operations(context, topic.name), reachable)
            yield None
        brokers_version = image.brokers_version
        made = topic.encoded.get(key) if topic.encoded_for == brokers_version else None
        if made is None:
            leaderless = frozenset(unopened(context.services, topic.topic_id))
            made = yield from _encode(context, topic, key[2], leaderless, reachable)
            if image.brokers_version == brokers_version and not leaderless:
                image.encoded_topic(topic, key, lambda _, made=made: made)  # type: ignore[misc]
            yield None
        topics.append(made)
    return topics


def _encode(
    context: RequestContext,
    topic: TopicImage,
    operations: int,
    leaderless: Collection[int],
    reachable: _Reachable,
) -> Steps[bytes]:
    partitions = yield from map_in_steps(
        partial(_describe_partition, context, leaderless, reachable), list(topic.partitions.values()), _RUN
    )
    described = messages.MetadataResponseMetadataResponseTopic(
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=is_internal(topic.name),
        partitions=partitions,
        topic_authorized_operations=operations,
    )
    return encode_topic(described, context.api_version)


def _topic_operations(context: RequestContext, request: messages.MetadataRequest, name: str) -> int:
    return (
        topic_operations(context, name)
        if request.include_topic_authorized_operations
        else OPERATIONS_NOT_ASKED
    )


def _describe_partition(
    context: RequestContext, leaderless: Collection[int], reachable: _Reachable, partition: PartitionImage
) -> messages.MetadataResponseMetadataResponsePartition:
    leader = NO_LEADER if partition.partition in leaderless else partition.leader
    replicas, isr, error = list(partition.replicas), list(partition.isr), ErrorCode.NONE
    if context.api_version < _FIRST_WITH_STOPPED_REPLICAS and not reachable.running.issuperset(replicas):
        replicas, isr = ([one for one in some if one in reachable.running] for some in (replicas, isr))
        error = ErrorCode.REPLICA_NOT_AVAILABLE
    if leader not in reachable.registered:
        error = ErrorCode.LEADER_NOT_AVAILABLE
        if leader in context.services.image.brokers and context.api_version >= _FIRST_WITH_LISTENER_NOT_FOUND:
            error = ErrorCode.LISTENER_NOT_FOUND
        leader = NO_LEADER
    return messages.MetadataResponseMetadataResponsePartition(
        error_code=error,
        partition_index=partition.partition,
        leader_id=leader,
        leader_epoch=partition.leader_epoch,
        replica_nodes=replicas,
        isr_nodes=isr,
        offline_replicas=context.services.replicas.offline_replicas(partition),
    )
