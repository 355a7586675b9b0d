"""SaslHandshake (key 17), v0-1.

Selects the mechanism of a login or a re-authentication. See authentication.py.

Versions
- 0 the mechanism's messages follow as bare frames; 1 they follow in SaslAuthenticate (KIP-152)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages


def handle(context: RequestContext, request: messages.SaslHandshakeRequest) -> None:
    if context.connection.sasl is None:
        raise ApiError(ErrorCode.ILLEGAL_SASL_STATE)
    context.connection.sasl.handshake(request.mechanism, context.api_version, context.respond)


def error_response(
    request: messages.SaslHandshakeRequest, error: ApiError, version: int
) -> messages.SaslHandshakeResponse:
    return messages.SaslHandshakeResponse(error_code=error.code)
