"""Single conditions of the replication rules, each arranged so that no other condition hides its absence."""

import json
from dataclasses import replace
from unittest.mock import Mock

import pytest

from barnabas.admin_socket import local_fetches
from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.cluster.membership import Membership
from barnabas.cluster.replica_fetcher import ReplicaFetcher
from barnabas.cluster.throttles import ReplicationThrottle
from barnabas.config.cluster import RACK_AWARE_SELECTOR
from barnabas.config.settings import load_settings
from barnabas.coordinator.transactions import markers
from barnabas.handlers.controller import api_55_describe_quorum
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.partition import Partition
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.clock import ManualClock
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, LAG_MS, SESSION_MS
from tests.cluster.stage import TOPIC, Stage


@pytest.fixture
def stage():
    with Stage(replica_selector_class=RACK_AWARE_SELECTOR, replica_fetch_backoff_ms=60_000) as made:
        made.create()
        assert made.produce(b"a") == E.NONE
        yield made


@pytest.fixture
def outsider(stage):
    """Broker 3 is outside the ISR and fetches only through `fetch_as_3`. The HW is 2."""
    with stage.holding(3, 1):
        assert stage.produce(b"b", timeout_ms=20_000) == E.NONE
        assert stage.state.isr == (1, 2)
        yield stage


def fetch_as_3(stage, offset):
    state = m.FetchRequestReplicaState(replica_id=3, replica_epoch=stage.image.brokers[3].broker_epoch)
    assert stage.fetch(1, offset, replica_state=state).error_code == E.NONE


def test_r1_a_broker_stays_fenced_until_its_logs_are_loaded(stage, monkeypatch):
    unfence, fenced = Membership.unfence, []

    def after_a_long_load(membership):
        stage.run_for(700)
        fenced.append(stage.image.brokers[3].fenced)
        unfence(membership)

    stage.stop(3)
    monkeypatch.setattr(Membership, "unfence", after_a_long_load)
    stage.start(3)
    assert fenced == [True]


@pytest.mark.parametrize("second", ["clean", "unclean", "left out"])
def test_r1_a_shutdown_is_clean_only_if_it_was_in_every_directory(stage, monkeypatch, second):
    stage.stop(3)
    stage.start(3, log_dirs="/data,/second")
    epoch, register, claimed = stage.image.brokers[3].broker_epoch, Membership._register, []
    assert stage.stop(3)
    if second == "unclean":
        stage.disks[3].unlink(f"/second/{CLEAN_SHUTDOWN_FILE}")
    monkeypatch.setattr(
        Membership,
        "_register",
        lambda own, sent: (claimed.append(sent.previous_broker_epoch), register(own, sent)),
    )
    stage.start(3, log_dirs="/data" if second == "left out" else "/data,/second")
    assert set(claimed) == {epoch if second == "clean" else -1}


