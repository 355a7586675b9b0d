"""Authorization of group requests that also name topics or return them."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.authorization.checks import Need, cluster, group, topic, transactional_id
from barnabas.handlers.guards import Amend, Guard, each
from barnabas.handlers.request import NodeContext
from barnabas.handlers.topics import OPERATIONS_NOT_ASKED
from barnabas.protocol import messages as m
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps

_FIRST_WITH_KEYS: Final = 4
_FIRST_WITH_GROUPS: Final = 8
_DESCRIBE_TOPIC: Final = topic(Operation.DESCRIBE)
_DESCRIBE_GROUP: Final = group(Operation.DESCRIBE)
_COORDINATORS: Final = {0: _DESCRIBE_GROUP, 1: transactional_id(Operation.DESCRIBE)}


def coordinator(context: NodeContext, request: m.FindCoordinatorRequest) -> Amend | None:
    """Authorize FindCoordinator: Describe on a group or transactional id; ClusterAction for other keys."""
    need = _COORDINATORS.get(request.key_type, cluster(Operation.CLUSTER_ACTION))
    if need is _DESCRIBE_GROUP and len(request.coordinator_keys) <= 1:
        group_id = next(iter(request.coordinator_keys), request.key)
        if not context.allows(Operation.DESCRIBE, Resource.GROUP, group_id, quiet=True):
            context.services.refusals.note_lookup(context, group_id)
            context.services.refusals.note(context, ErrorCode.GROUP_AUTHORIZATION_FAILED, group_id=group_id)
    if context.api_version >= _FIRST_WITH_KEYS:
        return each("coordinator_keys", "coordinators", need.verdict)(context, request)
    need(context, request.key)
    return None


def subscription(context: NodeContext, request: Any) -> None:
    """Raise ApiError unless a member may describe every topic that it subscribes to by name."""
    for name in request.subscribed_topic_names or ():
        _DESCRIBE_TOPIC(context, name)


def operations(context: NodeContext, _: Any) -> Amend:
    """Return a response filter that limits each group's authorized operations to those the ACLs allow."""

    def amend(response: Any) -> None:
        for one in response.groups:
            if one.authorized_operations != OPERATIONS_NOT_ASKED:
                one.authorized_operations = context.authorized_operations(
                    one.authorized_operations, Resource.GROUP, one.group_id
                )

    return amend


def assigned_topics(context: NodeContext, _: Any) -> Amend:
    """Return a response filter that fails groups with assigned topics that the client may not describe."""

    def amend(response: Any) -> Steps[None]:
        for position, one in enumerate(response.groups):
            for member in one.members:
                yield None
                assignments = member.assignment, getattr(member, "target_assignment", member.assignment)
                names = {entry.topic_name for found in assignments for entry in found.topic_partitions}
                if any(_DESCRIBE_TOPIC.verdict(context, name) for name in names):
                    response.groups[position] = type(one)(
                        group_id=one.group_id,
                        error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                        error_message="The group has topics that the client is not authorized to describe.",
                    )
                    break

    return amend


def _offsets(need: Need, failed: Callable[[Any, ApiError], Any]) -> Guard:
    """Return the topic ACL check for a group's offsets: denied topics fail if requested, else are omitted."""

    def guard(context: NodeContext, entry: Any) -> Amend:
        add_rejected = each("topics", "topics", need.verdict, failed)(context, entry)

        def amend(result: Any) -> Steps[None]:
            yield from need.hide(context, result, "topics")
            if add_rejected is not None:
                add_rejected(result)

        return amend

    return guard


def _per_group(inner: Guard) -> Guard:
    def guard(context: NodeContext, request: Any) -> Amend:
        add_rejected = each("groups", "groups", _DESCRIBE_GROUP.verdict)(context, request)
        amends: dict[str, list[Any]] = defaultdict(list)
        for entry in request.groups:
            amends[entry.group_id].append(inner(context, entry))

        def amend(response: Any) -> Steps[None]:
            for result in response.groups:
                yield from amends[result.group_id].pop(0)(result)
            if add_rejected is not None:
                add_rejected(response)

        return amend

    return guard


def fetched_offsets(context: NodeContext, request: m.OffsetFetchRequest) -> Amend | None:
    """Check Describe on an OffsetFetch's groups and topics; return the filter for its response."""
    if context.api_version >= _FIRST_WITH_GROUPS:
        return _per_group(_offsets(_DESCRIBE_TOPIC, _no_offsets))(context, request)
    _DESCRIBE_GROUP(context, request)
    return _offsets(_DESCRIBE_TOPIC, _no_offsets_before_groups)(context, request)


def _no_offsets(entry: Any, error: ApiError) -> Any:
    partition = m.OffsetFetchResponseOffsetFetchResponsePartitions
    partitions = _failed(partition, entry.partition_indexes, error, committed_offset=-1)
    return m.OffsetFetchResponseOffsetFetchResponseTopics(
        name=entry.name, topic_id=entry.topic_id, partitions=partitions
    )


def _no_offsets_before_groups(entry: Any, error: ApiError) -> Any:
    partition = m.OffsetFetchResponseOffsetFetchResponsePartition
    partitions = _failed(partition, entry.partition_indexes, error, committed_offset=-1)
    return m.OffsetFetchResponseOffsetFetchResponseTopic(name=entry.name, partitions=partitions)


def _not_deleted(entry: Any, error: ApiError) -> Any:
    partitions = _failed(m.OffsetDeleteResponseOffsetDeleteResponsePartition, entry.partitions, error)
    return m.OffsetDeleteResponseOffsetDeleteResponseTopic(name=entry.name, partitions=partitions)


def _no_share_offsets(entry: Any, error: ApiError) -> Any:
    partition = m.DescribeShareGroupOffsetsResponseDescribeShareGroupOffsetsResponsePartition
    partitions = _failed(partition, entry.partitions, error, start_offset=-1, error_message=error.message)
    return m.DescribeShareGroupOffsetsResponseDescribeShareGroupOffsetsResponseTopic(
        topic_name=entry.topic_name, partitions=partitions
    )


def _share_not_altered(entry: Any, error: ApiError) -> Any:
    partition = m.AlterShareGroupOffsetsResponseAlterShareGroupOffsetsResponsePartition
    partitions = _failed(partition, entry.partitions, error, error_message=error.message)
    return m.AlterShareGroupOffsetsResponseAlterShareGroupOffsetsResponseTopic(
        topic_name=entry.topic_name, partitions=partitions
    )


def _share_not_deleted(entry: Any, error: ApiError) -> Any:
    return m.DeleteShareGroupOffsetsResponseDeleteShareGroupOffsetsResponseTopic(
        topic_name=entry.topic_name, error_code=error.code, error_message=error.message
    )


def _failed(
    result: Callable[..., Any], partitions: list[Any], error: ApiError, **fields: object
) -> list[Any]:
    indexes = (one if isinstance(one, int) else one.partition_index for one in partitions)
    return [result(partition_index=index, error_code=error.code, **fields) for index in indexes]


_READ_SHARED: Final = topic(Operation.READ, "topic_name").verdict

deleted_offsets = each("topics", "topics", topic(Operation.READ).verdict, _not_deleted)
described_share_offsets = _per_group(_offsets(topic(Operation.DESCRIBE, "topic_name"), _no_share_offsets))
altered_share_offsets = each("topics", "responses", _READ_SHARED, _share_not_altered)
deleted_share_offsets = each("topics", "responses", _READ_SHARED, _share_not_deleted)
