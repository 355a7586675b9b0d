"""Lists, describes and deletes groups of every type, and manages their committed offsets.

Requests about a group go to its coordinator, which is looked up each time.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError, UnsupportedByBrokerError
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

CONSUMER_PROTOCOL = "consumer"
EMPTY, DEAD = "Empty", "Dead"

_FIRST_BATCHED_FIND = 4
_FIRST_BATCHED_FETCH = 8
_FIRST_WITH_STATES = 4
_FIRST_WITH_TYPES = 5
_NO_GENERATION = -1
_NO_OFFSET = -1
_ASSIGNMENT_VERSIONS = messages.ConsumerProtocolAssignment.valid_versions

TopicPartition = tuple[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedGroup:
    group_id: str
    kind: str
    protocol_type: str
    state: str
    coordinator: int


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupMember:
    """A group member. `partitions` is None if its assignment does not use the consumer protocol.

    Attributes:
        epoch: the member epoch (KIP-848); None for classic members.
        target: the target assignment; None for classic and share members.
        process_id, endpoint, active_tasks, standby_tasks: of a streams member; a task is named like `0_1`.
        topics: those that it subscribes to by name; empty if they are unknown.
    """

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    epoch: int | None
    partitions: tuple[TopicPartition, ...] | None
    target: tuple[TopicPartition, ...] | None
    process_id: str | None = None
    endpoint: str | None = None
    active_tasks: tuple[str, ...] = ()
    standby_tasks: tuple[str, ...] = ()
    topics: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupInfo:
    """A group with its members.

    Attributes:
        kind: `classic`, `consumer`, `share` or `streams`.
        assignor: for a classic group, the protocol that its members chose.
        epoch: None for a classic group.
        input_topics: the source and repartition topics of a streams group.
        missing_topics: those of its input and changelog topics that do not exist.
    """

    group_id: str
    kind: str
    state: str
    protocol_type: str
    assignor: str
    epoch: int | None
    coordinator: int
    members: tuple[GroupMember, ...]
    input_topics: tuple[str, ...] = ()
    missing_topics: tuple[str, ...] = ()

    @property
    def is_active(self) -> bool:
        """Whether the group has members, in which case an admin tool cannot commit its offsets."""
        return self.state not in (EMPTY, DEAD)


def list_groups(cluster: Cluster, states: Iterable[str] = (), kinds: Iterable[str] = ()) -> list[ListedGroup]:
    """Return the groups of all brokers, sorted by id.

    Args:
        states, kinds: case-insensitive filters; empty for all.
    """
    wanted_states = {state.lower() for state in states}
    wanted_kinds = {kind.lower() for kind in kinds}
    found: dict[str, ListedGroup] = {}

    def send_request(broker: int) -> None:
        version = cluster.connection(broker).version_of(ApiKey.LIST_GROUPS)
        request = messages.ListGroupsRequest()
        if version >= _FIRST_WITH_STATES:
            request.states_filter = sorted(wanted_states)
        if version >= _FIRST_WITH_TYPES:
            request.types_filter = sorted(wanted_kinds)
        response = cluster.request_broker(broker, ApiKey.LIST_GROUPS, request)
        if response.error_code:
            raise BrokerError(response.error_code, f"groups of broker {broker}")
        for group in response.groups:
            listed = ListedGroup(
                group_id=group.group_id,
                kind=group.group_type.lower(),
                protocol_type=group.protocol_type,
                state=group.group_state,
                coordinator=broker,
            )
            # Older brokers do not support the filters and return every group.
            if (not wanted_states or listed.state.lower() in wanted_states) and (
                not wanted_kinds or listed.kind in wanted_kinds
            ):
                found[listed.group_id] = listed

    for broker in cluster.broker_ids():
        cluster.retry.run(lambda broker=broker: send_request(broker), lambda: None)  # type: ignore[misc]
    return [found[group_id] for group_id in sorted(found)]


def describe_group(cluster: Cluster, group_id: str) -> GroupInfo:
    """Return a group with its members.

    Raises:
        BrokerError: GROUP_ID_NOT_FOUND ...
    """
    for describe in (
        partial(_describe_assigned, cluster, group_id, "consumer"),
        partial(_describe_assigned, cluster, group_id, "share"),
        partial(_describe_streams, cluster, group_id),
    ):
        try:
            return ask_coordinator(cluster, group_id, describe)
        except UnsupportedByBrokerError:
            pass
        except BrokerError as error:
            if error.code not in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION):
                raise
    return ask_coordinator(cluster, group_id, lambda broker: _describe_classic(cluster, broker, group_id))


def committed_offsets(cluster: Cluster, group_id: str) -> dict[TopicPartition, int]:
    return {key: offset for key, (offset, _) in committed_with_metadata(cluster, group_id).items()}


def committed_with_metadata(cluster: Cluster, group_id: str) -> dict[TopicPartition, tuple[int, str]]:
    def send_request(broker: int) -> dict[TopicPartition, tuple[int, str]]:
        version = cluster.connection(broker).version_of(ApiKey.OFFSET_FETCH)
        request = messages.OffsetFetchRequest()
        if version >= _FIRST_BATCHED_FETCH:
            request.groups = [
                messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=group_id, topics=None)
            ]
        else:
            request.group_id, request.topics = group_id, None
        response = cluster.request_broker(broker, ApiKey.OFFSET_FETCH, request)
        group_response = response.groups[0] if version >= _FIRST_BATCHED_FETCH else response
        _check(group_response.error_code, group_id)
        return _offsets_of(cluster, group_id, group_response)

    return ask_coordinator(cluster, group_id, send_request)


def commit_offsets(
    cluster: Cluster,
    group_id: str,
    offsets: Mapping[TopicPartition, int],
    *,
    member_id: str = "",
    generation: int = _NO_GENERATION,
    metadata: str = "",
) -> None:
    """Commit offsets, as a member or, by default, from outside a group that has no members.

    Raises:
        BrokerError: UNKNOWN_MEMBER_ID when the group has members, UNKNOWN_TOPIC_OR_PARTITION ...
    """

    def send_request(broker: int) -> None:
        topics = []
        for name, numbers in _by_topic(offsets).items():
            topic = messages.OffsetCommitRequestOffsetCommitRequestTopic(
                name=name,
                topic_id=cluster.topic(name).topic_id,
                partitions=[
                    messages.OffsetCommitRequestOffsetCommitRequestPartition(
                        partition_index=number,
                        committed_offset=offsets[name, number],
                        committed_metadata=metadata,
                    )
                    for number in numbers
                ],
            )
            topics.append(topic)
        request = messages.OffsetCommitRequest(
            group_id=group_id, generation_id_or_member_epoch=generation, member_id=member_id, topics=topics
        )
        response = cluster.request_broker(broker, ApiKey.OFFSET_COMMIT, request)
        for topic_response in response.topics:
            for partition in topic_response.partitions:
                _check(partition.error_code, group_id)

    ask_coordinator(cluster, group_id, send_request)


def delete_group(cluster: Cluster, group_id: str) -> None:
    """Delete an empty group and its committed offsets.

    Raises:
        BrokerError: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND ...
    """

    def send_request(broker: int) -> None:
        request = messages.DeleteGroupsRequest(groups_names=[group_id])
        for result in cluster.request_broker(broker, ApiKey.DELETE_GROUPS, request).results:
            _check(result.error_code, group_id)

    ask_coordinator(cluster, group_id, send_request)


def delete_offsets(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, int]:
    """Delete committed offsets; return each partition's error code.

    Raises:
        BrokerError: GROUP_ID_NOT_FOUND ...
    """
    wanted = _by_topic(dict.fromkeys(partitions, 0))

    def send_request(broker: int) -> dict[TopicPartition, int]:
        request = messages.OffsetDeleteRequest(
            group_id=group_id,
            topics=[
                messages.OffsetDeleteRequestOffsetDeleteRequestTopic(
                    name=name,
                    partitions=[
                        messages.OffsetDeleteRequestOffsetDeleteRequestPartition(partition_index=number)
                        for number in numbers
                    ],
                )
                for name, numbers in wanted.items()
            ],
        )
        response = cluster.request_broker(broker, ApiKey.OFFSET_DELETE, request)
        _check(response.error_code, group_id)
        return {
            (topic.name, partition.partition_index): partition.error_code
            for topic in response.topics
            for partition in topic.partitions
        }

    return ask_coordinator(cluster, group_id, send_request)


# Requests and responses


def ask_coordinator[Result](cluster: Cluster, group_id: str, ask: Callable[[int], Result]) -> Result:
    """Call `ask` with the id of the group's coordinator, which is looked up again on each retry."""
    return cluster.retry.run(lambda: ask(_coordinator_of(cluster, group_id)), lambda: None)