def test_r2_a_follower_that_is_always_one_batch_behind_stays_in_sync(stage):
    with stage.holding(3, 1):
        for offset in range(1, 30):
            stage.produce(b"x", acks=1)
            fetch_as_3(stage, offset)
            stage.run_for(LAG_MS // 10)
    assert stage.state.partition_epoch == 0


@pytest.mark.parametrize("obstacle", [None, "below the HW", "before the epoch", "shutting down"])
def test_r3_a_follower_below_the_hw_or_epoch_start_or_shutting_down_cannot_join_the_isr(outsider, obstacle):
    leader, brokers = outsider.replica(1), outsider.services(1).image.brokers
    with outsider.holding(2, 1), outsider.holding(1, CONTROLLER, ApiKey.ALTER_PARTITION):
        outsider.produce(b"c", acks=1)
        if obstacle == "before the epoch":
            leader.leader_epoch_start_offset = 3
        brokers[3] = replace(brokers[3], in_controlled_shutdown=obstacle == "shutting down")
        fetch_as_3(outsider, 1 if obstacle == "below the HW" else 2)
        assert leader.replica_set.proposed == (() if obstacle else (1, 2, 3))


def test_r4_no_isr_shrink_is_proposed_while_an_expansion_is_pending(outsider):
    with outsider.holding(1, CONTROLLER, ApiKey.ALTER_PARTITION), outsider.holding(2, 1):
        fetch_as_3(outsider, 2)
        outsider.produce(b"c", acks=1)
        outsider.run_for(3 * LAG_MS)
        assert outsider.replica(1).out_of_sync_replicas(outsider.now_ms, LAG_MS) == (2,)
        assert outsider.replica(1).replica_set.proposed == (1, 2, 3)


def test_r4_a_lagging_replica_holds_the_high_watermark_until_the_isr_shrink_is_confirmed(outsider):
    with outsider.holding(1, CONTROLLER, ApiKey.ALTER_PARTITION), outsider.holding(2, 1):
        outsider.produce(b"c", acks=1)
        outsider.run_for(4 * LAG_MS)
        assert (outsider.replica(1).replica_set.proposed, outsider.replica(1).high_watermark) == ((1,), 2)


def test_r6_the_high_watermark_waits_for_a_follower_that_is_about_to_join(outsider):
    outsider.replica(1).replica_set.proposed = (1, 2)  # so that it cannot be proposed yet
    fetch_as_3(outsider, 2)
    assert outsider.produce(b"c") == E.REQUEST_TIMED_OUT
    assert outsider.produce(b"d", timeout_ms=3 * LAG_MS) == E.NONE


def test_r6_r9_a_new_epoch_of_the_same_leader_fails_no_waiting_request_and_replication_goes_on(stage):
    with stage.holding(3, 1):
        pending = stage.send(1, stage.request(b"b", timeout_ms=20_000))
        stage.run_for(50)
        stage.ask(2, requests.reassign(TOPIC, 0, [1, 2]))
        stage.run_until(lambda: pending)
    assert (stage.state.leader, stage.state.leader_epoch) == (1, 1)
    assert requests.result(pending[0]).error_code == E.NONE
    assert stage.values(2) == [b"a", b"b"]
    assert stage.produce(b"c") == E.NONE


@pytest.mark.parametrize(
    ("leaders", "error"),
    [
        ({1: 1, 2: 1}, E.NONE),
        ({2: 1}, E.NOT_LEADER_OR_FOLLOWER),
        ({1: 2, 2: 1}, E.NOT_LEADER_OR_FOLLOWER),
    ],
    ids=["led both epochs", "skipped an epoch", "followed in between"],
)
def test_r6_a_waiting_request_succeeds_only_if_its_broker_led_in_every_epoch(stage, leaders, error):
    partition = stage.replica(1)
    with stage.isolated(1):
        pending = stage.send(1, stage.request(b"b", timeout_ms=1000))
        stage.run_for(50)
        for epoch, leader in leaders.items():
            partition.apply_leadership(
                leader_id=leader, leader_epoch=epoch, partition_epoch=epoch, replicas=[1], isr=[1], now_ms=0
            )
        stage.run_until(lambda: pending)
    assert requests.result(pending[0]).error_code == error
    assert partition.has_led_since(1) == (leaders.get(1) == 1)


def test_r8_an_uncleanly_elected_leader_without_followers_reports_itself_recovered(stage):
    for node_id in 3, 2:
        stage.stop(node_id)
    stage.stop(1)
    stage.start(3)
    with stage.holding(3, CONTROLLER, ApiKey.ALTER_PARTITION):
        stage.ask(3, m.ElectLeadersRequest(election_type=1, topic_partitions=None))
        assert (stage.state.leader, stage.state.leader_recovery_state) == (3, 1)
    stage.run_for(2000)
    assert stage.state.leader_recovery_state == 0


def test_r9_a_follower_discards_records_fetched_before_it_truncated(stage):
    with stage.holding(1, 2):
        stage.produce(b"b", acks=1)
        stage.replica(2).truncate_to(0)
    stage.run_for(500)
    assert stage.values(2) == [b"a", b"b"]


def test_r9_a_follower_discards_a_high_watermark_fetched_before_it_truncated(stage, monkeypatch):
    follower, follow, log_ends = stage.replica(2), Partition.follow_watermarks, []

    def note_log_end(partition, *watermarks):
        if partition is follower:
            log_ends.append(partition.log.log_end_offset)
        return follow(partition, *watermarks)

    with stage.holding(1, 3):
        stage.produce(b"b", acks=1)
        stage.run_for(100)
    with stage.holding(1, 2):
        stage.run_for(100)  # broker 3 catches up, and the response to broker 2 has only the high watermark
        assert (stage.replica(1).high_watermark, follower.high_watermark) == (2, 1)
        follower.truncate_to(1)
        monkeypatch.setattr(Partition, "follow_watermarks", note_log_end)
    stage.run_for(500)
    assert set(log_ends) == {2}
    assert follower.high_watermark == 2


def test_r9_a_partition_that_fails_to_replicate_does_not_delay_the_others(stage, monkeypatch):
    append = Partition.append_as_follower

    def fail_one_topic(partition, records):
        if partition.topic == "failing":
            raise ApiError(E.CORRUPT_MESSAGE)
        return append(partition, records)

    monkeypatch.setattr(Partition, "append_as_follower", fail_one_topic)
    failing = stage.ask(1, topic_request("failing", [(1, 2, 3)])).topics[0].topic_id
    stage.run_for(200)
    stage.ask(1, requests.produce(failing, 0, build_batch([b"x"]), acks=1))
    for _ in range(20):
        assert stage.produce(b"b", timeout_ms=100) == E.NONE
        stage.run_for(100)


def test_r10_a_followers_high_watermark_stops_at_its_log_end(stage):
    stage.replica(2).follow_watermarks(100, 0)
    assert stage.replica(2).high_watermark == 1


def test_r11_a_follower_truncates_at_the_lower_of_its_own_and_the_leaders_epoch_end(stage):
    follower = stage.replica(2)
    follower.log.append([build_batch([b"x"] * 9)], leader_epoch=2)
    assert [follower.divergence(0, leader_end) for leader_end in (0, 5)] == [0, 1]


def test_r11_a_deposed_leader_forgets_an_epoch_without_records(stage):
    follower = stage.replica(2)
    for epoch, leader_id in (1, 2), (2, 1):
        follower.apply_leadership(
            leader_id=leader_id,
            leader_epoch=epoch,
            partition_epoch=epoch,
            replicas=(1, 2),
            isr=(1, 2),
            now_ms=0,
        )
    assert follower.log.leader_epochs.latest_epoch == 0


def test_r12_a_follower_with_an_unknown_epoch_truncates_to_the_leaders_end(stage):
    stage.replica(2).log.append([build_batch([b"x"])], leader_epoch=5)
    stage.kill(2)
    stage.start(2)
    stage.run_for(1000)
    assert stage.values(2) == [b"a"]


def test_r12_a_follower_restarted_at_the_leaders_log_start_accepts_a_batch_that_spans_it(stage):
    stage.stop(2)
    stage.produce(b"b")
    stage.produce(b"x", b"y")
    stage.ask(1, requests.delete_records(TOPIC, 3))
    stage.start(2)
    stage.wait_for_isr(1, 2, 3)
    assert (stage.replica(2).log.segments.base_offsets, stage.values(2)) == ([2], [b"x", b"y"])


def test_r14_no_consumer_is_sent_to_a_replica_that_lacks_the_offset(stage):
    with stage.holding(3, 1):
        stage.produce(b"b", acks=1)
        assert [stage.fetch(1, at, rack_id="rack-3").preferred_read_replica for at in (1, 2)] == [3, -1]


@pytest.mark.parametrize(("listed", "held"), [("0:1", [False, True]), ("0:2,1:1", [False, False])])
def test_r16_an_exhausted_throttle_holds_back_only_listed_replicas_outside_the_isr(outsider, listed, held):
    source, prefix = Mock(), "leader.replication.throttled"
    source.broker_configs().value.return_value = 10, None
    source.image.config.return_value = {f"{prefix}.replicas": "*"}
    throttle = ReplicationThrottle("leader", source, load_settings(), outsider.clock)
    throttle.count(TOPIC, 0, 1000)
    source.image.config.return_value = {f"{prefix}.replicas": listed}
    assert [throttle.holds_back(outsider.replica(1), node_id) for node_id in (2, 3)] == held
    assert not throttle.holds_back(outsider.replica(2), 2), "as the follower itself sees it"


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(("side", "node_id"), [("leader", 1), ("follower", 2)])
@pytest.mark.parametrize("rate", [10_000, 50_000])
def test_r16_a_throttle_saves_nothing_up_while_it_is_idle(side, node_id, rate):
    with Stage(replica_fetch_max_bytes=5100) as stage:
        stage.create([(1,)], **{f"{side}_replication_throttled_replicas": "*"})
        assert not any(stage.produce(bytes(5000)) for _ in range(10 * rate // 5000))
        name = f"{side}.replication.throttled.rate"
        stage.ask(node_id, requests.set_config(ConfigResourceType.BROKER, str(node_id), name, str(rate)))
        stage.run_for(15_000)
        began_ms = stage.now_ms
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2]))
        stage.wait_for_isr(1, 2)
        assert 9500 <= stage.now_ms - began_ms <= 11_000


