"""DescribeTransactions (key 65), v0.

Returns the state of transactional ids (KIP-664).

Behaviour
- Each unknown id gets TRANSACTIONAL_ID_NOT_FOUND.
- The partitions are those of the open transaction; for a prepared one, those still without a marker.
- The start time is -1 when the id has not begun a transaction yet.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.coordinator.transactions.state import TransactionMetadata, state_name
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_State = messages.DescribeTransactionsResponseTransactionState


def handle(context: RequestContext, request: messages.DescribeTransactionsRequest) -> None:
    states: dict[str, _State] = {}
    requested = list(dict.fromkeys(request.transactional_ids))

    def on_state(transactional_id: str, state: _State) -> None:
        states[transactional_id] = state
        if len(states) == len(requested):
            context.respond(
                messages.DescribeTransactionsResponse(transaction_states=[states[one] for one in requested])
            )

    if not requested:
        context.respond(messages.DescribeTransactionsResponse())
    for one in requested:
        context.services.transactions.describe(
            one,
            lambda metadata, one=one: on_state(one, _described(metadata)),  # type: ignore[misc]
            lambda error, one=one: on_state(one, _failed(one, error)),  # type: ignore[misc]
        )


def error_response(
    request: messages.DescribeTransactionsRequest, error: ApiError, version: int
) -> messages.DescribeTransactionsResponse:
    return messages.DescribeTransactionsResponse(
        transaction_states=[_failed(one, error) for one in request.transactional_ids]
    )


def _described(metadata: TransactionMetadata) -> _State:
    topics: dict[str, list[int]] = {}
    for topic, number in sorted(metadata.partitions):
        topics.setdefault(topic, []).append(number)
    return _State(
        transactional_id=metadata.transactional_id,
        transaction_state=state_name(metadata.state),
        transaction_timeout_ms=metadata.timeout_ms,
        transaction_start_time_ms=metadata.start_ms,
        producer_id=metadata.producer_id,
        producer_epoch=metadata.producer_epoch,
        topics=[
            messages.DescribeTransactionsResponseTopicData(topic=topic, partitions=numbers)
            for topic, numbers in topics.items()
        ],
    )


def _failed(transactional_id: str, error: ApiError) -> _State:
    return _State(transactional_id=transactional_id, error_code=error.code)
