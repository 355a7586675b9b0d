"""RenewDelegationToken (key 39), v1-2.

Sets a token to expire a period from now (KIP-48).

Behaviour
- Only the owner and the renewers may, and only before it expires.
- A period of 0 or less is `delegation.token.expiry.time.ms`, which also limits any other.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api.token_requests import check_renewer, failed_expiry, find_token, set_expiry
from barnabas.handlers.request import NodeContext
from barnabas.metadata.security_records import has_expired
from barnabas.protocol import messages
from barnabas.timing.steps import Steps


def handle(context: NodeContext, request: messages.RenewDelegationTokenRequest) -> None:
    context.run(request, _renew(context, request))


def _renew(context: NodeContext, request: messages.RenewDelegationTokenRequest) -> Steps[None]:
    token = yield from find_token(context, bytes(request.hmac))
    now_ms = context.services.clock.wall_ms()
    if has_expired(token, now_ms):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_EXPIRED)
    check_renewer(context, token)
    period_ms = context.services.settings.delegation_token_expiry_time_ms
    if request.renew_period_ms > 0:
        period_ms = min(period_ms, request.renew_period_ms)
    expiry_ms = set_expiry(context, token, now_ms + period_ms)
    context.respond(messages.RenewDelegationTokenResponse(expiry_timestamp_ms=expiry_ms))


def error_response(
    request: messages.RenewDelegationTokenRequest, error: ApiError, version: int
) -> messages.RenewDelegationTokenResponse:
    return messages.RenewDelegationTokenResponse(**failed_expiry(error))
