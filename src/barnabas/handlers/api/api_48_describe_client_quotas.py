"""DescribeClientQuotas (key 48), v0-1.

Returns the quotas of the entities that match every component of a filter (KIP-546).
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.metadata.security_records import QuotaEntity
from barnabas.protocol import messages
from barnabas.quotas.entities import ENTITY_TYPES, check_types, invalid
from barnabas.timing.steps import Steps

_EXACT, _DEFAULT, _ANY = range(3)


def handle(context: RequestContext, request: messages.DescribeClientQuotasRequest) -> None:
    for one in request.components:
        if one.entity_type and one.entity_type not in ENTITY_TYPES:
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"Quotas have no entity type {one.entity_type}")
        if one.match_type not in (_EXACT, _DEFAULT, _ANY) or (one.match_type == _EXACT) == (
            one.match is None
        ):
            raise invalid("Match type 0 needs a name; 1 (the default entity) and 2 (any) take none")
    check_types([one.entity_type for one in request.components])
    context.run(request, _respond(context, request))


def _respond(context: RequestContext, request: messages.DescribeClientQuotasRequest) -> Steps[None]:
    entries = []
    for entity, values in list(context.services.image.security.quotas.items()):
        if _matches(request, entity):
            names = [
                messages.DescribeClientQuotasResponseEntityData(entity_type=kind, entity_name=name)
                for kind, name in entity
            ]
            quotas = [
                messages.DescribeClientQuotasResponseValueData(key=key, value=value)
                for key, value in values.items()
            ]
            entries.append(messages.DescribeClientQuotasResponseEntryData(entity=names, values=quotas))
        yield None
    yield from context.respond_large(messages.DescribeClientQuotasResponse(entries=entries), len(entries))


def _matches(request: messages.DescribeClientQuotasRequest, entity: QuotaEntity) -> bool:
    names = dict(entity)
    return (not request.strict or len(names) == len(request.components)) and all(
        one.entity_type in names and (one.match_type == _ANY or names[one.entity_type] == one.match)
        for one in request.components
    )


def error_response(
    request: messages.DescribeClientQuotasRequest, error: ApiError, version: int
) -> messages.DescribeClientQuotasResponse:
    return messages.DescribeClientQuotasResponse(
        error_code=error.code, error_message=error.message, entries=None
    )
