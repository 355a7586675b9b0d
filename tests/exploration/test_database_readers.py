"""The readers of outcomes, against real PostgreSQL, MariaDB or MySQL, and SQLite."""

import json
import os
import secrets
import socket
import sqlite3
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from urllib.parse import quote, urlsplit

import psycopg2
import pymysql
import pytest
import trustme

from barnabas.exploration.judging.norms import norms_of
from barnabas.exploration.observing.history import History
from barnabas.testing.journal import Journal
from barnabas.testing.outcome import tables
from barnabas.testing.outcome.databases import reader as databases
from barnabas.testing.outcome.databases.reader import read_sqlite, reader_for
from barnabas.testing.outcome.observers import Observer, Observers
from barnabas.testing.outcome.rows import rows_of
from barnabas.testing.outcome.tables import UnreadableError
from harness.mariadb import running_mariadb
from harness.postgres import create_database, running_postgres
from harness.waiting import retry, wait_until

PASSWORD = "p@ss/w+rd&é"
POSTGRES = pytest.param("postgres", marks=pytest.mark.interop)
MARIADB = pytest.param("mariadb", marks=[pytest.mark.slow, pytest.mark.interop])
KEYS = """
    CREATE TABLE orders (id {generated} PRIMARY KEY, "a ""b"" :c %s" text);
    CREATE TABLE details (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES orders (id));
    CREATE TABLE items (number int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES details (id));
    CREATE VIEW everything AS SELECT * FROM items;
    INSERT INTO orders VALUES (1, 'é'); INSERT INTO details VALUES (1); INSERT INTO items VALUES (7, 1)
"""
WITHOUT_KEYS = {"orders": [{'a "b" :c %s': "é"}], "details": [{}], "items": [{"number": 7}]}
SHARED_CASES = json.loads(
    (Path(__file__).parents[2] / "clients/java/src/test/resources/tables.json").read_text()
)
PAIR = "CREATE TABLE a (n int); CREATE TABLE b (n int); INSERT INTO a VALUES (0); INSERT INTO b VALUES (0)"
ZEROS = {"a": [{"n": 0}], "b": [{"n": 0}]}
TRANSFER = "BEGIN; UPDATE a SET n = n + 1; UPDATE b SET n = n + 1; COMMIT"


@dataclass
class Database:
    url: str
    connection: object

    @property
    def is_postgres(self):
        return self.url.startswith("postgres")

    def run(self, script):
        with self.connection.cursor() as cursor:
            for statement in script.split(";"):
                cursor.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def read(self):
        return reader_for(self.url)()

    def add_reader_of(self, table):
        """Return a new user, the URL's scheme, and its part after the credentials."""
        user, clause = f"u{secrets.token_hex(4)}", "PASSWORD" if self.is_postgres else "IDENTIFIED BY"
        self.run(f"CREATE USER {user} {clause} '{PASSWORD}'; GRANT SELECT ON {table} TO {user}")
        return user, urlsplit(self.url).scheme, self.url.partition("@")[2]


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as url:
        yield url


@pytest.fixture(scope="module")
def mariadb():
    with running_mariadb() as login:
        yield login


@pytest.fixture(params=[POSTGRES, MARIADB])
def database(request):
    server = request.getfixturevalue(request.param)
    if request.param == "postgres":
        url = create_database(server)
        found = Database(url, psycopg2.connect(url))
        found.connection.autocommit = True
    else:
        name = f"test{secrets.token_hex(4)}"
        url = "mysql://{user}:{password}@{host}:{port}/".format(**server) + name
        found = Database(url, pymysql.connect(**server, autocommit=True, sql_mode="ANSI_QUOTES"))
        found.run(f"CREATE DATABASE {name}; USE {name}")
    with closing(found.connection):
        yield found


def readings_during(read, write):
    with ThreadPoolExecutor(1) as pool:
        readings = pool.submit(lambda: [read() for _ in range(15)])
        while not readings.done():
            write()
        return readings.result()


def test_generated_keys_and_references_to_them_are_left_out(database):
    assert database.read() == {}
    database.run(KEYS.format(generated="serial" if database.is_postgres else "int AUTO_INCREMENT"))
    assert database.read() == WITHOUT_KEYS


