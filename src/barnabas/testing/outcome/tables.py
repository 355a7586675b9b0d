"""What the readers share: the form of their result, their bounds, and the columns that they leave out."""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

Tables = dict[str, list[dict[str, object]]]
Query = Callable[[str], Sequence[Sequence[Any]]]
Column = tuple[str, str]
"""The names of a table and of one of its columns."""

MARK_MIN: Final = 10**8
MARK_MAX: Final = 10**9 - 1
"""The range of the numbers with which exploration marks copies of a record."""

ROWS_MAX: Final = 50_000
TIMEOUT_S: Final = 5
UNREADABLE: Final = "(unreadable)"
"""The column of the one row that stands for a table which the user may write, but not read in full."""

_SEQUENCE_COLUMNS: Final = frozenset(("sequence_name", "next_val", "sequence_next_hi_value"))


class UnreadableError(Exception):
    """An outcome could not be read in full. The message is for the user, and has no password."""


def _may_be_mark(value: object) -> bool:
    """A service may supply the value of a key that could be generated."""
    return isinstance(value, int) and MARK_MIN <= value <= MARK_MAX


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


@dataclass(slots=True)
class Catalog:
    """The user tables of a database.

    Attributes:
        sources: a table -> how a FROM clause names it.
        generated: the keys that come from a counter. A rollback skips their values, so they are left out.
        references: each column of a foreign key, with the column that it refers to.
        unreadable: the other tables that the user may write.
    """

    sources: dict[str, str] = field(default_factory=dict)
    columns: dict[str, list[str]] = field(default_factory=dict)
    generated: set[Column] = field(default_factory=set)
    references: list[tuple[Column, Column]] = field(default_factory=list)
    unreadable: set[str] = field(default_factory=set)

    def add_column(self, table: str, column: str, source: str) -> None:
        self.sources[table] = source
        self.columns.setdefault(table, []).append(column)

    def add_references(self, rows: Iterable[Sequence[str]]) -> None:
        self.references += [((table, column), (parent, key)) for table, column, parent, key in rows]

    def add_sequences(self, names: Iterable[str], integer_keys: Iterable[Column]) -> None:
        """Note the keys that an application may take from sequences which no column owns.

        A table with only the columns of a sequence is one. Hibernate's feeds every table, and any other only
        the table that it is named after. JdbcSchema.java has the same rules, and shares the tests of them.
        """
        emulated = [table for table, columns in self.columns.items() if _SEQUENCE_COLUMNS.issuperset(columns)]
        for table in emulated:
            del self.sources[table]
        fed = {re.sub(r"(_id)?_seq(uence)?s?$", "", name.lower()) for name in (*names, *emulated)}
        for table, column in integer_keys:
            if "hibernate" in fed or table.rpartition(".")[2].strip('"').lower() in fed:
                self.generated.add((table, column))

    def read(self, query: Query) -> Tables:
        left_out = set(self.generated)
        while referring := {column for column, key in self.references if key in left_out} - left_out:
            left_out |= referring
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
        return tables
