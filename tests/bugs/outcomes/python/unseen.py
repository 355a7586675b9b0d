"""Services whose bugs need counted copies, a second instance, their fetches, or a run without Kafka input."""

import json
import os
import queue
import socket
import threading
import time
from contextlib import closing, suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg2
from confluent_kafka import Consumer, KafkaException, TopicPartition
from forwarders import post
from runtime import (
    BROKERS,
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
from sinks import consume, database
from stores import STORE, store_batches, store_each, write_all

BOOK = "INSERT INTO bookings (payment) VALUES (%(id)s)"


def sends_without_row():
    producer = new_producer()

    def handle(payment):
        with suppress(psycopg2.Error):
            database.execute(STORE, payment)
        send(producer, "receipts", payment["id"], json.dumps({"paid": payment["amount"]}))

    consume(handle)


def keeps_buffer_full():
    """Writes after each 100 payments of a poll, and forgets to empty its buffer."""

    def write(payments):
        for end in range(100, len(payments) + 100, 100):
            write_all(BOOK, payments[:end])
        write_all(STORE, payments)

    store_batches(write)


def drops_rejected():
    """Reads 40 records a second, and drops those that do not fit into the queue of its slower worker."""
    waiting = queue.Queue(10)

    def work():
        while True:
            patiently(database.execute, STORE, waiting.get())
            time.sleep(0.04)

    threading.Thread(target=work, daemon=True).start()
    with closing(subscribe("payments")) as consumer:
        for record in records(consumer):
            for payment in payments_in(record):
                with suppress(queue.Full):
                    waiting.put_nowait(payment)
            time.sleep(0.025)
            commit(consumer, message=record)


def assigned(offset):
    consumer = Consumer(BROKERS | {"group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("payments", 0, offset)])
    return closing(consumer)


def own_offsets():
    """Keeps its position in its database, and crashes at a record that it cannot decode."""
    ((position,),) = patiently(database.execute, "SELECT coalesce(max(balance), 0) FROM wallets")

    def write(record, cursor):
        cursor.execute(STORE, json.loads(record.value()))
        cursor.execute(
            "DELETE FROM wallets; INSERT INTO wallets VALUES ('offset', %s)", [record.offset() + 1]
        )

    with assigned(position) as consumer:
        for record in records(consumer):
            patiently(database.transact, partial(write, record))


def each_replica_reads_all():
    with assigned(0) as consumer:
        for batch in filter(None, batches(consumer, 100)):
            patiently(post, [payment | {"key": payment["id"]} for payment in payments_in(*batch)])


def has_fixed_port():
    with socket.create_server(("127.0.0.1", int(os.environ["PORT"]))):
        store_each(subscribe("payments"))


def stores_then_sends():
    """An HTTP service that responds with 503 if its record is refused, and keeps the row."""
    producer = new_producer()

    class Payments(BaseHTTPRequestHandler):
        def do_POST(self):
            payment = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            try:
                database.execute(STORE, payment)
                send(producer, "receipts", payment["id"], json.dumps({"paid": payment["amount"]}))
                self.send_response(204)
            except psycopg2.Error, KafkaException:
                self.send_response(503)
            self.end_headers()

    with HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Payments) as server:
        server.timeout = 0.1
        while not stopping.is_set():
            server.handle_request()


if __name__ == "__main__":
    main(globals())
