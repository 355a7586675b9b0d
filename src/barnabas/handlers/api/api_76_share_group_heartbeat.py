"""ShareGroupHeartbeat (key 76), v1.

Joins, stays in or leaves a share group, and returns the member's assignment (KIP-932).

Behaviour
- Member epoch 0 joins and -1 leaves. Null fields have not changed.
- A partition is assigned once its state is initialized, so a new group's first assignment is empty.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.api.group_requests import group_client, write
from barnabas.handlers.api.share_requests import checked_member_id, share_groups
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages


def handle(context: RequestContext, request: messages.ShareGroupHeartbeatRequest) -> None:
    initialize = share_groups(context).lifecycle.initialize
    checked_member_id(request.member_id)
    client = group_client(context)
    write(
        context,
        request.group_id,
        lambda shard, now_ms: shard.shares.heartbeat(client, request, now_ms, initialize),
        lambda error: error_response(request, error, context.api_version),
    )


def error_response(
    request: messages.ShareGroupHeartbeatRequest, error: ApiError, version: int
) -> messages.ShareGroupHeartbeatResponse:
    return messages.ShareGroupHeartbeatResponse(error_code=error.code, error_message=error.message)
