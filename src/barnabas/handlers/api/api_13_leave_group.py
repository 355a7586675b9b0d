"""LeaveGroup (key 13), v0-5.

Removes members from a group and triggers a rebalance.

Behaviour
- Each member has its own result. One with an empty id is found by its group instance id, which is how tools
  remove static members.
- If the group does not exist, every member gets UNKNOWN_MEMBER_ID (25).
Versions
- 3 several members at once, static ones too (KIP-345); 5 reasons (KIP-800)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups import member_requests
from barnabas.handlers.api.group_requests import group_client
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_FIRST_WITH_BATCH = 3


def handle(context: RequestContext, request: messages.LeaveGroupRequest) -> None:
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
    version = context.api_version
    if version < _FIRST_WITH_BATCH:
        request.members = [messages.LeaveGroupRequestMemberIdentity(member_id=request.member_id)]
    client = group_client(context)
    context.services.groups.write(
        request.group_id,
        lambda shard, now_ms: member_requests.leave(shard, client, request, version, now_ms),
        lambda response: context.respond(_for_version(response, version)),
        lambda error: context.respond(error_response(request, error, version)),
    )


def error_response(
    request: messages.LeaveGroupRequest, error: ApiError, version: int
) -> messages.LeaveGroupResponse:
    """Return a top-level error. From v3 on, UNKNOWN_MEMBER_ID is reported per member instead."""
    if error.code is ErrorCode.UNKNOWN_MEMBER_ID and version >= _FIRST_WITH_BATCH:
        return messages.LeaveGroupResponse(
            members=[
                messages.LeaveGroupResponseMemberResponse(
                    member_id=member.member_id,
                    group_instance_id=member.group_instance_id,
                    error_code=error.code,
                )
                for member in request.members
            ]
        )
    return messages.LeaveGroupResponse(error_code=error.code)


def _for_version(response: messages.LeaveGroupResponse, version: int) -> messages.LeaveGroupResponse:
    """Before v3, report the single member's error as the top-level error."""
    if version >= _FIRST_WITH_BATCH or response.error_code or not response.members:
        return response
    return messages.LeaveGroupResponse(error_code=response.members[0].error_code)
