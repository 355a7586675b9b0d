"""ListOffsets by timestamp is deferred while worker threads load uncached data (F44)."""

from collections import Counter
from typing import Any

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol import messages
from barnabas.replica import list_offsets
from barnabas.replica.offset_requests import ListOffsetsParams, ListOffsetsPartition, ListOffsetsResult
from barnabas.storage.indexes.cold_indexes import RANGES_MAX
from barnabas.storage.offset_lookup import SearchPausedError
from barnabas.storage.verified_reader import VerifiedReader
from tests.support.cold_broker import BATCHES, ColdBroker
from tests.support.replica_setup import TOPIC, TOPIC_ID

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
                segment._max_timestamp, segment.is_age_confirmed = None, False


def timestamp_of(offset: int, *, warm: ColdBroker) -> int:
    log = warm.partition(0).log
    segment, position, size = VerifiedReader(log).find(offset)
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


def test_f44_a_wait_for_the_disk_repeats_no_finished_search(
    times: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    partitions = RANGES_MAX // 6 + 2  # each needs six index files, so they cannot all wait together
    broker, list_offset = ColdBroker(partitions=partitions), list_offsets.list_offset
    forget_times(broker)
    finished: Counter[int] = Counter()

    def counted(partition: Any, *rest: Any) -> ListOffsetsResult:
        result = list_offset(partition, *rest)
        finished[partition.partition] += 1
        return result

    monkeypatch.setattr(list_offsets, "list_offset", counted)
    # Partition 0 has the last record, which takes fewer waits than the records of the others.
    offsets = [BATCHES - 1, *range(60, 59 + partitions)]
    answers = search(broker, *(times[offset] for offset in offsets))
    broker.run_workers()
    assert [result.offset for result in answers[0]] == offsets
    assert broker.stalls == []
    assert finished == dict.fromkeys(range(partitions), 1)


def fail_on_a_worker(monkeypatch: pytest.MonkeyPatch, number: int, error: Exception) -> None:
    """Make the search of one partition need a worker thread, as a large batch does, and fail there."""
    list_offset = list_offsets.list_offset

    def fail() -> None:
        raise error

    def paused(partition: Any, *rest: Any) -> ListOffsetsResult:
        if partition.partition == number:
            raise SearchPausedError(fail)
        return list_offset(partition, *rest)

    monkeypatch.setattr(list_offsets, "list_offset", paused)


def leases(broker: ColdBroker) -> list[int]:
    return [log.segments.active.leased.holders for log in broker.logs.logs.values()]


def test_f44_a_cold_search_completes_when_the_last_partition_fails_on_a_worker(
    times: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = ColdBroker(partitions=2)
    fail_on_a_worker(monkeypatch, 1, ApiError(ErrorCode.CORRUPT_MESSAGE))
    answers = search(broker, times[-1], times[-1])
    broker.run_workers()
    found = [(result.error_code, result.offset) for result in answers[0]]
    assert found == [(ErrorCode.NONE, BATCHES - 1), (ErrorCode.CORRUPT_MESSAGE, -1)]
    assert leases(broker) == [1, 1]


def test_f22_f44_an_internal_error_releases_the_cold_files_of_an_earlier_search(
    times: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = ColdBroker(partitions=2)
    fail_on_a_worker(monkeypatch, 1, RuntimeError("broken"))
    answers = search(broker, times[-1], times[-1])
    assert [result.error_code for result in answers[0]] == [ErrorCode.UNKNOWN_SERVER_ERROR] * 2
    assert leases(broker) == [1, 1]


def test_f44_a_disconnect_releases_the_files_of_a_deferred_search(times: list[int]) -> None:
    broker = ColdBroker(partitions=2)
    search(broker, times[-1], times[-1], owner="connection")
    assert leases(broker) == [2, 2]
    broker.manager.connection_gone("connection")
    broker.run_workers()
    assert leases(broker) == [1, 1]


def test_f44_a_deferred_search_does_not_find_a_record_that_was_truncated_meanwhile(times: list[int]) -> None:
    broker = ColdBroker(partitions=2)
    answers = search(broker, times[-1], times[-1])
    broker.partition(0).log.truncation.truncate_to(BATCHES - 10)
    broker.run_workers()
    found = [(result.error_code, result.offset) for result in answers[0]]
    assert found == [(ErrorCode.NONE, -1), (ErrorCode.NONE, BATCHES - 1)]


def test_f44_a_partition_deleted_during_a_deferred_search_is_unknown(times: list[int]) -> None:
    broker = ColdBroker()
    answers = search(broker, times[-1])
    leased = broker.partition(0).log.segments.active.leased
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.run_workers()
    assert [result.error_code for result in answers[0]] == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
    assert leased.holders <= 1, "only the log may still hold its file"
