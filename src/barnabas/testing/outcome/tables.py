"""Types, limits and table-reading code shared by the PostgreSQL, MySQL and SQLite readers."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

Tables = dict[str, list[dict[str, object]]]
Query = Callable[[str], Sequence[Sequence[Any]]]
Column = tuple[str, str]
"""Identifies a database column, as (table name, column name)."""

MARK_MIN: Final = 10**8
MARK_MAX: Final = 10**9 - 1
"""The largest *mark*: the unique nine-digit id that exploration puts into a copy of an input record."""

ROWS_MAX: Final = 50_000
TIMEOUT_S: Final = 5
UNREADABLE: Final = "(unreadable)"
"""The column name in the placeholder row that is returned for a table that cannot be read.

Such a table is one that the database user may write to, but not read in full.
"""

SEQUENCES: Final = "(sequences)"
"""The name of a pseudo-table that describes the database's standalone sequences, which no column owns.

It has two kinds of row:

- A row for each sequence. Its fields are `name`, `next` (the next value) and `block` (the block size).
- A row for each column that the service may fill from a sequence. Such a column is an integer primary key, or
  a foreign key to one. The fields `table` and `column` name the column. The fields `key_table` and `key` name
  the primary key.

JdbcSchema.java writes the same rows.
"""

_SEQUENCE_COLUMNS: Final = frozenset(("sequence_name", "next_val", "sequence_next_hi_value"))


class UnreadableError(Exception):
    """The service's tables or HTTP requests could not be read in full.

    The message is for the user, and has no password.
    """


def _may_be_mark(value: object) -> bool:
    """Whether a value in an auto-increment column may be an id that exploration put into an input record.

    The values of such a column are normally left out when rows are compared, because they differ between
    runs. But exploration can add input records with unique nine-digit ids, called *marks*. The service may
    store a mark in this column as the row's primary key. So a value that may be a mark is not left out.
    """
    return isinstance(value, int) and MARK_MIN <= value <= MARK_MAX


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


@dataclass(slots=True)
class Catalog:
    """The user tables of a database.

    Attributes:
        sources: each table's name -> the SQL that names the table in a FROM clause.
        generated: the key columns that the database fills from a counter, such as AUTO_INCREMENT. `read`
            omits their values. A transaction that is rolled back still uses up counter values, so the same
            row can get different keys in different runs.
        references: each column of a foreign key, with the column that it refers to.
        unreadable: the tables that the database user may write but not fully read.
        sequence_queries: SQL queries for the name, next value and block size of each standalone sequence,
            which is one that belongs to no column.
    """

    sources: dict[str, str] = field(default_factory=dict)
    columns: dict[str, list[str]] = field(default_factory=dict)
    generated: set[Column] = field(default_factory=set)
    references: list[tuple[Column, Column]] = field(default_factory=list)
    unreadable: set[str] = field(default_factory=set)
    integer_keys: list[Column] = field(default_factory=list)
    sequence_queries: list[str] = field(default_factory=list)

    def add_column(self, table: str, column: str, source: str) -> None:
        self.sources[table] = source
        self.columns.setdefault(table, []).append(column)

    def add_references(self, rows: Iterable[Sequence[str]]) -> None:
        self.references += [((table, column), (parent, key)) for table, column, parent, key in rows]

    def _with_references(self, keys: Iterable[Column]) -> set[Column]:
        found = set(keys)
        while referring := {column for column, key in self.references if key in found} - found:
            found |= referring
        return found

    def _sequence_rows(self, query: Query, emulated: Tables) -> list[dict[str, object]]:
        states = [state for statement in self.sequence_queries for state in query(statement)]
        for table, entries in emulated.items():
            states += ((row.get("sequence_name", table), row.get("next_val"), 1) for row in entries)
        rows: list[dict[str, object]] = [
            dict(zip(("name", "next", "block"), state, strict=True)) for state in states
        ]
        for key in sorted(set(self.integer_keys) - self._with_references(self.generated)) if rows else ():
            for table, column in sorted(self._with_references([key])):
                rows.append({"table": table, "column": column, "key_table": key[0], "key": key[1]})
        return rows

    def read(self, query: Query) -> Tables:
        left_out = self._with_references(self.generated)
        tables: Tables = {table: [{UNREADABLE: True}] for table in sorted(self.unreadable)}
        rows_left = ROWS_MAX
        for table, source in self.sources.items():
            names = self.columns[table]
            selected = ", ".join(map(quoted, names)) or "1"
            rows = query(f"SELECT {selected} FROM {source} LIMIT {rows_left + 1}")
            rows_left -= len(rows)
            if rows_left < 0:
                raise UnreadableError(f"its tables have more than {ROWS_MAX:,} rows")
            tables[table] = [
                {
                    name: value
                    for name, value in zip(names, row, strict=False)
                    if (table, name) not in left_out or _may_be_mark(value)
                }
                for row in rows
            ]
        # A table with only the columns of a sequence is one.
        emulated = [table for table in self.sources if _SEQUENCE_COLUMNS.issuperset(self.columns[table])]
        if sequences := self._sequence_rows(query, {table: tables.pop(table) for table in emulated}):
            tables[SEQUENCES] = sequences
        return tables
