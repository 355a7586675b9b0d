"""ListOffsets, OffsetForLeaderEpoch, DeleteRecords, followers, and which partitions are hosted."""

from collections.abc import Callable
from typing import Any

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.metadata.image import (
    DIRECTORY_LOST,
    DIRECTORY_UNASSIGNED,
    BrokerRegistration,
    MetadataDelta,
    PartitionImage,
)
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchIsolation
from barnabas.replica.hosted_partitions import FIRST_TURN_MS
from barnabas.replica.offset_requests import (
    DeleteRecordsPartition,
    DeleteRecordsResult,
    EpochEndOffset,
    LeaderEpochPartition,
    ListOffsetsParams,
    ListOffsetsPartition,
    ListOffsetsResult,
)
from barnabas.replica.partition_state import TRANSITIONS, PartitionState
from barnabas.storage.log_config import LogConfig
from tests.support.replica_setup import LOCAL_ID, TOPIC_ID, Broker, api_error, ask, batch

NONE = ErrorCode.NONE
OTHER_ID = bytes(15) + b"\x77"


def list_one(broker: Broker, timestamp: int, number: int = 0, **params: Any) -> ListOffsetsResult:
    epoch = params.pop("current_leader_epoch", -1)
    params.setdefault("version", 10)
    asked = ListOffsetsPartition(
        topic="events", partition=number, timestamp=timestamp, current_leader_epoch=epoch
    )
    return answered(broker, ListOffsetsParams(**params), asked)[0]


def answered(
    broker: Broker, params: ListOffsetsParams, *asked: ListOffsetsPartition
) -> list[ListOffsetsResult]:
    """Return the results, which are never delayed here."""
    answers: list[list[ListOffsetsResult]] = []
    broker.manager.list_offsets(params, asked, answers.append)
    (results,) = answers
    return results


def replicated(**options: Any) -> Broker:
    broker = Broker(0, **options)
    broker.create("events", TOPIC_ID, 1, replicas=[1, 2])
    return broker


def follow(broker: Broker, offset: int, *, log_start: int = 0, epoch: int = -1, **asked: Any) -> list[Any]:
    outcomes = broker.fetch(
        ask(offset, log_start_offset=log_start, **asked),
        replica_id=2,
        replica_epoch=epoch,
        isolation=FetchIsolation.LOG_END,
        client_metadata=None,
        max_wait_ms=0,
    )
    broker.settle()
    return outcomes


def test_list_offsets_finds_the_latest_the_earliest_and_the_offset_of_a_timestamp() -> None:
    broker = Broker()
    for _ in range(3):
        broker.append()
    broker.partition().delete_records(1)
    assert list_one(broker, -1) == ListOffsetsResult(offset=3, leader_epoch=0)
    assert list_one(broker, -2).offset == 1
    found = list_one(broker, 1_700_000_000_000)
    assert (found.error_code, found.offset, found.timestamp) == (NONE, 1, 1_700_000_000_000)
    assert list_one(broker, 1_700_000_000_001) == ListOffsetsResult()


def test_the_latest_offset_is_the_high_watermark_lso_or_log_end_depending_on_the_reader() -> None:
    broker = replicated()
    broker.append()
    assert list_one(broker, -1).offset == 0, "consumers hear of nothing beyond the high watermark"
    assert list_one(broker, 1_700_000_000_000) == ListOffsetsResult()
    assert list_one(broker, -1, replica_id=2).offset == 1
    follow(broker, 1)
    broker.append(records=batch(producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True))
    follow(broker, 2)
    assert list_one(broker, -1).offset == 2
    assert list_one(broker, -1, read_committed=True).offset == 1


def test_consumers_cannot_list_the_latest_offset_until_the_high_watermark_reaches_the_new_epoch() -> None:
    broker = replicated()
    broker.append()
    broker.replay(broker.partition_record(0, leader_epoch=1, partition_epoch=1, replicas=[1, 2]))
    assert list_one(broker, -1, version=5).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    assert list_one(broker, -1, version=4).error_code == ErrorCode.LEADER_NOT_AVAILABLE
    assert list_one(broker, 1_700_000_000_000).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    assert list_one(broker, -2).error_code == NONE
    assert list_one(broker, -1, replica_id=2).error_code == NONE


