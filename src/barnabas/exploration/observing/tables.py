"""What the readers share: the form of their result, their bounds, and the columns that they leave out."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.exploration.observing.marks import MARK_MAX, MARK_MIN

Tables = dict[str, list[dict[str, object]]]
Query = Callable[[str], Sequence[Sequence[Any]]]
Column = tuple[str, str]
"""The names of a table and of one of its columns."""

ROWS_MAX: Final = 50_000
TIMEOUT_S: Final = 5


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
    """

    sources: dict[str, str] = field(default_factory=dict)
    columns: dict[str, list[str]] = field(default_factory=dict)
    generated: set[Column] = field(default_factory=set)
    references: list[tuple[Column, Column]] = field(default_factory=list)

    def add_column(self, table: str, column: str, source: str) -> None:
        self.sources[table] = source
        self.columns.setdefault(table, []).append(column)

    def add_references(self, rows: Iterable[Sequence[str]]) -> None:
        self.references += [((table, column), (parent, key)) for table, column, parent, key in rows]

    def read(self, query: Query) -> Tables:
        left_out = set(self.generated)
        while referring := {column for column, key in self.references if key in left_out} - left_out:
            left_out |= referring
        tables: Tables = {}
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
