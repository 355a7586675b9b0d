"""Fetches that wake together each get what a new read would give (F24)."""

from collections.abc import Callable
from typing import Any

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchIsolation, FetchOutcome, FetchReason
from barnabas.storage.producer_state.states import AppendOrigin
from tests.support.replica_setup import (
    BATCH_BYTES,
    CLIENT,
    TOPIC_ID,
    Broker,
    ask,
    batch,
    fetch_params,
)
from tests.support.session_reader import COUNT, Reader
from tests.support.storage_setup import marker

NOW_MS = 1_700_000_000_000


def read_and_release(outcome: FetchOutcome) -> list[tuple[Any, ...]]:
    """Return the contents of a fetch outcome, and release it."""
    found = [
        (
            result.error_code,
            result.high_watermark,
            result.last_stable_offset,
            result.log_start_offset,
            None if result.records is None else result.records.read(),
            None if result.aborted_transactions is None else list(result.aborted_transactions),
            result.preferred_read_replica,
            result.diverging_epoch,
        )
        for result in outcome.results
    ]
    outcome.release()
    return found


def test_f24_identical_parked_fetches_get_the_same_records() -> None:
    broker = Broker()
    fetches = broker.partition().fetches
    waiting = [broker.fetch(ask(0)) for _ in range(5)]
    assert broker.partition().fetches == fetches + 5
    broker.append()
    outcomes = [outcome for (outcome,) in waiting]
    assert {outcome.reason for outcome in outcomes} == {FetchReason.CASE_G_ENOUGH_BYTES}
    assert broker.partition().fetches == fetches + 10, "each counts as a read"
    assert broker.partition().traffic.bytes_out == 5 * BATCH_BYTES
    first, *others = [read_and_release(outcome) for outcome in outcomes]
    assert first[0][4] is not None
    assert all(other == first for other in others)


def test_f22_each_fetch_holds_its_own_lease() -> None:
    broker = Broker()
    segment = broker.partition().log.segments.active
    holders = segment.leased.holders
    waiting = [broker.fetch(ask(0)) for _ in range(3)]
    broker.append()
    outcomes = [outcome for (outcome,) in waiting]
    results = [outcome.results[0] for outcome in outcomes]
    assert segment.leased.holders == holders + 3
    for result in results[:2]:
        assert result.records is not None
        result.records.release()
    assert results[2].records is not None
    assert len(results[2].records.read()) == BATCH_BYTES
    outcomes[2].release()
    assert segment.leased.holders == holders
    assert not list(broker.partition().log.watch)


DIFFERENT: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "another limit of the partition": ({"max_bytes": BATCH_BYTES}, {}),
    "another limit of the request": ({}, {"max_bytes": BATCH_BYTES}),
    "another isolation": ({}, {"isolation": FetchIsolation.TXN_COMMITTED}),
    "an epoch of the leader": ({"current_leader_epoch": 0}, {}),
    "an epoch of the last record": ({"last_fetched_epoch": 0}, {}),
    "only the leader will do": ({}, {"client_metadata": None}),
    "the topic's id": ({"topic_id": TOPIC_ID}, {}),
    "from the log's end": ({}, {"isolation": FetchIsolation.LOG_END, "replica_id": -3}),
}


@pytest.mark.parametrize("different", DIFFERENT.values(), ids=DIFFERENT)
def test_f24_fetches_woken_together_are_each_read_with_their_own_parameters(
    different: tuple[dict[str, Any], dict[str, Any]],
) -> None:
    broker = Broker()
    asked, params = different
    waiting = [broker.fetch(ask(0)), broker.fetch(ask(0, **asked), **params), broker.fetch(ask(0))]
    waiting += [broker.fetch(ask(0, **asked), **params)]
    for _ in range(3):
        broker.append(settle=False)
    broker.settle()
    outcomes = [outcome for (outcome,) in waiting]
    found = [read_and_release(outcome) for outcome in outcomes]
    (alone,) = broker.fetch(ask(0, **asked), max_wait_ms=0, **params)
    assert found[1] == found[3] == read_and_release(alone)
    (plain,) = broker.fetch(ask(0), max_wait_ms=0)
    assert found[0] == found[2] == read_and_release(plain)


def test_f26_an_append_does_not_wake_a_fetch_with_a_higher_min_bytes() -> None:
    broker = Broker()
    first, more, last = (
        broker.fetch(ask(0)),
        broker.fetch(ask(0), min_bytes=BATCH_BYTES + 1),
        broker.fetch(ask(0)),
    )
    broker.append()
    assert (len(first), len(more), len(last)) == (1, 0, 1)
    assert broker.parked == 1


def test_f33_forcing_one_fetch_to_complete_does_not_wake_identical_ones() -> None:
    broker = Broker()
    broker.append()
    many = 1 << 20
    owner = object()
    demanded = broker.fetch(ask(0), min_bytes=many, owner=owner)
    waiting = [broker.fetch(ask(0), min_bytes=many) for _ in range(2)]
    broker.manager.bounds_moved(broker.partition())
    broker.fetches.complete_parked_fetches(owner)
    broker.settle()
    assert [outcome.reason for outcome in demanded] == [FetchReason.NEXT_REQUEST]
    assert waiting == [[], []]