def test_list_offsets_rejects_unknown_partitions_newer_epochs_and_duplicates() -> None:
    broker = Broker()
    assert list_one(broker, -1, number=5).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert list_one(broker, -1, current_leader_epoch=3).error_code == ErrorCode.UNKNOWN_LEADER_EPOCH
    asked = ListOffsetsPartition(topic="events", partition=0, timestamp=-1)
    twice = answered(broker, ListOffsetsParams(version=5), asked, asked)
    assert [result.error_code for result in twice] == [ErrorCode.INVALID_REQUEST] * 2


def test_f16_offset_for_leader_epoch_returns_the_end_of_the_largest_epoch_at_or_below_it() -> None:
    broker = Broker()
    for epoch in (0, 2):
        broker.replay(broker.partition_record(0, leader_epoch=epoch, partition_epoch=epoch))
        broker.append()

    def end(epoch: int, current: int = -1, number: int = 0) -> EpochEndOffset:
        asked = LeaderEpochPartition(
            topic="events", partition=number, leader_epoch=epoch, current_leader_epoch=current
        )
        return broker.manager.offset_for_leader_epoch([asked])[0]

    assert end(0) == EpochEndOffset(leader_epoch=0, end_offset=1)
    assert end(1) == EpochEndOffset(leader_epoch=0, end_offset=1)
    assert end(2) == EpochEndOffset(leader_epoch=2, end_offset=2)
    assert end(3) == EpochEndOffset(leader_epoch=-1, end_offset=-1)
    assert end(2, current=1).error_code == ErrorCode.FENCED_LEADER_EPOCH
    assert end(0, number=7).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def delete(broker: Broker, offset: int, topic: str = "events") -> list[list[DeleteRecordsResult]]:
    answers: list[list[DeleteRecordsResult]] = []
    asked = DeleteRecordsPartition(topic=topic, partition=0, offset=offset)
    broker.manager.delete_records(500, [asked], answers.append, "connection")
    return answers


def test_delete_records_with_one_replica_completes_immediately() -> None:
    broker = Broker()
    for _ in range(3):
        broker.append()
    ((two,),) = delete(broker, 2)
    assert (two.error_code, two.low_watermark) == (NONE, 2)
    ((all_of_it,),) = delete(broker, -1)
    assert (all_of_it.error_code, all_of_it.low_watermark) == (NONE, 3)
    for wrong in (4, -2):
        ((refused,),) = delete(broker, wrong)
        assert (refused.error_code, refused.low_watermark) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)


def test_delete_records_is_refused_for_compacted_and_internal_topics() -> None:
    broker = Broker(config=LogConfig(cleanup_policy=frozenset({"compact"})))
    assert delete(broker, 0)[0][0].error_code == ErrorCode.POLICY_VIOLATION
    broker.create("__consumer_offsets", bytes(15) + b"\xee", 1)
    assert delete(broker, 0, "__consumer_offsets")[0][0].error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


def test_f29_delete_records_waits_until_followers_advance_their_log_start() -> None:
    broker = replicated()
    broker.append()
    follow(broker, 1)
    answers = delete(broker, 1)
    assert answers == []
    follow(broker, 1, log_start=1)
    ((done,),) = answers
    assert (done.error_code, done.low_watermark) == (NONE, 1)


def test_delete_records_times_out_when_a_follower_lags() -> None:
    broker = replicated()
    broker.append()
    follow(broker, 1)
    answers = delete(broker, 1)
    broker.pass_ms(500)
    ((late,),) = answers
    assert (late.error_code, late.low_watermark) == (ErrorCode.REQUEST_TIMED_OUT, -1)
    assert broker.partition().log.log_start_offset == 1


def test_f29_a_follower_that_catches_up_moves_the_high_watermark_and_wakes_consumers() -> None:
    broker = replicated()
    broker.append()
    consumer = broker.fetch(ask(0))
    assert consumer == []
    follow(broker, 1)
    assert len(consumer) == 1
    assert consumer[0].results[0].high_watermark == 1


