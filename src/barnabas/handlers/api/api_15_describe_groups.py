"""DescribeGroups (key 15), v0-6.

Returns the state and members of classic groups.

Behaviour
- A missing group is reported as Dead, with GROUP_ID_NOT_FOUND from version 6 on. A consumer group (KIP-848)
  counts as missing.
- Groups whose partition is still loading get COORDINATOR_LOAD_IN_PROGRESS; the others are described.
Versions
- 3 authorized operations (KIP-430); 4 instance ids (KIP-345); 6 errors with a message (KIP-1043)
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups.admin import dead_group, describe_classic_group
from barnabas.handlers.api.gathered_groups import GROUP_OPERATIONS
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps, gather

_FIRST_WITH_NOT_FOUND: Final = 6

_Group = messages.DescribeGroupsResponseDescribedGroup


def handle(context: RequestContext, request: messages.DescribeGroupsRequest) -> None:
    groups = context.services.groups

    def read(group_id: str, done: Callable[[_Group], None]) -> None:
        groups.read(
            group_id,
            lambda shard, _: describe_classic_group(shard, group_id),
            done,
            lambda error: done(_failed(group_id, error, context.api_version)),
        )

    def respond() -> Steps[None]:
        found = yield from gather(request.groups, read)
        for group in found.values():
            if request.include_authorized_operations and group.error_code == ErrorCode.NONE:
                group.authorized_operations = GROUP_OPERATIONS
        context.respond(messages.DescribeGroupsResponse(groups=[found[one] for one in request.groups]))

    context.run(request, respond())


def error_response(
    request: messages.DescribeGroupsRequest, error: ApiError, version: int
) -> messages.DescribeGroupsResponse:
    return messages.DescribeGroupsResponse(
        groups=[_failed(group_id, error, version) for group_id in request.groups]
    )


def _failed(group_id: str, error: ApiError, version: int) -> _Group:
    if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
        return _Group(group_id=group_id, error_code=error.code)
    return dead_group(group_id, error if version >= _FIRST_WITH_NOT_FOUND else None)
