"""Ordinary designs that are easy to misjudge. Each correct service is followed by its bugs."""

import json
import threading
from contextlib import closing, suppress
from functools import partial

import psycopg2
from confluent_kafka import KafkaException, TopicPartition
from forwarders import post
from repeats import BOOK, SAVE, resuming_at, stored_position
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
)
from sinks import consume, database
from stores import STORE, store_batches, write_all

producer = new_producer()


def store_and_note(*, store):
    def handle(entry):
        if "note" not in entry:
            store(entry)
            send(producer, "payments", None, json.dumps({"note": "stored"}))

    consume(handle)


def notes_to_input():
    """Writes a note to its input topic after each payment, and skips those notes when it reads them."""
    store_and_note(store=partial(patiently, database.execute, STORE))


def notes_without_row():
    def store(payment):
        with suppress(psycopg2.Error):
            database.execute(STORE, payment)

    store_and_note(store=store)


def reuses_row():
    """Fills one object for all the rows of a poll, so each row has the values of the last payment."""

    def write(payments):
        row, rows = {}, []
        for payment in payments:
            row.update(payment)
            rows.append(row)
        write_all(f"{BOOK}; {STORE}", rows)

    store_batches(write)


def sent_receipts():
    """Read the topic from its start to its end, once."""
    with closing(new_consumer({"group.id": "unused", "enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition("receipts", 0, 0)])
        keys = set()
        while not (record := consumer.poll()).error():
            keys.add(record.key().decode())
        return keys


def send_new_receipts(*, send_receipt):
    sent = sent_receipts()

    def handle(payment):
        if payment["id"] not in sent:
            send_receipt(producer, "receipts", payment["id"], json.dumps({"paid": payment["amount"]}))
            sent.add(payment["id"])

    consume(handle)


def restores_from_topic():
    """Learns at startup which receipts it has sent, and then appends to that topic."""
    send_new_receipts(send_receipt=send)


restores_earlier_receipts = restores_from_topic


def restores_and_drops():
    def send_or_drop(*arguments):
        with suppress(KafkaException):
            send(*arguments)

    send_new_receipts(send_receipt=send_or_drop)


def book_with_position(batch, cursor):
    """Book the records from the stored position on. A second instance may have booked the others."""
    for record in batch:
        cursor.execute("INSERT INTO positions VALUES (%s, 0) ON CONFLICT DO NOTHING", [record.partition()])
        cursor.execute("SELECT next FROM positions WHERE part = %s FOR UPDATE", [record.partition()])
        if record.offset() >= cursor.fetchone()[0]:
            for payment in payments_in(record):
                cursor.execute(f"{BOOK}; {STORE}", payment)
            cursor.execute(SAVE, [record.partition(), record.offset() + 1])


def offset_with_rows():
    """Stores its offset in the transaction of its rows. It commits only so that its lag can be monitored."""
    with closing(resuming_at(stored_position)) as consumer:
        for batch in filter(None, batches(consumer, 100)):
            patiently(database.transact, partial(book_with_position, batch))
            commit(consumer)


def offset_before_rows():
    with closing(resuming_at(stored_position)) as consumer:
        for record in records(consumer):
            patiently(database.execute, SAVE, [record.partition(), record.offset() + 1])
            for payment in payments_in(record):
                patiently(database.execute, f"{BOOK}; {STORE}", payment)
            commit(consumer, message=record)


def changes_sent_row():
    """Converts the amount of a row after each attempt to send it, so a retry sends another amount."""

    def charge(row):
        try:
            post([row])
        finally:
            row["amount"] *= 100

    consume(lambda payment: patiently(charge, {"key": payment["id"], "amount": payment["amount"]}))


def outbox_gives_up():
    """Commits once a payment is in its outbox, whose relay drops a row after five refused sends."""
    outbox = Database()

    def relay():
        while not stopping.wait(0.1):
            for name, payment in patiently(outbox.execute, "SELECT id, body FROM inbox WHERE NOT is_done"):
                for _ in range(5):
                    with suppress(KafkaException):
                        send(producer, "receipts", name, json.dumps({"paid": payment["amount"]}))
                        break
                patiently(outbox.execute, "UPDATE inbox SET is_done = true WHERE id = %s", [name])

    threading.Thread(target=relay, daemon=True).start()
    keep = "INSERT INTO inbox VALUES (%s, %s) ON CONFLICT DO NOTHING"
    consume(lambda payment: patiently(database.execute, keep, [payment["id"], json.dumps(payment)]))


if __name__ == "__main__":
    main(globals())
