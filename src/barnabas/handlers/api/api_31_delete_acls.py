"""DeleteAcls (key 31), v1-3.

Deletes the ACLs that match each filter, in one commit, and returns them. As in Kafka, one request deletes at
most 10,000.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.security.acls import AclFilter
from barnabas.timing.steps import Steps, map_in_steps

_MATCHES_MAX = 10_000
_Result = messages.DeleteAclsResponseDeleteAclsFilterResult


def handle(context: NodeContext, request: messages.DeleteAclsRequest) -> None:
    if context.services.authorizer is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "ACLs are disabled: authorizer.class.name is not set.")
    context.run(request, _respond(context, [AclFilter.of(one) for one in request.filters]))


def _respond(context: NodeContext, filters: list[AclFilter]) -> Steps[None]:
    controller = context.services.own_controller
    ids: list[bytes] = []
    results = []
    for wanted in filters:
        found = yield from wanted.select(controller.image.security)
        if len(ids) + len(found) > _MATCHES_MAX:
            why = f"The filters match more than {_MATCHES_MAX} ACLs; delete fewer at a time."
            results.append(_Result(error_code=ErrorCode.INVALID_REQUEST, error_message=why))
            continue
        ids += found
        matching = yield from map_in_steps(
            lambda acl: messages.DeleteAclsResponseDeleteAclsMatchingAcl(**acl._asdict()),
            list(found.values()),
        )
        results.append(_Result(matching_acls=matching))
    # Kafka cannot replay the removal of an ACL that another request has removed meanwhile.
    present = [one for one in dict.fromkeys(ids) if one in controller.image.security.acls]
    controller.commit([VersionedRecord(messages.RemoveAccessControlEntryRecord(id=one)) for one in present])
    yield from context.respond_large(messages.DeleteAclsResponse(filter_results=results), len(ids))


def error_response(
    request: messages.DeleteAclsRequest, error: ApiError, version: int
) -> messages.DeleteAclsResponse:
    return messages.DeleteAclsResponse(
        filter_results=[_Result(error_code=error.code, error_message=error.message)] * len(request.filters)
    )
