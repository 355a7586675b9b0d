"""The rules of docs/internals/replication.md, and the bugs that Apache Kafka once had in them."""

from dataclasses import replace
from unittest import mock

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.cluster.replica_fetcher import ReplicaFetcher
from barnabas.config.cluster import RACK_AWARE_SELECTOR
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.storage.producer_state.states import ProducerStates
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, LAG_MS, SESSION_MS
from tests.cluster.stage import TOPIC, Stage, values_of


@pytest.fixture
def stage():
    with Stage(replica_selector_class=RACK_AWARE_SELECTOR) as made:
        made.create()
        assert made.produce(b"a") == E.NONE
        yield made


def fetch_as(stage, replica_id, offset, broker_epoch=None):
    epoch = stage.image.brokers[replica_id].broker_epoch if broker_epoch is None else broker_epoch
    return stage.fetch(
        1, offset, replica_state=m.FetchRequestReplicaState(replica_id=replica_id, replica_epoch=epoch)
    )


def drop_from_isr(stage):
    """Produce until broker 3 leaves the ISR. The caller must hold back its fetches."""
    assert stage.produce(b"b", timeout_ms=20_000) == E.NONE
    assert stage.state.isr == (1, 2)


def test_r2_r6_the_high_watermark_advances_once_an_isr_shrink_is_confirmed_kafka_13091(stage):
    with stage.holding(3, 1):
        began_ms = stage.now_ms
        with stage.holding(1, CONTROLLER, ApiKey.ALTER_PARTITION):
            pending = stage.send(1, stage.request(b"b", timeout_ms=20_000))
            stage.run_until(lambda: stage.replica(1).replica_set.proposed == (1, 2))
            assert LAG_MS * 0.9 < stage.now_ms - began_ms <= LAG_MS * 2
            stage.run_for(400)
            assert (pending, stage.replica(1).high_watermark) == ([], 1)
        with stage.holding(2, 1):  # so that no fetch recomputes it
            stage.wait_for_isr(1, 2)
            assert requests.result(pending[0]).error_code == E.NONE
    stage.wait_for_isr(1, 2, 3)


