"""ListTransactions (key 66), v0-2.

Lists the transactional ids of this broker (KIP-664).

Behaviour
- All filters must match, and an empty filter matches everything. Unknown states are reported in the response
  and match nothing.
- Duration counts from when a transaction's first partition was added. An id without a start time passes any
  duration filter.
- COORDINATOR_LOAD_IN_PROGRESS while a shard is loading.
Versions
- 1 duration filter (KIP-994); 2 a pattern of ids, in RE2's syntax: INVALID_REGULAR_EXPRESSION (KIP-1152)
"""

from __future__ import annotations

from collections.abc import Callable

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import PATTERN_WORK_MAX
from barnabas.base.regex import full_matcher, pattern_size
from barnabas.base.timeline import Timeline
from barnabas.coordinator.transactions.state import TransactionMetadata, TransactionState, state_name
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

_ANY_DURATION = -1

_State = messages.ListTransactionsResponseTransactionState


def handle(context: RequestContext, request: messages.ListTransactionsRequest) -> None:
    """List the transactions that match the filters.

    Raises:
        ApiError: COORDINATOR_LOAD_IN_PROGRESS, INVALID_REGULAR_EXPRESSION.
    """
    transactions = context.services.transactions
    if transactions.is_loading:
        raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    names = {state_name(state) for state in TransactionState}
    passes = _filter(request, context.services.timeline)
    response = messages.ListTransactionsResponse(
        unknown_state_filters=[name for name in request.state_filters if name not in names]
    )

    def respond() -> Steps[None]:
        for metadata in list(transactions.transactions()):
            if passes(metadata):
                state = _State(
                    transactional_id=metadata.transactional_id,
                    producer_id=metadata.producer_id,
                    transaction_state=state_name(metadata.state),
                )
                response.transaction_states.append(state)
            yield None
        yield from context.respond_large(response, len(response.transaction_states))

    context.run(request, respond())


def error_response(
    request: messages.ListTransactionsRequest, error: ApiError, version: int
) -> messages.ListTransactionsResponse:
    return messages.ListTransactionsResponse(error_code=error.code)


def _filter(
    request: messages.ListTransactionsRequest, timeline: Timeline
) -> Callable[[TransactionMetadata], bool]:
    states = frozenset(request.state_filters)
    producer_ids = frozenset(request.producer_id_filters)
    duration_ms = request.duration_filter
    matches = _pattern(request.transactional_id_pattern)

    def passes(metadata: TransactionMetadata) -> bool:
        return (
            (not states or state_name(metadata.state) in states)
            and (not producer_ids or metadata.producer_id in producer_ids)
            and (duration_ms <= _ANY_DURATION or timeline.since_ms(metadata.start_ms) > duration_ms)
            and matches(metadata.transactional_id)
        )

    return passes


def _pattern(pattern: str | None) -> Callable[[str], bool]:
    if not pattern:
        return lambda _: True
    try:
        matches = full_matcher(pattern)
    except ValueError:
        raise ApiError(
            ErrorCode.INVALID_REGULAR_EXPRESSION, f"{pattern!r} is not a valid regular expression"
        ) from None
    length_max = PATTERN_WORK_MAX // pattern_size(pattern)

    def bounded(transactional_id: str) -> bool:
        if len(transactional_id) > length_max:
            raise ApiError(ErrorCode.INVALID_REGULAR_EXPRESSION, "the pattern is too large for ids this long")
        return bool(matches(transactional_id))

    return bounded
