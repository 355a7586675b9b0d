"""Envelope (key 58), v0. A broker forwards a client's admin request (KIP-590)."""

from __future__ import annotations

from ipaddress import ip_address

from barnabas.base.errors import ApiError, DecodeError, ErrorCode, ProtocolError
from barnabas.handlers.controller.memory_connection import MemoryConnection
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(context: NodeContext, request: messages.EnvelopeRequest) -> None:
    """Serve the inner request with its ordinary handler and wrap the response."""

    def respond(frame: bytes | None) -> None:
        code = ErrorCode.INVALID_REQUEST if frame is None else ErrorCode.NONE
        context.respond(messages.EnvelopeResponse(response_data=frame, error_code=code))

    inner = MemoryConnection(context.connection.id, respond)
    principal = _principal(bytes(request.request_principal or b""))
    inner.principal = f"{principal.type}:{principal.name}"
    inner.is_token_authenticated = principal.token_authenticated
    try:
        inner.peer_host = str(ip_address(bytes(request.client_host_address)))
        inner.deliver(services_of(context).forwarded, bytes(request.request_data))
    except (ProtocolError, ValueError) as error:
        raise ApiError(ErrorCode.INVALID_REQUEST) from error


def _principal(serialized: bytes) -> messages.DefaultPrincipalData:
    if serialized[:2] != bytes(2):  # the version
        raise ApiError(ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE)
    try:
        return messages.DefaultPrincipalData.decode(serialized[2:], 0)
    except DecodeError as error:
        raise ApiError(ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE) from error


def error_response(
    request: messages.EnvelopeRequest, error: ApiError, version: int
) -> messages.EnvelopeResponse:
    return messages.EnvelopeResponse(error_code=error.code)
