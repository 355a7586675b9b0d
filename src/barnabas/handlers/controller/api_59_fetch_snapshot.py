"""FetchSnapshot (key 59), v0-1. Returns a piece of a metadata snapshot (KIP-630)."""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.metadata.metadata_log import TOPIC
from barnabas.protocol import messages


def handle(context: NodeContext, request: messages.FetchSnapshotRequest) -> messages.FetchSnapshotResponse:
    services = services_of(context, request.cluster_id)
    if [len(topic.partitions) for topic in request.topics] != [1]:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    name, wanted = request.topics[0].name, request.topics[0].partitions[0]
    result = messages.FetchSnapshotResponsePartitionSnapshot(
        index=wanted.partition,
        position=wanted.position,
        unaligned_records=b"",
        snapshot_id=messages.FetchSnapshotResponseSnapshotId(
            end_offset=wanted.snapshot_id.end_offset, epoch=wanted.snapshot_id.epoch
        ),
        current_leader=messages.FetchSnapshotResponseLeaderIdAndEpoch(
            leader_id=services.node_id, leader_epoch=services.controller.log.epoch
        ),
    )
    try:
        if (name, wanted.partition) != (TOPIC, 0):
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        result.size, result.unaligned_records = services.feed.read_snapshot(wanted, request.max_bytes)
    except ApiError as error:
        result.error_code = error.code
    topic = messages.FetchSnapshotResponseTopicSnapshot(name=name, partitions=[result])
    return messages.FetchSnapshotResponse(topics=[topic])


def error_response(
    request: messages.FetchSnapshotRequest, error: ApiError, version: int
) -> messages.FetchSnapshotResponse:
    return messages.FetchSnapshotResponse(error_code=error.code)
