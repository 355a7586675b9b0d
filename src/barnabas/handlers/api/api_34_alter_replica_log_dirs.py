"""AlterReplicaLogDirs (key 34), v1-2.

Moves replicas between log directories (KIP-113).

Behaviour
- The response does not wait for a move to finish. DescribeLogDirs shows its progress.
- Repeating a request changes nothing. Another target redirects the move; the current directory cancels it.
- A partition that is not hosted yet gets REPLICA_NOT_AVAILABLE, and will be created in that directory.
- A path that is not in log.dirs gets LOG_DIR_NOT_FOUND. An offline directory gets KAFKA_STORAGE_ERROR, as
  does every move while any directory is offline, since that may hold an earlier copy. A cordoned one gets
  INVALID_REPLICA_ASSIGNMENT (KIP-1066).
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.storage.partition_directory import fits_future_name
from barnabas.storage.topic_partition import TopicPartition


def handle(
    context: RequestContext, request: messages.AlterReplicaLogDirsRequest
) -> messages.AlterReplicaLogDirsResponse:
    errors = {}
    for directory in request.dirs:
        for topic in directory.topics:
            for partition in topic.partitions:
                errors[topic.name, partition] = _error(context, directory.path, topic.name, partition)
    return _response(errors)


def error_response(
    request: messages.AlterReplicaLogDirsRequest, error: ApiError, version: int
) -> messages.AlterReplicaLogDirsResponse:
    return _response(
        {
            (topic.name, partition): error.code
            for directory in request.dirs
            for topic in directory.topics
            for partition in topic.partitions
        }
    )


def _error(context: RequestContext, path: str, topic: str, partition: int) -> ErrorCode:
    services = context.services
    key = TopicPartition(topic, partition)
    if not fits_future_name(key):
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    target = next((one for one in services.logs.directories if one.path == path), None)
    if target is None:
        return ErrorCode.LOG_DIR_NOT_FOUND
    if not target.online:
        return ErrorCode.KAFKA_STORAGE_ERROR
    if target.cordoned:
        return ErrorCode.INVALID_REPLICA_ASSIGNMENT
    try:
        log = services.replicas.partitions.get(topic, partition).log
        if log.directory is not target or key in services.logs.registry.moving:
            services.logs.registry.future_logs.move(log, target)
    except ApiError as error:
        if error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.NOT_LEADER_OR_FOLLOWER):
            services.logs.registry.placement.prefer(key, target)
        return (
            ErrorCode.REPLICA_NOT_AVAILABLE if error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER else error.code
        )
    return ErrorCode.NONE


def _response(errors: dict[tuple[str, int], ErrorCode]) -> messages.AlterReplicaLogDirsResponse:
    topics: dict[str, messages.AlterReplicaLogDirsResponseAlterReplicaLogDirTopicResult] = {}
    for (name, partition), error in errors.items():
        topic = topics.get(name)
        if topic is None:
            topic = messages.AlterReplicaLogDirsResponseAlterReplicaLogDirTopicResult(topic_name=name)
            topics[name] = topic
        topic.partitions.append(
            messages.AlterReplicaLogDirsResponseAlterReplicaLogDirPartitionResult(
                partition_index=partition, error_code=error
            )
        )
    return messages.AlterReplicaLogDirsResponse(results=list(topics.values()))
