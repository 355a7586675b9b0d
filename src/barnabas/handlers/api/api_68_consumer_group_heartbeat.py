"""ConsumerGroupHeartbeat (key 68), v0-1.

Joins, stays in or leaves a consumer group, and returns the member's assignment (KIP-848).

Behaviour
- Member epoch 0 joins, -1 leaves, -2 leaves temporarily (static members). Otherwise it is the epoch from the
  last response.
- Null fields are unchanged. The response has the assignment if it changed or the request had all fields.
- UNSUPPORTED_VERSION (35) if consumer groups are disabled: the feature group.version is 0, or
  group.coordinator.rebalance.protocols omits `consumer`.
Versions
- 1 client-generated member ids (KIP-1082), regular expressions
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api.group_requests import group_client, write
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages

_GROUP_VERSION = "group.version"


def handle(context: RequestContext, request: messages.ConsumerGroupHeartbeatRequest) -> None:
    check_enabled(context.services)
    version = context.api_version
    client = group_client(context)
    write(
        context,
        request.group_id,
        lambda shard, now_ms: shard.consumers.heartbeat(client, request, version, now_ms),
        lambda error: error_response(request, error, version),
    )


def check_enabled(services: BrokerServices) -> None:
    """Raise UNSUPPORTED_VERSION unless the settings and group.version enable KIP-848 consumer groups."""
    if not services.settings.consumer_groups_enable or not services.feature_level(_GROUP_VERSION):
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)


def error_response(
    request: messages.ConsumerGroupHeartbeatRequest, error: ApiError, version: int
) -> messages.ConsumerGroupHeartbeatResponse:
    return messages.ConsumerGroupHeartbeatResponse(error_code=error.code, error_message=error.message)
