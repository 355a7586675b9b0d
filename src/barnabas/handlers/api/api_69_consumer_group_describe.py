"""ConsumerGroupDescribe (key 69), v0-1.

Returns the epochs, members, and current and target assignments of consumer groups (KIP-848).

Behaviour
- GROUP_ID_NOT_FOUND (69) for a missing group or one of another type. DescribeGroups covers classic groups.
- UNSUPPORTED_VERSION (35) if consumer groups are disabled, as for ConsumerGroupHeartbeat.
Versions
- 1 whether a member uses the classic protocol (KIP-1099)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api.api_68_consumer_group_heartbeat import check_enabled
from barnabas.handlers.api.gathered_groups import GROUP_OPERATIONS
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps, wait_for

_Group = messages.ConsumerGroupDescribeResponseDescribedGroup


def handle(context: RequestContext, request: messages.ConsumerGroupDescribeRequest) -> None:
    check_enabled(context.services)
    groups = context.services.groups

    def describe(group_id: str) -> Steps[_Group]:
        if not group_id:
            return _failed(group_id, ApiError(ErrorCode.INVALID_GROUP_ID))
        found: Steps[_Group] | ApiError = yield from wait_for(
            lambda done: groups.read(
                group_id, lambda shard, _: shard.consumers.describe_in_steps(group_id), done, done
            )
        )
        if isinstance(found, ApiError):
            return _failed(group_id, found)
        group = yield from found
        if request.include_authorized_operations:
            group.authorized_operations = GROUP_OPERATIONS
        return group

    def respond() -> Steps[None]:
        response = messages.ConsumerGroupDescribeResponse()
        for group_id in request.group_ids:
            response.groups.append((yield from describe(group_id)))
        entries = sum(
            len(member.subscribed_topic_names) + len(member.assignment.topic_partitions)
            for group in response.groups
            for member in group.members
        )
        yield from context.respond_large(response, entries)

    context.run(request, respond())


def error_response(
    request: messages.ConsumerGroupDescribeRequest, error: ApiError, version: int
) -> messages.ConsumerGroupDescribeResponse:
    return messages.ConsumerGroupDescribeResponse(
        groups=[_failed(group_id, error) for group_id in request.group_ids]
    )


def _failed(group_id: str, error: ApiError) -> _Group:
    return _Group(group_id=group_id, error_code=error.code, error_message=error.message)
