"""What fault rules match and do, request by request."""

import random
from contextlib import suppress

import pytest
from confluent_kafka import Consumer
from kafka import KafkaConsumer, TopicPartition
from kafka.errors import TopicAuthorizationFailedError

from barnabas.base.errors import ErrorCode as E
from barnabas.client.cluster import Cluster
from barnabas.client.security import alter_quotas
from barnabas.net.local_client import CommandError, ask, socket_path
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request, produce_request

BATCH = build_batch([b"x"])


@pytest.fixture
def wire(broker):
    with Wire(broker.brokers[0].port) as connected:
        yield connected


@pytest.mark.extended
@pytest.mark.parametrize(
    ("match", "failures"),
    [
        ({}, "111111"),
        ({"times": 2, "after": 1}, "011000"),
        ({"topic": "b", "after": 1}, "000101"),
        ({"client_id": "wire", "times": 1}, "100000"),
        ({"client_id": "other"}, "000000"),
        ({"probability": 0.5, "seed": 1}, "100111"),
    ],
)
def test_a_rule_hits_only_the_requests_that_its_count_topic_client_and_probability_select(
    broker, wire, match, failures
):
    with broker.faults.error("Produce", "NotEnoughReplicas", **match) as rule:
        broker.produce("a", "helpers are exempt")
        codes = [wire.produce(topic, BATCH).error_code for topic in "ababab"]
    assert codes == [E.NOT_ENOUGH_REPLICAS * int(failed) for failed in failures]
    assert wire.produce("b", BATCH).error_code == 0
    assert rule.hits == failures.count("1")
    assert len(broker.records("a") + broker.records("b")) == 2 + failures.count("0")


def test_invalid_rules_fail_at_once(broker):
    for action, arguments, match, message in [
        ("drop_request", ["Prodcue"], {}, "did you mean PRODUCE"),
        ("error", ["Fetch", "OFFSET_OUT_OF_RANG"], {}, "did you mean OFFSET_OUT_OF_RANGE"),
        ("error", ["Fetch", 0], {}, "unknown error"),
        ("delay", ["Fetch", float("nan")], {}, "seconds"),
        ("drop_request", ["Heartbeat"], {"topic": "a"}, "no topic"),
        ("drop_request", ["Fetch"], {"group": "g"}, "no group"),
        ("disk_full", [], {"times": 1.5}, "integer"),
        ("disk_full", [], {"topics": "a"}, "unexpected keyword"),
        ("advance_clock", [-1], {}, "seconds"),
    ]:
        with pytest.raises(ValueError, match=message):
            getattr(broker.faults, action)(*arguments, **match)


@pytest.mark.extended
def test_random_fault_commands_are_accepted_or_refused_and_the_broker_keeps_working(broker, wire):
    rng, path = random.Random(0), socket_path(broker.brokers[0].data_dir)
    values = [None, -1, 0, 1, 0.5, 1e300, float("inf"), "", "Produce", "delay", [], {}, True]
    names = [
        "action",
        "api",
        "error",
        "seconds",
        "topic",
        "group",
        "times",
        "after",
        "probability",
        "seed",
        "x",
    ]
    for _ in range(300):
        rule = {"action": "error", "api": 0, "error": 7} | {rng.choice(names): rng.choice(values)}
        for command in ({"add": rule}, {rng.choice(["add", "remove", "clear", "x"]): rng.choice(values)}):
            with suppress(CommandError):
                ask(path, "faults", command, timeout_s=60)
    ask(path, "faults", {"clear": True}, timeout_s=60)
    assert wire.produce("a", BATCH).error_code == 0


def test_an_error_does_not_affect_the_other_topics_of_a_request(broker, wire):
    for api in ("Produce", "Metadata"):
        broker.faults.error(api, E.TOPIC_AUTHORIZATION_FAILED, topic="a")
    request = produce_request("a", BATCH)
    request.topic_data += produce_request("b", BATCH).topic_data
    assert {one.name: one.partition_responses[0].error_code for one in wire.ask(request, 9).responses} == {
        "a": 29,
        "b": 0,
    }
    assert [len(broker.records(topic)) for topic in "ab"] == [0, 1]
    metadata = wire.ask(m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name="a")]), 12)
    assert (len(metadata.brokers), [one.error_code for one in metadata.topics]) == (1, [29])


