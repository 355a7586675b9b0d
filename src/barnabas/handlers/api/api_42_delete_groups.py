"""DeleteGroups (key 42), v0-3.

Deletes empty groups and their offsets.

Behaviour
- The response is sent when the tombstones of the offsets and the group are committed. Thousands of offsets
  take several batches.
- A share group loses its state in the share coordinator first.
- A group with members gets NON_EMPTY_GROUP, and a missing one GROUP_ID_NOT_FOUND.
Versions
- 3 error messages
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.coordinator.groups.admin import delete_group_step
from barnabas.coordinator.model.group import GroupType
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps, wait_for

_Result = messages.DeleteGroupsResponseDeletableGroupResult


def handle(context: RequestContext, request: messages.DeleteGroupsRequest) -> None:
    """Delete each group and its offsets. A duplicate id gets a single result."""
    groups = context.services.groups

    def delete(group_id: str) -> Steps[_Result]:
        kind = yield from wait_for(
            lambda done: groups.read(group_id, lambda shard, _: shard.group(group_id).type, done, done)
        )
        result: bool | ApiError = kind if isinstance(kind, ApiError) else False
        if kind is GroupType.SHARE:
            try:
                yield from context.services.shares.lifecycle.delete(group_id)
            except ApiError as error:
                result = error
        while not result:
            result = yield from wait_for(
                lambda done: groups.write(
                    group_id, lambda shard, _: delete_group_step(shard, group_id), done, done
                )
            )
        return _Result(group_id=group_id, error_code=result.code if isinstance(result, ApiError) else 0)

    def respond() -> Steps[None]:
        response = messages.DeleteGroupsResponse()
        for group_id in dict.fromkeys(request.groups_names):
            response.results.append((yield from delete(group_id)))
        context.respond(response)

    context.run(request, respond())


def error_response(
    request: messages.DeleteGroupsRequest, error: ApiError, version: int
) -> messages.DeleteGroupsResponse:
    return messages.DeleteGroupsResponse(
        results=[_Result(group_id=group_id, error_code=error.code) for group_id in request.groups_names]
    )
