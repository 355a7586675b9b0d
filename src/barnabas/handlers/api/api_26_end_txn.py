"""EndTxn (key 26), v0-5.

Commits or aborts a transaction.

Behaviour
- The markers, which show the outcome to read_committed consumers, are written when the prepare record is
  committed. A standalone broker responds after them. In a cluster, the response does not wait for them.
- Up to version 4 the producer keeps its epoch. A retry after completion succeeds; one for the opposite
  outcome gets INVALID_TXN_STATE.
- From version 5 on, the response has a bumped epoch, or a new producer id if the epoch is exhausted
  (KIP-890). An empty transaction can be aborted but not committed.
- CONCURRENT_TRANSACTIONS while markers are still to be written.
Versions
- 2 PRODUCER_FENCED, INVALID_PRODUCER_EPOCH before (KIP-588); 4 TRANSACTION_ABORTABLE; 5 producer id and epoch
  in the response (KIP-890)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.coordinator.transactions.state import ProducerIdAndEpoch
from barnabas.handlers.api.transaction_requests import TRANSACTIONS_KIP_890, client_error
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages

_FIRST_WITH_PRODUCER_FENCED = 2
_FIRST_OF_KIP_890 = 5


def handle(context: RequestContext, request: messages.EndTxnRequest) -> None:
    context.services.transactions.end(
        request.transactional_id,
        ProducerIdAndEpoch(producer_id=request.producer_id, producer_epoch=request.producer_epoch),
        commit=request.committed,
        client_version=TRANSACTIONS_KIP_890 if context.api_version >= _FIRST_OF_KIP_890 else 0,
        reply=lambda producer: context.respond(
            messages.EndTxnResponse(producer_id=producer.producer_id, producer_epoch=producer.producer_epoch)
        ),
        failed=lambda error: context.respond(error_response(request, error, context.api_version)),
    )


def error_response(request: messages.EndTxnRequest, error: ApiError, version: int) -> messages.EndTxnResponse:
    code = client_error(error.code, is_fencing_known=version >= _FIRST_WITH_PRODUCER_FENCED)
    return messages.EndTxnResponse(error_code=code)