def test_a_broker_fetches_the_metadata_log_with_its_directory_id(stage):
    partitions = [m.DescribeQuorumRequestPartitionData()]
    topics = [m.DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=partitions)]
    observers = stage.result(1, m.DescribeQuorumRequest(topics=topics)).observers
    assert {one.replica_id: bytes(one.replica_directory_id) for one in observers} == {
        node_id: broker.log_dirs[0] for node_id, broker in stage.image.brokers.items()
    }
    context = Mock(api_version=1, services=stage.services(CONTROLLER))
    older = api_55_describe_quorum.handle(context, m.DescribeQuorumRequest(topics=topics))
    assert len(requests.result(older.decode(older.encode(1), 1)).observers) == 3


def produce_sequence(stage, node_id, sequence):
    batch = build_batch([b"v"], producer_id=7, producer_epoch=0, base_sequence=sequence)
    return stage.result(node_id, requests.produce(stage.topic_id, 0, batch)).error_code


def test_r25_a_replaced_leader_returns_not_leader_instead_of_a_sequence_error(stage):
    assert [produce_sequence(stage, 1, one) for one in (0, 2)] == [E.NONE, E.OUT_OF_ORDER_SEQUENCE_NUMBER]
    with stage.isolated(1):
        stage.wait_for_isr(2, 3)
        leader = stage.state.leader
        assert produce_sequence(stage, leader, 1) == E.NONE
        assert produce_sequence(stage, 1, 2) == E.NOT_LEADER_OR_FOLLOWER
        assert produce_sequence(stage, leader, 2) == E.NONE


