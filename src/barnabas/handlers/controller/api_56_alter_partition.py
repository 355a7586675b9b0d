"""AlterPartition (key 56), v2-3. A leader proposes new ISRs (KIP-497, KIP-903)."""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.replica_reports import ReplicaReports
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(context: NodeContext, request: messages.AlterPartitionRequest) -> messages.AlterPartitionResponse:
    """Commit the valid ISR changes together and return each partition's resulting state or error."""
    services = services_of(context)
    sender = services.members.registered(request.broker_id, request.broker_epoch)
    reports = ReplicaReports(services.controller.partition_rules(), sender)
    response = messages.AlterPartitionResponse()
    accepted = []
    for topic in request.topics:
        topic_id = bytes(topic.topic_id)
        response.topics.append(messages.AlterPartitionResponseTopicData(topic_id=topic_id))
        for proposal in topic.partitions:
            result = messages.AlterPartitionResponsePartitionData(partition_index=proposal.partition_index)
            response.topics[-1].partitions.append(result)
            try:
                reports.alter_isr(topic_id, proposal)
                accepted.append((topic_id, result))
            except ApiError as error:
                result.error_code = error.code
    services.controller.commit(reports.records)
    for topic_id, result in accepted:
        now = services.image.topics_by_id[topic_id].partitions[result.partition_index]
        if now.leader != sender.broker_id:  # the proposal completed a reassignment that removes its sender
            result.error_code = ErrorCode.NEW_LEADER_ELECTED
        else:
            result.leader_id, result.leader_epoch, result.isr = now.leader, now.leader_epoch, list(now.isr)
            result.leader_recovery_state = now.leader_recovery_state
            result.partition_epoch = now.partition_epoch
    return response


def error_response(
    request: messages.AlterPartitionRequest, error: ApiError, version: int
) -> messages.AlterPartitionResponse:
    return messages.AlterPartitionResponse(error_code=error.code)
