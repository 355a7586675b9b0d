"""A retry of one of a producer's last five batches is recognized; only stored batches are confirmed."""

from contextlib import ExitStack, contextmanager
from unittest.mock import Mock

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulated_producers import JavaProducer, LibrdkafkaProducer
from tests.cluster.simulator import CLIENT
from tests.cluster.stage import TOPIC, Stage
from tests.support.python_path import without_fast_path

VALUES = [b"%d" % number for number in range(20)]


def numbered(stage, count, producer_id=7):
    producer = {"producer_id": producer_id, "producer_epoch": 0, "timestamp": stage.clock.wall_ms()}
    batches = [build_batch([VALUES[n]], base_sequence=n, **producer) for n in range(count)]
    return [requests.produce(stage.topic_id, 0, batch, timeout_ms=20_000) for batch in batches]


def send_together(stage, node_id, pipelined, software=None):
    channel, responses = stage.channel(), []
    if software:
        greeting = m.ApiVersionsRequest(client_software_name=software, client_software_version="1")
        channel.send(("localhost", node_id), greeting, lambda _: None, 50_000)
    for request in pipelined:
        channel.send(("localhost", node_id), request, responses.append, 50_000)
    stage.run_for(100)
    return responses


def retried(stage, node_id, pipelined):
    return [(found.error_code, found.base_offset) for found in (stage.result(node_id, r) for r in pipelined)]


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_five_batches_are_deduplicated_after_a_restart(how):
    with Stage() as stage:
        stage.create([(1, 2)], min_insync_replicas="1")
        pipelined = numbered(stage, 5)
        with stage.holding(2, 1):
            for request in pipelined:  # as after timeouts, when a client reconnects
                assert send_together(stage, 1, [request]) == []
            assert stage.values(1) == VALUES[:5]
            stage.kill(2)
        stage.wait_for_isr(1)
        getattr(stage, how)(1)
        stage.start(1)
        stage.wait_for_isr(1)
        assert retried(stage, 1, pipelined) == [(E.NONE, n) for n in range(5)]
        assert stage.values(1) == VALUES[:5]


def test_five_batches_are_deduplicated_by_a_replica_that_has_truncated():
    with Stage() as stage:
        stage.create()
        pipelined = numbered(stage, 5)
        send_together(stage, 1, pipelined)
        with stage.isolated(1):
            stage.produce(b"diverged", acks=1)
            stage.run_until(lambda: stage.state.leader == 2)
        stage.wait_for_isr(1, 2, 3)
        stage.kill(2)
        stage.wait_for_isr(1, 3)
        assert retried(stage, 1, pipelined) == [(E.NONE, n) for n in range(5)]
        assert stage.values(1) == VALUES[:5]


@pytest.mark.parametrize(("producer_id", "appended"), [(7, 1), (-1, 8)], ids=["idempotent", "not idempotent"])
@pytest.mark.parametrize("fast_path", [True, False])
def test_on_a_replicated_partition_only_requests_without_a_producer_id_overlap(
    producer_id, appended, fast_path
):
    with Stage() as stage:
        stage.create([(1, 2)], flush_messages=str(2**63 - 1 if fast_path else 1))
        stage.produce(b"first")
        with stage.holding(2, 1):
            responses = send_together(stage, 1, numbered(stage, 8, producer_id))
            assert stage.values(1)[1:] == VALUES[:appended]
        stage.run_until(lambda: len(responses) == 8)
        assert stage.values(1)[1:] == VALUES[:8]


class WideProducer:
    """An idempotent producer that has written sequence 0 to each of six partitions on brokers 1 and 2."""

    def __init__(self, stage, transactional_id=None):
        self.stage, self.transactional_id, self.producer_id = stage, transactional_id, 7
        stage.create([(1, 2)] * 6, max_message_bytes="1000")
        if transactional_id:
            stage.ask(1, requests.find_coordinator(transactional_id, 1)), stage.run_for(500)
            request = m.InitProducerIdRequest(
                transactional_id=transactional_id, transaction_timeout_ms=60_000
            )
            coordinator = stage.image.partition("__transaction_state", 0).leader
            self.producer_id = stage.result(coordinator, request).producer_id
        stage.ask(1, self.request(dict.fromkeys(range(6), 0)))

    def request(self, sequences, value=b"v"):
        """Return a request with a batch for each partition in `sequences`."""
        stage = self.stage
        ids = {"producer_id": self.producer_id, "producer_epoch": 0, "timestamp": stage.clock.wall_ms()}
        ids["is_transactional"] = self.transactional_id is not None
        request = requests.produce(
            stage.topic_id, 0, None, timeout_ms=20_000, transactional_id=self.transactional_id
        )
        request.topic_data[0].partition_data = [
            m.ProduceRequestPartitionProduceData(
                index=number, records=build_batch([value], base_sequence=sequence, **ids)
            )
            for number, sequence in sequences.items()
        ]
        return request

    def stored(self, node_id=1):
        """Return each partition's number of batches after the first."""
        return [self.stage.partition(node_id, TOPIC, n).log.log_end_offset - 1 for n in range(6)]


