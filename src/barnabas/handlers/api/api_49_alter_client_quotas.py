"""AlterClientQuotas (key 49), v0-1.

Sets and removes quotas (KIP-546). The changes of one entity succeed or fail together.
"""

from __future__ import annotations

from collections import Counter

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.security_records import QuotaEntity, quota_entity
from barnabas.protocol import messages
from barnabas.quotas.entities import check_entity, check_quota, invalid

_Result = messages.AlterClientQuotasResponseEntryData


def handle(
    context: NodeContext, request: messages.AlterClientQuotasRequest
) -> messages.AlterClientQuotasResponse:
    """Apply the quota changes of the valid entities in one metadata commit, unless validate_only."""
    controller = context.services.own_controller
    entities = [quota_entity(entry.entity) for entry in request.entries]
    named = Counter(entities)
    records, results = [], {}
    for entity, entry in zip(entities, request.entries, strict=True):
        try:
            check_entity(entity)
            if named[entity] > 1 or len({change.key for change in entry.ops}) < len(entry.ops):
                raise invalid("An entity and each of its keys can be altered only once per request")
            for change in entry.ops:
                if not change.remove:
                    check_quota(entity, change.key, change.value)
        except ApiError as error:
            results[entity] = _result(entity, error)
            continue
        results[entity] = _result(entity, ApiError(ErrorCode.NONE))
        names = [
            messages.ClientQuotaRecordEntityData(entity_type=kind, entity_name=name) for kind, name in entity
        ]
        stored = controller.image.security.quotas.get(entity, {})
        records += [
            messages.ClientQuotaRecord(entity=names, key=change.key, value=change.value, remove=change.remove)
            for change in entry.ops
            if stored.get(change.key) != (None if change.remove else change.value)
        ]
    if not request.validate_only:
        controller.commit([VersionedRecord(record) for record in records])
    return messages.AlterClientQuotasResponse(entries=list(results.values()))


def error_response(
    request: messages.AlterClientQuotasRequest, error: ApiError, version: int
) -> messages.AlterClientQuotasResponse:
    return messages.AlterClientQuotasResponse(
        entries=[_result(quota_entity(entry.entity), error) for entry in request.entries]
    )


def _result(entity: QuotaEntity, error: ApiError) -> _Result:
    names = [
        messages.AlterClientQuotasResponseEntityData(entity_type=kind, entity_name=name)
        for kind, name in entity
    ]
    return _Result(error_code=error.code, error_message=error.message, entity=names)
