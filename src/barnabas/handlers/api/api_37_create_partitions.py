"""CreatePartitions (key 37), v0-3.

Adds partitions to topics (KIP-195). They are durable and have leaders before the response is sent.

Behaviour
- A duplicate topic fails with INVALID_REQUEST; the others are unaffected.
- validate_only returns the results without creating anything.
- A standalone broker responds when the partitions are usable; see new_partitions.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections import Counter

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.topic_changes import PartitionsCreation
from barnabas.handlers.api.new_partitions import respond_when_open
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages
from barnabas.security.resources import Operation, Resource


def handle(context: NodeContext, request: messages.CreatePartitionsRequest) -> None:
    named = Counter(topic.name for topic in request.topics)
    growths = [_creation(topic) for topic in request.topics if named[topic.name] == 1]
    results = context.services.own_controller.create_partitions(growths, validate_only=request.validate_only)
    response = messages.CreatePartitionsResponse(
        results=[_result(result.name, ApiError(result.error, result.message)) for result in results]
    )
    twice = ApiError(ErrorCode.INVALID_REQUEST, "Duplicate topic name.")
    response.results += [_result(name, twice) for name, count in named.items() if count > 1]
    grown = [result.name for result in results if result.error is ErrorCode.NONE]
    context.run(request, respond_when_open(context, grown, request.timeout_ms, response))


def check_whole(context: NodeContext, request: messages.CreatePartitionsRequest) -> None:
    """Raise ApiError if the whole request, before it is split, exceeds Kafka's limit on new partitions."""
    context.services.own_controller.check_growths(
        (topic.name, topic.count)
        for topic in request.topics
        if topic.name in context.services.image.topics
        and context.allows(Operation.ALTER, Resource.TOPIC, topic.name, quiet=True)
    )


def error_response(
    request: messages.CreatePartitionsRequest, error: ApiError, version: int
) -> messages.CreatePartitionsResponse:
    return messages.CreatePartitionsResponse(results=[_result(topic.name, error) for topic in request.topics])


def _creation(topic: messages.CreatePartitionsRequestCreatePartitionsTopic) -> PartitionsCreation:
    assignments = topic.assignments
    return PartitionsCreation(
        name=topic.name,
        count=topic.count,
        assignments=None if assignments is None else [tuple(one.broker_ids) for one in assignments],
    )


def _result(name: str, error: ApiError) -> messages.CreatePartitionsResponseCreatePartitionsTopicResult:
    return messages.CreatePartitionsResponseCreatePartitionsTopicResult(
        name=name, error_code=error.code, error_message=error.message
    )
