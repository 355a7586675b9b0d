"""The recipes of docs/guides/testing-faults.md: five small services, each followed by its test.

Every test fails with the service's bug and passes with its fix.
"""

import logging
import threading
import time
from contextlib import contextmanager
from datetime import UTC, datetime

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

BUG = pytest.param(
    False, marks=pytest.mark.xfail(strict=True, raises=(AssertionError, TimeoutError)), id="bug"
)
pytestmark = [
    pytest.mark.parametrize("fixed", [BUG, pytest.param(True, id="fix")]),
    pytest.mark.barnabas(topics=["orders", "logs"]),
]
log = logging.getLogger(__name__)


def eventually(condition, timeout=10):
    """Return whether `condition()` became true within `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


@contextmanager
def running(service):
    """Call the service's `step` in a loop on a thread, and its `close` at the end."""
    stopping = threading.Event()

    def loop():
        while not stopping.is_set():
            service.step()

    thread = threading.Thread(target=loop)
    thread.start()
    try:
        yield service
    finally:
        stopping.set()
        thread.join()
        service.close()


class Publisher:
    """Publishes orders in the background. The bug: it trusts the client to retry for ever."""

    def __init__(self, config, fixed):
        self.producer = Producer(config)
        self.fixed = fixed
        self.failures = 0

    def publish(self, order):
        self.producer.produce("orders", order, on_delivery=self.on_delivery)

    def on_delivery(self, error, record):
        if error is None:
            return
        log.warning("an order was not delivered: %s", error)
        if self.fixed and error.code() == KafkaError._MSG_TIMED_OUT:
            self.publish(record.value())
        self.failures += 1

    def step(self):
        self.producer.poll(0.1)

    def close(self):
        self.producer.flush(30)
        self.producer.close()


def test_an_order_survives_a_long_outage(kafka_broker, fixed):
    config = kafka_broker.confluent_config | {"message.timeout.ms": 1000}
    with running(Publisher(config, fixed)) as publisher:
        kafka_broker.stop()
        publisher.publish("a book")
        assert eventually(lambda: publisher.failures > 0)
        kafka_broker.restart()
    assert kafka_broker.records("orders"), "the order is lost"


class LogShipper:
    """Ships log lines, and never blocks. The bug: it polls only after a successful `produce`."""

    def __init__(self, config, fixed):
        self.producer = Producer(config)
        self.fixed = fixed

    def ship(self, line):
        """Return whether the producer's queue had room for the line."""
        try:
            self.producer.produce("logs", line)
        except BufferError:
            if self.fixed:
                self.producer.poll(0)  # a delivered record stays in the queue until its report is polled
            return False
        self.producer.poll(0)
        return True


def test_shipping_resumes_after_the_queue_was_full(kafka_broker, fixed):
    config = kafka_broker.confluent_config | {"queue.buffering.max.messages": 10}
    shipper = LogShipper(config, fixed)
    with kafka_broker.faults.disk_full() as outage:
        accepted = [shipper.ship("during the outage") for _ in range(11)]
        assert eventually(lambda: outage.hits > 0)
    assert accepted.count(True) == 10
    kafka_broker.wait_for_records("logs", 10)
    assert eventually(lambda: shipper.ship("afterwards"), timeout=5), "the queue stays full"


class Billing:
    """Consumes orders and measures its lag. The bug: a timeout of that measurement ends its thread."""

    def __init__(self, config, fixed, lag_timeout=30):
        group = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer(config | group)
        self.consumer.assign([TopicPartition("orders", 0)])
        self.fixed = fixed
        self.lag_timeout = lag_timeout
        self.lag = 0

    def step(self):
        order = self.consumer.poll(0.1)
        if order is None or order.error():
            return
        try:
            _, end = self.consumer.get_watermark_offsets(TopicPartition("orders", 0), self.lag_timeout)
            self.lag = end - order.offset()
        except KafkaException as error:
            if not self.fixed:
                raise
            log.warning("the lag is unknown: %s", error)
        self.consumer.commit(order, asynchronous=False)

    def close(self):
        self.consumer.close()


def test_billing_goes_on_after_a_timeout(kafka_broker, fixed):
    with running(Billing(kafka_broker.confluent_config, fixed, lag_timeout=1)):
        kafka_broker.produce("orders", "a book")
        kafka_broker.wait_until_consumed("billing", "orders")
        slow = kafka_broker.faults.delay("ListOffsets", 3, times=1)
        kafka_broker.produce("orders", "a lamp")
        kafka_broker.wait_until_consumed("billing", "orders", timeout=10)
    assert slow.hits == 1


def import_order(config, fixed, order, placed):
    """Copy an order from an archive. The bug: the order's date becomes the record's timestamp."""
    producer = Producer(config)
    if fixed:
        producer.produce("orders", order, headers={"placed": placed.isoformat()})
    else:
        producer.produce("orders", order, timestamp=int(placed.timestamp() * 1000))
    producer.flush()


@pytest.mark.barnabas(strict=True)
def test_an_imported_order_is_kept(kafka_broker, fixed):
    import_order(kafka_broker.confluent_config, fixed, "a book", placed=datetime(2018, 6, 1, tzinfo=UTC))
    kafka_broker.wait_for_records("orders")
    kafka_broker.faults.advance_clock(3600)
    kafka_broker.wait_for_cleanup()
    assert kafka_broker.records("orders"), "retention deleted the order within an hour"


class Gateway:
    """The handler of an HTTP endpoint for orders. The bug: it blames the order for every failure."""

    BAD_RECORD = (KafkaError.INVALID_RECORD, KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.INVALID_TIMESTAMP)

    def __init__(self, config, fixed):
        self.producer = Producer(config)
        self.fixed = fixed

    def post(self, order):
        """Return the HTTP status. A caller drops its order after 400, and sends it again after 503."""
        errors = []
        try:
            self.producer.produce("orders", order, on_delivery=lambda error, _: errors.append(error))
        except KafkaException as refusal:  # the client itself refuses an oversized record
            errors.append(refusal.args[0])
        self.producer.flush()
        if errors[0] is None:
            return 200
        if self.fixed and errors[0].code() not in self.BAD_RECORD:
            return 503
        return 400


def test_the_gateway_blames_only_a_bad_order(kafka_broker, fixed):
    gateway = Gateway(kafka_broker.confluent_config | {"message.timeout.ms": 3000}, fixed)
    assert gateway.post("a book") == 200
    with kafka_broker.faults.refuse_output():
        assert gateway.post("a bad order") == 400
    with kafka_broker.pause():
        assert gateway.post("a lamp") == 503, "the order is blamed for an outage"
    with kafka_broker.faults.refuse_output("UNKNOWN_SERVER_ERROR"):
        assert gateway.post("a chair") == 503, "the order is blamed for the broker's error"
