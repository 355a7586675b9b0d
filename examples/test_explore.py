"""Tests that pass although the application has a bug. `pytest --kafka-explore` fails each `bug`, no `fix`."""

from functools import partial

import pytest
from confluent_kafka import Consumer, Producer

pytestmark = [
    pytest.mark.parametrize("fixed", [False, True], ids=["bug", "fix"]),
    pytest.mark.barnabas(topics=["orders", "invoices"]),
]


def values(kafka, topic):
    return [record.value for record in kafka.records(topic)]


def send(config, topic, value):
    errors = []
    producer = Producer(config)
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise ConnectionError(errors[0])


def test_an_order_is_placed_once(kafka_broker, fixed):
    send(kafka_broker.confluent_config | {"enable.idempotence": fixed}, "orders", "a")
    assert values(kafka_broker, "orders") == [b"a"]


def test_an_order_is_not_lost(kafka_broker, fixed):
    send(kafka_broker.confluent_config | {"acks": "all" if fixed else 0}, "orders", "a")
    assert kafka_broker.wait_for_records("orders", timeout=15)


def invoice_orders(config, commits_first):
    """Invoice the waiting orders. A failure ends the worker."""
    group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with Consumer(config | group | {"enable.partition.eof": True, "fetch.wait.max.ms": 20}) as consumer:
        consumer.subscribe(["orders"])
        while not (order := consumer.poll()).error():
            commit = partial(consumer.commit, order, asynchronous=False)
            if commits_first:
                commit()
            send(config | {"retries": 0}, "invoices", order.value())
            if not commits_first:
                commit()


def test_every_order_is_invoiced(kafka_broker, fixed):
    kafka_broker.produce("orders", "a")
    try:
        invoice_orders(kafka_broker.confluent_config, commits_first=not fixed)
    except Exception:  # a supervisor restarts the worker
        invoice_orders(kafka_broker.confluent_config, commits_first=not fixed)
    assert b"a" in values(kafka_broker, "invoices")
