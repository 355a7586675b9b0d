"""WriteTxnMarkers (key 27), v1-2.

Appends commit or abort markers, for coordinators on other brokers and for tools that abort hanging
transactions.

Behaviour
- Each partition has its own result: UNKNOWN_TOPIC_OR_PARTITION; INVALID_PRODUCER_EPOCH for a fenced producer
  or a KIP-890 marker that does not bump the epoch; TRANSACTION_COORDINATOR_FENCED for a stale coordinator.
- A marker in `__consumer_offsets` commits or discards the transaction's offsets.
Versions
- 2 the transaction.version of the transaction (KIP-1228)
"""

from __future__ import annotations

from collections.abc import Callable

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.transactions.markers import MarkerResults
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

Marker = messages.WriteTxnMarkersRequestWritableTxnMarker

_NOT_HOSTED = (
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
)
"""Group coordinator errors, reported as NOT_LEADER_OR_FOLLOWER because senders only track leaders."""


def handle(context: RequestContext, request: messages.WriteTxnMarkersRequest) -> None:
    marker_results: list[messages.WriteTxnMarkersResponseWritableTxnMarkerResult | None] = [None] * len(
        request.markers
    )
    waiting = len(marker_results)
    if not waiting:
        context.respond(messages.WriteTxnMarkersResponse())
        return

    def done(position: int, results: MarkerResults) -> None:
        nonlocal waiting
        marker_results[position] = _result(request.markers[position], results)
        waiting -= 1
        if not waiting:
            context.respond(messages.WriteTxnMarkersResponse(markers=[one for one in marker_results if one]))

    for position, marker in enumerate(request.markers):
        _write(context, marker, lambda results, position=position: done(position, results))  # type: ignore[misc]


def error_response(
    request: messages.WriteTxnMarkersRequest, error: ApiError, version: int
) -> messages.WriteTxnMarkersResponse:
    return messages.WriteTxnMarkersResponse(
        markers=[
            _result(
                marker,
                {
                    (topic.name, number): error.code
                    for topic in marker.topics
                    for number in topic.partition_indexes
                },
            )
            for marker in request.markers
        ]
    )


def _write(context: RequestContext, marker: Marker, done: Callable[[MarkerResults], None]) -> None:
    requested = [(topic.name, number) for topic in marker.topics for number in topic.partition_indexes]

    def on_results(results: MarkerResults) -> None:
        done(
            {
                partition: ErrorCode.NOT_LEADER_OR_FOLLOWER if code in _NOT_HOSTED else code
                for partition, code in results.items()
            }
        )

    context.services.transactions.write_markers(
        TransactionEnd(
            producer_id=marker.producer_id,
            producer_epoch=marker.producer_epoch,
            coordinator_epoch=marker.coordinator_epoch,
            committed=marker.transaction_result,
        ),
        requested,
        marker.transaction_version,
        on_results,
    )


def _result(
    marker: Marker, results: MarkerResults
) -> messages.WriteTxnMarkersResponseWritableTxnMarkerResult:
    return messages.WriteTxnMarkersResponseWritableTxnMarkerResult(
        producer_id=marker.producer_id,
        topics=[
            messages.WriteTxnMarkersResponseWritableTxnMarkerTopicResult(
                name=topic.name,
                partitions=[
                    messages.WriteTxnMarkersResponseWritableTxnMarkerPartitionResult(
                        partition_index=number, error_code=results[topic.name, number]
                    )
                    for number in topic.partition_indexes
                ],
            )
            for topic in marker.topics
        ],
    )
