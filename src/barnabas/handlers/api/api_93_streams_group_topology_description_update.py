"""StreamsGroupTopologyDescriptionUpdate (key 93), v0.

Keeps the processor graph that a heartbeat asked a member for, for StreamsGroupDescribe (KIP-1331).

Behaviour
- UNSUPPORTED_VERSION (35) unless group.streams.topology.description.plugin.class names Apache Kafka's
  in-memory plugin, which is built in.
- A description is in no record. A new coordinator asks for it again.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.handlers.api.api_88_streams_group_heartbeat import check_enabled
from barnabas.handlers.api.group_requests import write
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

Request = messages.StreamsGroupTopologyDescriptionUpdateRequest
Response = messages.StreamsGroupTopologyDescriptionUpdateResponse

_SOURCE, _PROCESSOR, _SINK = 1, 2, 3


def handle(context: RequestContext, request: Request) -> None:
    check_enabled(context.services)
    if not context.services.groups.config_of(request.group_id).streams.keeps_descriptions:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "This broker keeps no topology descriptions.")
    if not request.group_id.strip() or not request.member_id.strip():
        raise ApiError(ErrorCode.INVALID_REQUEST, "The group id or the member id is empty.")
    description = request.topology_description
    types = {node.node_type for part in description.subtopologies for node in part.nodes}
    stores = {(store.source.node_type, store.processor.node_type) for store in description.global_stores}
    if not types <= {_SOURCE, _PROCESSOR, _SINK} or not stores <= {(_SOURCE, _PROCESSOR)}:
        raise ApiError(ErrorCode.INVALID_REQUEST, "A node of the description has a wrong type.")

    def keep(shard: GroupShard, _: int) -> Outcome[Response]:
        shard.streams.keep_description(request)
        return Outcome(response=Response())

    write(context, request.group_id, keep, lambda error: error_response(request, error, context.api_version))


def error_response(request: Request, error: ApiError, version: int) -> Response:
    return Response(error_code=error.code, error_message=error.message)
