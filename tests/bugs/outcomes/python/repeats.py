"""Services that repeat work or keep their own position. Each correct one is followed by its bugs."""

import json
from contextlib import closing
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, TopicPartition
from receipts import send_receipt
from runtime import batches, commit, main, new_consumer, patiently, payments_in, records, stopping, subscribe
from sinks import CREDIT, consume, database
from stores import STORE

BOOK = "INSERT INTO bookings (payment) VALUES (%(id)s)"
SAVE = "INSERT INTO positions VALUES (%s, %s) ON CONFLICT (part) DO UPDATE SET next = excluded.next"


def resuming_at(position_of):
    def on_assign(consumer, partitions):
        for partition in partitions:
            partition.offset = position_of(partition.partition)
        consumer.assign(partitions)

    consumer = new_consumer()
    consumer.subscribe(["payments"], on_assign=on_assign)
    return consumer


def handle_batches(consumer, handle, after_batch=commit):
    with closing(consumer):
        for batch in filter(None, batches(consumer, 100)):
            handle(payments_in(*batch))
            after_batch(consumer)


def sends_receipts():
    consume(send_receipt)


def resends_everything():
    handle_batches(resuming_at(lambda _: OFFSET_BEGINNING), lambda batch: list(map(send_receipt, batch)))


def book(payments, *, credits_again=False):
    def write(cursor):
        for payment in payments:
            cursor.execute(f"{BOOK}; {STORE}", payment)
            if cursor.rowcount or credits_again:
                cursor.execute(CREDIT, payment)

    patiently(database.transact, write)


def books_each_attempt():
    """Has an audit row for each attempt, and credits each payment once."""
    handle_batches(subscribe("payments"), book)


def credits_each_attempt():
    handle_batches(subscribe("payments"), partial(book, credits_again=True))


def each_replica_books_all():
    consumer = new_consumer()
    consumer.assign([TopicPartition("payments", 0)])
    handle_batches(consumer, book)


def seeks_to_checkpoint():
    """After each 100 records it seeks to its checkpoint, and still handles the rest of its batch."""
    count = 0
    with closing(subscribe("payments")) as consumer:
        for batch in filter(None, batches(consumer, 70)):
            for record in batch:
                if (count := count + 1) % 100 == 0:
                    consumer.seek(TopicPartition("payments", record.partition(), record.offset() + 1))
            book(payments_in(*batch))
            commit(consumer, message=batch[-1])


def stored_position(partition):
    return dict(patiently(database.execute, "SELECT part, next FROM positions")).get(partition, 0)


def send_and_save(consumer, decode=payments_in, commits_rarely=False):
    with closing(consumer):
        for record in records(consumer):
            for payment in decode(record):
                send_receipt(payment)
            patiently(database.execute, SAVE, [record.partition(), record.offset() + 1])
            if commits_rarely and record.offset() % 1000 == 0:
                commit(consumer, message=record)


def stores_position():
    send_and_save(resuming_at(stored_position))


def resumes_from_rare_commit():
    send_and_save(subscribe("payments"), commits_rarely=True)


def crashes_at_position():
    send_and_save(resuming_at(stored_position), lambda record: [json.loads(record.value())])


def relay(*, marks_first):
    while not stopping.wait(0.1):
        for name, payment in patiently(database.execute, "SELECT id, body FROM inbox WHERE NOT is_done"):
            if marks_first:
                patiently(database.execute, "UPDATE inbox SET is_done = true")
            send_receipt(payment)
            patiently(database.execute, "UPDATE inbox SET is_done = true WHERE id = %s", [name])


def relays():
    relay(marks_first=False)


def marks_before_sending():
    relay(marks_first=True)


def takes_keys_from_sequence():
    statement = "INSERT INTO orders VALUES (nextval('order_seq'), %(id)s) ON CONFLICT DO NOTHING"
    consume(lambda payment: patiently(database.execute, f"{statement}; {STORE}", payment))


if __name__ == "__main__":
    main(globals())
