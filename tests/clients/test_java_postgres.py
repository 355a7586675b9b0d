"""The Java library against PostgreSQL: its tables, and our outage compared with a real one."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import psycopg2
import pytest

from harness.postgres import create_database, postgres_server
from harness.waiting import wait_until
from tests.clients.java_projects import dependency, spring_project

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]

OUTAGE_S = 6  # as long as `fail_calls`
# The first insert sleeps, so that the real outage begins during a write, as ours does.
PAYMENTS = """create sequence attempts;
create table payments (
    id text primary key, slept text default pg_sleep(case nextval('attempts') when 1 then 600 else 0 end)
)"""
SLEEPING = "select pid from pg_stat_activity where wait_event = 'PgSleep'"


@pytest.fixture(scope="module")
def server():
    with postgres_server() as started:
        yield started


def query(url, sql):
    with closing(psycopg2.connect(url)) as connection, connection, connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else None


def jdbc_url(url):
    parts = urlsplit(url)
    login = f"user={parts.username}&password={parts.password}"
    return f"jdbc:postgresql://{parts.hostname}:{parts.port}{parts.path}?{login}"


def test_tables_are_read_as_on_h2(clone, version, server):
    command = f"mvn -B test -Dtest=JdbcTablesTest '-Djdbc.url={jdbc_url(create_database(server.url))}'"
    assert "Tests run: 2, Failures: 0, Errors: 0" in clone.shell(command, "clients/java")


@pytest.mark.parametrize(
    ("retried", "is_stored"),
    [("DataAccessResourceFailureException", True), ("TransientDataAccessException", False), (None, True)],
)
def test_our_outage_has_the_result_of_a_real_one(clone, version, server, tmp_path, retried, is_stored):
    more = [
        dependency("org.springframework.boot", "spring-boot-starter-jdbc"),
        dependency("org.postgresql", "postgresql"),
    ]
    project, _ = spring_project("outage", tmp_path, version, "3.5.6", False, more)
    url = create_database(server.url)
    query(url, PAYMENTS)
    command = f"mvn -B test '-Dspring.datasource.url={jdbc_url(url)}' -Dretried={retried or 'false'}"
    expected = [("payment of ann",)] if is_stored else []
    with ThreadPoolExecutor(1) as pool:
        build = pool.submit(clone.shell, command, project)
        wait_until(lambda: build.done() or query(url, SLEEPING), "the first insert", timeout_s=600)
        server.stop()
        time.sleep(OUTAGE_S)
        server.start()
        build.result()
    assert query(url, "select id from payments") == expected

    replay = f"{command} -Dbarnabas.fault=fail_calls"
    output = clone.shell(replay, project, code=0 if is_stored else 1)
    assert query(url, "select id from payments") == expected
    assert ("the run is safe" if is_stored else "[lost]") in output, output