def test_keys_are_left_out_if_a_sequence_of_any_name_advanced_past_them(database, tmp_path):
    create = "CREATE SEQUENCE {}" if database.is_postgres else "CREATE TABLE {} AS SELECT 1 AS next_val"
    database.run(f"""
        {create.format("order_seq")}; {create.format("parked_seq")}; CREATE TABLE parked (id int PRIMARY KEY);
        CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE notes (n int);
        CREATE TABLE items (parent int, amount int, FOREIGN KEY (parent) REFERENCES orders (id))
    """)
    observers = Observers()
    observers.left_out = ["NOTE*"]
    with closing(Journal(tmp_path / "history")) as journal:
        observers.record(journal)
        observers.add(Observer("db", database.read, "tables"))
        database.run(
            "SELECT nextval('order_seq')" if database.is_postgres else "UPDATE order_seq SET next_val = 2"
        )
        database.run("INSERT INTO orders VALUES (1); INSERT INTO items VALUES (1, 1)")
        database.run("INSERT INTO parked VALUES (7000); INSERT INTO notes VALUES (1)")
        observers.read("after")
    norms = norms_of([History.parse((tmp_path / "history").read_text()).readings] * 2)
    assert {norm.name: norm.columns for norm in norms} == {
        "orders": [],
        "items": ["amount"],
        "parked": ["id"],
    }


@pytest.mark.parametrize("database", [POSTGRES], indirect=True)
def test_values_that_the_driver_would_misread_stay_text(database):
    database.run(f"ALTER DATABASE {urlsplit(database.url).path[1:]} SET bytea_output = escape")
    database.run("CREATE TABLE t AS SELECT '-30 min'::interval i, 'hi'::bytea b, '[0:1]={1,2}'::int[] a")
    assert database.read() == {"t": [{"i": "-00:30:00", "b": b"hi", "a": "[0:1]={1,2}"}]}


@pytest.mark.parametrize("database", [POSTGRES], indirect=True)
def test_schemas_partitions_and_variables_of_postgres(database, monkeypatch):
    database.run("""
        CREATE SCHEMA s;
        CREATE TABLE s.t (id int GENERATED ALWAYS AS IDENTITY, n int, j jsonb) PARTITION BY LIST (n);
        CREATE TABLE part PARTITION OF s.t DEFAULT; INSERT INTO s.t (n, j) VALUES (1, '[2]')
    """)
    url = urlsplit(database.url)
    monkeypatch.setenv("PGUSER", url.username)
    monkeypatch.setenv("PGPASSWORD", url.password)
    bare = f"postgres://127.0.0.1:{url.port}{url.path}"
    assert reader_for(f"{bare}?sslmode=disable")() == {"s.t": [{"n": 1, "j": [2]}]}
    with pytest.raises(UnreadableError, match="refuses SSL"):
        reader_for(f"{bare}?sslmode=require")()


@pytest.mark.parametrize("database", [POSTGRES], indirect=True)
@pytest.mark.parametrize("case", SHARED_CASES, ids=lambda case: case["name"])
def test_the_cases_that_the_java_library_passes_too(database, case):
    database.run(case["sql"])
    if "role" in case:
        database.run(f"ALTER DATABASE {urlsplit(database.url).path[1:]} SET ROLE {case['role']}")
    expected = Counter((table, json.dumps(row)) for table, rows in case["rows"].items() for row in rows)
    assert rows_of("db", database.read(), datetime.now()) == expected


@pytest.mark.parametrize("scheme", ["postgis", "mysql2"])
def test_the_schemes_of_django_and_rails_have_a_reader(scheme):
    assert reader_for(f"{scheme}://user@127.0.0.1/shop")


def test_a_table_that_cannot_be_read_is_named_only_if_it_can_be_written(database):
    database.run(PAIR)
    user, scheme, rest = database.add_reader_of("a")
    password = quote(PASSWORD, safe="")
    urls = (
        f"{scheme}+driver://{user}:{password}@{rest}",
        f"jdbc:{scheme}://{rest}?user={user}&password={password}",
    )
    assert [reader_for(url)() for url in urls] == [{"a": [{"n": 0}]}] * 2
    database.run(f"GRANT INSERT ON b TO {user}")
    assert reader_for(urls[0])() == {"a": [{"n": 0}], "b": [{tables.UNREADABLE: True}]}
    with pytest.raises(UnreadableError, match=r"denied|authentication failed") as raised:
        reader_for(f"{scheme}://{user}:{user}@{rest}")()
    assert user not in str(raised.value)


def test_a_reading_is_one_snapshot_and_leaves_no_connection(database):
    database.run(PAIR)
    readings = readings_during(database.read, lambda: database.run(TRANSFER))
    assert all(reading["a"] == reading["b"] for reading in readings)
    sessions = "information_schema.processlist WHERE db = DATABASE()"
    if database.is_postgres:
        sessions = "pg_stat_activity WHERE datname = current_database()"
    wait_until(lambda: len(database.run(f"SELECT 1 FROM {sessions}")) == 1, "the readers to disconnect")


@pytest.mark.slow
def test_dropping_and_truncating_during_a_reading_fails_neither(database):
    database.run(PAIR)
    pause = "pg_sleep" if database.is_postgres else "sleep"
    script = f"TRUNCATE b; TRUNCATE a; DROP TABLE b, a; {PAIR}; SELECT {pause}(0.02)"
    readings = readings_during(database.read, lambda: database.run(script))
    assert all(reading.keys() <= {"a", "b"} for reading in readings)


