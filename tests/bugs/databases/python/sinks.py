"""Services that store each payment in PostgreSQL. Each bug is followed by its correct twin."""

import json
import os
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg2
from psycopg2.pool import ThreadedConnectionPool
from runtime import (
    UPSERT,
    Database,
    batches,
    commit,
    main,
    new_producer,
    patiently,
    payments_in,
    records,
    send,
    stopping,
    subscribe,
)

CREDIT = """
    INSERT INTO wallets VALUES (%(account)s, %(amount)s)
    ON CONFLICT (account) DO UPDATE SET balance = wallets.balance + excluded.balance
"""
LOOKUP_S = 0.05
database = Database()


def store(payment):
    patiently(database.execute, UPSERT, payment)


def consume(handle, decode=payments_in, topics=("payments",)):
    with closing(subscribe(*topics)) as consumer:
        for record in records(consumer):
            for payment in decode(record):
                handle(payment)
            commit(consumer, message=record)


def in_background(work):
    """Run the consumer in a thread of a process that has other work, such as a web server."""
    thread = threading.Thread(target=work)
    thread.start()
    stopping.wait()
    thread.join()


def credits_again():
    consume(lambda payment: patiently(database.execute, CREDIT, payment))


def inbox():
    def handle(payment):
        def credit_once(cursor):
            cursor.execute("INSERT INTO inbox VALUES (%(id)s) ON CONFLICT DO NOTHING", payment)
            if cursor.rowcount:
                cursor.execute(CREDIT, payment)

        patiently(database.transact, credit_once)

    consume(handle)


def thread_dies():
    in_background(exits)


def exits():
    consume(lambda payment: database.execute(UPSERT, payment))


def dies_on_empty():
    in_background(lambda: consume(store, decode=lambda record: [json.loads(record.value())]))


def commits_whole_poll():
    with closing(subscribe("payments")) as consumer:
        for batch in batches(consumer, 100):
            for payment in payments_in(*batch):
                database.execute(UPSERT, payment)
                commit(consumer)


def upsert():
    consume(store)


def auto_commits():
    waiting = queue.Queue(1000)

    def work():
        while True:
            store(waiting.get())

    threading.Thread(target=work, daemon=True).start()
    with closing(subscribe("payments", settings={"enable.auto.commit": True})) as consumer:
        for record in records(consumer):
            for payment in payments_in(record):
                waiting.put(payment)


def pool():
    connections = patiently(ThreadedConnectionPool, 3, 3, os.environ["DATABASE_URL"])

    def write(payment):
        connection = connections.getconn()
        try:
            with connection, connection.cursor() as cursor:
                cursor.execute(UPSERT, payment)
        finally:
            connections.putconn(connection)

    with closing(subscribe("payments")) as consumer, ThreadPoolExecutor(3) as workers:
        for batch in filter(None, batches(consumer, 100)):
            list(workers.map(lambda payment: patiently(write, payment), payments_in(*batch)))
            commit(consumer)


def consume_until_kafka_error():
    with closing(subscribe("payments")) as consumer:
        for record in records(consumer):
            for payment in payments_in(record):
                store(payment)
            consumer.commit(message=record, asynchronous=False)


def ends_at_kafka_error():
    in_background(consume_until_kafka_error)


def health_check():
    pipeline, probe = threading.Thread(target=consume_until_kafka_error), Database()
    pipeline.start()
    while not stopping.wait(0.25):
        if not pipeline.is_alive():
            sys.exit("the pipeline has stopped")
        try:
            probe.execute("SELECT 1")
        except psycopg2.Error as error:
            print(f"not ready: {error!r}")
    pipeline.join()


def consume_with_lookups(batch_size):
    settings = {"session.timeout.ms": 10_000, "max.poll.interval.ms": 10_000}
    with closing(subscribe("payments", settings=settings)) as consumer:
        for batch in filter(None, batches(consumer, batch_size)):
            for payment in payments_in(*batch):
                time.sleep(LOOKUP_S)
                store(payment)
            commit(consumer)


def polls_too_much():
    consume_with_lookups(1000)


def slow():
    consume_with_lookups(10)


def retries_in_memory():
    def retry(payment):
        for pause_s in (0.05, 0.1, 0.25):
            time.sleep(pause_s)
            try:
                Database().execute(UPSERT, payment)
                return
            except psycopg2.Error as error:
                print(f"a retry failed: {error!r}")

    def handle(payment):
        try:
            database.execute(UPSERT, payment)
        except psycopg2.Error:
            retries.submit(retry, payment)

    with ThreadPoolExecutor(1) as retries:
        consume(handle)


def retry_topic():
    producer = new_producer()

    def handle(payment):
        time.sleep(max(0, payment.get("due_s", 0) - time.time()))
        try:
            database.execute(UPSERT, payment)
        except psycopg2.Error:
            later = payment | {"due_s": time.time() + 1}
            send(producer, "payments-retry", payment["account"], json.dumps(later))

    consume(handle, topics=("payments", "payments-retry"))


if __name__ == "__main__":
    main(globals())
