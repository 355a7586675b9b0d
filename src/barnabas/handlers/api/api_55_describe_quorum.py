"""DescribeQuorum (key 55), v0-2.

Returns the leader and voters of the metadata quorum (KIP-595).

Behaviour
- A standalone broker reports itself as leader and only voter. A broker in a cluster forwards the request.
- The request must name exactly `__cluster_metadata-0`; anything else gets UNKNOWN_TOPIC_OR_PARTITION.
Versions
- 1 times of the last fetch; 2 directory ids and the nodes' endpoints (KIP-853)
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import Endpoint
from barnabas.metadata.metadata_log import TOPIC
from barnabas.protocol import messages

_Partition = messages.DescribeQuorumResponsePartitionData


def handle(context: NodeContext, request: messages.DescribeQuorumRequest) -> messages.DescribeQuorumResponse:
    if not request.topics:
        return messages.DescribeQuorumResponse()
    requested = [
        (topic.topic_name, part.partition_index) for topic in request.topics for part in topic.partitions
    ]
    if requested != [(TOPIC, 0)]:
        why = "This server does not host this topic-partition."
        return _failed(request, ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, why))
    services = context.services
    log = services.own_controller.log
    directory_id, endpoints = _voter(context)
    now_ms = services.clock.wall_ms()
    voter = messages.DescribeQuorumResponseReplicaState(
        replica_id=services.node_id,
        log_end_offset=log.end_offset,
        last_fetch_timestamp=now_ms,
        last_caught_up_timestamp=now_ms,
    )
    response = messages.DescribeQuorumResponse(
        topics=[
            messages.DescribeQuorumResponseTopicData(
                topic_name=TOPIC,
                partitions=[
                    _Partition(
                        partition_index=0,
                        leader_id=services.node_id,
                        leader_epoch=log.epoch,
                        high_watermark=log.high_watermark,
                        current_voters=[voter],
                    )
                ],
            )
        ]
    )
    if context.api_version >= 2:
        voter.replica_directory_id = directory_id
        response.nodes = [_node(services.node_id, endpoints)]
    return response


def error_response(
    request: messages.DescribeQuorumRequest, error: ApiError, version: int
) -> messages.DescribeQuorumResponse:
    return messages.DescribeQuorumResponse(error_code=error.code, error_message=error.message)


def _voter(context: NodeContext) -> tuple[bytes, tuple[Endpoint, ...]]:
    """Return this node's directory id and endpoints from the voters record (KIP-853).

    A static quorum has no such record, so the endpoints come from the controller's registration.
    """
    services = context.services
    voters = services.own_controller.log.quorum.voters
    if voters is not None:
        for voter in voters.voters:
            if voter.voter_id == services.node_id:
                endpoints = tuple(
                    Endpoint(name=end.name, host=end.host, port=end.port) for end in voter.endpoints
                )
                return bytes(voter.voter_directory_id), endpoints
    registered = services.image.controllers.get(services.node_id)
    return NULL_UUID, registered.endpoints if registered is not None else ()


def _node(node_id: int, endpoints: tuple[Endpoint, ...]) -> messages.DescribeQuorumResponseNode:
    return messages.DescribeQuorumResponseNode(
        node_id=node_id,
        listeners=[
            messages.DescribeQuorumResponseListener(name=end.name, host=end.host, port=end.port)
            for end in endpoints
        ],
    )


def _failed(request: messages.DescribeQuorumRequest, error: ApiError) -> messages.DescribeQuorumResponse:
    return messages.DescribeQuorumResponse(
        topics=[
            messages.DescribeQuorumResponseTopicData(
                topic_name=topic.topic_name,
                partitions=[
                    _Partition(
                        partition_index=part.partition_index,
                        error_code=error.code,
                        error_message=error.message,
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
