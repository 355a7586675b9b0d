"""UnregisterBroker (key 64), v0.

Removes the registration of a decommissioned broker (KIP-500).

Behaviour
- An unknown broker is BROKER_ID_NOT_REGISTERED.
- A standalone broker refuses to unregister itself (INVALID_REQUEST). Apache Kafka would unregister it
  and let it register again.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.UnregisterBrokerRequest
) -> messages.UnregisterBrokerResponse:
    context.services.own_controller.unregister_broker(request.broker_id)
    return messages.UnregisterBrokerResponse()


def error_response(
    request: messages.UnregisterBrokerRequest, error: ApiError, version: int
) -> messages.UnregisterBrokerResponse:
    return messages.UnregisterBrokerResponse(error_code=error.code, error_message=error.message)
