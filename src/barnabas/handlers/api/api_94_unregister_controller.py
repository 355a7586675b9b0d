"""UnregisterController (key 94), v0.

Removes the registration of a controller that has left the quorum.

Behaviour
- The active controller cannot be unregistered (INVALID_REQUEST). An unknown one is
  CONTROLLER_ID_NOT_REGISTERED.
"""

from __future__ import annotations

from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages

_FIRST_METADATA_VERSION: Final = 33


def handle(
    context: NodeContext, request: messages.UnregisterControllerRequest
) -> messages.UnregisterControllerResponse:
    services, node_id = context.services, request.controller_id
    if node_id == services.node_id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The active controller cannot be unregistered.")
    if services.image.metadata_version < _FIRST_METADATA_VERSION:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "This needs metadata.version 4.4-IV2.")
    if node_id not in services.image.controllers:
        raise ApiError(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"There is no controller {node_id}.")
    services.own_controller.commit(
        [VersionedRecord(messages.UnregisterControllerRecord(controller_id=node_id))]
    )
    return messages.UnregisterControllerResponse()


def error_response(
    request: messages.UnregisterControllerRequest, error: ApiError, version: int
) -> messages.UnregisterControllerResponse:
    return messages.UnregisterControllerResponse(error_code=error.code, error_message=error.message)