def test_followers_outside_the_isr_do_not_hold_the_high_watermark_back() -> None:
    broker = Broker(0)
    broker.create("events", TOPIC_ID, 1, replicas=[1, 2, 3], isr=[1, 2])
    broker.append()
    follow(broker, 1)
    partition = broker.partition()
    assert partition.high_watermark == 1
    assert not partition.may_join_isr(partition.replica_set.followers[3])
    partition.replica_set.followers[3].log_end_offset_metadata = partition.log.log_end_offset_metadata
    assert partition.may_join_isr(partition.replica_set.followers[3])


def test_a_follower_is_out_of_sync_after_the_lag_time() -> None:
    broker = replicated()
    partition = broker.partition()
    broker.append()
    broker.clock.advance_ms(1_000)
    assert partition.out_of_sync_replicas(broker.clock.monotonic_ms(), 1_000) == ()
    broker.clock.advance_ms(1)
    assert partition.out_of_sync_replicas(broker.clock.monotonic_ms(), 1_000) == (2,)
    follow(broker, 1)
    assert partition.out_of_sync_replicas(broker.clock.monotonic_ms(), 1_000) == ()


def test_fetches_from_non_replicas_and_with_stale_broker_epochs_are_refused() -> None:
    broker = replicated()
    broker.append()
    (outcome,) = follow(broker, 0, epoch=7)
    assert outcome.results[0].error_code == NONE
    (outcome,) = follow(broker, 1, epoch=6)
    assert outcome.results[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert broker.partition().high_watermark == 0
    partition = broker.partition()
    assert api_error(lambda: partition.follower_for(ask(0), 9)) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    known_epoch = ask(0, current_leader_epoch=0)
    assert api_error(lambda: partition.follower_for(known_epoch, 9)) is ErrorCode.UNKNOWN_LEADER_EPOCH


def test_a_leadership_change_with_an_older_partition_epoch_is_ignored() -> None:
    broker = Broker()
    broker.replay(broker.partition_record(0, leader_epoch=3, partition_epoch=3))
    partition = broker.partition()
    partition.apply_leadership(
        leader_id=2, leader_epoch=2, partition_epoch=2, replicas=[1, 2], isr=[2], now_ms=0
    )
    assert (partition.leader_id, partition.leader_epoch) == (1, 3)


def test_hosted_partitions_follow_the_metadata() -> None:
    broker = Broker(2)
    assert len(broker.manager.partitions) == 2
    broker.replay(broker.partition_record(2), broker.partition_record(3, leader=2, replicas=[2]))
    assert sorted(number for _, number in broker.manager.partitions.by_name) == [0, 1, 2]
    statistics = broker.manager.statistics()
    assert (statistics.partition_count, statistics.leader_count) == (3, 3)
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    assert len(broker.manager.partitions) == 0
    assert sorted(broker.logs.deleted) == [("events", 0), ("events", 1), ("events", 2)]


PER_TURN = 10
"""Logs that are opened or deleted in a time slice, if each takes a millisecond."""


def slow_broker(takes_ms: int = 1) -> Broker:
    setup = Broker(0)
    setup.logs.takes_ms = takes_ms
    return setup


def progress(setup: Broker, count: Callable[[], int]) -> list[int]:
    """Return each value of `count`, from now until the broker is idle."""
    seen = [count()]
    while setup.soon:
        setup.turn()
        seen.append(count())
    return list(dict.fromkeys(seen))


def test_many_new_partitions_are_opened_over_several_iterations() -> None:
    setup = slow_broker()
    reports: list[list[tuple[bytes, int]]] = []
    hosted, count = setup.manager.partitions, FIRST_TURN_MS + 2 * PER_TURN
    hosted.on_opened = reports.append
    setup.create("many", OTHER_ID, count)
    last = ("many", count - 1)
    assert hosted.missing_error(*last) is ErrorCode.NOT_LEADER_OR_FOLLOWER, "clients try again"
    assert progress(setup, hosted.__len__) == [FIRST_TURN_MS, FIRST_TURN_MS + PER_TURN, count]
    assert reports == [
        [(OTHER_ID, start + number) for number in range(PER_TURN)]
        for start in (FIRST_TURN_MS, count - PER_TURN)
    ]
    assert hosted.get(*last).is_leader


def test_many_partitions_are_deleted_over_several_iterations() -> None:
    setup = slow_broker()
    count = 2 * PER_TURN + 5
    setup.create("many", OTHER_ID, count)
    setup.settle()
    setup.replay(messages.RemoveTopicRecord(topic_id=OTHER_ID))
    assert len(setup.manager.partitions) == 0, "nobody reads of them any more"
    assert progress(setup, setup.logs.deleted.__len__) == [PER_TURN, 2 * PER_TURN, count]
    assert setup.logs.deleted == [("many", number) for number in range(count)]


def test_a_slow_disk_reduces_the_partitions_opened_or_deleted_per_iteration() -> None:
    setup = slow_broker(takes_ms=6)
    setup.create("many", OTHER_ID, 30)
    assert progress(setup, setup.manager.partitions.__len__) == [*range(FIRST_TURN_MS // 6, 31, 2)]
    setup.replay(messages.RemoveTopicRecord(topic_id=OTHER_ID))
    assert progress(setup, setup.logs.deleted.__len__) == [*range(2, 31, 2)]


def test_a_recreated_topic_does_not_reuse_the_old_logs() -> None:
    setup = slow_broker()
    count = 2 * FIRST_TURN_MS
    setup.create("many", OTHER_ID, count)
    setup.settle()
    setup.replay(messages.RemoveTopicRecord(topic_id=OTHER_ID))
    setup.create("many", TOPIC_ID, count)
    setup.settle()
    assert sorted(setup.logs.deleted) == [("many", number) for number in range(count)]
    assert {log.topic_id for log in setup.logs.logs.values()} == {TOPIC_ID}
    assert not setup.logs.aside


def test_shutdown_finishes_pending_partition_deletions() -> None:
    setup = slow_broker()
    setup.create("many", OTHER_ID, PER_TURN + 1)
    setup.settle()
    setup.replay(messages.RemoveTopicRecord(topic_id=OTHER_ID))
    setup.manager.shutdown()
    assert len(setup.logs.deleted) == PER_TURN + 1


def test_a_partition_changed_or_deleted_while_queued_for_opening_is_not_opened_again() -> None:
    setup = slow_broker()
    setup.create("many", OTHER_ID, 2 * FIRST_TURN_MS)
    last = 2 * FIRST_TURN_MS - 1
    setup.replay(messages.PartitionChangeRecord(partition_id=last, topic_id=OTHER_ID, leader=LOCAL_ID))
    assert setup.partition(last, "many").is_leader
    kept = setup.partition(last, "many")
    setup.replay(messages.RemoveTopicRecord(topic_id=OTHER_ID))
    setup.create("many", TOPIC_ID, 1)
    setup.settle()
    assert list(setup.manager.partitions.by_name) == [("many", 0)]
    assert kept not in setup.manager.partitions.by_name.values()


def test_a_change_of_many_queued_partitions_does_not_open_them_all_at_once() -> None:
    setup = slow_broker()
    hosted, count = setup.manager.partitions, 4 * FIRST_TURN_MS
    setup.create("many", OTHER_ID, count)
    setup.replay(
        *(
            messages.PartitionChangeRecord(partition_id=number, topic_id=OTHER_ID, leader=LOCAL_ID)
            for number in range(count)
        )
    )
    assert len(hosted) == 2 * FIRST_TURN_MS
    setup.settle()
    assert [one.leader_epoch for one in hosted] == [setup.partition(0, "many").leader_epoch] * count


def test_startup_opens_the_images_partitions_and_checkpoints_their_high_watermarks() -> None:
    broker = Broker(0)
    delta = MetadataDelta()
    for record in (messages.TopicRecord(name="events", topic_id=TOPIC_ID), broker.partition_record(0)):
        broker.image.replay(VersionedRecord(record), delta)
    broker.manager.start()
    assert broker.partition().is_leader
    broker.append()
    broker.manager.checkpoint_high_watermarks()
    assert broker.logs.checkpointed == [{("events", 0): 1}]


def test_startup_quarantines_logs_that_are_not_in_the_metadata() -> None:
    broker = Broker(0)
    for topic, topic_id in (("events", bytes(15) + b"\xaa"), ("gone", bytes(15) + b"\xbb")):
        broker.logs.get_or_create(topic, 0, topic_id, LogConfig()).append([batch()], leader_epoch=0)
    delta = MetadataDelta()
    for record in (messages.TopicRecord(name="events", topic_id=TOPIC_ID), broker.partition_record(0)):
        broker.image.replay(VersionedRecord(record), delta)
    broker.manager.start()
    assert broker.logs.aside == [("events", 0), ("gone", 0)]
    assert broker.partition().log.log_end_offset == 0, (
        "the records of another topic of that name are not ours"
    )


def test_startup_finishes_a_deletion_that_a_kill_interrupted() -> None:
    broker = Broker(0)
    gone, unknown = bytes(15) + b"\xaa", bytes(15) + b"\xbb"
    for topic, topic_id in (("events", gone), ("gone", gone), ("unknown", unknown)):
        broker.logs.get_or_create(topic, 0, topic_id, LogConfig()).append([batch()], leader_epoch=0)
    broker.logs.get_or_create("empty", 0, None, LogConfig())  # its id is written with its first record
    delta = MetadataDelta()
    for record in (
        messages.TopicRecord(name="events", topic_id=gone),
        messages.RemoveTopicRecord(topic_id=gone),
        messages.TopicRecord(name="events", topic_id=TOPIC_ID),
        broker.partition_record(0),
    ):
        broker.image.replay(VersionedRecord(record), delta)
    broker.manager.partitions.deleted_topic_ids = delta.topic_ids_deleted
    broker.manager.start()
    assert broker.logs.deleted == [("events", 0), ("gone", 0), ("empty", 0)]
    assert broker.logs.aside == [("unknown", 0)]
    assert broker.partition().log.log_end_offset == 0


def test_topic_deletion_unloads_partitions_and_fails_parked_fetches_even_if_log_deletion_fails() -> None:
    broker = Broker(2)
    waiting = broker.fetch(ask(0, 1))
    broker.logs.delete_error = ApiError(ErrorCode.KAFKA_STORAGE_ERROR)
    broker.replay(messages.RemoveTopicRecord(topic_id=TOPIC_ID))
    broker.settle()
    assert waiting[0].results[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert len(broker.manager.partitions) == 0


def test_the_high_watermark_for_retention_is_none_for_an_unknown_partition() -> None:
    broker = replicated()
    broker.append()
    assert broker.manager.partitions.high_watermark(("events", 0)) == 0
    assert broker.manager.partitions.high_watermark(("events", 9)) is None


def test_a_partition_whose_log_cannot_be_opened_is_offline_and_not_unknown() -> None:
    broker = Broker()
    broker.logs.directory.failed(OSError(28, "No space left on device"), "testing")
    broker.create("other", bytes(15) + b"\xee", 1)
    outcomes = broker.fetch(ask(0, topic="other"), max_wait_ms=0)
    assert outcomes[0].results[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert broker.manager.statistics().offline_partition_count == 2
    broker.manager.checkpoint_high_watermarks()
    assert broker.logs.checkpointed == [{}]


def test_an_offline_partition_cannot_come_back_online_and_deleted_is_final() -> None:
    partition = Broker().partition()
    partition.become(PartitionState.OFFLINE)
    with pytest.raises(AssertionError):
        partition.become(PartitionState.ONLINE)
    partition.become(PartitionState.DELETED)
    assert set(TRANSITIONS) == set(PartitionState)
    assert not TRANSITIONS[PartitionState.DELETED]


def test_replicas_on_fenced_or_missing_brokers_or_in_lost_directories_are_offline() -> None:
    broker = Broker()
    good = bytes(15) + b"\x77"

    def registered(broker_id: int, **more: Any) -> None:
        broker.image.brokers[broker_id] = BrokerRegistration(
            broker_id=broker_id,
            broker_epoch=1,
            incarnation_id=bytes(16),
            endpoints=(),
            features={},
            log_dirs=(good,),
            **{"fenced": False, **more},
        )

    registered(1)
    registered(2, fenced=True)
    registered(3)
    registered(4)
    registered(6)
    partition = PartitionImage(
        partition=0,
        replicas=(1, 2, 3, 4, 5, 6),
        directories=(good, good, DIRECTORY_LOST, bytes(15) + b"\x66", good, DIRECTORY_UNASSIGNED),
        isr=(1,),
        leader=1,
        leader_epoch=0,
        partition_epoch=0,
    )
    assert broker.manager.offline_replicas(partition) == [2, 3, 4, 5]
