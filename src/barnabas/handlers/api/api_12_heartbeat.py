"""Heartbeat (key 12), v0-4.

Keeps a member's session alive and signals rebalances.

Behaviour
- REBALANCE_IN_PROGRESS (27): rejoin. ILLEGAL_GENERATION (22), UNKNOWN_MEMBER_ID (25): reset and rejoin.
- Heartbeats succeed during loading, since members keep their generation and get a full session afterwards.
Versions
- 3 static members (KIP-345)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups import member_requests
from barnabas.handlers.api.group_requests import group_client
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages


def handle(context: RequestContext, request: messages.HeartbeatRequest) -> None:
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
    version = context.api_version
    context.services.groups.write(
        request.group_id,
        lambda shard, now_ms: member_requests.heartbeat(
            shard, group_client(context), request, version, now_ms
        ),
        context.respond,
        lambda error: context.respond(error_response(request, error, version)),
    )


def error_response(
    request: messages.HeartbeatRequest, error: ApiError, version: int
) -> messages.HeartbeatResponse:
    """Return a response with the error, or a successful one for COORDINATOR_LOAD_IN_PROGRESS."""
    is_loading = error.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    return messages.HeartbeatResponse(error_code=ErrorCode.NONE if is_loading else error.code)