def _coordinator_of(cluster: Cluster, group_id: str) -> int:
    broker = cluster.broker_ids()[0]
    if cluster.connection(broker).version_of(ApiKey.FIND_COORDINATOR) >= _FIRST_BATCHED_FIND:
        request = messages.FindCoordinatorRequest(coordinator_keys=[group_id])
    else:
        request = messages.FindCoordinatorRequest(key=group_id)
    response = cluster.request_broker(broker, ApiKey.FIND_COORDINATOR, request)
    found = response.coordinators[0] if response.coordinators else response
    _check(found.error_code, group_id, found.error_message)
    return int(found.node_id)


def _check(error_code: int, group_id: str, message: str | None = None) -> None:
    if error_code:
        raise BrokerError(error_code, f"group {group_id}", message)


def _describe_assigned(cluster: Cluster, group_id: str, kind: str, broker: int) -> GroupInfo:
    is_share = kind == "share"
    key = ApiKey.SHARE_GROUP_DESCRIBE if is_share else ApiKey.CONSUMER_GROUP_DESCRIBE
    request = messages.ShareGroupDescribeRequest if is_share else messages.ConsumerGroupDescribeRequest
    found = cluster.request_broker(broker, key, request(group_ids=[group_id])).groups[0]
    _check(found.error_code, group_id, found.error_message)
    return assigned_info(found, kind, broker)


