"""JoinGroup (key 11), v0-9.

Adds a member to a group and waits for the group's next generation.

Behaviour
- The response is sent when all members have joined or the rebalance times out. Only the leader gets the
  member list.
- From v4, a new dynamic member gets MEMBER_ID_REQUIRED (79) with an id, and rejoins with that id.
- Classic members of a consumer group (KIP-848) also use this API during an upgrade or downgrade.
Versions
- 1 rebalance timeout (earlier, the session timeout); 4 member id required (KIP-394); 5 static members
  (KIP-345); 7 protocol type, nullable protocol name; 8 reason (KIP-800); 9 skip assignment (KIP-814)
"""

from __future__ import annotations

from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups import member_requests
from barnabas.handlers.api.group_requests import group_client, respond_once
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_FIRST_WITHOUT_EMPTY_NAMES = 7


def handle(context: RequestContext, request: messages.JoinGroupRequest) -> messages.JoinGroupResponse | None:
    version = context.api_version
    if not request.group_id:
        refused = messages.JoinGroupResponse(
            error_code=ErrorCode.INVALID_GROUP_ID, member_id=request.member_id
        )
        return _for_version(refused, version)
    # The reply can outlast the connection, and must not keep the request in memory.
    client, failure = (
        group_client(context),
        partial(error_response, messages.JoinGroupRequest(), version=version),
    )
    reply = respond_once(context, request.group_id, failure)

    def respond(response: messages.JoinGroupResponse) -> None:
        reply(_for_version(response, version))

    context.services.groups.write(
        request.group_id,
        lambda shard, now_ms: member_requests.join(shard, client, request, version, now_ms, respond),
        respond,
        lambda error: reply(failure(error)),
    )
    return None


def error_response(
    request: messages.JoinGroupRequest, error: ApiError, version: int
) -> messages.JoinGroupResponse:
    return _for_version(messages.JoinGroupResponse(error_code=error.code), version)


def _for_version(response: messages.JoinGroupResponse, version: int) -> messages.JoinGroupResponse:
    response.protocol_name = response.protocol_name or ("" if version < _FIRST_WITHOUT_EMPTY_NAMES else None)
    return response
