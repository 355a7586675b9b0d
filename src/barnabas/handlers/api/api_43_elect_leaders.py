"""ElectLeaders (key 43), v0-2.

Triggers preferred or unclean leader elections (KIP-183, KIP-460).

Behaviour
- ELECTION_NOT_NEEDED: the preferred replica leads already or, in an unclean election, any replica does.
- For all partitions (null), every topic is listed, with only the partitions that needed an election.
- An unknown election type is INVALID_REQUEST, for the request and for each partition.
Versions
- 1 election types; version 0 has only preferred elections
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.elections import ElectionResult
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages

_KINDS = (0, 1)
_FIRST_WITH_KINDS = 1


def handle(context: NodeContext, request: messages.ElectLeadersRequest) -> messages.ElectLeadersResponse:
    if request.election_type not in _KINDS:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown election type {request.election_type}")
    topics = request.topic_partitions
    requested = None if topics is None else [(topic.topic, n) for topic in topics for n in topic.partitions]
    results = context.services.own_controller.elect_leaders(request.election_type, requested)
    names = [topic.topic for topic in topics] if topics is not None else list(context.services.image.topics)
    return _response(names, results)


def error_response(
    request: messages.ElectLeadersRequest, error: ApiError, version: int
) -> messages.ElectLeadersResponse:
    topics = request.topic_partitions or []
    failed = [
        ElectionResult(topic=topic.topic, partition=number, error=error.code, message=error.message)
        for topic in topics
        for number in topic.partitions
    ]
    response = _response([topic.topic for topic in topics], failed)
    if version >= _FIRST_WITH_KINDS:  # v1 also added the top-level error
        response.error_code = error.code
    return response


def _response(names: list[str], results: list[ElectionResult]) -> messages.ElectLeadersResponse:
    topics = {name: messages.ElectLeadersResponseReplicaElectionResult(topic=name) for name in names}
    for result in results:
        topics[result.topic].partition_result.append(
            messages.ElectLeadersResponsePartitionResult(
                partition_id=result.partition, error_code=result.error, error_message=result.message
            )
        )
    return messages.ElectLeadersResponse(replica_election_results=list(topics.values()))