def assigned_info(found: Any, kind: str, broker: int) -> GroupInfo:
    is_share = kind == "share"
    return GroupInfo(
        group_id=found.group_id,
        kind=kind,
        state=found.group_state,
        protocol_type=kind,
        assignor=found.assignor_name,
        epoch=found.group_epoch,
        coordinator=broker,
        members=tuple(
            GroupMember(
                member_id=member.member_id,
                instance_id=None if is_share else member.instance_id,
                client_id=member.client_id,
                host=member.client_host,
                epoch=member.member_epoch,
                partitions=_partitions(member.assignment.topic_partitions),
                target=None if is_share else _partitions(member.target_assignment.topic_partitions),
                topics=tuple(sorted(member.subscribed_topic_names)),
            )
            for member in found.members
        ),
    )


def _describe_streams(cluster: Cluster, group_id: str, broker: int) -> GroupInfo:
    request = messages.StreamsGroupDescribeRequest(group_ids=[group_id])
    found = cluster.request_broker(broker, ApiKey.STREAMS_GROUP_DESCRIBE, request).groups[0]
    _check(found.error_code, group_id, found.error_message)
    return streams_info(found, broker, {topic.name: len(topic.partitions) for topic in cluster.topics()})


def streams_info(found: Any, broker: int, sizes: Mapping[str, int]) -> GroupInfo:
    parts = (found.topology and found.topology.subtopologies) or ()
    inputs = {
        part.subtopology_id: [*part.source_topics, *(one.name for one in part.repartition_source_topics)]
        for part in parts
    }
    input_topics = {name for names in inputs.values() for name in names}
    changelogs = {one.name for part in parts for one in part.state_changelog_topics}

    def partitions(tasks: Iterable[Any]) -> tuple[TopicPartition, ...]:
        every = (
            (name, n) for one in tasks for name in inputs.get(one.subtopology_id, ()) for n in one.partitions
        )
        return tuple(sorted((name, n) for name, n in every if n < sizes.get(name, 0)))

    def names(tasks: Iterable[Any]) -> tuple[str, ...]:
        return tuple(f"{one.subtopology_id}_{number}" for one in tasks for number in one.partitions)

    return GroupInfo(
        group_id=found.group_id,
        kind="streams",
        state=found.group_state,
        protocol_type="streams",
        assignor=found.assignor_name or "",
        epoch=found.group_epoch,
        coordinator=broker,
        members=tuple(
            GroupMember(
                member_id=member.member_id,
                instance_id=member.instance_id,
                client_id=member.client_id,
                host=member.client_host,
                epoch=member.member_epoch,
                partitions=partitions(member.assignment.active_tasks),
                target=partitions(member.target_assignment.active_tasks),
                process_id=member.process_id,
                endpoint=member.user_endpoint and f"{member.user_endpoint.host}:{member.user_endpoint.port}",
                active_tasks=names(member.assignment.active_tasks),
                standby_tasks=names((*member.assignment.standby_tasks, *member.assignment.warmup_tasks)),
            )
            for member in found.members
        ),
        input_topics=tuple(sorted(input_topics)),
        missing_topics=tuple(sorted((input_topics | changelogs) - sizes.keys())),
    )


