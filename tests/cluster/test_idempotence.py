"""A retry of one of a producer's last five batches is recognized; only stored batches are confirmed."""

from contextlib import ExitStack

import pytest

from barnabas.base.errors import ErrorCode as E
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulated_producers import JavaProducer, LibrdkafkaProducer
from tests.cluster.simulator import CLIENT
from tests.cluster.stage import TOPIC, Stage

VALUES = [b"%d" % number for number in range(20)]


def numbered(stage, count, producer_id=7):
    producer = {"producer_id": producer_id, "producer_epoch": 0, "timestamp": stage.clock.wall_ms()}
    batches = [build_batch([VALUES[n]], base_sequence=n, **producer) for n in range(count)]
    return [requests.produce(stage.topic_id, 0, batch, timeout_ms=20_000) for batch in batches]


def send_together(stage, node_id, pipelined):
    channel, responses = stage.channel(), []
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
