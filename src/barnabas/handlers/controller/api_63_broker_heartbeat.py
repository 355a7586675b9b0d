"""BrokerHeartbeat (key 63), v0-2. Keeps a broker unfenced and drives its shutdown (KIP-631)."""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.BrokerHeartbeatRequest
) -> messages.BrokerHeartbeatResponse:
    return services_of(context).members.heartbeat(request)


def error_response(
    request: messages.BrokerHeartbeatRequest, error: ApiError, version: int
) -> messages.BrokerHeartbeatResponse:
    return messages.BrokerHeartbeatResponse(error_code=error.code)
