"""Creates the internal topics of a streams group, with the permissions and quota of a member's client.

In a cluster the request goes to the controller in the background, because a heartbeat must not wait for it.
Failures are therefore remembered, and reported to the heartbeats that follow until the next attempt.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import TOPIC_ATTEMPTS_MAX, TOPIC_CREATIONS_RUNNING_MAX
from barnabas.controller.topic_changes import PARTITIONS_PER_REQUEST_MAX, TopicCreation
from barnabas.coordinator.streams.topology import InternalTopic
from barnabas.handlers.mutation_quota import affordable
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps

_log = logging.getLogger(__name__)

_CREATE_TOPICS_VERSION: Final = 7
_CREATIONS_PER_COMMIT: Final = 32
_TOPICS_SHOWN: Final = 3
_ERROR_CHARS_MAX: Final = 500


def create_internal_topics(
    context: RequestContext, topics: Sequence[InternalTopic], retry_ms: int
) -> Steps[str]:
    """Start creating topics, each at most once in `retry_ms`; return why some cannot be, or nothing."""
    if not context.allows(Operation.CREATE, Resource.CLUSTER, quiet=True):
        names = [topic.name for topic in topics]
        if denied := [one for one in names if not context.allows(Operation.CREATE, Resource.TOPIC, one)]:
            return f"The client lacks the Create permission for {_some(denied)}."
    groups = context.services.groups
    if groups.streams_creations_running >= TOPIC_CREATIONS_RUNNING_MAX:
        return "Their creation waits for that of other groups' topics."
    attempts, now_ms = groups.streams_topic_attempts, context.services.clock.monotonic_ms()
    due = [topic for topic in topics if attempts.get(topic.name, (now_ms, ""))[0] <= now_ms]
    for topic in due:
        attempts[topic.name] = now_ms + retry_ms, attempts.pop(topic.name, (0, ""))[1]
    for name in list(attempts)[:-TOPIC_ATTEMPTS_MAX]:
        del attempts[name]
    if due and context.services.peers is None:
        yield from _create(context, due)
    elif due:
        context.served.steps.run(_create(context, due))
    failed = [f"{one.name} ({why})" for one in topics if (why := attempts.get(one.name, (0, ""))[1])]
    return f"Creation failed: {_some(failed)}." if failed else ""


def _create(context: RequestContext, topics: list[InternalTopic]) -> Steps[None]:
    groups = context.services.groups
    attempts = groups.streams_topic_attempts
    create = _create_here if context.services.peers is None else _create_at_controller
    groups.streams_creations_running += 1
    results: list[tuple[str, int, str | None]] = []
    try:
        for some in _requests(topics):
            try:
                results += yield from create(context, some)
            except ApiError as error:
                results += [(topic.name, error.code, error.message) for topic in some]
    except Exception:
        _log.exception(
            "internal error while creating the internal topics of a streams group; please report this"
        )
        return
    finally:
        groups.streams_creations_running -= 1
    for name, code, message in results:
        if code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            attempts.pop(name, None)
        elif name in attempts:
            why = (message or f"error code {code}")[:_ERROR_CHARS_MAX]
            if why != attempts[name][1]:
                _log.warning("%s, an internal topic of a streams group, cannot be created: %s", name, why)
            attempts[name] = attempts[name][0], why


def _requests(topics: list[InternalTopic]) -> list[list[InternalTopic]]:
    """Split topics into requests that each stay within the controller's limit on new partitions."""
    requests: list[list[InternalTopic]] = []
    room = 0
    for topic in topics:
        if not requests or topic.partitions > room:
            requests.append([])
            room = PARTITIONS_PER_REQUEST_MAX
        requests[-1].append(topic)
        room -= topic.partitions
    return requests


def _create_here(
    context: RequestContext, topics: list[InternalTopic]
) -> Steps[list[tuple[str, int, str | None]]]:
    services = context.services
    partitions = {topic.name: topic.partitions for topic in topics}
    services.own_controller.check_creations(partitions.values())
    results: list[tuple[str, int, str | None]] = []
    if services.quotas is not None:
        count = len(affordable(context, list(partitions), partitions))
        why = "The client is over its controller_mutation_rate."
        results += [(topic.name, ErrorCode.THROTTLING_QUOTA_EXCEEDED, why) for topic in topics[count:]]
        topics = topics[:count]
    for start in range(0, len(topics), _CREATIONS_PER_COMMIT):
        creations = [
            TopicCreation(
                name=topic.name,
                num_partitions=topic.partitions,
                replication_factor=topic.replication_factor or -1,
                configs=dict(topic.configs),
                requester=context.requester,
            )
            for topic in topics[start : start + _CREATIONS_PER_COMMIT]
        ]
        results += [
            (one.name, one.error, one.message) for one in services.controller.create_topics(creations)
        ]
        yield None
    return results


def _create_at_controller(
    context: RequestContext, topics: list[InternalTopic]
) -> Steps[list[tuple[str, int, str | None]]]:
    from barnabas.handlers.forwarding import forward  # noqa: PLC0415 - only a cluster needs it

    creatable = [
        messages.CreateTopicsRequestCreatableTopic(
            name=topic.name,
            num_partitions=topic.partitions,
            replication_factor=topic.replication_factor or -1,
            configs=[
                messages.CreateTopicsRequestCreatableTopicConfig(name=k, value=v) for k, v in topic.configs
            ],
        )
        for topic in topics
    ]
    assert context.services.replication is not None
    controller = context.services.replication.controller
    request = messages.CreateTopicsRequest(topics=creatable)
    body = yield from forward(controller, context, request, _CREATE_TOPICS_VERSION)
    response = messages.CreateTopicsResponse.decode(body, _CREATE_TOPICS_VERSION)
    return [(one.name, one.error_code, one.error_message) for one in response.topics]


def _some(texts: list[str]) -> str:
    more = len(texts) - _TOPICS_SHOWN
    return ", ".join(texts[:_TOPICS_SHOWN]) + (f" and {more} more" if more > 0 else "")
