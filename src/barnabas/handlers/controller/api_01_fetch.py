"""Fetch (key 1), v13-18, of the metadata log. Waits for the next commit when there is nothing new."""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import METADATA_TOPIC_ID
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(context: NodeContext, request: messages.FetchRequest) -> None:
    services = services_of(context, request.cluster_id)
    named = [(topic.topic_id, one.partition) for topic in request.topics for one in topic.partitions]
    if named != [(METADATA_TOPIC_ID, 0)] or len(request.topics) > 1:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    wanted = request.topics[0].partitions[0]
    replica_id = max(request.replica_id, request.replica_state.replica_id)

    def respond(result: messages.FetchResponsePartitionData) -> None:
        topic = messages.FetchResponseFetchableTopicResponse(topic_id=METADATA_TOPIC_ID, partitions=[result])
        response = messages.FetchResponse(responses=[topic])
        if context.api_version >= 16:
            response.node_endpoints = [
                messages.FetchResponseNodeEndpoint(node_id=services.node_id, host=own.host, port=own.port)
                for own in services.advertised.values()
            ]
        context.respond(response)

    feed = services.feed
    first = feed.read(replica_id, wanted)
    is_current = wanted.fetch_offset == first.high_watermark <= wanted.high_watermark
    if is_current and request.max_wait_ms > 0 and not first.error_code and first.diverging_epoch.epoch < 0:
        feed.park(context.connection, request.max_wait_ms, lambda: respond(feed.read(replica_id, wanted)))
    else:
        respond(first)


def error_response(request: messages.FetchRequest, error: ApiError, version: int) -> messages.FetchResponse:
    return messages.FetchResponse(error_code=error.code)
