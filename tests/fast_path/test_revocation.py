"""Changes to a partition revoke its grant: the cached permission to use the fast path.

`tests/rules/N1.toml` removes the revocations one by one.
"""

import errno

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.producer_state.states import AppendOrigin
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady

THREE = (1, 2, 3)


@pytest.fixture
def steady():
    """The log holds offsets 0 and 1, and has a grant."""
    with running() as broker:
        steady = Steady(broker)
        assert steady.produce() == [(0, 1)]
        assert broker.paths("Produce")[""] == 1
        yield steady


def follow(steady):
    """Make the partition a follower that holds offsets 0 to 3, and has a grant."""
    steady.broker.assign(steady.partition, 2, THREE, THREE)
    assert [steady.replicate(), steady.replicate()] == [False, True]


def test_produce_and_fetch_are_refused_after_leadership_moves_away(steady):
    steady.broker.assign(steady.partition, 2, THREE, THREE)
    assert steady.produce() == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]
    assert steady.fetch(epoch=0).error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_a_batch_produced_after_an_epoch_bump_has_the_new_leader_epoch(steady):
    steady.broker.assign(steady.partition, 1, (1,), (1,))
    steady.produce()
    assert [header.partition_leader_epoch for _, header in iter_batches(steady.fetch().records)] == [0, 0, 1]


def test_acks_all_waits_for_the_new_followers_after_the_isr_grows(steady):
    steady.broker.assign(steady.partition, 1, THREE, THREE, is_new_epoch=False)
    assert steady.produce(acks=-1) == [(ErrorCode.REQUEST_TIMED_OUT, 2)]
    assert steady.broker.paths("Produce")[""] == 2


def test_produce_and_fetch_get_a_storage_error_after_the_replica_goes_offline(steady):
    steady.broker.replicas.take_offline(steady.partition, "a test")
    assert steady.produce() == [(ErrorCode.KAFKA_STORAGE_ERROR, -1)]
    assert steady.fetch().error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_produce_gets_a_storage_error_as_soon_as_the_log_directory_fails(steady):
    steady.partition.log.directory.failure = OSError(errno.EIO, "a test")
    assert steady.produce() == [(ErrorCode.KAFKA_STORAGE_ERROR, -1)]


def test_a_keyless_record_is_refused_after_the_topic_becomes_compacted(steady):
    steady.broker.configure("t", "cleanup.policy", "compact")
    assert steady.produce() == [(ErrorCode.INVALID_RECORD, -1)]


def test_a_produce_after_a_roll_goes_to_the_new_segment(steady):
    log = steady.partition.log
    log.roll()
    steady.produce()
    assert [segment.next_offset() for segment in log.segments] == [2, 3]


def test_a_fast_path_fetch_lists_a_transaction_aborted_on_the_python_path(steady):
    producer = {"producer_id": 5, "producer_epoch": 0}
    now_ms = steady.broker.services.clock.wall_ms()
    for batch in (
        steady.batch(base_sequence=0, is_transactional=True, **producer),
        build_end_txn_batch(
            control_type=ControlType.ABORT, coordinator_epoch=0, timestamp=now_ms, **producer
        ),
    ):
        steady.partition.append_as_leader(batch, acks=1, now_ms=now_ms, origin=AppendOrigin.COORDINATOR)
    assert [one.first_offset for one in steady.fetch(isolation_level=1).aborted_transactions] == [2]
    assert steady.broker.paths("Fetch") == {"": 1}


def test_the_fast_path_replicates_only_batches_of_the_logs_latest_epoch(steady):
    """While a follower catches up, that epoch may be older than the leader's. Python records each new one."""
    follow(steady)
    partition = steady.partition
    steady.broker.assign(partition, 3, THREE, THREE)
    offered = [steady.batch(base_offset=4, partition_leader_epoch=epoch) for epoch in (0, 2, 1)]
    taken = [steady.broker.replicas.grants.append_fetched(partition, one) > 0 for one in offered]
    assert taken == [False, False, True]


def test_the_fast_path_declines_a_followers_first_append_after_a_truncation(steady):
    follow(steady)
    assert steady.partition.truncate_step(3)
    assert not steady.replicate(), "the cut must be synced before the next append"


def test_restarting_a_followers_log_at_another_offset_revokes_its_fast_path_grant(steady):
    follow(steady)
    steady.partition.restart_step(10)
    steady.partition.log.sync_cut()
    assert steady.partition.log.watch.grant is None, "it refers to a deleted segment"
    assert not steady.partition.log.durability.is_cut_unsynced
    steady.replicate()
    assert [(one.base_offset, one.next_offset()) for one in steady.partition.log.segments] == [(10, 11)]


def test_a_recreated_topic_starts_at_offset_0_and_its_old_id_is_refused(steady):
    steady.broker.delete_topic("t")
    stale, steady.topic_id = steady.topic_id, steady.broker.make_topic("t")
    assert steady.produce() == [(0, 0)]
    steady.topic_id = stale
    assert steady.produce() == [(ErrorCode.UNKNOWN_TOPIC_ID, -1)]


def test_advancing_the_high_watermark_keeps_the_fast_path_grant(steady):
    steady.broker.assign(steady.partition, 1, (1, 2), (1, 2), is_new_epoch=False)
    steady.produce()
    grant = steady.partition.log.watch.grant
    steady.fetch(3, follower=2)
    assert (steady.partition.high_watermark, steady.partition.log.watch.grant) == (3, grant)
