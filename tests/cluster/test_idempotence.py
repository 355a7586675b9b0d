"""Every batch that was appended but not acknowledged is recognized when its producer retries it."""

from contextlib import ExitStack
from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode as E
from harness.batches import build_batch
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
            assert send_together(stage, 1, pipelined) == []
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


@pytest.mark.parametrize(
    ("producer_id", "replicas", "overlapping"),
    [(7, (1, 2), 5), (7, (1, 2, 3), 1), (-1, (1, 2, 3), 8)],
    ids=["idempotent", "a replica on another kind of broker", "not idempotent"],
)
@pytest.mark.parametrize("lacks", ["DURABLE_BATCHES", "OLD_DUPLICATES"])
def test_pipelined_appends_are_limited_to_what_every_replica_can_deduplicate(
    producer_id, replicas, overlapping, lacks
):
    with Stage() as stage:
        stage.stop(3)
        with mock.patch(f"barnabas.cluster.membership.{lacks}", "another.feature"):
            stage.start(3)
        stage.create([replicas])
        with stage.holding(2, 1):
            responses = send_together(stage, 1, numbered(stage, 8, producer_id))
            assert stage.values(1) == VALUES[:overlapping]
        stage.run_until(lambda: len(responses) == 8)
        assert stage.values(1) == VALUES[:8]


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
        assert any(offset is None for _, offset, _ in acknowledged) == (kind is JavaProducer)


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_retries_older_than_five_batches_are_reported_as_duplicates_across_leader_restarts(how):
    with Stage() as stage:
        stage.create()
        batches = numbered(stage, 20)
        retried(stage, 1, batches)
        expected = [(E.DUPLICATE_SEQUENCE_NUMBER, -1)] * 15 + [(E.NONE, n) for n in range(15, 20)]
        for _ in range(3):
            leader = stage.state.leader
            assert retried(stage, leader, batches) == expected
            getattr(stage, how)(leader)
            stage.start(leader)
            stage.wait_for_isr(1, 2, 3)
        assert stage.values(1) == VALUES


def test_a_retry_older_than_five_batches_is_not_confirmed_before_it_is_replicated():
    with Stage() as stage:
        stage.create()
        batches = numbered(stage, 8)
        with stage.holding(2, 1):
            send_together(stage, 1, batches[:4])
            send_together(stage, 1, batches[4:])
            assert retried(stage, 1, batches[:1]) == [(E.REQUEST_TIMED_OUT, -1)]
        stage.run_for(100)
        assert retried(stage, 1, batches[:1]) == [(E.DUPLICATE_SEQUENCE_NUMBER, -1)]


def test_a_follower_does_not_mistake_a_sequence_gap_for_stored_batches():
    with Stage() as stage:
        stage.create()
        batches = numbered(stage, 20)
        retried(stage, 1, batches[:7])
        stage.replica(1).log.producers.producers.clear()  # as when it expires, so any sequence is accepted
        retried(stage, 1, batches[10:])
        stage.stop(1)
        codes = [code for code, _ in retried(stage, 2, batches[:15])]
        assert codes == [E.OUT_OF_ORDER_SEQUENCE_NUMBER] * 10 + [E.DUPLICATE_SEQUENCE_NUMBER] * 5


def test_strict_mode_refuses_a_retry_older_than_five_batches_as_apache_kafka_does():
    with Stage(compatibility_strict="true") as stage:
        stage.create()
        batches = numbered(stage, 6)
        retried(stage, 1, batches)
        assert retried(stage, 1, batches[:1]) == [(E.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)]
