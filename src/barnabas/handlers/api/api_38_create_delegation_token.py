"""CreateDelegationToken (key 38), v1-3.

Issues a token with which a client can log in as its owner (KIP-48).

Behaviour
- The client must have logged in, and not with a token.
- A lifetime of 0 or less is `delegation.token.max.lifetime.ms`, which also limits any other.
- POLICY_VIOLATION beyond the limits on the number and size of tokens.
Versions
- 3 another owner, with CreateTokens on that user (KIP-373)
"""

from __future__ import annotations

from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import (
    TOKEN_PRINCIPAL_CHARS_MAX,
    TOKEN_RENEWERS_MAX,
    TOKENS_MAX,
    TOKENS_PER_OWNER_MAX,
)
from barnabas.base.uuids import uuid_text
from barnabas.handlers.api.token_requests import ANONYMOUS, check_login, secret_key
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.security.delegation import token_hmac
from barnabas.security.resources import Operation, Resource

_TIME_MAX: Final = 2**63 - 1
_Request = messages.CreateDelegationTokenRequest
_Response = messages.CreateDelegationTokenResponse


def refusal(context: NodeContext, request: _Request) -> _Response | None:
    """Return the response to a client that may not create this token. A forwarding broker checks it too."""
    owner = _owner(context, request)
    try:
        check_login(context)
        if owner != context.principal and not context.allows(Operation.CREATE_TOKENS, Resource.USER, owner):
            raise ApiError(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)
        if owner.startswith(":") or any(one.principal_type != "User" for one in request.renewers):
            raise ApiError(ErrorCode.INVALID_PRINCIPAL_TYPE)
    except ApiError as error:
        return _response(context.api_version, owner, context.principal, error.code, -1)
    return None


def handle(context: NodeContext, request: _Request) -> _Response:
    if (refused := refusal(context, request)) is not None:
        return refused
    services, owner = context.services, _owner(context, request)
    renewers = [f"User:{one.principal_name}" for one in request.renewers]
    try:
        key = secret_key(context)
        _check_room(context, owner, renewers)
    except ApiError as error:
        return _response(context.api_version, owner, context.principal, error.code, 0)
    settings, now_ms = services.settings, services.clock.wall_ms()
    lifetime_ms = settings.delegation_token_max_lifetime_ms
    if request.max_lifetime_ms > 0:
        lifetime_ms = min(lifetime_ms, request.max_lifetime_ms)
    max_ms = min(now_ms + lifetime_ms, _TIME_MAX)
    token = messages.DelegationTokenRecord(
        owner=owner,
        requester=context.principal,
        renewers=renewers,
        issue_timestamp=now_ms,
        max_timestamp=max_ms,
        expiration_timestamp=min(max_ms, now_ms + settings.delegation_token_expiry_time_ms),
        token_id=uuid_text(services.own_controller.random_id()),
    )
    services.own_controller.commit([VersionedRecord(token)])
    response = _response(context.api_version, owner, context.principal, ErrorCode.NONE, now_ms)
    response.expiry_timestamp_ms, response.max_timestamp_ms = token.expiration_timestamp, max_ms
    response.token_id, response.hmac = token.token_id, token_hmac(key, token.token_id)
    return response


def error_response(request: _Request, error: ApiError, version: int) -> _Response:
    return _response(version, ANONYMOUS, ANONYMOUS, error.code, -1)


def _owner(context: NodeContext, request: _Request) -> str:
    if not request.owner_principal_name:
        return context.principal
    return f"{request.owner_principal_type or ''}:{request.owner_principal_name}"


def _check_room(context: NodeContext, owner: str, renewers: list[str]) -> None:
    records = context.services.image.security

    def is_full() -> bool:
        owned = records.tokens_by_owner.get(owner, ())
        return len(records.delegation_tokens) >= TOKENS_MAX or len(owned) >= TOKENS_PER_OWNER_MAX

    if len(renewers) > TOKEN_RENEWERS_MAX or sum(map(len, (owner, *renewers))) > TOKEN_PRINCIPAL_CHARS_MAX:
        raise ApiError(ErrorCode.POLICY_VIOLATION)
    if is_full():
        context.services.own_controller.remove_expired_tokens()
        if is_full():
            raise ApiError(ErrorCode.POLICY_VIOLATION)


def _response(version: int, owner: str, requester: str, error: ErrorCode, time_ms: int) -> _Response:
    response = _Response(
        error_code=error, issue_timestamp_ms=time_ms, expiry_timestamp_ms=time_ms, max_timestamp_ms=time_ms
    )
    response.principal_type, _, response.principal_name = owner.partition(":")
    if version >= 3:
        kind, _, name = requester.partition(":")
        response.token_requester_principal_type, response.token_requester_principal_name = kind, name
    return response