def test_r25_a_sequence_gap_is_reported_once_the_controller_is_reachable_again(stage):
    assert produce_sequence(stage, 1, 0) == E.NONE
    stage.kill(CONTROLLER)
    stage.run_for(2 * SESSION_MS)
    assert [produce_sequence(stage, 1, one) for one in (1, 3)] == [E.NONE, E.NOT_LEADER_OR_FOLLOWER]
    stage.start(CONTROLLER)
    stage.run_for(2 * SESSION_MS)
    assert produce_sequence(stage, stage.state.leader, 3) == E.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_r25_the_only_replica_reports_a_sequence_gap_without_the_controller():
    with Stage() as stage:
        stage.create(replicas=((1,),))
        assert produce_sequence(stage, 1, 0) == E.NONE
        stage.kill(CONTROLLER)
        stage.run_for(2 * SESSION_MS)
        assert produce_sequence(stage, 1, 2) == E.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_the_parked_fetches_of_followers_are_listed_while_a_throttle_is_set(stage):
    stage.ask(
        1, requests.set_config(ConfigResourceType.BROKER, "1", "leader.replication.throttled.rate", "1000")
    )
    stage.run_for(2000)
    *_, listing = local_fetches.fetches(Mock(services=stage.services(1), reactor=Mock(connections=list)), {})
    assert sorted(one["origin"] for one in json.loads(listing)["parked"]) == ["follower 2", "follower 3"]


