"""AssignReplicasToDirs (key 73), v0. A broker reports which directory holds each replica (KIP-858)."""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.controller.replica_reports import ReplicaReports
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.AssignReplicasToDirsRequest
) -> messages.AssignReplicasToDirsResponse:
    services = services_of(context)
    sender = services.members.registered(request.broker_id, request.broker_epoch)
    reports = ReplicaReports(services.controller.partition_rules(), sender)
    response = messages.AssignReplicasToDirsResponse()
    for directory in request.directories:
        results = messages.AssignReplicasToDirsResponseDirectoryData(id=directory.id)
        response.directories.append(results)
        for topic in directory.topics:
            results.topics.append(messages.AssignReplicasToDirsResponseTopicData(topic_id=topic.topic_id))
            for one in topic.partitions:
                result = messages.AssignReplicasToDirsResponsePartitionData(
                    partition_index=one.partition_index
                )
                results.topics[-1].partitions.append(result)
                try:
                    reports.assign_directory(bytes(topic.topic_id), one.partition_index, bytes(directory.id))
                except ApiError as error:
                    result.error_code = error.code
    services.controller.commit(reports.records)
    return response


def error_response(
    request: messages.AssignReplicasToDirsRequest, error: ApiError, version: int
) -> messages.AssignReplicasToDirsResponse:
    return messages.AssignReplicasToDirsResponse(error_code=error.code)
