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
from barnabas.coordinator.streams.description import with_endpoints
from barnabas.coordinator.streams.heartbeat import HeartbeatResult, check_request, heartbeat
from barnabas.coordinator.streams.layout import Status
from barnabas.coordinator.streams.topology import check_topic_name, topic_names
from barnabas.handlers.api.group_requests import group_client
from barnabas.handlers.api.streams_topics import create_internal_topics
from barnabas.handlers.authorization.checks import topic
from barnabas.handlers.request import RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages
from barnabas.security.resources import Operation
from barnabas.timing.steps import Steps, wait_for

Request = messages.StreamsGroupHeartbeatRequest


def handle(context: RequestContext, request: Request) -> None:
    check_enabled(context.services)
    if request.topology is not None:
        names, need = topic_names(request.topology), topic(Operation.DESCRIBE)
        for name in names:
            check_topic_name(name)
        for name in names:
            need(context, name)
    check_request(request)
    context.run(request, _serve(context, request))


def _serve(context: RequestContext, request: Request) -> Steps[None]:
    """One sync can release many large heartbeats or responses. As steps, they then run one at a time."""
    groups, client, version = context.services.groups, group_client(context), context.api_version
    yield from wait_for(partial(groups.when_writable, request.group_id))
    result: HeartbeatResult | ApiError = yield from wait_for(
        lambda resume: groups.write(
            request.group_id,
            lambda shard, now_ms: heartbeat(shard.streams, client, request, version, now_ms),
            resume,
            resume,
        )
    )
    if isinstance(result, ApiError):
        context.respond(error_response(request, result, version))
        return
    if result.missing_topics:
        yield from _create_topics(context, result)
    if result.endpoints is None:
        context.respond(result.response)
    else:
        context.respond_encoded(with_endpoints(result.response, result.endpoints, version))


def _create_topics(context: RequestContext, result: HeartbeatResult) -> Steps[None]:
    retry_ms = 2 * result.response.heartbeat_interval_ms
    failure = yield from create_internal_topics(context, result.missing_topics, retry_ms)
    for status in result.response.status or ():
        if failure and status.status_code == Status.MISSING_INTERNAL_TOPICS:
            status.status_detail += f"; {failure}"


def check_enabled(services: BrokerServices) -> None:
    """Raise UNSUPPORTED_VERSION unless the settings and streams.version enable streams groups."""
    if not services.settings.streams_groups_enable or not services.feature_level("streams.version"):
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)


def error_response(request: Request, error: ApiError, version: int) -> messages.StreamsGroupHeartbeatResponse:
    return messages.StreamsGroupHeartbeatResponse(error_code=error.code, error_message=error.message)
