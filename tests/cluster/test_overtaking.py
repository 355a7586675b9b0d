"""A new producer's batch does not overtake a refused one, and no producer gets stuck on that rule (R29)."""

from contextlib import contextmanager

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.replica.produce import AppendPartition
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage
from tests.support.python_path import without_fast_path

HELD = E.NOT_ENOUGH_REPLICAS
LAST_SEQUENCE = 2**31 - 1


class Producer:
    """One connection to broker 1. A record's value is its sequence."""

    def __init__(self, stage, producer_id=7):
        self.stage, self.channel, self.producer_id = stage, stage.channel(), producer_id
        self.transactional_id = None

    def send(self, *sequences, epoch=0, values=None):
        """Send a batch for each sequence without waiting, and return their error codes."""
        stage, responses = self.stage, []
        ids = {"producer_id": self.producer_id, "producer_epoch": epoch, "timestamp": stage.clock.wall_ms()}
        ids["is_transactional"] = self.transactional_id is not None
        for sequence in sequences:
            batch = build_batch(values or [b"%d" % sequence], base_sequence=sequence, **ids)
            request = requests.produce(
                stage.topic_id, 0, batch, timeout_ms=5000, transactional_id=self.transactional_id
            )
            self.channel.send(("localhost", 1), request, responses.append, 50_000)
        stage.run_until(lambda: len(responses) == len(sequences))
        return [requests.result(one).error_code for one in responses]


@pytest.fixture(params=["fast path", "Python path"])
def stage(request, monkeypatch):
    if request.param == "Python path":
        without_fast_path(monkeypatch)
    with Stage(producer_id_expiration_ms=5000, producer_id_expiration_check_interval_ms=500) as stage:
        stage.create([(1, 2)], max_message_bytes="1000")
        stage.produce(b"used")
        yield stage


@contextmanager
def below_min_isr(stage):
    with stage.holding(2, 1):
        stage.stop(2)
    stage.wait_for_isr(1)
    yield E.NOT_ENOUGH_REPLICAS
    stage.start(2)
    stage.wait_for_isr(1, 2)


def lead(stage, *replicas):
    stage.ask(1, requests.reassign(TOPIC, 0, list(replicas)))
    stage.ask(1, m.ElectLeadersRequest(topic_partitions=None))
    stage.run_for(300)


@contextmanager
def not_leading(stage):
    lead(stage, 2, 1)
    yield E.NOT_LEADER_OR_FOLLOWER
    lead(stage, 1, 2)


def delete_topic(stage):
    topics = [m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]
    assert stage.result(1, m.DeleteTopicsRequest(topics=topics, timeout_ms=5000)).error_code == E.NONE


@contextmanager
def topic_not_known_yet(stage):
    delete_topic(stage)
    with stage.holding(CONTROLLER, 1, api_key=1):
        stage.topic_id = stage.ask(2, topic_request(TOPIC, [(1, 2)])).topics[0].topic_id
        yield E.UNKNOWN_TOPIC_ID
    stage.run_for(300)
    stage.produce(b"used")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("trouble", [below_min_isr, not_leading, topic_not_known_yet])
def test_r29_the_retries_store_all_batches_in_order(stage, trouble):
    producer = Producer(stage)
    with trouble(stage) as code:
        assert producer.send(0, 1) == [code] * 2
    assert producer.send(2, 3) == [HELD] * 2
    assert producer.send(0, 1, 2, 3) == [E.NONE] * 4
    assert stage.values(1) == [b"used", b"0", b"1", b"2", b"3"]


@pytest.mark.quick(cases=2)
@pytest.mark.parametrize(("refused", "later"), [([0, 1, 0], 1), ([0, 1, 0], 2), ([LAST_SEQUENCE], 0)])
def test_r29_holds_after_a_refused_retry_and_when_the_sequence_wraps(stage, refused, later):
    producer = Producer(stage)
    with not_leading(stage):
        producer.send(*refused)
    assert producer.send(later, refused[0]) == [HELD, E.NONE]