@contextmanager
def unreplicated(stage, number):
    """Keep broker 2 from acknowledging the records that it copies to one partition."""
    log = stage.partition(2, TOPIC, number).log
    flushes, log.flushes = log.flushes, Mock()
    yield
    log.flushes = flushes
    flushes.flush_soon(log)


def send_as_librdkafka(stage, node_id, pipelined):
    return send_together(stage, node_id, pipelined, "confluent-kafka-python")


def codes(responses):
    return [one.error_code for response in responses for one in response.responses[0].partition_responses]


@pytest.fixture(params=["fast path", "Python path"])
def stage(request, monkeypatch):
    if request.param == "Python path":
        without_fast_path(monkeypatch)
    with Stage(log_flush_interval_messages=1) as stage:
        yield stage


@pytest.mark.parametrize("transactional_id", [None, "x"])
def test_idempotent_requests_overlap_until_one_shares_a_partition(stage, transactional_id):
    producer = WideProducer(stage, transactional_id)
    with stage.holding(2, 1):
        pipelined = [{0: 1}, {1: 1, 2: 1}, {3: 1}, {4: 1, 2: 2}, {5: 1}]
        responses = send_as_librdkafka(stage, 1, map(producer.request, pipelined))
        assert (producer.stored(), responses) == ([1, 1, 1, 1, 0, 0], [])
    stage.run_until(lambda: len(responses) == 5)
    assert (producer.stored(), codes(responses)) == ([1, 1, 2, 1, 1, 1], [E.NONE] * 7)


def test_a_partition_is_reserved_until_its_response_is_sent_and_no_longer(stage):
    producer = WideProducer(stage)
    with unreplicated(stage, 2):
        with unreplicated(stage, 0):
            responses = send_as_librdkafka(stage, 1, map(producer.request, [{0: 1}, {1: 1}, {2: 1}, {1: 2}]))
            assert stage.partition(1, TOPIC, 1).high_watermark == 2
            assert (producer.stored()[1], responses) == (1, [])
        stage.run_for(100)
        assert (producer.stored()[1], len(responses)) == (2, 2)


def test_a_retried_batch_reserves_its_partition_and_a_refused_request_stops_the_overlap(stage):
    producer = WideProducer(stage)
    with stage.holding(2, 1):
        send_as_librdkafka(stage, 1, [producer.request({0: 1})])
        repeated = send_as_librdkafka(stage, 1, map(producer.request, [{0: 1}, {0: 2}]))
        pipelined = [
            producer.request({1: 1}),
            producer.request({2: 1}, bytes(2000)),
            producer.request({3: 1}),
        ]
        refused = send_as_librdkafka(stage, 1, pipelined)
        assert producer.stored() == [1, 1, 0, 0, 0, 0]
    stage.run_until(lambda: len(repeated + refused) == 5)
    assert (codes(repeated), codes(refused)) == ([E.NONE] * 2, [E.NONE, E.MESSAGE_TOO_LARGE, E.NONE])


def test_overlapping_requests_leave_the_next_leader_a_gap_in_each_partition(stage):
    producer = WideProducer(stage)
    in_flight = [producer.request({number: sequence}) for sequence in (1, 2) for number in (0, 1)]
    with unreplicated(stage, 0), unreplicated(stage, 1):
        assert send_as_librdkafka(stage, 1, in_flight) == []
        stage.kill(1)
    stage.wait_for_isr(2)
    stage.ask(2, requests.set_config(2, TOPIC, "min.insync.replicas", "1")), stage.run_for(100)
    assert producer.stored(2)[:2] == [1, 1]
    assert codes([stage.ask(2, producer.request({0: 3, 1: 3}))]) == [E.OUT_OF_ORDER_SEQUENCE_NUMBER] * 2
    assert retried(stage, 2, in_flight) == [(E.NONE, 1), (E.NONE, 1), (E.NONE, 2), (E.NONE, 2)]


