"""Reads the tables of a SQLite database from a temporary copy, so that the service's file is not locked.

The service may be in the middle of a write when the copy is taken. When SQLite opens the copy, it runs its
normal crash recovery on it.
"""

import re
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from barnabas.testing.outcome.databases import sqlite_copy
from barnabas.testing.outcome.tables import TIMEOUT_S, Catalog, Tables, UnreadableError, quoted
from barnabas.testing.processes import now_s


def read(path: Path) -> Tables:
    deadline_s = now_s() + TIMEOUT_S
    with tempfile.TemporaryDirectory(prefix="barnabas-sqlite-") as folder:
        copy = str(Path(folder, "copy"))
        command = [sys.executable, "-I", "-S", sqlite_copy.__file__, str(path), copy, str(TIMEOUT_S - 1)]
        try:
            subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=True)
            with closing(sqlite3.connect(copy)) as connection:
                connection.text_factory = lambda text: text.decode(errors="backslashreplace")
                connection.set_progress_handler(lambda: now_s() > deadline_s, 10_000)
                connection.execute("PRAGMA synchronous = OFF")
                return _catalog(connection).read(lambda statement: connection.execute(statement).fetchall())
        except subprocess.CalledProcessError as error:
            raise UnreadableError(error.stderr.strip()) from None
        except (sqlite3.Error, subprocess.TimeoutExpired) as error:
            reason = f"it took more than {TIMEOUT_S} s" if now_s() > deadline_s else str(error)
            raise UnreadableError(reason) from None


def _catalog(connection: sqlite3.Connection) -> Catalog:
    catalog = Catalog()
    listed = dict(
        connection.execute(
            "SELECT name, sql FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"
        )
    )
    # A virtual table keeps its index in shadow tables, whose rows depend on the order of writes.
    shadows = {row[1] for row in connection.execute("PRAGMA table_list") if row[2] == "shadow"}
    for table in sorted(listed.keys() - shadows):
        # Any other integer key may be the service's own, and a rollback skips none of its values.
        has_counter = re.search(r"(?i)\bAUTOINCREMENT\b", listed[table])
        for column, is_key in connection.execute("SELECT name, pk FROM pragma_table_info(?)", [table]):
            catalog.add_column(table, column, quoted(table))
            if is_key and has_counter:
                catalog.generated.add((table, column))
        references = """
            SELECT :table, f."from", parent.name, c.name
            FROM pragma_foreign_key_list(:table) f, sqlite_master parent, pragma_table_info(parent.name) c
            WHERE parent.name = f."table" COLLATE NOCASE
                AND coalesce(c.name = f."to" COLLATE NOCASE, c.pk = f.seq + 1)
        """
        catalog.add_references(connection.execute(references, {"table": table}))
    return catalog