def test_r29_the_halves_of_an_oversized_batch_come_first(stage):
    producer = Producer(stage)
    assert producer.send(0, values=[bytes(600)] * 2) == [E.MESSAGE_TOO_LARGE]
    assert producer.send(2, 0, 1, 2) == [HELD, E.NONE, E.NONE, E.NONE]


@pytest.mark.parametrize("was_refused_before", [False, True])
def test_r29_after_a_transactions_oversized_batch_the_error_is_kafkas(stage, was_refused_before):
    stage.ask(1, requests.find_coordinator("x", 1)), stage.run_for(500)
    request = m.InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=60_000)
    coordinator = stage.image.partition("__transaction_state", 0).leader
    producer = Producer(stage, stage.result(coordinator, request).producer_id)
    producer.transactional_id, oversized = "x", [bytes(600)] * 2
    if was_refused_before:
        with not_leading(stage):
            assert producer.send(0, values=oversized) == [E.NOT_LEADER_OR_FOLLOWER]
    assert producer.send(0, values=oversized) == [E.MESSAGE_TOO_LARGE]
    assert producer.send(2, 0, 1, 2) == [E.OUT_OF_ORDER_SEQUENCE_NUMBER, E.NONE, E.NONE, E.NONE]


def test_r29_a_permanent_error_releases_only_its_own_successor(stage):
    producer = Producer(stage)
    with not_leading(stage):
        producer.send(0, 1)
    assert producer.send(0, values=[bytes(1200)]) == [E.MESSAGE_TOO_LARGE]
    assert producer.send(2, 1, 2) == [HELD, E.NONE, E.NONE]


def test_r29_refusals_end_with_their_connection_whose_late_batch_still_does_not_overtake(stage):
    producer, appends, outcomes = Producer(stage), stage.brokers[1].services.replicas.appends, []
    with not_leading(stage):
        producer.send(0)
    (connection,) = appends.refused_batches.successors
    producer.channel.close(), stage.run_for(100)
    assert not appends.refused_batches.successors
    batch = build_batch(
        [b"1"], producer_id=7, producer_epoch=0, base_sequence=1, timestamp=stage.clock.wall_ms()
    )
    late = AppendPartition(TOPIC, stage.topic_id, 0, batch)
    appends.append(acks=1, timeout_ms=0, partitions=[late], respond=outcomes.append, owner=connection)
    assert (outcomes[0].results[0].error_code, appends.refused_batches.successors) == (HELD, {})
    assert Producer(stage).send(0, 1) == [E.NONE] * 2


def test_r29_a_producer_that_gave_up_its_first_batch_goes_on_with_one_retry(stage):
    producer = Producer(stage)
    with not_leading(stage):
        producer.send(0)
    assert producer.send(*range(1, 9)) == [HELD] * 8
    assert producer.send(*range(1, 9)) == [E.NONE] * 8


def test_r29_other_producers_epochs_and_connections_are_not_held(stage):
    producers = [Producer(stage, producer_id) for producer_id in (7, 8, 9)]
    with not_leading(stage):
        for producer in producers:
            producer.send(0)
    assert producers[0].send(1, epoch=1) == Producer(stage, 8).send(1) == [E.NONE]
    producers[2].producer_id = 10
    assert producers[2].send(1) == [E.NONE]


def test_r29_a_producer_goes_on_after_its_state_expired_or_its_topic_was_created_again(stage):
    producer = Producer(stage)
    with not_leading(stage):
        producer.send(0)
    assert producer.send(0) == [E.NONE]
    stage.run_until(lambda: not stage.replica(1).log.producers.producers, every_ms=500)
    assert producer.send(1) == [E.NONE]
    delete_topic(stage)
    assert producer.send(2) == [E.UNKNOWN_TOPIC_ID]
    stage.create([(1, 2)])
    assert producer.send(2, 3) == [E.NONE] * 2


def test_refusals_are_remembered_within_a_limit(stage, monkeypatch):
    monkeypatch.setattr("barnabas.replica.refused_batches.ENTRIES_MAX", 2)
    producers = [Producer(stage, producer_id) for producer_id in range(3)]
    with not_leading(stage):
        for producer in producers:
            producer.send(0)
    assert [producer.send(1) for producer in producers] == [[E.NONE], [HELD], [HELD]]
