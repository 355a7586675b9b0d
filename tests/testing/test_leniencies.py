"""The failure report names the leniencies that a test met, and no others."""

import re
import time

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient

from barnabas.protocol import messages as m
from barnabas.testing import KafkaBroker
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request

pytestmark = pytest.mark.extended


def leniencies(kafka):
    return re.findall(r"^  (\w+ from .*)", kafka.report().partition("\nLeniencies:\n")[2], re.MULTILINE)


def ask_for_topic(kafka, name, *, may_create=True):
    topics = [m.MetadataRequestMetadataRequestTopic(name=name)]
    with Wire(kafka.brokers[0].port, client_id="app") as wire:
        return wire.ask(m.MetadataRequest(topics=topics, allow_auto_topic_creation=may_create), 9).topics[0]


def test_a_topic_that_metadata_created_is_reported_until_the_next_test(broker):
    broker.produce("by-helper", "x")
    ask_for_topic(broker, "a")
    assert ask_for_topic(broker, "absent", may_create=False).error_code == 3
    assert ask_for_topic(broker, "not valid").error_code == 17
    assert "strict" not in broker.report()
    admin = AdminClient(broker.confluent_config | {"client.id": "app", "allow.auto.create.topics": True})
    assert admin.list_topics("missing", 60).topics["missing"].error is None
    broker.restart()
    assert leniencies(broker) == [
        "Metadata from 'app' created the missing topic 'missing' and returned it at once. "
        "Kafka first returns UNKNOWN_TOPIC_OR_PARTITION."
    ]
    assert "strict=True" in broker.report()
    broker.clear_report()
    assert "Leniencies" not in broker.report()
    with KafkaBroker(strict=True) as strict:
        assert ask_for_topic(strict, "missing").error_code == 3
        assert "Leniencies" not in strict.report()


def test_an_admin_timeout_of_zero_is_reported_only_if_the_request_succeeded(broker):
    def create(name, timeout_ms):
        topic = m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=1, replication_factor=1)
        with Wire(broker.brokers[0].port, client_id="app") as wire:
            return (
                wire.ask(m.CreateTopicsRequest(topics=[topic], timeout_ms=timeout_ms), 5).topics[0].error_code
            )

    assert (create("c", 30_000), create("a", 0), leniencies(broker)) == (0, 36, [])
    assert create("d", 0) == 0
    assert leniencies(broker) == [
        "CreateTopics from 'app' succeeded with a timeout of 0 ms. Kafka returns REQUEST_TIMED_OUT."
    ]


def test_a_parked_fetch_is_reported_only_if_another_request_ended_it(broker):
    request = fetch_request("a", 0)
    request.min_bytes, request.max_wait_ms = 1, 1
    with Wire(broker.brokers[0].port, client_id="app") as wire:
        wire.ask(request, 12)
        assert leniencies(broker) == []
        request.max_wait_ms = 600_000
        wire.send(request, 12)
        wire.send(m.ApiVersionsRequest(), 0)
        wire.receive()
    assert [line.partition(".")[0] for line in leniencies(broker)] == [
        "Fetch from 'app' ended early for the next request"
    ]


@pytest.mark.parametrize("is_given", [False, True])
def test_a_lenient_default_is_reported_unless_the_user_gave_the_setting(is_given):
    config = {"group.min.session.timeout.ms": 100, "group.initial.rebalance.delay.ms": 0}
    config["log.message.timestamp.after.max.ms"] = 2**63 - 1
    topics = {"a": 1, "stamped": {"config": {"message.timestamp.type": "LogAppendTime"}}}
    with KafkaBroker(topics=topics, config=config if is_given else {}) as kafka:
        producer = Producer(kafka.confluent_config)
        for topic in topics:
            producer.produce(topic, b"x", timestamp=int(time.time() + 7200) * 1000)
        producer.flush(60)
        settings = {"group.id": "g", "session.timeout.ms": 5000, "heartbeat.interval.ms": 500}
        with Consumer(kafka.confluent_config | settings) as consumer:
            consumer.subscribe(["a"])
            wait_until(lambda: not consumer.poll(0.05) and consumer.assignment(), "the group has formed")
        text = "\n".join(leniencies(kafka))
    assert "created __consumer_offsets and succeeded" in text
    for part in ("formed the new group 'g'", "session timeout of 5000 ms", "timestamp to 'a'"):
        assert (part in text) != is_given
    assert "stamped" not in text