@pytest.mark.parametrize("software", ["apache-kafka-java", None])
def test_the_next_leader_has_only_the_oldest_request_of_a_client_that_can_overtake_retries(stage, software):
    producer = WideProducer(stage)
    with unreplicated(stage, 0):
        assert send_together(stage, 1, map(producer.request, [{0: 1}, {1: 1}, {2: 1}]), software) == []
        assert producer.stored(2) == [1, 0, 0, 0, 0, 0]


def test_five_idempotent_requests_share_a_sync_on_a_partition_without_other_replicas():
    with Stage() as stage:
        stage.create([(1,)], flush_messages="1", min_insync_replicas="1")
        stage.produce(b"first")
        stage.services(1).replicas.partitions.by_name[TOPIC, 0].log.flushes._run_blocking = lambda *_: None
        assert send_together(stage, 1, numbered(stage, 8)) == []
        assert stage.values(1)[1:] == VALUES[:5]


@pytest.mark.parametrize("head_producer_id", [8, -1])
def test_requests_to_a_replicated_partition_do_not_overlap_behind_another_request(
    head_producer_id,
):
    with Stage() as stage:
        stage.create()
        solo = stage.ask(
            1, topic_request("solo", [(1,)], flush_messages="1", min_insync_replicas="1")
        ).topics[0]
        stage.run_for(200)
        ids = {"producer_id": head_producer_id, "producer_epoch": 0, "base_sequence": 0}
        head = requests.produce(solo.topic_id, 0, build_batch([b"x"], timestamp=stage.clock.wall_ms(), **ids))
        for topic in ("solo", TOPIC):  # the ids are synced on the threads that are about to hang
            stage.services(1).logs.registry.store_topic_id(stage.partition(1, topic).log, lambda _: None)
        stage.run_for(100)
        stage.partition(1, "solo").log.flushes._run_blocking = lambda *_: None  # its sync hangs
        assert send_together(stage, 1, [head, *numbered(stage, 8)]) == []
        assert stage.values(1) == VALUES[:1]


@pytest.mark.parametrize("kind", [JavaProducer, LibrdkafkaProducer])
def test_a_producer_survives_leaders_that_freeze_one_after_another(kind):
    with Stage() as stage, ExitStack() as hanging:
        stage.create()
        acknowledged = set()
        producer = kind(stage, (TOPIC, 0), 7, acknowledged)
        producer.write(1)
        stage.run_until(lambda: acknowledged)
        for frozen, slow in ((1, 3), (2, 1)):
            stage.wait_for_isr(1, 2, 3)
            assert stage.state.leader == frozen
            hanging.enter_context(stage.holding(frozen, CLIENT))
            with stage.holding(slow, frozen):
                producer.write(30)
                stage.run_for(50)
                with stage.isolated(frozen):
                    stage.wait_for_isr(*{1, 2, 3} - {frozen})
                    stage.run_for(300)
            stage.ask(3, requests.reassign(TOPIC, 0, [2, 3, 1]))
        stage.run_until(lambda: not producer.pending)
        assert stage.values(3) == [b"plain-7:%d" % number for number in range(61)]
        assert [value for _, _, value in acknowledged if value not in stage.values(3)] == []
        assert producer.overtaken == []


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_retries_older_than_five_batches_are_out_of_order_across_leader_restarts(how):
    with Stage() as stage:
        stage.create()
        batches = numbered(stage, 20)
        retried(stage, 1, batches)
        expected = [(E.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)] * 15 + [(E.NONE, n) for n in range(15, 20)]
        for _ in range(3):
            leader = stage.state.leader
            assert retried(stage, leader, batches) == expected
            getattr(stage, how)(leader)
            stage.start(leader)
            stage.wait_for_isr(1, 2, 3)
        assert stage.values(1) == VALUES


@pytest.mark.parametrize("timestamp_type", ["CreateTime", "LogAppendTime"])
def test_new_records_under_used_sequences_are_out_of_order(timestamp_type):
    with Stage() as stage:
        stage.create(message_timestamp_type=timestamp_type)
        producer = {"producer_id": 7, "producer_epoch": 0, "timestamp": stage.clock.wall_ms()}
        batches = [build_batch([b"old"] * 3, base_sequence=n, **producer) for n in range(0, 30, 3)]
        batches.append(build_batch([b"new"] * 7, base_sequence=0, **producer))
        results = retried(stage, 1, [requests.produce(stage.topic_id, 0, batch) for batch in batches])
        assert results == [(E.NONE, n) for n in range(0, 30, 3)] + [(E.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)]
        assert stage.values(1) == [b"old"] * 30
