"""AddPartitionsToTxn (key 24), v0-5.

Adds partitions to a transaction, or verifies that they are in it.

Behaviour
- The first partitions begin a transaction. They are added all or none.
- Unknown partitions get UNKNOWN_TOPIC_OR_PARTITION. Internal topics get TOPIC_AUTHORIZATION_FAILED up to
  version 3. The transaction's other partitions then get OPERATION_NOT_ATTEMPTED.
- With verify_only nothing is added; a partition outside the transaction gets TRANSACTION_ABORTABLE.
- Clients before KIP-890 send versions up to 3. Later versions are used between brokers.
Versions
- 2 PRODUCER_FENCED, INVALID_PRODUCER_EPOCH before (KIP-588); 4 several transactions at once, verify_only
  (KIP-890); 5 adding for clients of KIP-890
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.transactions.state import ProducerIdAndEpoch, TopicPartition
from barnabas.handlers.api.transaction_requests import TRANSACTIONS_KIP_890, client_error
from barnabas.handlers.request import RequestContext
from barnabas.handlers.topics import is_internal
from barnabas.protocol import messages

_FIRST_WITH_PRODUCER_FENCED = 2
_FIRST_WITH_BATCH = 4
_FIRST_OF_KIP_890 = 5

Topics = Iterable[messages.AddPartitionsToTxnRequestAddPartitionsToTxnTopic]
TopicResult = messages.AddPartitionsToTxnResponseAddPartitionsToTxnTopicResult
Codes = dict[TopicPartition, ErrorCode]


def handle(context: RequestContext, request: messages.AddPartitionsToTxnRequest) -> None:
    if context.api_version < _FIRST_WITH_BATCH:
        _handle_one(context, request)
    else:
        _handle_batch(context, request)


def error_response(
    request: messages.AddPartitionsToTxnRequest, error: ApiError, version: int
) -> messages.AddPartitionsToTxnResponse:
    """Return the same error for every partition, or a top-level error from v4 on."""
    if version >= _FIRST_WITH_BATCH:
        return messages.AddPartitionsToTxnResponse(error_code=error.code)
    code = client_error(error.code, is_fencing_known=version >= _FIRST_WITH_PRODUCER_FENCED)
    codes = dict.fromkeys(_partitions(request.v3_and_below_topics), code)
    return messages.AddPartitionsToTxnResponse(
        results_by_topic_v3_and_below=_results(request.v3_and_below_topics, codes)
    )


def _handle_one(context: RequestContext, request: messages.AddPartitionsToTxnRequest) -> None:
    topics = request.v3_and_below_topics

    def done(codes: Codes) -> None:
        context.respond(
            messages.AddPartitionsToTxnResponse(results_by_topic_v3_and_below=_results(topics, codes))
        )

    producer = ProducerIdAndEpoch(
        producer_id=request.v3_and_below_producer_id, producer_epoch=request.v3_and_below_producer_epoch
    )
    _add(context, request.v3_and_below_transactional_id, producer, topics, done)


def _handle_batch(context: RequestContext, request: messages.AddPartitionsToTxnRequest) -> None:
    response = messages.AddPartitionsToTxnResponse()
    waiting = len(request.transactions)
    if not waiting:
        context.respond(response)
        return

    def done(
        transaction: messages.AddPartitionsToTxnRequestAddPartitionsToTxnTransaction, codes: Codes
    ) -> None:
        nonlocal waiting
        response.results_by_transaction.append(
            messages.AddPartitionsToTxnResponseAddPartitionsToTxnResult(
                transactional_id=transaction.transactional_id,
                topic_results=_results(transaction.topics, codes),
            )
        )
        waiting -= 1
        if not waiting:
            context.respond(response)

    for transaction in request.transactions:
        producer = ProducerIdAndEpoch(
            producer_id=transaction.producer_id, producer_epoch=transaction.producer_epoch
        )
        work = _verify if transaction.verify_only else _add
        work(
            context,
            transaction.transactional_id,
            producer,
            transaction.topics,
            lambda codes, transaction=transaction: done(transaction, codes),  # type: ignore[misc]
        )


def _add(
    context: RequestContext,
    transactional_id: str,
    producer: ProducerIdAndEpoch,
    topics: Topics,
    done: Callable[[Codes], None],
) -> None:
    partitions = _partitions(topics)
    if _is_refused(context, partitions, done):
        return
    is_fencing_known = context.api_version >= _FIRST_WITH_PRODUCER_FENCED
    context.services.transactions.add_partitions(
        transactional_id,
        producer,
        partitions,
        client_version=TRANSACTIONS_KIP_890 if context.api_version >= _FIRST_OF_KIP_890 else 0,
        reply=lambda code: done(dict.fromkeys(partitions, code)),
        failed=lambda error: done(
            dict.fromkeys(partitions, client_error(error.code, is_fencing_known=is_fencing_known))
        ),
    )


def _verify(
    context: RequestContext,
    transactional_id: str,
    producer: ProducerIdAndEpoch,
    topics: Topics,
    done: Callable[[Codes], None],
) -> None:
    partitions = _partitions(topics)
    if _is_refused(context, partitions, done):
        return
    context.services.transactions.verify_partitions(
        transactional_id,
        producer,
        partitions,
        done,
        lambda error: done(dict.fromkeys(partitions, error.code)),
    )


def _is_refused(
    context: RequestContext, partitions: list[TopicPartition], done: Callable[[Codes], None]
) -> bool:
    """If any partition is unknown or not allowed, fail them all through `done` and return True."""
    refused = {
        partition: code
        for partition in partitions
        if (code := _refusal(context, partition)) is not ErrorCode.NONE
    }
    if refused:
        done({**dict.fromkeys(partitions, ErrorCode.OPERATION_NOT_ATTEMPTED), **refused})
    return bool(refused)


def _refusal(context: RequestContext, partition: TopicPartition) -> ErrorCode:
    if context.api_version < _FIRST_WITH_BATCH and is_internal(partition[0]):
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    if context.services.image.partition(*partition) is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE


def _partitions(topics: Topics) -> list[TopicPartition]:
    return [(topic.name, number) for topic in topics for number in topic.partitions]


def _results(topics: Topics, codes: Codes) -> list[TopicResult]:
    return [
        TopicResult(
            name=topic.name,
            results_by_partition=[
                messages.AddPartitionsToTxnResponseAddPartitionsToTxnPartitionResult(
                    partition_index=number, partition_error_code=codes[topic.name, number]
                )
                for number in topic.partitions
            ],
        )
        for topic in topics
    ]
