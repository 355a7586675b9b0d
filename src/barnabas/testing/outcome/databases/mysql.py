"""Reads the tables of a MySQL or MariaDB database.

A query from this module can deadlock with another client's DROP TABLE. The server then aborts the query, and
this module reads the tables again.
"""

import socket
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from typing import Any, Final

import pymysql

from barnabas.testing.outcome.databases.login import Login
from barnabas.testing.outcome.tables import Catalog, Query, Tables, UnreadableError, quoted
from barnabas.testing.processes import sleep

_RETRIABLE: Final = (1205, 1213, 1146, 1054, 1412)
"""The error codes that are retried: a lock timeout, a deadlock, a dropped table or column, and a table that
is newer than the snapshot.
"""

_DENIED: Final = (1142, 1143)

_TABLES: Final = (
    "SELECT table_name, table_type FROM information_schema.tables WHERE table_schema = DATABASE()"
)
_COLUMNS: Final = """
    SELECT table_name, column_name, column_key = 'PRI', data_type LIKE '%int',
        extra LIKE '%auto_increment%' OR column_default LIKE 'nextval(%'
    FROM information_schema.columns WHERE table_schema = DATABASE() ORDER BY table_name, ordinal_position
"""
_REFERENCES: Final = """
    SELECT table_name, column_name, referenced_table_name, referenced_column_name
    FROM information_schema.key_column_usage
    WHERE table_schema = DATABASE() AND referenced_table_schema = DATABASE()
"""


def read(login: Login, server: socket.socket) -> Tables:
    """Log in to the database, and return the rows of its tables.

    `server` is a socket that is connected to the database. While a table is locked, the read is retried with
    no time limit. The caller can abort the read by shutting `server` down.
    """
    if not login.database:
        raise UnreadableError("the URL names no database")
    tls = login.tls()
    connection = pymysql.Connection(
        host=login.host,
        user=login.user,
        password=login.password.encode(),
        database=login.database,
        ssl=tls or None,
        ssl_disabled=tls is False,
        defer_connect=True,
    )

    def query(statement: str) -> Sequence[Sequence[Any]]:
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall())

    try:
        connection.connect(server)
        with closing(connection):
            query("SET SESSION sql_mode = 'ANSI_QUOTES', lock_wait_timeout = 1")
            query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")
            while (tables := _snapshot(query)) is None:
                sleep(0.02)
            return tables
    except pymysql.DatabaseError as error:
        raise UnreadableError(error.args[-1]) from None


def _snapshot(query: Query) -> Tables | None:
    """Read all tables in one snapshot, or return None if a table is locked or was redefined."""
    try:
        catalog = _catalog(query)
        query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        return catalog.read(query) if catalog else None
    except pymysql.DatabaseError as error:
        if error.args[0] not in _RETRIABLE:
            raise
        return None
    finally:
        query("ROLLBACK")


def _is_readable(query: Query, table: str) -> bool:
    try:
        query(f"SELECT * FROM {quoted(table)} LIMIT 0")
    except pymysql.DatabaseError as error:
        if error.args[0] not in _DENIED:
            raise
        return False
    return True


def _catalog(query: Query) -> Catalog | None:
    """Describe the tables, or return None if the server omitted a table's columns, as it does during DDL."""
    types = {row[0]: row[1] for row in query(_TABLES)}
    columns = query(_COLUMNS)
    widths = Counter(table for table, *_ in columns)
    key_widths = Counter(table for table, _, is_key, *_ in columns if is_key)
    tables = {table for table, kind in types.items() if kind in ("BASE TABLE", "SYSTEM VERSIONED")}
    catalog = Catalog(unreadable={table for table in tables if not _is_readable(query, table)})
    if tables - catalog.unreadable - widths.keys():
        return None
    for table, column, is_key, is_integer, is_serial in columns:
        if table in tables and table not in catalog.unreadable:
            catalog.add_column(table, column, quoted(table))
        if is_serial:
            catalog.generated.add((table, column))
        if is_key and is_integer and key_widths[table] == 1:
            catalog.integer_keys.append((table, column))
    for number, name in enumerate(sorted(name for name, kind in types.items() if kind == "SEQUENCE")):
        if _is_readable(query, name):
            state = "next_not_cached_value, increment * greatest(cache_size, 1)"
            catalog.sequence_queries.append(f"SELECT '{number}', {state} FROM {quoted(name)}")
    catalog.add_references(query(_REFERENCES))
    return catalog
