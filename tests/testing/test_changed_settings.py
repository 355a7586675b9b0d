"""Static settings that a stored dynamic config hides: a restart applies them, and `serve` warns."""

import pytest
from confluent_kafka import Producer

from barnabas.client import configs
from barnabas.metadata.image import ConfigResourceType
from barnabas.testing import KafkaBroker, KafkaCluster, StartupError
from barnabas.testing.control import Control
from harness.waiting import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("error::UserWarning")]

MIN_ISR, MAX_BYTES = "min.insync.replicas", "message.max.bytes"


def broker_resource(name):
    return configs.Resource(kind=ConfigResourceType.BROKER, name=str(name))


def effective(kafka, key):
    with kafka._internal.connect() as client:
        return [
            configs.describe(client, broker_resource(node.node_id), keys=[key])[0].value
            for node in kafka.brokers
        ]


def store(kafka, resource, key, value):
    change = configs.Alteration(operation=configs.Operation.SET, name=key, value=value)
    with kafka._internal.connect() as client:
        configs.alter(client, broker_resource(resource), [change])
    wait_until(lambda: value in effective(kafka, key), "a broker has the dynamic config")


def produce_error(kafka):
    errors = []
    producer = Producer(kafka.confluent_config | {"acks": "all", "retries": 0})
    producer.produce("a", b"x", on_delivery=lambda error, _: errors.append(error and error.name()))
    producer.flush(60)
    return errors[0]


def test_an_outage_fails_writes_after_a_restart_raised_min_insync_replicas():
    with KafkaCluster(topics="a", config={MIN_ISR: 2}) as cluster:
        cluster.restart(config={MIN_ISR: 3})
        cluster.brokers[2].stop()
        cluster.wait_until_in_sync()
        assert produce_error(cluster) == "NOT_ENOUGH_REPLICAS"
        assert "has no effect" not in cluster.report()
        cluster.recover()
        assert effective(cluster, MIN_ISR) == ["2"] * 3


def test_a_restart_replaces_only_the_dynamic_configs_that_it_is_given(broker):
    store(broker, "", MAX_BYTES, "2000")
    store(broker, 1, MAX_BYTES, "3000")
    store(broker, "", "log.retention.bytes", "4000")
    broker.restart(config={MAX_BYTES: 1000, MIN_ISR: 3})
    assert [effective(broker, key) for key in (MAX_BYTES, MIN_ISR)] == [["1000"], ["3"]]
    store(broker, "", MAX_BYTES, "5000")
    broker.brokers[0].restart(config={MIN_ISR: 2})
    broker.restart()
    keys = MAX_BYTES, MIN_ISR, "log.retention.bytes"
    assert [effective(broker, key) for key in keys] == [["5000"], ["2"], ["4000"]]
    broker.recover()
    assert [effective(broker, key) for key in keys] == [["5000"], ["1"], ["4000"]]


def test_the_restart_of_one_node_leaves_the_dynamic_default_to_the_others():
    with KafkaCluster(2) as cluster:
        store(cluster, "", MAX_BYTES, "2000")
        cluster.brokers[0].restart(config={MAX_BYTES: 1000, MIN_ISR: 2})
        assert (effective(cluster, MAX_BYTES), effective(cluster, MIN_ISR)) == (["1000", "2000"], ["2", "2"])
        cluster.recover()
        assert (effective(cluster, MAX_BYTES), effective(cluster, MIN_ISR)) == (["2000", "2000"], ["1", "1"])
        store(cluster, 2, MAX_BYTES, "3000")
        cluster.restart(config={MAX_BYTES: 1500})
        assert effective(cluster, MAX_BYTES) == ["1500", "1500"]


def test_a_setting_that_stays_hidden_gets_a_warning(broker):
    store(broker, "", "log.retention.ms", "5000")
    with pytest.warns(UserWarning, match=r"log\.retention\.hours has no effect: .*log\.retention\.ms=5000"):
        broker.restart(config={"log.retention.hours": 1})
    assert effective(broker, "log.retention.ms") == ["5000"]
    with pytest.warns(UserWarning, match=r"min\.insync\.replicas has no effect"):
        KafkaCluster(2, config={MIN_ISR: 2}, broker_config={2: {MIN_ISR: 1}}).start().close()


def test_a_broker_whose_higher_min_insync_replicas_would_be_hidden_does_not_start():
    with pytest.raises(StartupError, match=r"stored min\.insync\.replicas=1"):
        KafkaCluster(2, broker_config={2: {MIN_ISR: 2}}).start()


def test_the_test_server_applies_a_hidden_setting_for_the_other_languages():
    control = Control()
    handle = control.call("start", {})["broker"]
    try:
        assert control.call("restart", {"broker": handle, "config": {MIN_ISR: 3}}) == {"warnings": []}
        assert effective(control._started[handle].kafka, MIN_ISR) == ["3"]
    finally:
        control.call("close", {"broker": handle})


def test_a_setting_that_the_broker_refuses_keeps_its_dynamic_value_and_a_valid_one_replaces_it():
    with KafkaBroker() as kafka:
        store(kafka, "", MAX_BYTES, "2000")
        with pytest.raises(RuntimeError, match=MAX_BYTES):
            kafka.restart(config={MAX_BYTES: "many"})
        assert effective(kafka, MAX_BYTES) == ["2000"]
        kafka.restart(config={MAX_BYTES: 1000})
        assert effective(kafka, MAX_BYTES) == ["1000"]