def test_r2_a_long_idle_time_does_not_count_as_lag(stage):
    stage.run_for(10 * LAG_MS)
    with stage.holding(3, 1):
        stage.produce(b"b", acks=1)
        stage.run_for(LAG_MS * 6 // 10)
    stage.run_for(3 * LAG_MS)
    assert stage.state.partition_epoch == 0


def test_r4_r5_an_isr_proposal_holds_the_hw_despite_a_metadata_reload_and_a_lost_response_kafka_12686(stage):
    with stage.holding(3, 1):
        drop_from_isr(stage)
        with stage.holding(CONTROLLER, 1, ApiKey.FETCH):
            with stage.holding(CONTROLLER, 1, ApiKey.ALTER_PARTITION):
                fetch_as(stage, 3, 2)
                stage.wait_for_isr(1, 2, 3)
                stage.run_for(700)  # the retry gets INVALID_UPDATE_VERSION
            stage.services(1).replicas.partitions.load()
            assert stage.produce(b"c", timeout_ms=3 * LAG_MS) == E.REQUEST_TIMED_OUT
            assert (stage.replica(1).replica_set.isr, stage.replica(1).high_watermark) == ((1, 2), 2)


def test_r5_an_isr_expansion_with_an_ineligible_replica_is_rolled_back(stage):
    with stage.holding(3, 1):
        drop_from_isr(stage)
        with stage.holding(CONTROLLER, 1, ApiKey.FETCH), stage.holding(3, CONTROLLER):
            stage.run_until(lambda: stage.image.brokers[3].fenced)
            fetch_as(stage, 3, 2)
            assert stage.produce(b"c", timeout_ms=3 * LAG_MS) == E.NONE
            assert stage.services(1).replication.isr_changes.failures == 1


def test_r3_a_fenced_replica_stays_out_of_the_isr_kafka_13916(stage):
    with stage.holding(3, CONTROLLER, ApiKey.BROKER_HEARTBEAT):
        stage.wait_for_isr(1, 2)
        assert stage.produce(b"b") == E.NONE
        stage.run_for(1000)
        assert (stage.values(3), stage.state.isr) == ([b"a", b"b"], (1, 2))
        assert stage.services(1).replication.isr_changes.failures == 0
    stage.wait_for_isr(1, 2, 3)


def test_r3_a_fetch_with_the_broker_epoch_from_before_a_disk_wipe_does_not_expand_the_isr_kafka_14617(stage):
    old_epoch = stage.image.brokers[3].broker_epoch
    stage.kill(3)
    del stage.disks[3]
    with stage.holding(3, 1):
        stage.start(3)
        stage.run_for(50)
        fetch_as(stage, 3, 1, old_epoch)
        stage.run_for(500)
        assert (stage.state.isr, stage.services(1).replication.isr_changes.failures) == ((1, 2), 0)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(3) == [b"a"]
    assert stage.state.directories[2] == stage.image.brokers[3].log_dirs[0]


def test_r3_r7_below_min_isr_a_follower_at_the_frozen_hw_does_not_join_the_isr_kafka_19996(stage):
    with stage.holding(2, 1), stage.holding(3, 1):
        stage.produce(b"b", acks=1)
        stage.wait_for_isr(1)
        assert (stage.produce(b"refused"), stage.produce(b"c", acks=1)) == (E.NOT_ENOUGH_REPLICAS, E.NONE)
        fetch_as(stage, 2, 1)
        stage.run_for(100)
        assert (stage.state.isr, values_of(stage.fetch(1).records)) == ((1,), [b"a"])
        assert stage.result(1, requests.set_config(2, TOPIC, "min.insync.replicas", "1")).error_code == E.NONE
        assert values_of(stage.fetch(1).records) == [b"a", b"b", b"c"]


def test_r7_a_cleanly_stopped_replica_is_elected_when_the_last_leader_loses_its_disk(stage):
    assert stage.stop(3)
    assert stage.produce(b"b") == E.NONE
    assert stage.stop(2)
    stage.kill(1)
    del stage.disks[1]
    stage.start(1, unsafe_accept_data_loss="true")
    stage.start(3)
    assert (stage.state.leader, stage.state.eligible_leader_replicas) == (-1, (2,))
    stage.start(2)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(1) == stage.values(3) == [b"a", b"b"]


def test_r8_the_isr_grows_again_after_an_unclean_election(stage):
    stage.stop(3)
    stage.produce(b"lost")
    stage.stop(2)
    stage.stop(1)
    stage.start(3)
    stage.ask(3, m.ElectLeadersRequest(election_type=1, topic_partitions=None))
    stage.start(1)
    stage.wait_for_isr(1, 3)
    assert (stage.state.leader_recovery_state, stage.values(1), stage.replica(1).high_watermark) == (
        0,
        [b"a"],
        1,
    )


def test_r6_r11_a_deposed_leader_never_shows_or_acknowledges_its_diverged_records_kafka_14704(stage):
    with stage.isolated(1):
        pending = stage.send(1, stage.request(b"diverged", timeout_ms=20_000))
        parked = stage.send(1, requests.fetch(stage.topic_id, 0, 1, min_bytes=1, max_wait_ms=20_000))
        stage.wait_for_isr(2, 3)
        assert stage.produce(b"b", b"c", to=2) == E.NONE
    while not parked:
        stage.step()
        assert stage.replica(1).high_watermark == 1 or b"diverged" not in stage.values(1)
    assert requests.result(pending[0]).error_code == E.NOT_LEADER_OR_FOLLOWER
    assert values_of(requests.result(parked[0]).records) == [b"b", b"c"]


def test_r11_a_leader_that_wrote_nothing_can_follow_again(stage):
    for leader in (2, 3, 1):
        stage.ask(1, requests.reassign(TOPIC, 0, [leader, *{1, 2, 3} - {leader}]))
        stage.ask(leader, m.ElectLeadersRequest(topic_partitions=None))
        stage.run_for(100)
        assert stage.state.leader == leader
    assert stage.produce(b"b") == E.NONE
    assert stage.replica(2).log.leader_epochs.entries == stage.replica(1).log.leader_epochs.entries


def test_r17_a_purge_succeeds_after_a_follower_has_raised_its_own_log_start(stage):
    stage.produce(b"b", b"c")
    stage.run_for(1000)
    stage.replica(2).log.advance_log_start(3)  # as its own retention does
    stage.run_for(1000)
    deleted = stage.result(1, requests.delete_records(TOPIC, 3))
    assert (deleted.error_code, deleted.low_watermark) == (0, 3)


@pytest.mark.parametrize("power", [False, True])
def test_r17_a_follower_that_crashes_keeps_a_purge_that_it_has_confirmed(stage, power):
    stage.produce(b"b", b"c")
    stage.run_for(1000)
    stage.replica(2).log.flush()
    assert stage.result(1, requests.delete_records(TOPIC, 3)).low_watermark == 3
    stage.kill(2, power=power)
    with stage.holding(2, 1):
        stage.start(2)
        assert stage.replica(2).log.log_start_offset == 3


def with_three_synced_records(stage):
    stage.produce(b"b", b"c")
    stage.run_for(1000)
    for node in (1, 2, 3):
        stage.replica(node).log.flush()


def start_after_a_power_failure(stage, node):
    stage.kill(node, power=True)
    with stage.holding(node, stage.state.leader):
        stage.start(node)
        return stage.replica(node).log.log_start_offset


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_r17_a_follower_that_missed_a_purge_stores_it_before_it_joins_the_isr(stage, has_new_leader):
    with_three_synced_records(stage)
    stage.stop(2)
    stage.run_for(500)
    assert stage.result(1, requests.delete_records(TOPIC, 3)).low_watermark == 3
    if has_new_leader:
        stage.stop(1)
    stage.start(2)
    stage.run_until(lambda: 2 in stage.state.isr, every_ms=1)
    assert start_after_a_power_failure(stage, 2) == 3


def test_r17_a_follower_joins_the_isr_although_purges_come_faster_than_it_stores_them(stage):
    stage.stop(2)
    stage.run_for(500)
    stage.start(2)
    writes = stage.services(2).logs.registry.checkpoints.writes
    run = writes._run_blocking
    writes._run_blocking = lambda work, done: stage.loops[2].call_later(150, lambda: run(work, done))
    with stage.holding(2, 1):
        stage.send(1, requests.delete_records(TOPIC, -1))
        stage.run_for(10)
    for _ in range(20):
        stage.send(1, stage.request(b"b"))
        stage.send(1, requests.delete_records(TOPIC, -1))
        stage.run_for(50)
    assert 2 in stage.state.isr


def test_r17_a_purge_waits_for_a_fenced_follower_whose_joining_the_controller_may_still_accept():
    with Stage(controller_socket_timeout_ms=30_000, controller_quorum_request_timeout_ms=2000) as stage:
        stage.create()
        stage.produce(b"a")
        stage.stop(2)
        stage.run_for(500)
        with stage.holding(2, 1):
            stage.start(2)
            stage.run_for(300)
        with stage.holding(1, CONTROLLER, ApiKey.ALTER_PARTITION):
            stage.run_until(lambda: 2 in stage.replica(1).replica_set.proposed, every_ms=1)
            with stage.holding(2, 1), stage.holding(1, 2), stage.holding(2, CONTROLLER):
                stage.run_until(lambda: stage.image.brokers[2].fenced)
                stage.run_for(50)
                responses = stage.send(1, requests.delete_records(TOPIC, 1))
                stage.run_for(1500)
                assert not responses
        stage.run_until(lambda: responses)
        assert requests.result(responses[0]).low_watermark == 1


def test_r17_a_follower_with_a_full_disk_keeps_a_purge_that_it_has_confirmed(stage):
    with_three_synced_records(stage)
    full = stage.replica(2).log.directory
    is_full = property(lambda directory: directory is full, lambda *_: None)
    with (
        mock.patch.object(type(full), "is_full", is_full),
        mock.patch.object(type(stage.services(2).replicas.grants), "append_fetched", return_value=0),
    ):
        stage.produce(b"d", acks=1)
        assert stage.result(1, requests.delete_records(TOPIC, 3)).low_watermark == 3
        assert stage.replica(2).log.log_end_offset == 3
    assert start_after_a_power_failure(stage, 2) == 3


def test_r17_a_new_leader_epoch_does_not_make_a_log_start_count_as_stored(stage):
    with_three_synced_records(stage)
    stage.replica(2).log.advance_log_start(3)  # as its own retention does
    stage.ask(1, requests.reassign(TOPIC, 0, [3, 2, 1]))
    stage.ask(3, m.ElectLeadersRequest(topic_partitions=None))
    stage.run_for(1000)
    assert stage.result(3, requests.delete_records(TOPIC, 3)).low_watermark == 3
    assert start_after_a_power_failure(stage, 2) == 3


def test_r17_a_follower_confirms_a_purge_without_waiting_for_a_second_fetch_to_expire(stage):
    with_three_synced_records(stage)
    for offset in (1, 2, 3):
        began_ms = stage.now_ms
        assert stage.result(1, requests.delete_records(TOPIC, offset)).low_watermark == offset
        assert stage.now_ms - began_ms < 700  # replica.fetch.wait.max.ms is 500


@pytest.mark.parametrize("start", [3, 4, 6])
def test_r12_r17_a_follower_behind_the_log_start_restarts_there_kafka_9491(stage, start):
    stage.stop(3)
    for batch in ((b"b", b"c"), (b"d", b"e", b"f")):
        stage.produce(*batch)
    deleted = stage.result(1, requests.delete_records(TOPIC, start))
    assert (deleted.error_code, deleted.low_watermark, stage.replica(2).log.log_start_offset) == (
        0,
        start,
        start,
    )
    with stage.holding(3, 1):
        stage.start(3)
    follower = stage.replica(3)
    while 3 not in stage.state.isr:
        stage.step()
        assert follower.log.log_start_offset <= follower.high_watermark <= follower.log.log_end_offset
    assert (follower.log.log_start_offset, follower.high_watermark) == (start, 6)


def test_a_follower_within_the_leaders_log_keeps_its_records_despite_out_of_range(stage, monkeypatch):
    def out_of_range(fetcher, response):
        for topic in response.responses:
            topic.partitions[0].error_code = E.OFFSET_OUT_OF_RANGE
        return process(fetcher, response)

    process = ReplicaFetcher._process
    monkeypatch.setattr(ReplicaFetcher, "_process", out_of_range)
    stage.produce(b"b")
    assert (stage.replica(1).log.log_end_offset, stage.replica(2).log.log_end_offset) == (2, 1)


def test_a_followers_log_start_does_not_pass_its_high_watermark(stage):
    follower = stage.replica(2)
    follower.append_as_follower(build_batch([b"x"], base_offset=1, partition_leader_epoch=0))
    follower.follow_watermarks(1, 2)
    assert follower.log.log_start_offset == 1


def test_r10_a_follower_takes_only_whole_intact_batches_of_its_epoch_kafka_18723(stage):
    follower = stage.replica(2)
    one, two, later = (
        build_batch([b"x"], base_offset=at, partition_leader_epoch=e) for at, e in ((1, 0), (2, 0), (3, 1))
    )
    assert follower.append_as_follower(one + two[:-1]) == len(one)
    with pytest.raises(ApiError, match="corrupt"):
        follower.append_as_follower(two[:-2] + b"?" + two[-1:])
    assert follower.append_as_follower(two + later) == len(two)
    assert follower.log.log_end_offset == 3


@pytest.mark.parametrize("rolled", [False, True])
def test_r13_an_unsent_slice_never_carries_what_was_written_after_a_truncation(stage, rolled):
    log = stage.replica(2).log
    if rolled:
        log.roll()
    stage.produce(b"old")
    unsent = log.read(1, log.log_end_offset_metadata, 1000).records
    stage.replica(2).truncate_to(1)
    stage.replica(2).append_as_follower(build_batch([b"new"], base_offset=1, partition_leader_epoch=0))
    assert (unsent.read(), stage.values(2)) == (b"", [b"a", b"new"])


def test_a_truncation_replays_producer_state_in_steps(stage, monkeypatch):
    log = stage.replica(2).log
    for sequence in range(2000):
        log.append(
            [build_batch([b"x"], producer_id=7, producer_epoch=0, base_sequence=sequence)], leader_epoch=0
        )
    assert len(list(log.truncation.prepare(1900))) == 3
    monkeypatch.setattr("barnabas.storage.producer_state.replay.apply_head", None)
    log.truncation.truncate_to(1900)
    assert [batch.last_offset for batch in log.producers.producers[7].recent][-1] == 1899


@pytest.mark.extended
@pytest.mark.parametrize("offset", [2500, 2501, 2502, 2503, 2506])
def test_a_truncation_loads_producer_state_in_bounded_steps_before_it_cuts(stage, monkeypatch, offset):
    """The segments begin at 0, 2501 and 2505. The result is the state that a restart would load."""
    log = stage.replica(2).log
    for number in range(2507):
        batch = build_batch(
            [b"x"], producer_id=number, producer_epoch=0, base_sequence=0, is_transactional=number > 2497
        )
        log.append([batch], leader_epoch=0)
        if log.log_end_offset in (2501, 2505):
            log.roll()
    loaded = mock.create_autospec(ProducerStates._load_entry, side_effect=ProducerStates._load_entry)
    monkeypatch.setattr(ProducerStates, "_load_entry", loaded)
    while log.log_end_offset > offset:
        steps = log.truncation.prepare(offset)
        with pytest.raises(StopIteration) as done:  # noqa: PT012 - it carries the result
            while True:
                loaded.reset_mock()
                next(steps)
                assert loaded.call_count <= 1000
        loaded.reset_mock()
        log.truncation.truncate_step(offset, done.value.value)
        assert not loaded.called

    def state():
        return [
            one.snapshot() for one in log.producers.producers.values()
        ], log.producers.first_unstable().message_offset

    found = state()
    assert (len(found[0]), log.first_unstable_offset.message_offset) == (offset - 1, 2499)
    log.producers.reload(0, offset, log.segment_factory.clock.wall_ms())
    assert state() == found


def test_a_follower_keeps_compacted_batches_with_offset_gaps_after_a_crash(stage):
    follower = stage.replica(2)
    follower.log.config = replace(follower.log.config, segment_bytes=50)  # smaller than a batch
    follower.append_as_follower(
        b"".join(build_batch([b"x"], base_offset=at, partition_leader_epoch=0) for at in (5, 9))
    )
    stage.kill(2)
    with stage.holding(2, 1):
        stage.start(2)
        assert (stage.replica(2).log.log_end_offset, len(stage.replica(2).log.segments)) == (10, 3)


def test_r14_only_the_leader_names_a_preferred_read_replica_kafka_13778(stage):
    preferred = [
        stage.fetch(1, rack_id=rack).preferred_read_replica for rack in ("rack-1", "rack-3", "elsewhere", "")
    ]
    assert preferred == [-1, 3, -1, -1]
    found = stage.fetch(2, rack_id="rack-3", min_bytes=1, max_wait_ms=5000)
    assert (found.preferred_read_replica, values_of(found.records)) == (-1, [b"a"])


def test_r14_no_consumer_is_sent_to_a_replica_outside_the_isr_kafka_14372(stage):
    with stage.holding(3, 1):
        drop_from_isr(stage)
        assert stage.fetch(1, rack_id="rack-3").preferred_read_replica == -1


def test_r15_a_reassignment_moves_the_leader_and_deletes_its_log():
    with Stage() as stage:
        stage.create([(1,)])
        stage.produce(b"a")
        stage.ask(2, requests.reassign(TOPIC, 0, [2, 3]))
        stage.wait_for_isr(2, 3)
        assert (stage.produce(b"b", to=2), stage.values(3)) == (E.NONE, [b"a", b"b"])
        assert not stage.disks[1].exists(f"/data/{TOPIC}-0")


def test_with_flush_messages_1_every_replica_has_synced_an_acknowledged_record():
    with Stage() as stage:
        stage.create(flush_messages="1")
        stage.produce(b"a")
        assert [stage.replica(node_id).log.recovery_point for node_id in (1, 2, 3)] == [1, 1, 1]


@pytest.mark.extended
def test_idle_partitions_are_not_read_for_a_follower_fetch():
    with Stage() as stage:
        stage.create([(1, 2, 3)] * 200)
        stage.run_for(2000)
        reads = {one: one.traffic.fetches for one in stage.brokers[1].services.replicas.partitions}
        for _ in range(5):
            assert stage.produce(b"a") == E.NONE
            stage.run_for(SESSION_MS)
        assert [one.partition for one, before in reads.items() if one.traffic.fetches != before] == [0]


def test_a_leader_without_session_slots_replicates_every_partition():
    with Stage(
        max_incremental_fetch_session_cache_slots=0,
        replica_fetch_response_max_bytes=1,
        num_replica_fetchers=2,
    ) as stage:
        stage.create([(1, 2, 3)] * 4)
        for number in range(4):
            assert (
                stage.result(1, requests.produce(stage.topic_id, number, build_batch([b"a"]))).error_code
                == E.NONE
            )
