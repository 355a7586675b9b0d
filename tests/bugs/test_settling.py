"""When a declared service counts as settled: after a failed commit, and before its first assignment."""

import pytest

from tests.support.user_commands import run_pytest

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

SERVICE = """
import os, time
from confluent_kafka import Consumer, KafkaException, Producer
broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(broker | {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(broker)
consumer.subscribe(["orders"])
def write(order):
    producer.produce("invoices", order.value(), order.key())
    producer.flush()
def commit(order):
    consumer.commit(order, asynchronous=False)
while order := consumer.poll():
    try:
        %s
    except KafkaException:
        %s
"""
TEST = """
import sys
def test_billing(kafka_broker):
    kafka_broker.produce("orders", "a book", key="ann")
    kafka_broker.service([sys.executable, "billing.py"])
    kafka_broker.wait_until_reading("g", "orders", timeout=60)
"""


@pytest.mark.parametrize(
    ("work", "at_error", "result"),
    [
        ("write(order), commit(order)", "pass", "differs: invoices: 1 record(s) repeated"),
        ("write(order), commit(order)", "time.sleep(300)", "not judged: the service still had lag"),
        ("commit(order), write(order)", "pass", "[stuck]"),
    ],
    ids=["goes on", "hangs", "drops its work"],
)
def test_a_rebalance_tells_an_idle_consumer_from_one_that_hangs(tmp_path, work, at_error, result):
    (tmp_path / "billing.py").write_text(SERVICE % (work, at_error))
    (tmp_path / "test_billing.py").write_text(TEST)
    done = run_pytest(tmp_path, "--kafka-fault=error:OffsetCommit:OFFSET_METADATA_TOO_LARGE,compare=yes")
    assert result in done.stdout, done.stdout


ENDS_WHILE_JOINING = """
import sys, time, pytest
from confluent_kafka.admin import AdminClient
@pytest.mark.barnabas(config={"group.initial.rebalance.delay.ms": 4000})
def test_billing(kafka_broker):
    kafka_broker.produce("orders", "a book", key="ann")
    kafka_broker.service([sys.executable, "billing.py"])
    admin = AdminClient(kafka_broker.confluent_config)
    while not admin.list_consumer_groups().result().valid:
        time.sleep(0.05)
"""


def test_a_service_that_waits_for_its_first_assignment_has_not_settled(tmp_path):
    (tmp_path / "billing.py").write_text(SERVICE % ("write(order), commit(order)", "raise"))
    (tmp_path / "test_billing.py").write_text(ENDS_WHILE_JOINING)
    done = run_pytest(tmp_path, "--kafka-fault=hold_output:1,topic=invoices")
    assert ": safe: nothing is lost" in done.stdout, done.stdout