@pytest.fixture
def coordinated():
    """Broker 1 leads the data, 2 coordinates groups and 3 transactions."""
    with Stage(replica_lag_time_max_ms=30_000) as made:
        for name, replicas in (OFFSETS_TOPIC, (2, 3, 1)), (TRANSACTION_TOPIC, (3, 2, 1)):
            made.ask(1, topic_request(name, [replicas], cleanup_policy="compact"))
        made.create()
        yield made


def commit_a_transaction(stage):
    given = stage.ask(3, m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000))
    producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
    batch = build_batch([b"a"], base_sequence=0, is_transactional=True, **producer)
    assert not stage.result(1, requests.produce(stage.topic_id, 0, batch, transactional_id="t")).error_code
    assert not stage.ask(3, m.EndTxnRequest(committed=True, transactional_id="t", **producer)).error_code


def test_r19_an_elected_coordinator_is_loading_until_its_log_is_committed(coordinated):
    stage = coordinated
    with stage.holding(1, 2), stage.holding(1, 3):
        stage.ask(2, requests.commit(stage.topic_id, "g", 20))
        stage.kill(2)
        stage.wait_for_isr(1, 3)
        assert stage.result(3, requests.offsets_of("g")).error_code == E.COORDINATOR_LOAD_IN_PROGRESS
    stage.run_for(2000)
    assert stage.result(3, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 20


def test_r20_a_marker_follows_its_partition_to_a_new_leader(coordinated):
    stage = coordinated
    with stage.holding(3, 1, ApiKey.WRITE_TXN_MARKERS):
        commit_a_transaction(stage)
        stage.kill(1)
        stage.wait_for_isr(2, 3)
        stage.run_for(5000)
        assert stage.fetch(stage.state.leader, isolation_level=1).last_stable_offset == 2


def test_r20_a_transaction_stays_prepared_when_its_coordinators_markers_are_fenced(coordinated, monkeypatch):
    monkeypatch.setattr(
        markers, "marker_codes", lambda led, _: dict.fromkeys(led, E.TRANSACTION_COORDINATOR_FENCED)
    )
    commit_a_transaction(coordinated)
    coordinated.run_for(1000)
    (found,) = coordinated.ask(3, m.DescribeTransactionsRequest(transactional_ids=["t"])).transaction_states
    assert found.transaction_state == "PrepareCommit"


def test_r2_after_an_idle_time_a_follower_has_the_whole_lag_time(stage):
    """Whenever the first write comes, relative to the leader's periodic check."""
    follower = stage.replica(1).replica_set.followers[3]
    stage.run_for(LAG_MS)
    for _ in range(40):
        stage.run_for(LAG_MS // 10)
        assert follower.last_caught_up_ms >= stage.now_ms


def test_r16_traffic_in_the_isr_uses_up_the_throttle_for_one_quota_window(stage):
    source, clock = Mock(), ManualClock()
    source.broker_configs().value.return_value = 1000, None
    source.image.config.return_value = {"leader.replication.throttled.replicas": "*"}
    throttle = ReplicationThrottle("leader", source, load_settings(), clock)
    for _ in range(100):
        throttle.count(TOPIC, 0, 500)
    held = []
    for _ in range(2):
        clock.advance_ms(9000)
        held.append(throttle.holds_back(stage.replica(1), 4))
    assert held == [True, False]


def test_r27_a_batch_at_the_expected_offset_needs_no_confirmation(stage, monkeypatch):
    grants = type(stage.services(2).replicas.grants)
    monkeypatch.setattr(grants, "append_fetched", lambda *_: 0)  # so that Python appends the batches
    monkeypatch.setattr(ReplicaFetcher, "_confirm_gap", confirm := Mock(return_value=()))
    assert [stage.produce(*[b"v"] * 300), stage.produce(b"b")] == [E.NONE] * 2
    assert not confirm.called
