"""Services that are easy to pass or to blame wrongly. test_outcomes.py has the right result for each."""

import json
import sqlite3
from contextlib import closing, suppress

import psycopg2
from forwarders import post
from runtime import batches, commit, main, new_producer, patiently, payments_in, records, stopping, subscribe
from sinks import consume, database
from stores import STORE, store_batches

BOOK = "INSERT INTO bookings (payment) VALUES (%(id)s)"
CREDIT = """
    INSERT INTO wallets VALUES (%(account)s, %(amount)s)
    ON CONFLICT (account) DO UPDATE SET balance = wallets.balance + excluded.balance
"""


def drops_transfer():
    """Skips a payment if its HTTP call fails."""

    def handle(payment):
        with suppress(OSError):
            post([payment | {"key": payment["id"]}])
            patiently(database.execute, CREDIT, payment)

    consume(handle)


def books_again():
    """Writes two tables for each payment that is not empty, also for one that comes again."""

    def book(payment):
        if payment["amount"]:
            patiently(
                database.execute, f"{BOOK}; INSERT INTO entries VALUES (lastval(), %(amount)s)", payment
            )

    consume(book)


def alerts_at_gaps():
    expected = 0
    with closing(subscribe("payments")) as consumer:
        for record in records(consumer):
            if record.offset() > expected:
                patiently(database.execute, "INSERT INTO errors (reason) VALUES ('gap')")
            expected = record.offset() + 1
            for payment in payments_in(record):
                patiently(database.execute, STORE, payment)
            commit(consumer, message=record)


def commits_past_poison():
    """Crashes at a record that it cannot decode, and commits its position as it closes."""
    with closing(subscribe("payments", settings={"enable.auto.commit": True})) as consumer:
        for record in records(consumer):
            patiently(database.execute, STORE, json.loads(record.value()))


def loses_in_two_ways():
    """Skips a payment that it cannot book, and stores only the first 100 of a poll."""

    def write(payments):
        for payment in payments[:100]:
            with suppress(psycopg2.Error):
                database.execute(BOOK, payment)
            patiently(database.execute, STORE, payment)

    store_batches(write)


def empties_outbox():
    """Deletes each row of its outbox without a delivery report."""
    producer = new_producer()
    with closing(sqlite3.connect("shop.db", timeout=30, isolation_level=None)) as connection:
        while not stopping.wait(0.1):
            for number, amount in connection.execute("SELECT rowid, amount FROM outbox").fetchall():
                producer.produce("receipts", json.dumps({"paid": amount}))
                producer.flush()
                connection.execute("DELETE FROM outbox WHERE rowid = ?", [number])


def sell(*, commits_first):
    with (
        closing(sqlite3.connect("shop.db", timeout=30)) as connection,
        closing(subscribe("payments")) as consumer,
    ):
        for batch in filter(None, batches(consumer, 200)):
            if commits_first:
                commit(consumer)
            with connection:
                for payment in payments_in(*batch):
                    is_new = connection.execute("INSERT OR IGNORE INTO orders VALUES (:id)", payment).rowcount
                    if (
                        is_new
                        and connection.execute("UPDATE stock SET books = books - 1 WHERE books").rowcount
                    ):
                        connection.execute("UPDATE till SET balance = balance + :amount", payment)
            if not commits_first:
                commit(consumer)


def commits_before_sqlite():
    sell(commits_first=True)


def limited_stock():
    """Is correct, and sells nothing once its stock is gone."""
    sell(commits_first=False)


if __name__ == "__main__":
    main(globals())
