"""Reads the tables of a PostgreSQL database.

All tables are locked before the snapshot begins, because TRUNCATE ignores snapshots. If a lock is not
available at once, this module rolls back and tries again. It never waits for a lock, so it cannot be part of
a deadlock.
"""

import getpass
import os
import socket
import ssl
import struct
from contextlib import suppress
from typing import Final

from pg8000.exceptions import DatabaseError, InterfaceError
from pg8000.native import Connection

from barnabas.testing.outcome.databases.login import Login
from barnabas.testing.outcome.tables import TIMEOUT_S, Catalog, Query, Tables, UnreadableError
from barnabas.testing.processes import sleep

_SSL_REQUEST: Final = struct.pack(">ii", 8, 80877103)
_DECODED_TYPES: Final = (16, 17, 20, 21, 23, 114, 700, 701, 1700, 3802)
"""The types that the driver decodes: booleans, bytes, numbers and JSON.

Others stay text, because the driver misreads some intervals and arrays.
"""

_RETRIABLE: Final = ("55P03", "42P01", "42703", "3F000")
"""The error codes that are retried: a table is locked, or a table, column or schema was dropped."""

# Without row_security, a new policy that would hide rows causes an error.
_BEGIN: Final = f"""
    BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL statement_timeout = '{TIMEOUT_S}s';
    SET LOCAL lock_timeout = '50ms'; SET LOCAL row_security = off;
    SET LOCAL bytea_output = hex; SET LOCAL datestyle = ISO
"""
_COLUMNS: Final = """
    SELECT c.oid::regclass::text, a.attname,
        format('%s %I.%I', CASE c.relkind WHEN 'r' THEN 'ONLY' END, n.nspname, c.relname),
        has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
            AND NOT row_security_active(c.oid),
        has_schema_privilege(n.oid, 'USAGE') AND (
            has_table_privilege(c.oid, 'DELETE') OR has_any_column_privilege(c.oid, 'INSERT, UPDATE')),
        a.attidentity <> '' OR EXISTS (
            SELECT FROM pg_attrdef f
            JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.objid = f.oid
            JOIN pg_sequence s ON s.seqrelid = d.refobjid
            WHERE f.adrelid = c.oid AND f.adnum = a.attnum
        ) OR EXISTS (
            SELECT FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid
            WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = c.oid AND d.refobjsubid = a.attnum),
        a.atttypid = ANY ('{int2,int4,int8}'::regtype[]) AND EXISTS (
            SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND conkey = ARRAY[a.attnum])
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^(pg_|information_schema$)'
        AND NOT EXISTS (
            SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
    ORDER BY 1, a.attnum
"""
_FREE_SEQUENCES: Final = """
    SELECT seqrelid::regclass::text, coalesce(last_value::numeric + increment_by, start_value), increment_by
    FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace
    JOIN pg_sequences ON (schemaname, sequencename) = (nspname, relname) WHERE NOT EXISTS (
        SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = seqrelid AND deptype <> 'n'
    ) AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND refobjid = seqrelid)
"""
_REFERENCES: Final = """
    SELECT conrelid::regclass::text, child.attname, confrelid::regclass::text, parent.attname
    FROM pg_constraint, unnest(conkey, confkey) pair(own, other), pg_attribute child, pg_attribute parent
    WHERE contype = 'f' AND (child.attrelid, child.attnum) = (conrelid, own)
        AND (parent.attrelid, parent.attnum) = (confrelid, other)
"""


def read(login: Login, server: socket.socket) -> Tables:
    """Log in to the database, and return the rows of its tables.

    `server` is a socket that is connected to the database. While a table is locked, the read is retried with
    no time limit. The caller can abort the read by shutting `server` down.
    """
    tls = login.tls(os.environ.get("PGSSLMODE") or "prefer")
    if tls is None:
        server, tls = _with_tls_if_offered(server, login.host), False
    try:
        connection = Connection(
            login.user or os.environ.get("PGUSER") or getpass.getuser(),
            password=login.password or os.environ.get("PGPASSWORD", ""),
            database=login.database or os.environ.get("PGDATABASE"),
            host=login.host,
            sock=server,
            ssl_context=tls,
            application_name="barnabas",
        )
        for type_id in connection.pg_types.keys() - _DECODED_TYPES:
            connection.register_in_adapter(type_id, str)
        try:
            while (tables := _snapshot(connection.run)) is None:
                sleep(0.02)
            return tables
        finally:
            with suppress(InterfaceError, OSError):
                connection.close()
    except DatabaseError as error:
        raise UnreadableError(error.args[0]["M"]) from None


def _with_tls_if_offered(server: socket.socket, host: str) -> socket.socket:
    """Switch a PostgreSQL connection to TLS if the server supports it, as `sslmode=prefer` does.

    The driver could do this, but it would spend time loading CA certificates, which this mode never checks.
    """
    server.sendall(_SSL_REQUEST)
    if server.recv(1) != b"S":
        return server
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context.wrap_socket(server, server_hostname=host)


def _snapshot(query: Query) -> Tables | None:
    """Read all tables in one snapshot. Return None if a table is locked or the schema just changed."""
    try:
        catalog = _catalog(query)
        query(_BEGIN)
        if catalog.sources:
            query(f"LOCK {', '.join(catalog.sources.values())} IN ACCESS SHARE MODE NOWAIT")
        return catalog.read(query) if _catalog(query) == catalog else None
    except DatabaseError as error:
        if error.args[0]["C"] not in _RETRIABLE:
            raise
        return None
    finally:
        query("ROLLBACK")


def _catalog(query: Query) -> Catalog:
    """Describe the tables, except those that the logged-in database user can neither read nor write."""
    catalog = Catalog(sequence_queries=[_FREE_SEQUENCES])
    for table, column, source, is_readable, is_writable, is_serial, is_integer_key in query(_COLUMNS):
        if is_readable:
            catalog.add_column(table, column, source)
        elif is_writable:
            catalog.unreadable.add(table)
        if is_serial:
            catalog.generated.add((table, column))
        if is_integer_key:
            catalog.integer_keys.append((table, column))
    catalog.add_references(sorted(map(tuple, query(_REFERENCES))))
    return catalog
