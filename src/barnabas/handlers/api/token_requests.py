"""Shared code of the delegation token handlers (KIP-48)."""

from __future__ import annotations

from copy import copy
from hmac import compare_digest
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.security.delegation import token_hmac
from barnabas.timing.steps import Steps, map_in_steps

ANONYMOUS: Final = "User:ANONYMOUS"
_FIRST_METADATA_VERSION: Final = 14


def check_login(context: NodeContext) -> None:
    """Raise DELEGATION_TOKEN_REQUEST_NOT_ALLOWED unless the client has proven who it is, without a token."""
    connection = context.connection
    if connection.is_token_authenticated or (connection.principal == ANONYMOUS and connection.sasl is None):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)


def secret_key(context: NodeContext) -> str:
    """Return `delegation.token.secret.key`, or raise ApiError if tokens cannot be used."""
    key = context.services.settings.delegation_token_secret_key
    if not key:
        raise ApiError(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
    if context.services.image.metadata_version < _FIRST_METADATA_VERSION:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
    return key


def find_token(context: NodeContext, mac: bytes) -> Steps[Any]:
    """Return the DelegationTokenRecord whose secret is `mac`, or raise ApiError."""
    check_login(context)
    key, tokens = secret_key(context), context.services.image.security.delegation_tokens
    ids = list(tokens)
    matches = yield from map_in_steps(lambda one: compare_digest(token_hmac(key, one), mac), ids)
    token = tokens.get(ids[matches.index(True)]) if True in matches else None
    if token is None:
        raise ApiError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
    return token


def check_renewer(context: NodeContext, token: Any) -> None:
    """Raise DELEGATION_TOKEN_OWNER_MISMATCH unless the client is the token's owner or one of its renewers."""
    if context.principal not in (token.owner, *token.renewers):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH)


def set_expiry(context: NodeContext, token: Any, wanted_ms: int) -> int:
    """Commit a new expiry time, no later than the end of the token's lifetime, and return it."""
    changed = copy(token)
    changed.expiration_timestamp = expiry_ms = min(wanted_ms, int(token.max_timestamp))
    context.services.own_controller.commit([VersionedRecord(changed)])
    return expiry_ms


def failed_expiry(error: ApiError) -> dict[str, Any]:
    """Return the fields of a failed renewal's or expiry's response."""
    is_refused = error.code is ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    return {"error_code": error.code, "expiry_timestamp_ms": -1 if is_refused else 0}
