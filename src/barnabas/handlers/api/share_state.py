"""Initialize, Read, Write and DeleteShareGroupState, and ReadShareGroupStateSummary (keys 83-87).

Brokers send these to the share coordinator (KIP-932). See `coordinator/share/state.py`.

Behaviour
- Each partition succeeds or fails on its own. An empty group id gets an empty response.
Versions
- 1 of Write and Summary: the count of completed records, for lag (KIP-1226)
"""

from __future__ import annotations

from typing import Any

from barnabas.base.errors import ApiError
from barnabas.coordinator.share.persister import STATE_APIS, Done
from barnabas.handlers.api.share_requests import check_key_size
from barnabas.handlers.request import RequestContext
from barnabas.timing.steps import Steps, gather


def check_whole(_context: RequestContext, request: Any) -> None:
    """Raise INVALID_REQUEST if hashing the group id for every partition would take too long."""
    check_key_size(request.group_id, sum(len(topic.partitions) for topic in request.topics))


def handle(context: RequestContext, request: Any) -> None:
    """Run each partition's state operation on the share coordinator; respond when all are committed."""
    check_whole(context, request)
    api, persister = STATE_APIS[request.api_key], context.services.shares.persister
    topics = request.topics if request.group_id else []
    entries = [(bytes(topic.topic_id), entry) for topic in topics for entry in topic.partitions]

    def start(index: int, done: Done) -> None:
        topic_id, entry = entries[index]
        persister.serve(api, (request.group_id, topic_id, entry.partition), entry, done)

    def respond() -> Steps[None]:
        found = (yield from gather(range(len(entries)), start)).values()
        size = sum(1 + len(getattr(result, "state_batches", ())) for result in found)
        results = iter(found)
        response = api.response(
            results=[
                api.topic_result(
                    topic_id=topic.topic_id, partitions=[next(results) for _ in topic.partitions]
                )
                for topic in topics
            ]
        )
        yield from context.respond_large(response, size)

    context.run(request, respond())


def error_response(request: Any, error: ApiError, _version: int) -> Any:
    api = STATE_APIS[request.api_key]
    return api.response(
        results=[
            api.topic_result(
                topic_id=topic.topic_id,
                partitions=[api.failed(one.partition, error) for one in topic.partitions],
            )
            for topic in request.topics
        ]
    )
