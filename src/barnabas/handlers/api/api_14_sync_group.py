"""SyncGroup (key 14), v0-5.

Stores the leader's assignment and returns each member's share of it.

Behaviour
- Members wait until the leader's assignment is in the log. Later requests complete immediately.
- REBALANCE_IN_PROGRESS (27): a new rebalance has started, and the member must rejoin.
Versions
- 3 static members (KIP-345); 5 protocol type and name, which must be those of the generation
"""

from __future__ import annotations

from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups import member_requests
from barnabas.handlers.api.group_requests import group_client, respond_once
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_FIRST_WITH_PROTOCOL = 5


def handle(context: RequestContext, request: messages.SyncGroupRequest) -> None:
    version = context.api_version
    if version >= _FIRST_WITH_PROTOCOL and (request.protocol_type is None or request.protocol_name is None):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
    # The reply can outlast the connection, and must not keep the request in memory.
    client, failure = (
        group_client(context),
        partial(error_response, messages.SyncGroupRequest(), version=version),
    )
    reply = respond_once(context, request.group_id, failure)
    context.services.groups.write(
        request.group_id,
        lambda shard, now_ms: member_requests.sync(shard, client, request, version, now_ms, reply),
        reply,
        lambda error: reply(failure(error)),
    )


def error_response(
    request: messages.SyncGroupRequest, error: ApiError, version: int
) -> messages.SyncGroupResponse:
    return messages.SyncGroupResponse(error_code=error.code)
