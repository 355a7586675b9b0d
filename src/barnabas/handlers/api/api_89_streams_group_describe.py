"""StreamsGroupDescribe (key 89), v0-1.

Returns the epochs, topology, members, and current and target tasks of streams groups (KIP-1071).

Behaviour
- GROUP_ID_NOT_FOUND (69) for a missing group or one of another type.
- TOPIC_AUTHORIZATION_FAILED (29) for a group whose topology has a topic that the client may not describe.
- UNSUPPORTED_VERSION (35) if streams groups are disabled, as for StreamsGroupHeartbeat.
Versions
- 1 the assignor's name (KIP-1357); topology descriptions (KIP-1331)
"""

from __future__ import annotations

from functools import partial
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.streams.description import describe_in_steps
from barnabas.coordinator.streams.topology import topic_names
from barnabas.handlers.api.api_88_streams_group_heartbeat import check_enabled
from barnabas.handlers.api.gathered_groups import GROUP_OPERATIONS
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps, wait_for

_Group = messages.StreamsGroupDescribeResponseDescribedGroup

_NOT_STORED, _AVAILABLE = 1, 3


def handle(context: RequestContext, request: messages.StreamsGroupDescribeRequest) -> None:
    check_enabled(context.services)
    groups = context.services.groups

    def describe(group_id: str) -> Steps[_Group]:
        if not group_id:
            return _failed(group_id, ApiError(ErrorCode.INVALID_GROUP_ID))
        found = yield from wait_for(lambda done: groups.read(group_id, partial(_read, group_id), done, done))
        if isinstance(found, ApiError):
            return _failed(group_id, found)
        steps, description = found
        group: _Group = yield from steps
        names = [] if group.topology is None else topic_names(group.topology)
        if not all(context.allows(Operation.DESCRIBE, Resource.TOPIC, name) for name in names):
            why = "The group has topics that the client is not authorized to describe."
            return _failed(group_id, ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, why))
        if request.include_authorized_operations:
            group.authorized_operations = GROUP_OPERATIONS
        if request.include_topology_description:
            group.topology_description_status = _AVAILABLE if description else _NOT_STORED
            if description:
                # The request's structures have the same fields as the response's.
                sent: Any = messages.StreamsGroupTopologyDescriptionUpdateRequest.decode(description, 0)
                group.topology_description = sent.topology_description
        return group

    def respond() -> Steps[None]:
        response = messages.StreamsGroupDescribeResponse()
        for group_id in request.group_ids:
            response.groups.append((yield from describe(group_id)))
        yield from context.respond_large(
            response, None if any(one.topology for one in response.groups) else 0
        )

    context.run(request, respond())


def _read(group_id: str, shard: GroupShard, _: int) -> tuple[Steps[_Group], bytes | None]:
    streams = shard.streams
    steps = describe_in_steps(streams.group(group_id), streams.config(group_id))
    return steps, streams.descriptions.get(group_id)


def error_response(
    request: messages.StreamsGroupDescribeRequest, error: ApiError, version: int
) -> messages.StreamsGroupDescribeResponse:
    return messages.StreamsGroupDescribeResponse(
        groups=[_failed(group_id, error) for group_id in request.group_ids]
    )


def _failed(group_id: str, error: ApiError) -> _Group:
    return _Group(group_id=group_id, error_code=error.code, error_message=error.message)
