"""The ordinary tests of the services. They set no fault, and every service passes its own.

SERVICE_COMMAND is the service's command as JSON, and TEST_DATABASE_URL a database for these tests alone.
"""

import json
import os
import socket
import sqlite3
import subprocess
import threading
import time
import uuid
from contextlib import ExitStack, closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.request import urlopen

import psycopg2
import pytest
from confluent_kafka import Consumer, Producer

from barnabas.system.sockets import reserve_port

pytestmark = pytest.mark.barnabas(
    topics=["payments", "receipts", "billing-price-changelog", "alerts", "dead-letters"]
)

COMMAND = json.loads(os.environ["SERVICE_COMMAND"])
DATABASE_URL = os.environ["TEST_DATABASE_URL"]
TIMEOUT_S = 30
BALANCES = {"north": 10, "south": 20, "west": 30}
PAYMENTS = [{"id": f"pay-{amount}", "account": name, "amount": amount} for name, amount in BALANCES.items()]
TABLES = {
    "payments": "id text PRIMARY KEY, account text, amount int, attempts int DEFAULT 1,"
    " updated_at timestamptz DEFAULT now()",
    "wallets": "account text PRIMARY KEY, balance int",
    "inbox": "id text PRIMARY KEY, body jsonb, is_done bool DEFAULT false",
    "errors": "id serial, body text, reason text, failed_at timestamptz DEFAULT now()",
    "bookings": "id serial PRIMARY KEY, payment text",
    "positions": "part int PRIMARY KEY, next int",
    "entries": "booking int REFERENCES bookings, amount int",
}


@pytest.fixture
def shared_sql():
    """A database with the rows of earlier tests."""
    with closing(psycopg2.connect(DATABASE_URL)) as connection, connection.cursor() as cursor:
        connection.autocommit = True

        def execute(statement, *values):
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.description else None

        for table, columns in TABLES.items():
            execute(f"CREATE TABLE IF NOT EXISTS {table} ({columns})")
        yield execute


