"""CreateTopics (key 19), v2-7.

Creates topics, each with its own result. A topic is durable before the response is sent.

Behaviour
- A duplicate name fails with INVALID_REQUEST; the other topics are unaffected.
- validate_only returns the results without creating anything.
- The response carries partitions, replication factor and effective configs (v5, KIP-525).
- A standalone broker responds when the partitions are usable; see new_partitions.
Versions
- 5 result details; 7 topic ids (KIP-516)
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections import Counter

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.topic_changes import TopicCreation, TopicCreationResult
from barnabas.handlers.api.new_partitions import respond_when_open
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(context: NodeContext, request: messages.CreateTopicsRequest) -> None:
    named = Counter(topic.name for topic in request.topics)
    twice = [name for name, count in named.items() if count > 1]
    creations: list[TopicCreation] = []
    response = messages.CreateTopicsResponse()
    for topic in request.topics:
        if named[topic.name] > 1:
            continue
        partition = _duplicate_assignment(topic)
        if partition is None:
            creations.append(_creation(topic))
            continue
        response.topics.append(
            _failed(
                topic.name,
                ApiError(
                    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                    f"Found multiple manual partition assignments for partition {partition}",
                ),
            )
        )
    results = context.services.own_controller.create_topics(creations, validate_only=request.validate_only)
    response.topics += [
        _result(creation, result) for creation, result in zip(creations, results, strict=True)
    ]
    response.topics += [
        _failed(name, ApiError(ErrorCode.INVALID_REQUEST, "Duplicate topic name.")) for name in twice
    ]
    created = [result.name for result in results if result.error is ErrorCode.NONE]
    context.run(request, respond_when_open(context, created, request.timeout_ms, response))


def check_whole(context: NodeContext, request: messages.CreateTopicsRequest) -> None:
    """Raise ApiError if the whole request, before it is split, exceeds Kafka's limit on new partitions."""
    context.services.own_controller.check_creations(
        len(topic.assignments) or topic.num_partitions for topic in request.topics
    )


def error_response(
    request: messages.CreateTopicsRequest, error: ApiError, version: int
) -> messages.CreateTopicsResponse:
    return messages.CreateTopicsResponse(topics=[_failed(topic.name, error) for topic in request.topics])


def _duplicate_assignment(topic: messages.CreateTopicsRequestCreatableTopic) -> int | None:
    seen: set[int] = set()
    for part in topic.assignments:
        if part.partition_index in seen:
            return part.partition_index
        seen.add(part.partition_index)
    return None


def _creation(topic: messages.CreateTopicsRequestCreatableTopic) -> TopicCreation:
    return TopicCreation(
        name=topic.name,
        num_partitions=topic.num_partitions,
        replication_factor=topic.replication_factor,
        assignments={part.partition_index: tuple(part.broker_ids) for part in topic.assignments},
        configs={config.name: config.value for config in topic.configs},
    )


def _result(
    creation: TopicCreation, result: TopicCreationResult
) -> messages.CreateTopicsResponseCreatableTopicResult:
    if result.error is not ErrorCode.NONE:
        return _failed(creation.name, ApiError(result.error, result.message))
    return messages.CreateTopicsResponseCreatableTopicResult(
        name=creation.name,
        error_message=None,
        topic_id=result.topic_id,
        num_partitions=result.num_partitions,
        replication_factor=result.replication_factor,
        configs=[
            messages.CreateTopicsResponseCreatableTopicConfigs(
                name=config.name,
                # Echo the requested value verbatim: " 5 " is not normalized to "5".
                value=creation.configs.get(config.name, config.value),
                read_only=config.read_only,
                config_source=config.source,
                is_sensitive=config.is_sensitive,
            )
            for config in result.configs
        ],
    )


def _failed(name: str, error: ApiError) -> messages.CreateTopicsResponseCreatableTopicResult:
    return messages.CreateTopicsResponseCreatableTopicResult(
        name=name, error_code=error.code, error_message=error.message
    )
