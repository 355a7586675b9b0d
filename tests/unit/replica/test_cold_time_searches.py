"""ListOffsets by timestamp is deferred while worker threads load uncached data (F44)."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.replica.offset_requests import ListOffsetsParams, ListOffsetsPartition, ListOffsetsResult
from tests.support.cold_broker import BATCHES, ColdBroker
from tests.support.replica_setup import TOPIC

LARGEST_TIMESTAMP = -3

Answers = list[list[ListOffsetsResult]]


def search(broker: ColdBroker, *timestamps: int, owner: object = None) -> Answers:
    """Search partition 0, 1, ... for one time each."""
    answers: Answers = []
    asked = [
        ListOffsetsPartition(topic=TOPIC, partition=number, timestamp=timestamp)
        for number, timestamp in enumerate(timestamps)
    ]
    broker.manager.list_offsets(ListOffsetsParams(version=10), asked, answers.append, owner)
    return answers


def forget_times(broker: ColdBroker) -> None:
    """Drop the sealed segments' cached max timestamps, as after startup."""
    for log in broker.logs.logs.values():
        for segment in log.segments:
            if segment.sealed:
                segment._max_timestamp = None


def timestamp_of(offset: int, *, warm: ColdBroker) -> int:
    log = warm.partition(0).log
    segment, position, size = log._find(offset)
    return int.from_bytes(segment.leased.file.read_at(position, size)[27:35], "big")


@pytest.fixture(scope="module")
def times() -> list[int]:
    warm = ColdBroker(cold=False)
    return [timestamp_of(offset, warm=warm) for offset in range(BATCHES)]


@pytest.mark.parametrize("offset", [0, 17, 49, 50, 120])
def test_f44_a_search_by_timestamp_is_deferred_and_then_completed(offset: int, times: list[int]) -> None:
    broker = ColdBroker()
    forget_times(broker)
    answers = search(broker, times[offset])
    assert answers == []
    assert broker.run_workers() > 0
    assert broker.stalls == []
    ((result,),) = answers
    assert result.error_code is ErrorCode.NONE
    assert (result.timestamp, result.offset) == (times[offset], offset)


def test_f44_the_max_timestamp_is_found_without_blocking(times: list[int]) -> None:
    broker = ColdBroker()
    forget_times(broker)
    answers = search(broker, LARGEST_TIMESTAMP)
    broker.run_workers()
    assert broker.stalls == []
    assert [result.offset for result in answers[0]] == [times.index(max(times))]


def test_f44_earliest_and_latest_offsets_need_no_worker() -> None:
    broker = ColdBroker()
    forget_times(broker)
    ((latest,),) = search(broker, -1)
    ((earliest,),) = search(broker, -2)
    assert (latest.offset, earliest.offset) == (BATCHES, 0)
    assert broker.helpers == []


def test_f44_all_partitions_of_one_search_are_loaded_together(times: list[int]) -> None:
    broker = ColdBroker(partitions=3)
    forget_times(broker)
    answers = search(broker, times[0], times[0], times[0])
    assert len(broker.helpers) == 3 * 3 * 2, "two index files of each sealed segment"
    broker.run_workers()
    assert [result.offset for result in answers[0]] == [0, 0, 0]


def test_f44_a_disconnect_drops_the_deferred_search(times: list[int]) -> None:
    broker = ColdBroker()
    forget_times(broker)
    answers = search(broker, times[0], owner="connection")
    assert broker.manager.connection_gone("connection") == 1
    broker.run_workers()
    assert answers == []


def test_f44_a_search_completes_even_if_its_pages_keep_being_evicted(times: list[int]) -> None:
    broker = ColdBroker()
    forget_times(broker)
    answers = search(broker, times[17])
    while broker.helpers:
        work, done = broker.helpers.pop(0)
        work()
        broker.evict()
        done(None)
    assert [result.offset for result in answers[0]] == [times.index(times[17])]


def test_f44_without_workers_a_search_blocks(times: list[int]) -> None:
    broker = ColdBroker(cold=False)
    forget_times(broker)
    ((result,),) = search(broker, times[17])
    assert result.offset == times.index(times[17])
    assert broker.stalls