def test_f27_after_a_roll_only_fetches_parked_on_the_old_segment_complete_with_case_f() -> None:
    broker = Broker()
    broker.append()
    how: dict[str, Any] = {"isolation": FetchIsolation.LOG_END, "replica_id": -3, "min_bytes": BATCH_BYTES}
    old = [broker.fetch(ask(1), **how) for _ in range(2)]
    broker.partition().log.roll()
    new = [broker.fetch(ask(1), **how) for _ in range(2)]
    broker.append()
    assert [outcome.reason for (outcome,) in old] == [FetchReason.CASE_F_OTHER_SEGMENT] * 2
    assert [outcome.reason for (outcome,) in new] == [FetchReason.CASE_G_ENOUGH_BYTES] * 2


def changes() -> dict[str, Callable[[Broker], object]]:
    """Return, by name, changes that affect a read and can occur between woken responses."""
    return {
        "an append": lambda broker: broker.append(settle=False),
        "deleted records": lambda broker: broker.partition().delete_records(1),
        "a truncation": lambda broker: broker.partition().log.truncation.truncate_to(1),
        "a leader's epoch": lambda broker: broker.replay(
            broker.partition_record(0, leader_epoch=1, partition_epoch=1)
        ),
        "another leader": lambda broker: broker.replay(
            broker.partition_record(0, leader=2, leader_epoch=1, partition_epoch=1, replicas=[1, 2])
        ),
        "a deleted topic": lambda broker: broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID)),
        "a failed directory": lambda broker: broker.logs.directory.failed(OSError(5, "disk"), "reading"),
        "a failed directory that is not told of": lambda broker: setattr(
            broker.logs.directory, "failure", OSError(5, "disk")
        ),
    }


@pytest.mark.parametrize("change", changes().values(), ids=changes())
@pytest.mark.parametrize("version_11", [True, False])
def test_f24_a_log_change_between_woken_responses_shows_in_the_later_ones(
    change: Callable[[Broker], object], version_11: bool
) -> None:
    """Four fetches wait, and the second response changes the log. The last two must see the change."""
    found: list[list[tuple[Any, ...]]] = []
    broker = Broker()
    client = CLIENT if version_11 else None

    def respond(outcome: FetchOutcome) -> None:
        found.append(read_and_release(outcome))
        if len(found) == 2:
            change(broker)

    for _ in range(4):
        broker.fetches.fetch(fetch_params(client_metadata=client), [ask(0, topic_id=TOPIC_ID)], respond)
    broker.append(settle=False)
    broker.append(settle=False)
    broker.settle()
    (now,) = broker.fetch(ask(0, topic_id=TOPIC_ID), max_wait_ms=0, client_metadata=client)
    assert len(found) == 4
    assert found[0] == found[1]
    assert found[2] == found[3] == read_and_release(now)


def test_deleting_a_topic_fails_every_fetch_parked_on_it() -> None:
    broker = Broker()
    waiting = [broker.fetch(ask(0)) for _ in range(3)]
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.settle()
    for (outcome,) in waiting:
        assert outcome.results[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_f12_followers_and_consumers_wake_together() -> None:
    broker = Broker(0)
    broker.create("events", TOPIC_ID, 1, replicas=[1, 2, 3], isr=[1])
    followers = [
        broker.fetch(ask(0), replica_id=replica, isolation=FetchIsolation.LOG_END, client_metadata=None)
        for replica in (2, 3)
    ]
    consumers = [broker.fetch(ask(0)) for _ in range(2)]
    broker.append()
    assert [outcome.records_bytes for (outcome,) in followers + consumers] == [BATCH_BYTES] * 4


def test_f6_a_woken_fetch_returns_a_result_for_each_of_its_partitions() -> None:
    broker = Broker(2)
    waiting = [broker.fetch(ask(0, 0))] + [broker.fetch(ask(0, 0), ask(0, 1)) for _ in range(2)]
    broker.append()
    assert [len(outcome.results) for (outcome,) in waiting] == [1, 2, 2]


def test_f17_fetches_woken_together_all_get_the_aborted_transactions() -> None:
    broker = Broker()
    partition = broker.partition()
    committed = FetchIsolation.TXN_COMMITTED
    waiting = [broker.fetch(ask(0), isolation=committed) for _ in range(3)]
    transactional = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0, "is_transactional": True}
    partition.append_as_leader(batch(**transactional), acks=1, now_ms=NOW_MS)
    partition.append_as_leader(
        marker(7, commit=False), acks=1, now_ms=NOW_MS, origin=AppendOrigin.COORDINATOR
    )
    broker.manager.bounds_moved(partition)
    broker.settle()
    first, *others = [read_and_release(outcome) for (outcome,) in waiting]
    assert first[0][5]
    assert all(other == first for other in others)


def test_f37_all_sessions_waiting_on_an_unchanged_partition_read_its_new_records() -> None:
    broker = Broker(COUNT)
    for number in range(COUNT):
        broker.append(number)
    sessions = [Reader(broker) for _ in range(3)]
    for session in sessions:
        session.reads()
    waiting = [session.fetch(max_wait_ms=500) for session in sessions]
    broker.append(3)
    assert [[part.partition for part in outcome.partitions] for (outcome,) in waiting] == [[3]] * 3
    first, *others = [read_and_release(outcome) for (outcome,) in waiting]
    assert all(other == first for other in others)
    assert [session.reads() for session in sessions] == [[3]] * 3, "records were told: read once more"
