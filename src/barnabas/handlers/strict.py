"""The routes of `compatibility.strict`: requests that fail on Apache Kafka fail here too.

They wrap the ordinary handlers, which therefore cost nothing extra by default. The other effects of the
setting are marked in docs/reference/kafka-compatibility.md.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.topic_changes import TopicCreation
from barnabas.fetch.response import failed_partition
from barnabas.handlers.request import NodeContext, RequestContext
from barnabas.handlers.routes import ROUTES, Handle, Route
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC

_CREATION_DELAY_MS: Final = 50
_SESSIONLESS_EPOCH: Final = -1
_INSTANCE_ID_BYTES_MAX: Final = 2**15 - 1 - 37  # the member id appends a dash and a UUID


def create_later(
    services: BrokerServices,
    call_later: Callable[[int, Callable[[], None]], object],
    creations: list[TopicCreation],
) -> None:
    """Create topics after a short delay, so that an immediate retry still misses them, as on Apache Kafka."""

    def create() -> None:
        with suppress(ApiError):  # the client asks again
            services.controller.create_topics(creations)

    call_later(_CREATION_DELAY_MS, create)


def _keep_last(topics: Iterable[Any], partitions: str, index: str) -> None:
    for topic in topics:
        setattr(
            topic, partitions, list({getattr(one, index): one for one in getattr(topic, partitions)}.values())
        )


def _produce(handle: Handle, context: RequestContext, request: m.ProduceRequest) -> m.Message | None:
    _keep_last(request.topic_data, "partition_data", "index")
    return handle(context, request)


def _delete_records(
    handle: Handle, context: RequestContext, request: m.DeleteRecordsRequest
) -> m.Message | None:
    _keep_last(request.topics, "partitions", "partition_index")
    return handle(context, request)


def _fetch(handle: Handle, context: RequestContext, request: m.FetchRequest) -> m.Message | None:
    limits = (one.partition_max_bytes for topic in request.topics for one in topic.partitions)
    if request.session_epoch != _SESSIONLESS_EPOCH or min(request.max_bytes, 0, *limits) == 0:
        return handle(context, request)
    return m.FetchResponse(
        responses=[
            m.FetchResponseFetchableTopicResponse(
                topic=topic.topic,
                topic_id=topic.topic_id,
                partitions=[
                    failed_partition(one.partition, ErrorCode.UNKNOWN_SERVER_ERROR)
                    for one in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def _find_coordinator(
    handle: Handle, context: RequestContext, request: m.FindCoordinatorRequest
) -> m.Message | None:
    topic = {0: OFFSETS_TOPIC, 1: TRANSACTION_TOPIC}.get(request.key_type)
    creates = topic is not None and topic not in context.services.image.topics
    response = handle(context, request)
    if creates:
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{topic} is being created")
    return response


def _join_group(handle: Handle, context: RequestContext, request: m.JoinGroupRequest) -> m.Message | None:
    if len({one.name for one in request.protocols}) < len(request.protocols):
        context.hang_up("Apache Kafka never responds to a JoinGroup that names a protocol twice")
        return None
    if len((request.group_instance_id or "").encode()) > _INSTANCE_ID_BYTES_MAX:
        raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "the instance id is too long")
    return handle(context, request)


def _controller_write(handle: Handle, context: NodeContext, request: Any) -> m.Message | None:
    """Raise REQUEST_TIMED_OUT if an admin request's timeout is not positive; otherwise run its handler.

    Apache Kafka's controller does the same, except for a request without entries.
    """
    entries = request.topic_partitions if request.api_key == ApiKey.ELECT_LEADERS else request.topics
    if request.timeout_ms <= 0 and (entries != [] or getattr(request, "topic_names", None)):
        raise ApiError(
            ErrorCode.REQUEST_TIMED_OUT, f"a timeout of {request.timeout_ms} ms has already passed"
        )
    return handle(context, request)


_WRAPPERS: Final[dict[int, Callable[[Handle, RequestContext, Any], m.Message | None]]] = {
    ApiKey.PRODUCE: _produce,
    ApiKey.FETCH: _fetch,
    ApiKey.DELETE_RECORDS: _delete_records,
    ApiKey.FIND_COORDINATOR: _find_coordinator,
    ApiKey.JOIN_GROUP: _join_group,
    ApiKey.CREATE_TOPICS: _controller_write,
    ApiKey.DELETE_TOPICS: _controller_write,
    ApiKey.CREATE_PARTITIONS: _controller_write,
    ApiKey.ELECT_LEADERS: _controller_write,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: _controller_write,
}


def strict_routes() -> dict[int, Route]:
    routes = {key: copy(ROUTES[key]) for key in _WRAPPERS}
    for key, route in routes.items():
        route.handle = partial(_WRAPPERS[key], route.handle)
    return routes
