"""ExpireDelegationToken (key 40), v1-2.

Sets a token to expire a period from now, or removes it if the period is negative (KIP-48).

Behaviour
- Only the owner and the renewers may. An expired token can only be removed.
- As in Kafka, the period is limited only by the token's lifetime, so it can also extend the token.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api.token_requests import check_renewer, failed_expiry, find_token, set_expiry
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.security_records import has_expired
from barnabas.protocol import messages
from barnabas.timing.steps import Steps


def handle(context: NodeContext, request: messages.ExpireDelegationTokenRequest) -> None:
    context.run(request, _expire(context, request))


def _expire(context: NodeContext, request: messages.ExpireDelegationTokenRequest) -> Steps[None]:
    token = yield from find_token(context, bytes(request.hmac))
    check_renewer(context, token)
    expiry_ms = now_ms = context.services.clock.wall_ms()
    if request.expiry_time_period_ms < 0:
        removal = messages.RemoveDelegationTokenRecord(token_id=token.token_id)
        context.services.own_controller.commit([VersionedRecord(removal)])
    elif has_expired(token, now_ms):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_EXPIRED)
    else:
        expiry_ms = set_expiry(context, token, now_ms + request.expiry_time_period_ms)
    context.respond(messages.ExpireDelegationTokenResponse(expiry_timestamp_ms=expiry_ms))


def error_response(
    request: messages.ExpireDelegationTokenRequest, error: ApiError, version: int
) -> messages.ExpireDelegationTokenResponse:
    return messages.ExpireDelegationTokenResponse(**failed_expiry(error))
