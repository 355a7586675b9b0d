"""DescribeDelegationToken (key 41), v1-3.

Lists delegation tokens with their secrets (KIP-48).

Behaviour
- A client sees the tokens that it owns, requested or may renew. Others need Describe on the token or
  DescribeTokens on its owner, so without an authorizer every client that has logged in sees all.
- The owners in the request also match requesters and renewers. Null means all.
- An expired token is listed until it is removed.
Versions
- 3 the requester (KIP-373)
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from barnabas.base.errors import ApiError
from barnabas.handlers.api.token_requests import check_login, secret_key
from barnabas.handlers.chunks import respond_in_parts
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.delegation import token_hmac
from barnabas.security.resources import Operation, Resource

_Token = messages.DescribeDelegationTokenResponseDescribedDelegationToken
_Renewer = messages.DescribeDelegationTokenResponseDescribedDelegationTokenRenewer

_TOKENS_PER_STEP = 32


def handle(context: RequestContext, request: messages.DescribeDelegationTokenRequest) -> None:
    check_login(context)
    context.run(request, respond_in_parts(context, _parts(context, request, secret_key(context)), "tokens"))


def _parts(
    context: RequestContext, request: messages.DescribeDelegationTokenRequest, key: str
) -> Iterator[messages.DescribeDelegationTokenResponse]:
    wanted = {f"{one.principal_type}:{one.principal_name}" for one in request.owners or ()}

    def is_listed(token: Any) -> bool:
        parties = token.owner, token.requester, *token.renewers
        return (request.owners is None or not wanted.isdisjoint(parties)) and (
            context.principal in parties
            or context.allows(Operation.DESCRIBE, Resource.DELEGATION_TOKEN, token.token_id, quiet=True)
            or context.allows(Operation.DESCRIBE_TOKENS, Resource.USER, token.owner, quiet=True)
        )

    tokens = list(context.services.image.security.delegation_tokens.values())
    for start in range(0, len(tokens) or 1, _TOKENS_PER_STEP):
        listed = filter(is_listed, tokens[start : start + _TOKENS_PER_STEP])
        yield messages.DescribeDelegationTokenResponse(
            tokens=[_described(token, key, context.api_version) for token in listed]
        )


def _described(token: Any, key: str, version: int) -> _Token:
    entry = _Token(
        issue_timestamp=token.issue_timestamp,
        expiry_timestamp=token.expiration_timestamp,
        max_timestamp=token.max_timestamp,
        token_id=token.token_id,
        hmac=token_hmac(key, token.token_id),
    )
    entry.principal_type, _, entry.principal_name = token.owner.partition(":")
    if version >= 3:
        kind, _, name = token.requester.partition(":")
        entry.token_requester_principal_type, entry.token_requester_principal_name = kind, name
    for renewer in token.renewers:
        kind, _, name = renewer.partition(":")
        entry.renewers.append(_Renewer(principal_type=kind, principal_name=name))
    return entry


def error_response(
    request: messages.DescribeDelegationTokenRequest, error: ApiError, version: int
) -> messages.DescribeDelegationTokenResponse:
    return messages.DescribeDelegationTokenResponse(error_code=error.code)
