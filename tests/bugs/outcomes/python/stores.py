"""Services that store payments in PostgreSQL. The bugs come first, and the correct ones from `audited`."""

import json
import os
import queue
import threading
from collections import deque
from contextlib import closing, suppress
from pathlib import Path

import psycopg2
from confluent_kafka import OFFSET_END, TopicPartition
from psycopg2.extras import execute_batch
from runtime import (
    Database,
    batches,
    commit,
    main,
    new_consumer,
    new_producer,
    patiently,
    payments_in,
    records,
    send,
    stopping,
    subscribe,
)
from sinks import CREDIT, consume, database

STORE = "INSERT INTO payments VALUES (%(id)s, %(account)s, %(amount)s) ON CONFLICT DO NOTHING"


def store(*batch):
    for payment in payments_in(*batch):
        if payment["amount"] > 0:
            patiently(database.execute, STORE, payment)


def store_each(consumer):
    with closing(consumer):
        for record in records(consumer):
            store(record)
            commit(consumer, message=record)


def store_batches(write):
    with closing(subscribe("payments")) as consumer:
        for batch in filter(None, batches(consumer, 500)):
            patiently(write, payments_in(*batch))
            commit(consumer)


def write_all(statement, payments):
    """Write one transaction, on a connection of its own."""
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as connection, connection:
        execute_batch(connection.cursor(), statement, payments)


def commits_first():
    with closing(subscribe("payments")) as consumer:
        for record in records(consumer):
            commit(consumer, message=record)
            store(record)


def retries_statement():
    """Repeats only the failed statement on a new connection, although its transaction was rolled back."""
    connection = None

    def execute(statement, payment):
        nonlocal connection
        if connection is None or connection.closed:
            connection = psycopg2.connect(os.environ["DATABASE_URL"])
        with connection.cursor() as cursor:
            cursor.execute(statement, payment)
            return cursor.rowcount

    def handle(payment):
        if patiently(execute, STORE, payment):
            patiently(execute, CREDIT, payment)
        connection.commit()

    consume(handle)


def stores_first_100():
    store_batches(lambda payments: write_all(STORE, payments[:100]))


def repeats_batch():
    """Credits a batch again if the response to its COMMIT is lost."""
    store_batches(lambda payments: write_all(CREDIT, payments))


def stale_lock():
    """Stands by while a lock file exists, which a crash leaves behind."""
    lock = Path("consumer.lock")
    while lock.exists():
        if stopping.wait(0.5):
            return
    lock.touch()
    try:
        store_each(subscribe("payments"))
    finally:
        lock.unlink()


def resume_at(position):
    """Consume from `position(committed offset)` after startup, if the group has an offset."""
    seen = set()

    def on_assign(consumer, partitions):
        partitions = consumer.committed(partitions)
        for partition in partitions:
            if partition.offset >= 0 and partition.partition not in seen:
                partition.offset = position(partition.offset)
            seen.add(partition.partition)
        consumer.assign(partitions)

    consumer = new_consumer()
    consumer.subscribe(["payments"], on_assign=on_assign)
    store_each(consumer)


def skips_one():
    resume_at(lambda offset: offset + 1)


def seeks_to_end():
    resume_at(lambda _: OFFSET_END)


def drops_queue():
    """Commits what its worker has stored, but at a rebalance drops the queue and commits all it has read."""
    waiting, stored = queue.SimpleQueue(), deque()

    def work():
        while True:
            store(record := waiting.get())
            stored.append(record)

    def on_revoke(consumer, _):
        if stopping.is_set():
            return
        with suppress(queue.Empty):
            while True:
                waiting.get_nowait()
        commit(consumer)

    threading.Thread(target=work, daemon=True).start()
    with closing(new_consumer()) as consumer:
        consumer.subscribe(["payments"], on_revoke=on_revoke)
        for batch in batches(consumer, 100):
            for record in batch:
                waiting.put(record)
            while stored:
                record = stored.popleft()
                (committed,) = consumer.committed([TopicPartition("payments", record.partition())])
                if record.offset() >= committed.offset:
                    commit(consumer, message=record)


def requeues_poison():
    producer = new_producer()
    with closing(subscribe("payments")) as consumer:
        for record in records(consumer):
            if payments_in(record):
                store(record)
            else:
                send(producer, "payments", record.key(), record.value())
            commit(consumer, message=record)


def dies_at_poison():
    def handle(payment):
        patiently(database.execute, STORE, payment)

    consume(handle, decode=lambda record: [json.loads(record.value())])


def only_partition_0():
    consumer = new_consumer()
    consumer.assign([TopicPartition("payments", 0)])
    store_each(consumer)


def audited():
    """An upsert that counts its attempts, and notes the time of the last."""
    statement = STORE.replace(
        "DO NOTHING", "(id) DO UPDATE SET attempts = payments.attempts + 1, updated_at = now()"
    )
    consume(lambda payment: patiently(database.execute, statement, payment))


def filters():
    store_each(subscribe("payments"))


def random_ids():
    store_each(subscribe("payments"))


def whole_batches():
    store_batches(lambda payments: write_all(STORE, payments))


def serial_keys():
    def handle(payment):
        def write(cursor):
            cursor.execute(STORE, payment)
            if cursor.rowcount:
                cursor.execute("INSERT INTO bookings (payment) VALUES (%(id)s) RETURNING id", payment)
                cursor.execute("INSERT INTO entries VALUES (%s, %s)", [*cursor.fetchone(), payment["amount"]])
                cursor.execute(CREDIT, payment)

        patiently(database.transact, write)

    consume(handle)


def inbox_worker():
    """Commits once a payment is in its inbox, from which a worker credits it."""

    def credit_next(cursor):
        cursor.execute("UPDATE inbox SET is_done = true WHERE NOT is_done RETURNING body")
        execute_batch(cursor, CREDIT, [body for (body,) in cursor.fetchall()])

    def work():
        own = Database()
        while not stopping.wait(0.3):
            patiently(own.transact, credit_next)

    threading.Thread(target=work, daemon=True).start()
    receive = "INSERT INTO inbox VALUES (%s, %s) ON CONFLICT DO NOTHING"
    consume(lambda payment: patiently(database.execute, receive, [payment["id"], json.dumps(payment)]))


def second_group():
    """Also fills a cache from the start of the topic, in a group that never commits."""
    cache = {}

    def fill():
        with closing(subscribe("payments", settings={"group.id": "cache"})) as consumer:
            for record in records(consumer):
                cache[record.key()] = record.value()

    threading.Thread(target=fill).start()
    try:
        store_each(subscribe("payments"))
    finally:
        stopping.set()


if __name__ == "__main__":
    main(globals())
