"""What the Python services share: their clients, retries, and the shutdown at SIGTERM."""

import json
import os
import signal
import sys
import threading

import psycopg2
from confluent_kafka import Consumer, KafkaException, Producer

BROKERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
UPSERT = """
    INSERT INTO payments VALUES (%(id)s, %(account)s, %(amount)s)
    ON CONFLICT (id) DO UPDATE SET amount = excluded.amount
"""
stopping = threading.Event()


class Database:
    """One connection, which is opened again after it breaks."""

    connection = None

    def transact(self, work):
        if self.connection is None or self.connection.closed:
            self.connection = psycopg2.connect(os.environ["DATABASE_URL"])
        with self.connection, self.connection.cursor() as cursor:
            return work(cursor)

    def execute(self, statement, values=None):
        def work(cursor):
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

        return self.transact(work)


def new_consumer(settings=None):
    config = {"group.id": "accounts", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    return Consumer(BROKERS | config | (settings or {}))


def subscribe(*topics, settings=None):
    consumer = new_consumer(settings)
    consumer.subscribe(list(topics))
    return consumer


def batches(consumer, size):
    """Yield the records of each poll, which may be none, until SIGTERM."""
    while not stopping.is_set():
        yield [record for record in consumer.consume(size, 0.2) if not record.error()]


def records(consumer):
    for batch in batches(consumer, 1):
        yield from batch


def payments_in(*batch):
    """Return the decoded values, without those that cannot be decoded."""
    payments = []
    for record in batch:
        try:
            payments.append(json.loads(record.value() or b""))
        except ValueError:
            print(f"skipping the record at offset {record.offset()}")
    return payments


def commit(consumer, **position):
    """Commit and wait. After a failure the records come again, or a later commit covers them."""
    try:
        consumer.commit(**position, asynchronous=False)
    except KafkaException as error:
        print(f"the commit failed: {error}")


def new_producer():
    return Producer(BROKERS | {"enable.idempotence": True})


def send(producer, topic, key, value):
    """Send a record, and raise KafkaException unless it is acknowledged."""
    errors = []
    producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


def patiently(call, *arguments):
    """Retry a call until it succeeds. Exit if it still fails at a shutdown."""
    while True:
        try:
            return call(*arguments)
        except (psycopg2.Error, OSError) as error:
            print(f"retrying after {error!r}")
            if stopping.wait(0.5):
                sys.exit(1)


def main(services):
    """Run the service that the first argument names."""
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    services[sys.argv[1]]()
