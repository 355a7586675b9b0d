"""Lists and describes transactions, and finds and aborts hanging ones (KIP-664).

A coordinator knows a transaction's id and partitions, and each partition leader knows which producers have a
transaction open. A transaction is hanging if it is open in a partition but unknown to every coordinator, so
that it will never end.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError, ClientError
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

_TRANSACTION = 1
_FIRST_BATCHED_FIND = 4
_ABORTED = ("PrepareAbort", "CompleteAbort")

TopicPartition = tuple[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedTransaction:
    transactional_id: str
    producer_id: int
    state: str
    coordinator: int


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionInfo:
    """A transactional id's state at its coordinator. `start_ms` is wall time, -1 without a transaction."""

    transactional_id: str
    coordinator: int
    state: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    start_ms: int
    partitions: tuple[TopicPartition, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenTransaction:
    """An open transaction as a partition leader reports it. `last_ms` is its last batch's timestamp."""

    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    start_offset: int
    last_ms: int


def list_transactions(
    cluster: Cluster, states: Sequence[str] = (), producer_ids: Sequence[int] = ()
) -> list[ListedTransaction]:
    """Return the transactional ids of all brokers, optionally filtered by state and producer id."""
    found: list[ListedTransaction] = []

    def send_request(broker: int) -> None:
        request = messages.ListTransactionsRequest(
            state_filters=list(states), producer_id_filters=list(producer_ids)
        )
        response = cluster.request_broker(broker, ApiKey.LIST_TRANSACTIONS, request)
        if response.error_code:
            raise BrokerError(response.error_code, f"transactions of broker {broker}")
        found.extend(
            ListedTransaction(
                transactional_id=one.transactional_id,
                producer_id=one.producer_id,
                state=one.transaction_state,
                coordinator=broker,
            )
            for one in response.transaction_states
        )

    for broker in cluster.broker_ids():
        cluster.retry.run(lambda broker=broker: send_request(broker), lambda: None)  # type: ignore[misc]
    return sorted(found, key=lambda one: one.transactional_id)


def describe_transaction(cluster: Cluster, transactional_id: str) -> TransactionInfo:
    """Return the coordinator's state for a transactional id.

    Raises:
        BrokerError: TRANSACTIONAL_ID_NOT_FOUND ...
    """

    def send_request() -> TransactionInfo:
        broker = _coordinator_of(cluster, transactional_id)
        request = messages.DescribeTransactionsRequest(transactional_ids=[transactional_id])
        (found,) = cluster.request_broker(broker, ApiKey.DESCRIBE_TRANSACTIONS, request).transaction_states
        _check(found.error_code, transactional_id)
        return TransactionInfo(
            transactional_id=transactional_id,
            coordinator=broker,
            state=found.transaction_state,
            producer_id=found.producer_id,
            producer_epoch=found.producer_epoch,
            timeout_ms=found.transaction_timeout_ms,
            start_ms=found.transaction_start_time_ms,
            partitions=tuple((topic.topic, number) for topic in found.topics for number in topic.partitions),
        )

    return cluster.retry.run(send_request, lambda: None)


def open_transactions(cluster: Cluster, partitions: Iterable[TopicPartition]) -> Iterator[OpenTransaction]:
    for topic, number in partitions:
        request = messages.DescribeProducersRequest(
            topics=[messages.DescribeProducersRequestTopicRequest(name=topic, partition_indexes=[number])]
        )

        def send_request(
            leader: PartitionInfo, request: messages.DescribeProducersRequest = request
        ) -> object:
            response = cluster.request_broker(leader.leader, ApiKey.DESCRIBE_PRODUCERS, request)
            (described,) = response.topics[0].partitions
            if described.error_code:
                raise BrokerError(described.error_code, f"{leader.topic}-{leader.partition}")
            return described.active_producers

        for state in _request_from_leader(cluster, topic, number, send_request):  # type: ignore[attr-defined]
            if state.current_txn_start_offset >= 0:
                yield OpenTransaction(
                    topic=topic,
                    partition=number,
                    producer_id=state.producer_id,
                    producer_epoch=state.producer_epoch,
                    coordinator_epoch=state.coordinator_epoch,
                    start_offset=state.current_txn_start_offset,
                    last_ms=state.last_timestamp,
                )


def hanging_transactions(
    cluster: Cluster,
    partitions: Iterable[TopicPartition],
    longer_than_ms: int,
    *,
    now_ms: Callable[[], int] = lambda: time.time_ns() // 1_000_000,
) -> list[OpenTransaction]:
    """Return the open transactions that have no recent writes and that no coordinator will end.

    Args:
        longer_than_ms: the minimum time since the producer's last batch. Use at least the maximum transaction
            timeout, or new transactions may be reported as hanging.
    """
    begun = now_ms()
    suspected = [
        one for one in open_transactions(cluster, partitions) if begun - one.last_ms > longer_than_ms
    ]
    owners = coordinated(cluster, suspected)
    return [one for one in suspected if one not in owners]


def coordinated(cluster: Cluster, transactions: Sequence[OpenTransaction]) -> dict[OpenTransaction, str]:
    """Return the transactional id of each open transaction that a coordinator will end."""
    if not transactions:
        return {}
    listed = list_transactions(cluster, producer_ids=sorted({one.producer_id for one in transactions}))
    ids = {one.producer_id: one.transactional_id for one in listed}
    return {
        one: ids[one.producer_id]
        for one in transactions
        if _is_coordinated(cluster, one, ids.get(one.producer_id))
    }


def abort_and_fence(cluster: Cluster, transaction: TransactionInfo) -> bool:
    """Have the coordinator abort a whole transaction and fence its producer, as a restart of that would.

    Returns whether it was aborted by this call. Otherwise it had just ended by itself.
    """
    name, was_aborted = transaction.transactional_id, False

    def send_request() -> None:
        nonlocal was_aborted
        request = messages.InitProducerIdRequest(
            transactional_id=name, transaction_timeout_ms=transaction.timeout_ms
        )
        response = cluster.request_broker(_coordinator_of(cluster, name), ApiKey.INIT_PRODUCER_ID, request)
        if response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS:
            # Only now is the outcome visible: the request that succeeds replaces it.
            now = describe_transaction(cluster, name)
            was_aborted |= now.state in _ABORTED and now.start_ms in (transaction.start_ms, -1)
            raise BrokerError(response.error_code, f"transactional id {name}", retriable=True)
        _check(response.error_code, name)

    cluster.retry.run(send_request, lambda: None)
    return was_aborted


def abort_transaction(cluster: Cluster, transaction: OpenTransaction) -> None:
    """Write an abort marker to one partition, bypassing the coordinator.

    Raises:
        BrokerError: INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED ...
    """
    topic, number = transaction.topic, transaction.partition
    marker = messages.WriteTxnMarkersRequestWritableTxnMarker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=False,
        coordinator_epoch=max(transaction.coordinator_epoch, 0),
        topics=[
            messages.WriteTxnMarkersRequestWritableTxnMarkerTopic(name=topic, partition_indexes=[number])
        ],
    )

    def send_request(leader: PartitionInfo) -> None:
        request = messages.WriteTxnMarkersRequest(markers=[marker])
        response = cluster.request_broker(leader.leader, ApiKey.WRITE_TXN_MARKERS, request)
        for result in response.markers[0].topics[0].partitions:
            if result.error_code:
                raise BrokerError(result.error_code, f"{topic}-{number}")

    _request_from_leader(cluster, topic, number, send_request)


