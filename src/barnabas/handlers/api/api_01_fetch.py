"""Fetch (key 1), v4-18.

Reads records for consumers and followers; parks when there is too little to send. See `fetch/`.

Behaviour
- One byte limit is shared by all partitions in request order; the first batch is never refused (F6, F7).
- Partitions are returned in request order, except that unknown ones come last (F8).
Versions
- 5 log start offset; 7 sessions (KIP-227); 9 leader epochs (KIP-320); 11 rack (KIP-392);
  12 diverging epochs (KIP-595); 13 topic ids (KIP-516); 15 replica state (KIP-903);
  16 leader and endpoints on errors (KIP-951); 17 directory id (KIP-853); 18 high watermark (KIP-1166)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.fetch.request import serve_fetch
from barnabas.fetch.response import FIRST_WITH_TOPIC_IDS, failed_partition
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages


def handle(context: RequestContext, request: messages.FetchRequest) -> None:
    """Start a fetch, which responds itself. A follower's fetch is counted and throttled as replication."""
    replication, counting = context.services.replication, None
    if replication is not None and (request.replica_id >= 0 or request.replica_state.replica_id >= 0):
        context.served = context.served.for_followers()
        counting = replication.leader_throttle.counting
    request.max_wait_ms = context.wait_within_login(request.max_wait_ms)
    serve_fetch(context, request, context.services.settings.fetch_max_bytes, counting)


def error_response(request: messages.FetchRequest, error: ApiError, version: int) -> messages.FetchResponse:
    response = messages.FetchResponse(error_code=error.code, session_id=request.session_id)
    if version < FIRST_WITH_TOPIC_IDS:
        # Old clients see only partition errors.
        response.responses = [
            messages.FetchResponseFetchableTopicResponse(
                topic=topic.topic,
                partitions=[failed_partition(part.partition, error.code) for part in topic.partitions],
            )
            for topic in request.topics
        ]
    return response
