"""SaslAuthenticate (key 36), v0-2.

Carries one message of a SASL mechanism. See authentication.py.

Versions
- 1 the session's lifetime (KIP-368)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages


def handle(context: RequestContext, request: messages.SaslAuthenticateRequest) -> None:
    session = context.connection.sasl
    if session is None or session.is_authenticated:
        raise ApiError(ErrorCode.ILLEGAL_SASL_STATE, "This connection is not in a SASL exchange.")
    session.authenticate(bytes(request.auth_bytes), context.respond)


def error_response(
    request: messages.SaslAuthenticateRequest, error: ApiError, version: int
) -> messages.SaslAuthenticateResponse:
    return messages.SaslAuthenticateResponse(error_code=error.code, error_message=error.message)
