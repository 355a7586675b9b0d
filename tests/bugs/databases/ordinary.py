"""The ordinary tests of the services. They set no fault, and every service passes its own.

SERVICE_COMMAND is the service's command as JSON, and TEST_DATABASE_URL a database for these tests alone.
"""

import json
import os
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2
import pytest

pytestmark = pytest.mark.barnabas(topics=["payments", "payments-retry"])

COMMAND = json.loads(os.environ["SERVICE_COMMAND"])
DATABASE_URL = os.environ["TEST_DATABASE_URL"]
TIMEOUT_S = 90 if COMMAND[0].endswith("java") else 30
PAYMENTS = [
    {"id": 1, "account": "north", "amount": 10},
    {"id": 2, "account": "south", "amount": 20},
    {"id": 3, "account": "west", "amount": 30},
]
SCHEMA = """
    DROP TABLE IF EXISTS payments, wallets, inbox, outbox, last_sent;
    CREATE TABLE payments (id int PRIMARY KEY, account varchar(20), amount int);
    CREATE TABLE wallets (account varchar(20) PRIMARY KEY, balance int);
    CREATE TABLE inbox (id int PRIMARY KEY);
    CREATE TABLE outbox (id serial, account text, body text, is_sent bool DEFAULT false, error text);
    CREATE TABLE last_sent AS SELECT 0 AS id;
"""


@pytest.fixture
def sql():
    with closing(psycopg2.connect(DATABASE_URL)) as connection, connection.cursor() as cursor:
        connection.autocommit = True

        def execute(statement, *values):
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

        execute(SCHEMA)
        yield execute


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        for payment in json.loads(self.rfile.read(int(self.headers["Content-Length"]))):
            self.server.payments[payment["id"]] = payment
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def api():
    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        server.payments = {}
        threading.Thread(target=server.serve_forever, args=(0.1,)).start()
        yield server
        server.shutdown()


def pay(kafka):
    for payment in PAYMENTS:
        kafka.produce("payments", json.dumps(payment), key=payment["account"])


def when_complete(read):
    """Return what `read` returns once it has an entry for each payment, or at the timeout."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while len(found := read()) < len(PAYMENTS) and time.monotonic() < deadline_s:
        time.sleep(0.1)
    return found


def test_stores(sql, kafka_broker):
    kafka_broker.service(COMMAND, env={"DATABASE_URL": kafka_broker.proxy(DATABASE_URL)})
    pay(kafka_broker)
    stored = when_complete(lambda: sql("SELECT id, account, amount FROM payments ORDER BY id"))
    assert stored == [(1, "north", 10), (2, "south", 20), (3, "west", 30)]


def test_credits(sql, kafka_broker):
    kafka_broker.service(COMMAND, env={"DATABASE_URL": kafka_broker.proxy(DATABASE_URL)})
    pay(kafka_broker)
    balances = when_complete(lambda: dict(sql("SELECT account, balance FROM wallets")))
    assert balances == {"north": 10, "south": 20, "west": 30}


def test_forwards(api, kafka_broker):
    url = f"http://127.0.0.1:{api.server_port}/payments"
    kafka_broker.service(COMMAND, env={"API_URL": kafka_broker.proxy(url)})
    pay(kafka_broker)
    assert when_complete(api.payments.copy) == {payment["id"]: payment for payment in PAYMENTS}


def test_publishes(sql, kafka_broker):
    kafka_broker.service(COMMAND, env={"DATABASE_URL": kafka_broker.proxy(DATABASE_URL)})
    for payment in PAYMENTS:
        sql("INSERT INTO outbox (account, body) VALUES (%s, %s)", payment["account"], json.dumps(payment))
    published = when_complete(lambda: {record.value for record in kafka_broker.records("payments")})
    assert published == {json.dumps(payment).encode() for payment in PAYMENTS}
