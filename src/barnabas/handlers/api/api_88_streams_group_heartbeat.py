"""StreamsGroupHeartbeat (key 88), v0-1.

Joins, stays in or leaves a streams group, and returns the member's tasks (KIP-1071).

Behaviour
- Member epoch 0 joins, with the topology; -1 leaves; -2 leaves temporarily (static members).
- A joining member needs Describe on every topic of its topology.
- Missing internal topics are created as if the client had asked; see streams_topics.
- UNSUPPORTED_VERSION (35) if streams groups are disabled: the feature streams.version is 0, or
  group.coordinator.rebalance.protocols omits `streams`.
Versions
- 1 a 64-bit acceptable recovery lag, and the status MISSING_CLIENT_TAGS
"""

from __future__ import annotations

from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.streams.heartbeat import HeartbeatResult, check_request, heartbeat
from barnabas.coordinator.streams.layout import Status
from barnabas.coordinator.streams.topology import check_topic_name, topic_names
from barnabas.handlers.api.group_requests import group_client
from barnabas.handlers.api.streams_topics import create_internal_topics
from barnabas.handlers.authorization.checks import topic
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import Services
from barnabas.protocol import messages
from barnabas.security.resources import Operation
from barnabas.timing.steps import Steps, map_in_steps, wait_for


def handle(context: RequestContext, request: messages.StreamsGroupHeartbeatRequest) -> None:
    check_enabled(context.services)
    context.run(request, _serve(context, request))


def _serve(context: RequestContext, request: messages.StreamsGroupHeartbeatRequest) -> Steps[None]:
    if request.topology is not None:
        names = topic_names(request.topology)
        yield from map_in_steps(check_topic_name, names)
        yield from map_in_steps(partial(topic(Operation.DESCRIBE), context), names)
    check_request(request)
    client, version = group_client(context), context.api_version
    result: HeartbeatResult | ApiError = yield from wait_for(
        lambda done: context.services.groups.write(
            request.group_id,
            lambda shard, now_ms: heartbeat(shard.streams, client, request, version, now_ms),
            done,
            done,
        )
    )
    if isinstance(result, ApiError):
        context.respond(error_response(request, result, version))
        return
    response = result.response
    if result.missing_topics:
        retry_ms = 2 * response.heartbeat_interval_ms
        failure = yield from create_internal_topics(context, result.missing_topics, retry_ms)
        for status in response.status or ():
            if failure and status.status_code == Status.MISSING_INTERNAL_TOPICS:
                status.status_detail += f"; {failure}"
    endpoints = response.partitions_by_user_endpoint or ()
    entries = sum(1 + len(one.active_partitions) + len(one.standby_partitions) for one in endpoints)
    yield from context.respond_large(response, entries)


def check_enabled(services: Services) -> None:
    """Raise UNSUPPORTED_VERSION unless the settings and streams.version enable streams groups."""
    if not services.settings.streams_groups_enable or not services.image.features.get("streams.version"):
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)


def error_response(
    request: messages.StreamsGroupHeartbeatRequest, error: ApiError, version: int
) -> messages.StreamsGroupHeartbeatResponse:
    return messages.StreamsGroupHeartbeatResponse(error_code=error.code, error_message=error.message)
