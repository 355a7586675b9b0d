"""AlterUserScramCredentials (key 51), v0.

Stores or deletes one credential per user (KIP-554). The client derives the salted password.
Deleting a user's last credential also removes the user's delegation tokens, and each broker then closes the
user's SCRAM connections. Any other change ends nothing.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.security.sasl.scram import ITERATIONS_MAX, ITERATIONS_MIN, SCRAM_BY_NUMBER

_FIRST_METADATA_VERSION = 11
_Result = messages.AlterUserScramCredentialsResponseAlterUserScramCredentialsResult


def handle(
    context: NodeContext, request: messages.AlterUserScramCredentialsRequest
) -> messages.AlterUserScramCredentialsResponse:
    """Apply the valid SCRAM credential changes in one metadata commit."""
    controller, changes = context.services.own_controller, _changes(request)
    named = Counter(change.name for change in changes)
    records: list[VersionedRecord] = []
    results = []
    for change in changes:
        try:
            if named[change.name] > 1:
                raise ApiError(
                    ErrorCode.DUPLICATE_RESOURCE,
                    "The request changes this user's credentials more than once",
                )
            record = _record(controller.image, change)
            # The tokens go first, so that a crash cannot leave them without their owner.
            records += map(VersionedRecord, (*_token_removals(controller.image, record), record))
            results.append(_Result(user=change.name, error_message=None))
        except ApiError as error:
            results.append(_failed(change.name, error))
    controller.commit(records)
    return messages.AlterUserScramCredentialsResponse(
        results=list({one.user: one for one in results}.values())
    )


def error_response(
    request: messages.AlterUserScramCredentialsRequest, error: ApiError, version: int
) -> messages.AlterUserScramCredentialsResponse:
    users = sorted({change.name for change in _changes(request)})
    return messages.AlterUserScramCredentialsResponse(results=[_failed(user, error) for user in users])


def _changes(request: messages.AlterUserScramCredentialsRequest) -> list[Any]:
    return [*request.deletions, *request.upsertions]


def _record(image: MetadataImage, change: Any) -> messages.Message:
    if image.metadata_version < _FIRST_METADATA_VERSION:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "SCRAM needs a newer metadata.version")
    if not change.name:
        raise ApiError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "The user name is empty")
    scram = SCRAM_BY_NUMBER.get(change.mechanism)
    if scram is None:
        raise ApiError(
            ErrorCode.UNSUPPORTED_SASL_MECHANISM, "The mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512"
        )
    if isinstance(change, messages.AlterUserScramCredentialsRequestScramCredentialDeletion):
        if (scram.number, change.name) not in image.security.scram_credentials:
            raise ApiError(ErrorCode.RESOURCE_NOT_FOUND, "The user has no credential for this mechanism")
        return messages.RemoveUserScramCredentialRecord(name=change.name, mechanism=scram.number)
    if not ITERATIONS_MIN <= change.iterations <= ITERATIONS_MAX:
        amount = "few" if change.iterations < ITERATIONS_MIN else "many"
        raise ApiError(ErrorCode.UNACCEPTABLE_CREDENTIAL, f"Too {amount} iterations")
    if not change.salted_password:
        raise ApiError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "The salted password must not be empty")
    return scram.record(change.name, bytes(change.salted_password), bytes(change.salt), change.iterations)


def _token_removals(image: MetadataImage, record: messages.Message) -> list[messages.Message]:
    if not isinstance(record, messages.RemoveUserScramCredentialRecord):
        return []
    if image.security.mechanisms_of(record.name) != [record.mechanism]:
        return []
    owned = sorted(image.security.tokens_of(record.name))
    return [messages.RemoveDelegationTokenRecord(token_id=token_id) for token_id in owned]


def _failed(user: str, error: ApiError) -> _Result:
    return _Result(user=user, error_code=error.code, error_message=error.message)