@pytest.fixture
def sql(shared_sql):
    shared_sql(f"TRUNCATE {', '.join(TABLES)}")
    return shared_sql


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        for charge in json.loads(self.rfile.read(int(self.headers["Content-Length"]))):
            self.server.charges[charge["key"]] = charge["amount"]
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def api():
    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        server.charges = {}
        threading.Thread(target=server.serve_forever, args=(0.1,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def port():
    with ExitStack() as held:
        yield reserve_port(held, "127.0.0.1", 0)


@pytest.fixture
def redis_url(tmp_path, port):
    command = [os.environ["REDIS_SERVER"], "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as server:
        assert any(b"Ready to accept" in line for line in server.stdout)
        yield f"redis://127.0.0.1:{port}"
        server.kill()


def start_with_database(kafka, folder):
    kafka.service(COMMAND, env={"DATABASE_URL": kafka.proxy(DATABASE_URL)}, cwd=folder)


def pay(kafka, payments=PAYMENTS):
    for payment in payments:
        kafka.produce("payments", json.dumps(payment), key=payment["id"])


def when_complete(read):
    """Return what `read` returns once it has an entry for each payment, or at the timeout."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while len(found := read()) < len(PAYMENTS) and time.monotonic() < deadline_s:
        time.sleep(0.1)
    return found


def paid(kafka, topic):
    return when_complete(lambda: {json.loads(record.value)["paid"] for record in kafka.records(topic)})


def test_stores(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker)
    assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES


def test_ignores_an_empty_payment(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker, [*PAYMENTS, {"id": "pay-0", "account": "east", "amount": 0}])
    assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES


def test_stores_one_at_a_time(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    for payment in PAYMENTS:
        pay(kafka_broker, [payment])
        kafka_broker.wait_until_consumed("accounts", "payments", timeout=TIMEOUT_S)
    assert dict(sql("SELECT account, amount FROM payments")) == BALANCES


def test_stores_new_ids(shared_sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker, payments := [payment | {"id": str(uuid.uuid4())} for payment in PAYMENTS])
    query = (
        "SELECT account, amount FROM payments WHERE id = ANY (%s)",
        [payment["id"] for payment in payments],
    )
    assert when_complete(lambda: dict(shared_sql(*query))) == BALANCES


def test_credits(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker)
    assert when_complete(lambda: dict(sql("SELECT account, balance FROM wallets"))) == BALANCES


def test_sends_receipts(kafka_broker):
    kafka_broker.service(COMMAND)
    pay(kafka_broker)
    assert paid(kafka_broker, "receipts") == {10, 20, 30}


def test_adds_to_earlier_receipts(kafka_broker):
    kafka_broker.produce("receipts", json.dumps({"paid": 10}), key="pay-10")
    test_sends_receipts(kafka_broker)


def test_sends_receipts_with_a_database(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker)
    assert paid(kafka_broker, "receipts") == {10, 20, 30}


def test_sends_receipts_and_cleans_up(sql, kafka_broker, tmp_path):
    try:
        start_with_database(kafka_broker, tmp_path)
        pay(kafka_broker)
        assert paid(kafka_broker, "receipts") == {10, 20, 30}
    finally:
        sql("TRUNCATE payments")


def test_stores_with_a_port(sql, kafka_broker, port):
    kafka_broker.service(COMMAND, env={"DATABASE_URL": kafka_broker.proxy(DATABASE_URL), "PORT": port})
    pay(kafka_broker)
    assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES


def test_takes_payments_over_http(sql, kafka_broker, port):
    kafka_broker.service(COMMAND, env={"DATABASE_URL": kafka_broker.proxy(DATABASE_URL), "PORT": port})
    deadline_s = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline_s:
        with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
            break
        time.sleep(0.05)
    for payment in PAYMENTS:
        urlopen(f"http://127.0.0.1:{port}", json.dumps(payment).encode()).close()
    assert paid(kafka_broker, "receipts") == {10, 20, 30}


def test_relays_from_postgres(sql, kafka_broker, tmp_path):
    for payment in PAYMENTS:
        sql("INSERT INTO inbox VALUES (%s, %s)", payment["id"], json.dumps(payment))
    start_with_database(kafka_broker, tmp_path)
    assert paid(kafka_broker, "receipts") == {10, 20, 30}


def test_stores_with_a_new_sequence(sql, kafka_broker, tmp_path):
    sql("DROP TABLE IF EXISTS orders; DROP SEQUENCE IF EXISTS order_seq")
    sql("CREATE TABLE orders (number int PRIMARY KEY, payment text UNIQUE); CREATE SEQUENCE order_seq")
    test_stores(sql, kafka_broker, tmp_path)


def test_sends_prices(kafka_broker):
    kafka_broker.service(COMMAND)
    pay(kafka_broker)
    assert paid(kafka_broker, "billing-price-changelog") == {10, 20, 30}


def test_charges(api, kafka_broker):
    url = f"http://127.0.0.1:{api.server_port}/charges"
    kafka_broker.service(COMMAND, env={"API_URL": kafka_broker.proxy(url)})
    pay(kafka_broker)
    when_complete(lambda: set(api.charges.values()))
    assert sorted(api.charges.values()) == [10, 20, 30]


def test_credits_in_redis(redis_url, kafka_broker):
    import redis

    client = redis.Redis.from_url(redis_url, decode_responses=True)

    def wallets():
        return [{"account": name, "balance": int(value)} for name, value in client.hgetall("wallets").items()]

    kafka_broker.observe("wallets", wallets)
    kafka_broker.service(COMMAND, env={"REDIS_URL": kafka_broker.proxy(redis_url)})
    pay(kafka_broker)
    assert {row["account"]: row["balance"] for row in when_complete(wallets)} == BALANCES


def test_credits_in_sqlite(kafka_broker, tmp_path):
    with closing(sqlite3.connect(tmp_path / "wallets.db")) as connection:
        connection.executescript(f"""
            PRAGMA journal_mode = WAL;
            CREATE TABLE wallets ({TABLES["wallets"]});
            CREATE TABLE seen (id integer PRIMARY KEY, payment text UNIQUE);
        """)
        kafka_broker.observe("wallets", tmp_path / "wallets.db")
        kafka_broker.service(COMMAND, cwd=tmp_path)
        pay(kafka_broker)
        assert when_complete(lambda: dict(connection.execute("SELECT * FROM wallets"))) == BALANCES


def test_credits_in_sqlite_and_cleans_up(kafka_broker, tmp_path):
    with closing(sqlite3.connect(tmp_path / "wallets.db")) as connection:
        connection.executescript(
            f"CREATE TABLE wallets ({TABLES['wallets']}); CREATE TABLE seen (payment UNIQUE)"
        )
        kafka_broker.observe("wallets", tmp_path / "wallets.db")
        kafka_broker.service(COMMAND, cwd=tmp_path)
        pay(kafka_broker)
        kafka_broker.wait_until_consumed("accounts", "payments")
        connection.executescript("DELETE FROM wallets; DELETE FROM seen")


def publish(producer, payment):
    """The service `only_produces`: a library function that returns once its record is acknowledged."""
    errors = []
    while not errors or errors[-1] is not None:
        producer.produce("payments", json.dumps(payment), on_delivery=lambda error, _: errors.append(error))
        producer.flush()


def test_publishes(kafka_broker):
    brokers = {"bootstrap.servers": kafka_broker.bootstrap_servers}
    producer = Producer(brokers | {"enable.idempotence": True})
    group = {
        "group.id": f"test-{uuid.uuid4()}",
        "auto.offset.reset": "earliest",
        "auto.commit.interval.ms": 100,
    }
    with closing(Consumer(brokers | group)) as consumer:
        consumer.subscribe(["payments"])
        for payment in PAYMENTS:
            publish(producer, payment)
            deadline_s = time.monotonic() + TIMEOUT_S
            while (
                not (record := consumer.poll(0.1)) or record.error() or json.loads(record.value()) != payment
            ):
                assert time.monotonic() < deadline_s


def test_transfers_and_asserts_nothing(sql, api, kafka_broker):
    url = kafka_broker.proxy(f"http://127.0.0.1:{api.server_port}/charges")
    kafka_broker.service(COMMAND, env={"API_URL": url, "DATABASE_URL": kafka_broker.proxy(DATABASE_URL)})
    pay(kafka_broker)
    kafka_broker.wait_until_consumed("accounts", "payments", timeout=TIMEOUT_S)


def test_books_payments_without_keys(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    for payment in (PAYMENTS[0], PAYMENTS[1] | {"amount": 0}, PAYMENTS[2]):
        kafka_broker.produce("payments", json.dumps(payment))
    kafka_broker.wait_until_consumed("accounts", "payments", timeout=TIMEOUT_S)
    assert set(sql("SELECT amount FROM entries")) == {(10,), (30,)}


def test_stores_while_a_table_is_locked_once(sql, kafka_broker, tmp_path):
    start_with_database(kafka_broker, tmp_path)
    pay(kafka_broker)
    assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES
    if not (marker := Path("locked")).exists():
        marker.touch()
        sql("BEGIN; LOCK errors")  # until this connection closes, after the outcome is read


@pytest.fixture
def shop(kafka_broker, tmp_path):
    with closing(
        sqlite3.connect(tmp_path / "shop.db", timeout=TIMEOUT_S, isolation_level=None)
    ) as connection:
        connection.executescript("""
            PRAGMA journal_mode = WAL;
            CREATE TABLE orders (id text PRIMARY KEY);
            CREATE TABLE outbox (amount int);
            CREATE TABLE stock AS SELECT 20 AS books;
            CREATE TABLE till AS SELECT 0 AS balance;
        """)
        kafka_broker.observe("shop", tmp_path / "shop.db")
        kafka_broker.service(COMMAND, cwd=tmp_path)
        yield connection


def test_sells(shop, kafka_broker):
    pay(kafka_broker)
    assert len(when_complete(lambda: shop.execute("SELECT * FROM orders").fetchall())) == len(PAYMENTS)


def test_relays(shop, kafka_broker):
    shop.execute("INSERT INTO outbox VALUES (10), (20), (30)")
    assert paid(kafka_broker, "receipts") == {10, 20, 30}


@contextmanager
def consuming(kafka, group, topic, handle):
    """Run a consumer on a thread of the test, which ends at the first exception."""
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    stopping = threading.Event()

    def consume():
        with closing(Consumer({"bootstrap.servers": kafka.bootstrap_servers} | settings)) as consumer:
            consumer.subscribe([topic])
            while not stopping.is_set():
                if (record := consumer.poll(0.1)) and not record.error():
                    handle(json.loads(record.value()))
                    consumer.commit(record, asynchronous=False)

    thread = threading.Thread(target=consume)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()


def store(url, payment):
    with closing(psycopg2.connect(url)) as connection, connection, connection.cursor() as cursor:
        cursor.execute(
            "INSERT INTO payments VALUES (%(id)s, %(account)s, %(amount)s) ON CONFLICT DO NOTHING", payment
        )


def test_stores_on_a_thread(sql, kafka_broker):
    url = kafka_broker.proxy(DATABASE_URL)
    pay(kafka_broker)
    with consuming(kafka_broker, "accounts", "payments", lambda payment: store(url, payment)):
        assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES


def test_forwards_and_stores_on_two_threads(sql, kafka_broker):
    url = kafka_broker.proxy(DATABASE_URL)
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers})

    def forward(payment):
        producer.produce("receipts", json.dumps(payment), payment["id"])
        producer.flush()

    pay(kafka_broker)
    with (
        consuming(kafka_broker, "first", "payments", forward),
        consuming(kafka_broker, "second", "receipts", lambda payment: store(url, payment)),
    ):
        assert when_complete(lambda: dict(sql("SELECT account, amount FROM payments"))) == BALANCES
