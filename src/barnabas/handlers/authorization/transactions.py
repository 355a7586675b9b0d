"""Authorization of idempotent and transactional producers."""

from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.authorization.checks import cluster, topic, transactional_id
from barnabas.handlers.guards import Amend, RejectedError
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, HEADER_BYTES, TRANSACTIONAL_BIT
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps

_FIRST_BETWEEN_BROKERS: Final = 4
_WRITE_ID: Final = transactional_id(Operation.WRITE)


def transactional_records(context: NodeContext, request: Any) -> None:
    """Raise ApiError if a Produce has transactional batches and lacks Write on its transactional id."""
    if request.transactional_id is None:
        return  # the handler rejects such batches
    batches = (one.records or b"" for entry in request.topic_data for one in entry.partition_data)
    if any(len(one) >= HEADER_BYTES and one[ATTRIBUTES_POSITION + 1] & TRANSACTIONAL_BIT for one in batches):
        _WRITE_ID(context, request)


def producer_id(context: NodeContext, request: messages.InitProducerIdRequest) -> None:
    """Authorize InitProducerId, or raise ApiError.

    It needs Write on its transactional id; without one, Write on some topic or IdempotentWrite (KIP-679).
    """
    authorizer = context.services.authorizer
    assert authorizer is not None
    if request.transactional_id is not None:
        _WRITE_ID(context, request)
    elif not authorizer.access(context.principal, context.connection.peer_host).allows(
        Operation.WRITE, Resource.TOPIC, None
    ):
        cluster(Operation.IDEMPOTENT_WRITE)(context, request)


def added_partitions(context: NodeContext, request: messages.AddPartitionsToTxnRequest) -> None:
    """Authorize AddPartitionsToTxn: Write on the transactional id and topics; from v4 only ClusterAction.

    One denied topic keeps all partitions out of the transaction.
    """
    if context.api_version >= _FIRST_BETWEEN_BROKERS:
        cluster(Operation.CLUSTER_ACTION)(context, request)
        return
    _WRITE_ID(context, request.v3_and_below_transactional_id)
    denied = {one.name for one in request.v3_and_below_topics if topic(Operation.WRITE).verdict(context, one)}
    if not denied:
        return
    response: Any = context.served.route.error_response(
        request, ApiError(ErrorCode.OPERATION_NOT_ATTEMPTED), context.api_version
    )
    for result in response.results_by_topic_v3_and_below:
        for partition in result.results_by_partition:
            if result.name in denied:
                partition.partition_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            elif context.services.image.partition(result.name, partition.partition_index) is None:
                partition.partition_error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    raise RejectedError(response)


def described_topics(context: NodeContext, _: Any) -> Amend:
    """Return a DescribeTransactions response filter that hides topics that the client may not describe."""

    def amend(response: messages.DescribeTransactionsResponse) -> Steps[None]:
        for state in response.transaction_states:
            yield from topic(Operation.DESCRIBE, "topic").hide(context, state, "topics")

    return amend
