"""Sessions read only partitions that may have changed, and their parked fetches wake (F25, F29, F37)."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.fetch.session_partitions import SessionPartition, SessionPartitions
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchIsolation, FetchOutcome, FetchReason
from tests.support.replica_setup import (
    LOCAL_ID,
    TOPIC,
    TOPIC_ID,
    Broker,
    batch,
    fetch_params,
    follow,
    replicated,
)
from tests.support.session_reader import COUNT, Reader
from tests.support.slices import slow_runner


def quiet_of(broker: Broker, number: int) -> list[SessionPartition]:
    """Return the session entries that consider this partition unchanged."""
    readers = broker.partition(number).quiet_readers
    return [] if readers is None else list(readers.by_session.values())


@pytest.fixture
def broker() -> Broker:
    made = Broker(COUNT)
    for number in range(COUNT):
        made.append(number)
    return made


@pytest.fixture
def reader(broker: Broker) -> Reader:
    made = Reader(broker)
    assert made.reads() == [0, 1, 2, 3, 4]
    assert made.reads() == []
    return made


def test_f37_only_changed_partitions_are_read(broker: Broker, reader: Reader) -> None:
    broker.append(3)
    broker.append(1)
    assert reader.reads() == [1, 3]
    # A partition is read while it has records left, and once more at its end before it is skipped.
    reader.asked[3].fetch_offset += 1
    reader.session.mark(reader.asked[3])
    assert reader.reads() == [1, 3]
    assert reader.reads() == [1]


def test_f37_a_partition_moved_to_the_end_is_read_last(broker: Broker, reader: Reader) -> None:
    reader.session.move_to_end(reader.asked[1])
    for number in (0, 1, 2):
        broker.append(number)
    assert reader.reads() == [0, 2, 1]


def test_f37_after_the_isolation_level_changes_the_next_fetch_reads_all_partitions(reader: Reader) -> None:
    reader.isolation = FetchIsolation.TXN_COMMITTED
    assert reader.reads() == [0, 1, 2, 3, 4]
    assert reader.reads() == []


def test_f37_without_a_session_isolation_level_all_partitions_are_read_each_time(reader: Reader) -> None:
    for _ in range(2):
        reader.session.read_as(None)
        outcomes: list[FetchOutcome] = []
        reader.broker.fetches.fetch(fetch_params(max_wait_ms=0), reader.session, outcomes.append, reader)
        reader.broker.fetches.settle(reader.session, outcomes[0])
        assert len(outcomes[0].partitions) == COUNT


def test_f37_a_partition_is_read_when_a_follower_advances_its_high_watermark() -> None:
    broker = replicated()
    broker.append(acks=1)
    asked = SessionPartition(TOPIC, TOPIC_ID, 0, 0, 1000)
    session = SessionPartitions()
    session.replace([asked])
    session.read_as(FetchIsolation.HIGH_WATERMARK)
    read: list[int] = []

    def fetch() -> None:
        def respond(outcome: FetchOutcome) -> None:
            read.append(len(outcome.partitions))
            broker.fetches.settle(session, outcome)
            outcome.release()

        broker.fetches.fetch(fetch_params(max_wait_ms=0), session, respond, session)

    fetch()
    fetch()
    assert read == [1, 0], "nothing is below the high watermark, and nothing changed"
    follow(broker, 0)
    follow(broker, 1)
    assert broker.partition().high_watermark == 1
    fetch()
    assert read == [1, 0, 1]


def test_f37_records_that_did_not_fit_are_read_by_the_next_fetch(broker: Broker, reader: Reader) -> None:
    for number in (1, 2):
        broker.append(number, batch(5))
    (outcome,) = reader.fetch(max_bytes=10)
    assert [result.records is not None for result in outcome.results] == [True, False]
    outcome.release()
    assert reader.reads() == [1, 2]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"leader_epoch": 3}, ErrorCode.UNKNOWN_LEADER_EPOCH),
        ({"fetch_offset": 99}, ErrorCode.OFFSET_OUT_OF_RANGE),
        ({"epoch": 7}, ErrorCode.UNKNOWN_LEADER_EPOCH),
    ],
)
def test_f37_partitions_with_errors_are_read_each_time(
    reader: Reader, fields: dict[str, int], error: ErrorCode
) -> None:
    partition = reader.asked[2]
    partition.fetch_offset = fields.get("fetch_offset", partition.fetch_offset)
    partition.current_leader_epoch = fields.get("leader_epoch", fields.get("epoch", -1))
    reader.session.mark(partition)
    for _ in range(2):
        (outcome,) = reader.fetch()
        assert [result.error_code for result in outcome.results] == [error]


def test_f27_a_partition_fetched_beyond_the_high_watermark_is_never_skipped(
    broker: Broker, reader: Reader
) -> None:
    # Other replicas lack the last record: consumers may not read it, and their fetch does not wait.
    broker.replay(
        messages.PartitionChangeRecord(
            partition_id=2, topic_id=TOPIC_ID, replicas=[LOCAL_ID, 2], isr=[LOCAL_ID, 2]
        )
    )
    broker.append(2)
    reader.asked[2].fetch_offset += 1
    reader.session.mark(reader.asked[2])
    assert reader.reads() == [2]
    (outcome,) = reader.fetch(max_wait_ms=500)
    assert outcome.reason is FetchReason.CASE_F_OTHER_SEGMENT


def test_f15_a_fetch_of_unchanged_partitions_is_parked(reader: Reader) -> None:
    assert reader.fetch(max_wait_ms=500) == []
    assert reader.broker.parked == 1
    reader.broker.pass_ms(500)
    assert reader.broker.parked == 0


def test_f15_an_empty_session_completes_immediately(broker: Broker) -> None:
    reader = Reader(broker)
    reader.session.replace([])
    (outcome,) = reader.fetch(max_wait_ms=500)
    assert outcome.reason is FetchReason.NOTHING_REQUESTED


def test_f29_an_append_to_an_unchanged_partition_wakes_the_session(broker: Broker, reader: Reader) -> None:
    outcomes = reader.fetch(max_wait_ms=500)
    assert broker.manager.waiting_statistics().fetch_purgatory.purgatory_size == 1
    broker.append(3)
    (outcome,) = outcomes
    assert (outcome.reason, [part.partition for part in outcome.partitions]) == (
        FetchReason.CASE_G_ENOUGH_BYTES,
        [3],
    )
    outcome.release()
    statistics = broker.manager.waiting_statistics().fetch_purgatory
    assert (statistics.purgatory_size, statistics.watched_keys) == (0, 0)


def test_f26_bytes_of_previously_unchanged_partitions_count_towards_min_bytes(
    broker: Broker, reader: Reader
) -> None:
    one = len(batch())
    outcomes = reader.fetch(max_wait_ms=500, min_bytes=4 * one)
    for number in (3, 0, 3):
        broker.append(number)
        assert outcomes == []
    # The fetch watches the session and the two partitions that changed.
    assert broker.manager.waiting_statistics().fetch_purgatory.purgatory_size == 3
    broker.append(0)
    (outcome,) = outcomes
    assert [part.partition for part in outcome.partitions] == [0, 3]
    assert outcome.records_bytes == 4 * one
    outcome.release()


def test_f27_deleting_the_topic_of_an_unchanged_partition_completes_the_fetch(
    broker: Broker, reader: Reader
) -> None:
    outcomes = reader.fetch(max_wait_ms=500)
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.settle()
    (outcome,) = outcomes
    assert outcome.reason is FetchReason.CASE_C_UNKNOWN_PARTITION


def test_a_parked_fetch_still_wakes_after_its_session_is_closed(broker: Broker, reader: Reader) -> None:
    outcomes = reader.fetch(max_wait_ms=500)
    reader.session.close()
    broker.settle()
    assert (outcomes, quiet_of(broker, 3)) == ([], [])
    broker.append(3)
    (outcome,) = outcomes
    assert outcome.reason is FetchReason.CASE_G_ENOUGH_BYTES
    outcome.release()
    assert [quiet_of(broker, number) for number in range(COUNT)] == [[]] * COUNT


def test_f31_a_disconnect_frees_the_fetch_and_keeps_the_session(broker: Broker, reader: Reader) -> None:
    outcomes = reader.fetch(max_wait_ms=500)
    assert broker.manager.connection_gone(reader) == 1
    broker.append(2)
    broker.settle()
    assert outcomes == []
    assert reader.reads() == [2]


def test_a_partition_removed_from_a_session_is_no_longer_watched(broker: Broker, reader: Reader) -> None:
    assert reader.session.discard(reader.asked[2])
    assert not reader.session.discard(reader.asked[2])
    assert quiet_of(broker, 2) == []
    assert len(reader.session) == COUNT - 1
    broker.append(2)
    assert reader.reads() == []


def test_skipped_unchanged_partitions_still_count_in_the_fetch_metric(broker: Broker, reader: Reader) -> None:
    plain = Reader(broker)
    before = [partition.fetches for partition in broker.manager.partitions]
    for _ in range(3):
        reader.reads()
    assert [partition.fetches - count for partition, count in
            zip(broker.manager.partitions, before, strict=True)] == [3] * COUNT  # fmt: skip
    broker.append(1)
    reader.reads()
    assert [partition.fetches - count for partition, count in
            zip(broker.manager.partitions, before, strict=True)] == [4] * COUNT  # fmt: skip
    assert len(plain.session) == COUNT


MARKED_PER_TURN = 250


@pytest.fixture
def crowd(broker: Broker) -> list[Reader]:
    """More sessions on the same partitions than can be marked in one event loop iteration."""
    broker.fetches.quiet_changes._steps = slow_runner(broker.soon.append, MARKED_PER_TURN)
    made = [Reader(broker) for _ in range(MARKED_PER_TURN + 40)]
    for reader in made:
        reader.reads()
    return made


def test_f29_an_append_notifies_sessions_over_several_iterations(broker: Broker, crowd: list[Reader]) -> None:
    waiting = [reader.fetch(max_wait_ms=500) for reader in crowd]
    broker.append(3, settle=False)
    assert sum(reader.session.marks for reader in crowd) == 0
    broker.turn()
    assert sum(reader.session.marks for reader in crowd) == MARKED_PER_TURN
    broker.settle()
    assert [len(outcomes) for outcomes in waiting] == [1] * len(crowd)
    for (outcome,) in waiting:
        outcome.release()


def test_f37_a_session_that_fetches_before_it_is_notified_of_an_append_still_reads_it(
    broker: Broker, crowd: list[Reader]
) -> None:
    for number in (1, 3, 3):
        broker.append(number, settle=False)
    for reader in (crowd[-1], crowd[0], crowd[-1]):
        assert reader.reads() == [1, 3]
    crowd[7].session.close()
    crowd[8].session.discard(crowd[8].asked[1])
    broker.settle()
    assert [reader.session.marks for reader in crowd] == [2] * 7 + [COUNT] + [2] * (len(crowd) - 8)
    assert crowd[5].reads() == [1, 3]
    assert crowd[8].reads() == [3]


def test_the_fetch_metric_stays_exact_while_sessions_are_being_notified_of_an_append(
    broker: Broker, crowd: list[Reader]
) -> None:
    def counts() -> list[int]:
        return [broker.partition(number).fetches for number in (1, 3)]

    before = counts()
    for reader in crowd:
        reader.reads()
    after = [count + len(crowd) for count in before]
    assert counts() == after
    broker.append(3, settle=False)
    broker.turn()
    assert counts() == after
    crowd[-1].reads()
    assert counts() == [count + 1 for count in after]
    broker.append(1, settle=False)
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.settle()
    retired = broker.manager.partitions.retired_traffic.fetches
    assert retired == sum(after) + 2 + 3 * (len(crowd) * 2 + 1)