def test_a_topic_rule_matches_an_incremental_fetch_whose_session_contains_the_topic(broker, wire):
    request = fetch_request("a", 0)
    request.session_epoch = request.max_wait_ms = 0
    session_id = wire.ask(request, 12).session_id
    broker.faults.error("Fetch", "NOT_LEADER_OR_FOLLOWER", topic="a")
    [topic] = wire.ask(m.FetchRequest(session_id=session_id, session_epoch=1), 12).responses
    assert (topic.topic, topic.partitions[0].error_code) == ("a", E.NOT_LEADER_OR_FOLLOWER)


def test_a_client_sees_a_fetch_error_and_recovers(broker):
    broker.produce("a", b"x" * 100_000)
    broker.faults.error("Fetch", "TOPIC_AUTHORIZATION_FAILED", times=1)
    consumer = KafkaConsumer(**broker.kafka_python_config, auto_offset_reset="earliest", fetch_max_wait_ms=20)
    consumer.assign([TopicPartition("a", 0)])
    with pytest.raises(TopicAuthorizationFailedError):
        wait_until(lambda: consumer.poll(100), "the error")
    assert len(next(consumer).value) == 100_000
    consumer.close()


def test_a_throttle_fault_delays_the_next_request_by_its_throttle_time(broker, wire):
    broker.faults.throttle("Produce", 300, times=1)
    assert wire.ask(produce_request("a", BATCH), 9).throttle_time_ms == 300_000
    wire.send(produce_request("a", BATCH), 9)
    assert len(broker.records("a")) == 1
    broker.faults.advance_clock(300)
    assert wire.receive().responses[0].partition_responses[0].base_offset == 1


def test_a_fault_rule_hits_a_throttled_request_only_after_its_quota_delay(broker, wire):
    with Cluster([("127.0.0.1", broker.brokers[0].port)]) as client:
        alter_quotas(client, (("client-id", "wire"),), {"producer_byte_rate": 100})
    rule = broker.faults.drop_response("Produce", after=1)
    assert wire.ask(produce_request("a", build_batch([bytes(20_000)])), 9).throttle_time_ms > 0
    wire.send(produce_request("a", BATCH), 9)
    assert rule.hits == 0
    broker.faults.advance_clock(300)
    assert (wire.receive_or_none(), rule.hits) == (None, 1)


@pytest.mark.parametrize("acks", [0, -1])
@pytest.mark.parametrize(("action", "stored"), [("drop_request", 0), ("drop_response", 1)])
def test_drop_request_and_drop_response_both_disconnect_but_only_drop_response_stores_the_record(
    broker, wire, action, stored, acks
):
    getattr(broker.faults, action)("Produce")
    wire.send(produce_request("a", BATCH, acks=acks), 9)
    assert wire.receive_or_none() is None
    assert len(broker.records("a")) == stored


@pytest.mark.parametrize("config", [{"heartbeat.interval.ms": 50}, {"group.protocol": "consumer"}])
def test_a_rebalance_rule_makes_the_member_of_its_group_get_a_new_assignment(broker, config):
    assignments = []
    with Consumer(broker.confluent_config | config | {"group.id": "g"}) as consumer:
        consumer.subscribe(["a"], on_assign=lambda _, partitions: assignments.extend(partitions))
        wait_until(lambda: consumer.poll(0) or assignments, "an assignment")
        other, rule = broker.faults.rebalance("other"), broker.faults.rebalance("g")
        wait_until(lambda: consumer.poll(0) or len(assignments) > 1, "another assignment")
    assert (other.hits, rule.hits) == (0, 1)
    assert ("forced by a fault rule" in broker.brokers[0].log) == ("group.protocol" not in config)


def test_advancing_the_clock_expires_records_and_lasts_across_a_restart(broker):
    broker.create_topic("short", config={"retention.ms": 3_600_000})
    broker.produce("short", "old")
    [old] = broker.records("short")
    broker.faults.advance_clock(86_400)
    wait_until(lambda: not broker.records("short"), "retention")
    broker.restart()
    broker.produce("a", "new")
    assert broker.records("a")[0].timestamp_ms >= old.timestamp_ms + 86_000_000
