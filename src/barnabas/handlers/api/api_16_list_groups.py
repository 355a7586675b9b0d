"""ListGroups (key 16), v0-5.

Lists the groups that this broker coordinates.

Behaviour
- State and type filters are case-insensitive. An unknown value matches no group.
- While a shard is loading, the list would be incomplete, so the error is COORDINATOR_LOAD_IN_PROGRESS and
  clients retry.
Versions
- 4 states (KIP-518); 5 types (KIP-848)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps


def handle(
    context: RequestContext, request: messages.ListGroupsRequest
) -> messages.ListGroupsResponse | None:
    """Respond with this broker's groups that match the filters.

    Raises:
        ApiError: COORDINATOR_LOAD_IN_PROGRESS.
    """
    groups = context.services.made_groups
    if groups is None:
        # No group has been used yet, so avoid importing the coordinator.
        return messages.ListGroupsResponse()
    from barnabas.coordinator.groups.admin import list_groups  # noqa: PLC0415

    if groups.is_loading:
        raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    states = {state.lower() for state in request.states_filter}
    types = {name.lower() for name in request.types_filter}

    def respond() -> Steps[None]:
        listed = []
        for shard in list(groups.active_shards()):
            listed += yield from list_groups(shard, states, types)
        yield from context.respond_large(messages.ListGroupsResponse(groups=listed), len(listed))

    context.run(request, respond())
    return None


def error_response(
    request: messages.ListGroupsRequest, error: ApiError, version: int
) -> messages.ListGroupsResponse:
    return messages.ListGroupsResponse(error_code=error.code)