def test_rows_and_time_are_bounded(database, monkeypatch):
    database.run(PAIR)
    monkeypatch.setattr(tables, "ROWS_MAX", 2)
    assert database.read() == ZEROS
    database.run("INSERT INTO a VALUES (1)")
    with pytest.raises(UnreadableError, match="more than 2 rows"):
        database.read()
    database.run("BEGIN; LOCK b" if database.is_postgres else "LOCK TABLES b WRITE")
    monkeypatch.setattr(databases, "TIMEOUT_S", 0.5)
    with pytest.raises(UnreadableError, match="may be locked"):
        database.read()


@pytest.mark.parametrize("address", ["localhost:5432", "redis://localhost", "http://mysql/postgres://a", ""])
def test_other_addresses_have_no_reader(address):
    assert reader_for(address) is None


@pytest.mark.parametrize(("scheme", "driver"), [("postgresql", "pg8000.native"), ("mysql", "pymysql")])
def test_a_silent_server_and_a_missing_driver_are_explained(scheme, driver, monkeypatch):
    monkeypatch.setattr(databases, "TIMEOUT_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        read = reader_for(f"{scheme}://user@127.0.0.1:{silent.getsockname()[1]}/shop?sslmode=disable")
        with pytest.raises(UnreadableError, match="took more than"):
            read()
        monkeypatch.delitem(sys.modules, f"barnabas.testing.outcome.databases.{scheme}")
        monkeypatch.setitem(sys.modules, driver, None)
        with pytest.raises(UnreadableError, match="needs the databases extra"):
            read()


def test_sqlite_files_that_are_missing_valid_and_invalid(tmp_path):
    path = tmp_path / "a ?#.db"
    assert (read_sqlite(path), path.exists()) == ({}, False)
    script = KEYS.format(generated="integer").replace("PRIMARY KEY", "PRIMARY KEY AUTOINCREMENT", 1)
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(script.replace("orders (id))", "ORDERS)"))
        assert read_sqlite(path) == WITHOUT_KEYS
        connection.executescript(
            "CREATE TABLE parked (id INTEGER PRIMARY KEY); INSERT INTO parked VALUES (7)"
        )
    assert read_sqlite(path)["parked"] == [{"id": 7}]
    path.write_text("text" * 100)
    with pytest.raises(UnreadableError, match="not a database"):
        read_sqlite(path)


@pytest.mark.extended
@pytest.mark.parametrize("mode", ["DELETE", "PERSIST", "WAL"])
def test_a_sqlite_writer_without_a_busy_timeout_is_not_disturbed(tmp_path, mode):
    path = tmp_path / "db"
    with closing(sqlite3.connect(path, timeout=0)) as writer:
        writer.executescript(f"PRAGMA journal_mode = {mode}; {PAIR}")
        readings = readings_during(lambda: read_sqlite(path), lambda: writer.executescript(TRANSFER))
        assert all(reading["a"] == reading["b"] for reading in readings)
        writer.execute("CREATE TABLE pages (text)")
        writer.executemany("INSERT INTO pages VALUES (?)", [["old" * 1000]] * 200)
        writer.commit()
        committed = read_sqlite(path)
        assert committed["pages"] == [{"text": "old" * 1000}] * 200
        writer.executescript("PRAGMA cache_size = 1; BEGIN; UPDATE pages SET text = upper(text)")
        # Another process looks for the uncommitted pages, since closing the file here would drop its locks.
        subprocess.run(["grep", "-q", "OLDOLD", f"{path}-wal" if mode == "WAL" else path], check=True)
        assert read_sqlite(path) == committed
        rival = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=0).execute('BEGIN IMMEDIATE')"
        done = subprocess.run([sys.executable, "-c", rival, path], capture_output=True, check=False)
        assert b"is locked" in done.stderr


@pytest.mark.slow
@pytest.mark.interop
def test_a_server_that_requires_tls_is_read():
    with running_postgres() as url, closing(psycopg2.connect(url)) as connection:
        connection.autocommit = True
        sql = connection.cursor()
        sql.execute("CREATE TABLE orders AS SELECT 1 AS id; SHOW data_directory")
        folder, certificate = Path(sql.fetchone()[0]), trustme.CA().issue_cert("localhost")
        for path in (folder / "server.crt", folder / "server.key"):
            certificate.private_key_and_cert_chain_pem.write_to_path(path)
            path.chmod(0o600)
            os.chown(path, folder.stat().st_uid, -1)
        (folder / "pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 scram-sha-256\n")
        sql.execute("ALTER SYSTEM SET ssl = on")
        sql.execute("SELECT pg_reload_conf()")
        required = retry(reader_for(f"{url}?sslmode=require"), UnreadableError)
        assert reader_for(url)() == required == {"orders": [{"id": 1}]}
