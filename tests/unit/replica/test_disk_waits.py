"""A fetch is deferred while worker threads load uncached indexes and batch headers (F44)."""

from typing import Any
from unittest.mock import Mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import COLD_READ_TRIES_MAX
from barnabas.fetch.reader import FetchReader
from barnabas.protocol import messages
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.fetch import FetchIsolation, FetchOutcome, FetchParams
from barnabas.replica.partition import Partition
from barnabas.system.file_load import ColdReadError
from tests.support.cold_broker import BATCHES, ColdBroker
from tests.support.replica_setup import BATCH_BYTES, TOPIC_ID, ask


def first_offset(outcome: FetchOutcome, number: int = 0) -> int:
    records = outcome.results[number].records
    assert records is not None
    return next(iter_batches(records.read(), allow_partial_tail=True))[1].base_offset


@pytest.mark.parametrize("offset", [0, 17, 49, 50, 120])
def test_f44_a_fetch_of_cold_records_is_deferred_and_then_completed(offset: int) -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(offset))
    assert answers == []
    assert broker.parked == 0, "it does not wait for records"
    assert broker.run_workers() > 0
    assert broker.stalls == []
    (answer,) = answers
    assert answer.results[0].error_code is ErrorCode.NONE
    broker.logs.disk.on_operation = None
    assert first_offset(answer) == offset
    answer.release()


def test_f44_a_fetch_of_the_last_batch_needs_no_worker_or_disk_read() -> None:
    broker = ColdBroker()
    (answer,) = broker.fetch(ask(BATCHES - 1))
    assert broker.helpers == []
    assert broker.operations == []
    answer.release()


def test_f44_a_cold_fetch_is_retried_once_for_its_indexes_and_once_for_its_batches(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    broker = ColdBroker()
    tries: list[int] = []
    read = FetchReader.read

    def counted(reader: FetchReader, params: FetchParams, *rest: Any, **options: Any) -> Any:
        tries.append(COLD_READ_TRIES_MAX - options["attempt"].deferrals_left)
        return read(reader, params, *rest, **options)

    monkeypatch.setattr(FetchReader, "read", counted)
    answers = broker.fetch(ask(30), isolation=FetchIsolation.TXN_COMMITTED)
    broker.run_workers()
    assert tries == [0, 1, 2], "the index files, the check (F48), and then all of it"
    answers[0].release()


def test_f22_f44_an_internal_error_releases_the_cold_files_of_an_earlier_partition(
    monkeypatch,
) -> None:
    broker, read = ColdBroker(partitions=2), Partition.read
    released = []

    def broken(partition, *arguments, **options):
        if partition.partition == 1:
            raise RuntimeError("broken")
        try:
            return read(partition, *arguments, **options)
        except ColdReadError as cold:
            monkeypatch.setattr(cold, "release", lambda: released.append(partition.partition))
            raise

    monkeypatch.setattr(Partition, "read", broken)
    with pytest.raises(RuntimeError, match="broken"):
        broker.fetch(ask(60, 0), ask(60, 1))
    assert released == [0]


def test_f44_all_partitions_of_a_fetch_are_loaded_together() -> None:
    broker = ColdBroker(partitions=5)
    answers = broker.fetch(*(ask(60, number) for number in range(5)))
    assert len(broker.helpers) == 10, "two index files of each"
    broker.run_workers()
    assert broker.stalls == []
    assert [first_offset(answers[0], number) for number in range(5)] == [60] * 5
    answers[0].release()


def test_f44_a_fetch_deferred_for_a_cold_partition_releases_the_slices_it_already_read() -> None:
    broker = ColdBroker(partitions=2)
    answers = broker.fetch(ask(BATCHES - 1), ask(60, 1))
    assert answers == []
    active = broker.partition(0).log.segments.active
    assert active.leased.holders == 1
    broker.run_workers()
    answers[0].release()
    assert active.leased.holders == 1


def test_f44_a_disconnect_drops_the_deferred_fetch() -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60), owner="connection")
    assert broker.manager.connection_gone("connection") == 1
    broker.run_workers()
    assert answers == []
    assert broker.stalls == []
    assert broker.manager.connection_gone("connection") == 0


def test_f31_a_fetch_is_dropped_if_its_connection_closes_right_after_the_disk_read() -> None:
    broker, connection = ColdBroker(), Mock(is_open=True)
    broker.manager.steps.call_soon = broker.soon.append  # as in the broker, steps resume in a later iteration
    answers = broker.fetch(ask(60), owner=connection)
    assert broker.run_workers() > 0
    connection.is_open = False
    broker.manager.connection_gone(connection)
    while broker.settle() + broker.run_workers():
        pass
    assert (broker.parked, answers) == (0, [])


def test_f44_a_partition_deleted_during_a_cold_read_returns_unknown_partition() -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60))
    broker.logs.disk.on_operation = None
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.run_workers()
    assert [answer.results[0].error_code for answer in answers] == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]


def test_f44_a_truncation_during_a_cold_read_returns_offset_out_of_range() -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60), max_wait_ms=0)
    broker.logs.disk.on_operation = None
    broker.partition().truncate_to(40)
    broker.run_workers()
    assert [answer.results[0].error_code for answer in answers] == [ErrorCode.OFFSET_OUT_OF_RANGE]


def test_f44_pages_that_keep_being_evicted_are_finally_read_blocking() -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60))
    rounds = 0
    while broker.helpers:
        rounds += 1
        assert rounds <= COLD_READ_TRIES_MAX, "tried for ever"
        helpers, broker.helpers = broker.helpers, []
        for work, _ in helpers:
            work()
        broker.evict()
        for _, done in helpers:
            done(None)
    assert rounds == COLD_READ_TRIES_MAX
    assert len(answers) == 1
    assert broker.stalls != []
    answers[0].release()


def test_f44_a_deferred_fetch_below_min_bytes_is_parked() -> None:
    broker = ColdBroker()
    broker.partition().log.segments.active.remember_from(BATCHES)  # as after startup
    answers = broker.fetch(ask(BATCHES - 5), min_bytes=10 * BATCH_BYTES, max_wait_ms=500)
    assert broker.run_workers() > 0
    assert answers == []
    assert broker.parked == 1
    broker.pass_ms(501)
    assert len(answers) == 1
    answers[0].release()


def test_f44_a_deferred_fetch_completes_instead_of_parking_after_shutdown() -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60), owner="connection", min_bytes=1 << 20, max_wait_ms=30_000)
    broker.manager.shutdown()
    broker.run_workers()
    assert len(answers) == 1, "nothing parks any more"
    answers[0].release()


def test_f44_an_internal_error_during_a_retry_returns_unknown_server_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    broker = ColdBroker()
    answers = broker.fetch(ask(60))

    class FaultError(Exception):
        pass

    def fail(*_: Any, **__: Any) -> None:
        raise FaultError

    monkeypatch.setattr(FetchReader, "read", fail)
    with pytest.raises(FaultError):
        broker.run_workers()
    assert [answer.results[0].error_code for answer in answers] == [ErrorCode.UNKNOWN_SERVER_ERROR]


def test_f44_without_workers_a_cold_fetch_blocks_the_event_loop() -> None:
    broker = ColdBroker(cold=False)
    (answer,) = broker.fetch(ask(60))
    assert broker.stalls != []
    answer.release()
