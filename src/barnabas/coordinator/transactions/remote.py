"""The two requests that brokers send each other about transactions (R20)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.transactions.state import ProducerIdAndEpoch, TopicPartition
from barnabas.protocol import messages as m

Send = Callable[[int, m.Message, Callable[[Any], None]], None]
"""Sends a request to a broker; the callback receives the response, or None."""

Codes = dict[TopicPartition, ErrorCode]


def markers_request(end: TransactionEnd, partitions: Iterable[TopicPartition], version: int) -> m.Message:
    """Return the WriteTxnMarkers for one leader; `version` is the transaction's transaction.version."""
    marker = m.WriteTxnMarkersRequestWritableTxnMarker(
        producer_id=end.producer_id,
        producer_epoch=end.producer_epoch,
        transaction_result=end.committed,
        coordinator_epoch=end.coordinator_epoch,
        transaction_version=version,
        topics=[
            m.WriteTxnMarkersRequestWritableTxnMarkerTopic(name=name, partition_indexes=numbers)
            for name, numbers in _by_topic(partitions).items()
        ],
    )
    return m.WriteTxnMarkersRequest(markers=[marker])


def marker_codes(partitions: Sequence[TopicPartition], response: Any) -> Codes:
    """Return each partition's error code from a WriteTxnMarkers response; REQUEST_TIMED_OUT if missing."""
    return dict.fromkeys(partitions, ErrorCode.REQUEST_TIMED_OUT) | {
        (topic.name, one.partition_index): _error_code(one.error_code)
        for marker in (response.markers if response else ())
        for topic in marker.topics
        for one in topic.partitions
    }


def admission_request(
    transactional_id: str, producer: ProducerIdAndEpoch, partitions: Iterable[TopicPartition], *, adds: bool
) -> m.Message:
    """Return the AddPartitionsToTxn with which a leader adds or verifies its partitions."""
    transaction = m.AddPartitionsToTxnRequestAddPartitionsToTxnTransaction(
        transactional_id=transactional_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        verify_only=not adds,
        topics=[
            m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name=name, partitions=numbers)
            for name, numbers in _by_topic(partitions).items()
        ],
    )
    return m.AddPartitionsToTxnRequest(transactions=[transaction])


def admission_codes(partitions: Sequence[TopicPartition], response: Any) -> Codes:
    """Return each partition's code from an AddPartitionsToTxn response.

    One that is missing or was not attempted gets the retriable COORDINATOR_NOT_AVAILABLE.
    """
    return dict.fromkeys(partitions, ErrorCode.COORDINATOR_NOT_AVAILABLE) | {
        (topic.name, one.partition_index): _error_code(one.partition_error_code)
        for transaction in (response.results_by_transaction if response else ())
        for topic in transaction.topic_results
        for one in topic.results_by_partition
        if one.partition_error_code != ErrorCode.OPERATION_NOT_ATTEMPTED
    }


def _error_code(code: int) -> ErrorCode:
    try:
        return ErrorCode(code)
    except ValueError:
        return ErrorCode.UNKNOWN_SERVER_ERROR


def _by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    topics = defaultdict(list)
    for name, number in sorted(set(partitions)):
        topics[name].append(number)
    return topics