def _describe_classic(cluster: Cluster, broker: int, group_id: str) -> GroupInfo:
    request = messages.DescribeGroupsRequest(groups=[group_id])
    found = cluster.request_broker(broker, ApiKey.DESCRIBE_GROUPS, request).groups[0]
    _check(found.error_code, group_id, found.error_message)
    if found.group_state == DEAD:
        _check(ErrorCode.GROUP_ID_NOT_FOUND, group_id)
    return classic_info(found, broker)


def classic_info(found: Any, broker: int) -> GroupInfo:
    return GroupInfo(
        group_id=found.group_id,
        kind="classic",
        state=found.group_state,
        protocol_type=found.protocol_type,
        assignor=found.protocol_data,
        epoch=None,
        coordinator=broker,
        members=tuple(
            GroupMember(
                member_id=member.member_id,
                instance_id=member.group_instance_id,
                client_id=member.client_id,
                host=member.client_host,
                epoch=None,
                partitions=decode_assignment(found.protocol_type, member.member_assignment),
                target=None,
                topics=_subscribed_topics(found.protocol_type, member.member_metadata),
            )
            for member in found.members
        ),
    )


def decode_assignment(protocol_type: str, data: bytes) -> tuple[TopicPartition, ...] | None:
    """Return the partitions in a classic member's assignment; None if it is not a consumer assignment."""
    if not data:
        return ()
    if protocol_type != CONSUMER_PROTOCOL or len(data) < 2:
        return None
    version = min(int.from_bytes(data[:2], "big"), _ASSIGNMENT_VERSIONS[-1])
    try:
        assignment = messages.ConsumerProtocolAssignment.decode(data, version, 2)
    except DecodeError:
        return None
    return tuple(
        sorted((topic.topic, n) for topic in assignment.assigned_partitions for n in topic.partitions)
    )


def _subscribed_topics(protocol_type: str, data: bytes) -> tuple[str, ...]:
    if protocol_type != CONSUMER_PROTOCOL or len(data) < 2:
        return ()
    try:
        # Every version begins as version 0 does.
        return tuple(sorted(messages.ConsumerProtocolSubscription.decode_from(data, 0, 2)[0].topics))
    except DecodeError:
        return ()


def _partitions(topics: Iterable[Any]) -> tuple[TopicPartition, ...]:
    return tuple(sorted((topic.topic_name, number) for topic in topics for number in topic.partitions))


def _offsets_of(
    cluster: Cluster, group_id: str, group_response: Any
) -> dict[TopicPartition, tuple[int, str]]:
    """Return an OffsetFetch response's offsets, resolving the topic ids of version 10 and later."""
    names: dict[bytes, str] = {}
    if any(not getattr(topic, "name", "") for topic in group_response.topics):
        names = {bytes(topic.topic_id): topic.name for topic in cluster.topics()}
    offsets = {}
    for topic in group_response.topics:
        name = topic.name or names.get(bytes(topic.topic_id))
        if name is None:
            raise ClientError(f"group {group_id}: unknown topic id")
        for partition in topic.partitions:
            _check(partition.error_code, group_id)
            if partition.committed_offset != _NO_OFFSET:
                offsets[name, partition.partition_index] = (
                    partition.committed_offset,
                    partition.metadata or "",
                )
    return dict(sorted(offsets.items()))


def _by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    found: dict[str, list[int]] = {}
    for name, number in sorted(partitions):
        found.setdefault(name, []).append(number)
    return found