def _is_coordinated(cluster: Cluster, transaction: OpenTransaction, transactional_id: str | None) -> bool:
    if transactional_id is None:
        return False
    try:
        known = describe_transaction(cluster, transactional_id)
    except BrokerError as error:
        if error.code == ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
            return False
        raise
    return (
        known.producer_id == transaction.producer_id
        and (transaction.topic, transaction.partition) in known.partitions
    )


def _request_from_leader[Result](
    cluster: Cluster, topic: str, number: int, send_request: Callable[[PartitionInfo], Result]
) -> Result:
    return cluster.retry.run(
        lambda: send_request(cluster.leader_of(topic, number)), lambda: cluster.forget_topic(topic)
    )


def _coordinator_of(cluster: Cluster, transactional_id: str) -> int:
    broker = cluster.broker_ids()[0]
    if cluster.connection(broker).version_of(ApiKey.FIND_COORDINATOR) >= _FIRST_BATCHED_FIND:
        request = messages.FindCoordinatorRequest(key_type=_TRANSACTION, coordinator_keys=[transactional_id])
    else:
        request = messages.FindCoordinatorRequest(key_type=_TRANSACTION, key=transactional_id)
    response = cluster.request_broker(broker, ApiKey.FIND_COORDINATOR, request)
    found = response.coordinators[0] if response.coordinators else response
    _check(found.error_code, transactional_id, found.error_message)
    return int(found.node_id)


def _check(error_code: int, transactional_id: str, message: str | None = None) -> None:
    if error_code:
        raise BrokerError(error_code, f"transactional id {transactional_id}", message)


def transaction_at(cluster: Cluster, topic: str, number: int, start_offset: int) -> OpenTransaction:
    """Return the open transaction that began at an offset of a partition.

    Raises:
        ClientError: no open transaction starts at that offset.
    """
    for one in open_transactions(cluster, [(topic, number)]):
        if one.start_offset == start_offset:
            return one
    raise ClientError(f"no open transaction of {topic}-{number} began at offset {start_offset}")
