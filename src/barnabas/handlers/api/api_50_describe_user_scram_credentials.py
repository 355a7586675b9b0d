"""DescribeUserScramCredentials (key 50), v0.

Returns the mechanisms and iteration counts of the named users, or of all (KIP-554).
"""

from __future__ import annotations

from collections import Counter

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.sasl.scram import SCRAM_BY_NUMBER
from barnabas.timing.steps import Steps, map_in_steps

_Result = messages.DescribeUserScramCredentialsResponseDescribeUserScramCredentialsResult
_Info = messages.DescribeUserScramCredentialsResponseCredentialInfo


def handle(context: RequestContext, request: messages.DescribeUserScramCredentialsRequest) -> None:
    stored = context.services.image.security.scram_credentials
    named = Counter(user.name for user in request.users or ())

    def describe(user: str) -> _Result:
        if named[user] > 1:
            why = f"The request names user {user} more than once"
            return _failed(user, ApiError(ErrorCode.DUPLICATE_RESOURCE, why))
        found = [stored[number, user] for number in SCRAM_BY_NUMBER if (number, user) in stored]
        if not found:
            why = f"User {user} has no SCRAM credentials"
            return _failed(user, ApiError(ErrorCode.RESOURCE_NOT_FOUND, why))
        return _Result(
            user=user,
            credential_infos=[_Info(mechanism=one.mechanism, iterations=one.iterations) for one in found],
        )

    def respond() -> Steps[None]:
        results = yield from map_in_steps(describe, list(named or dict.fromkeys(user for _, user in stored)))
        yield from context.respond_large(
            messages.DescribeUserScramCredentialsResponse(results=results), len(results)
        )

    context.run(request, respond())


def error_response(
    request: messages.DescribeUserScramCredentialsRequest, error: ApiError, version: int
) -> messages.DescribeUserScramCredentialsResponse:
    results = [_failed("", error) for _ in request.users or ()]
    return messages.DescribeUserScramCredentialsResponse(
        error_code=error.code, error_message=error.message, results=results
    )


def _failed(user: str, error: ApiError) -> _Result:
    return _Result(user=user, error_code=error.code, error_message=error.message)
