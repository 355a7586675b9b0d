"""Tracks standalone database sequences, to find the key columns that the service fills from them."""

import json
from collections import Counter
from collections.abc import Collection
from typing import Any

from barnabas.testing.name_patterns import pattern_of


class Sequences:
    """Tracks, during a test run, one database's sequences that no column owns (`CREATE SEQUENCE`).

    Their state is recorded as rows of the pseudo-table `tables.SEQUENCES`.
    """

    def __init__(self) -> None:
        self._rows = Counter[str]()
        self._starts: dict[str, int] = {}

    def _with(self, field: str) -> list[dict[str, Any]]:
        return [row for row in map(json.loads, self._rows) if row.get(field) is not None]

    def apply(self, change: Counter[str], *, is_before: bool) -> None:
        self._rows += change
        if is_before:
            self._starts = {row["name"]: row["next"] for row in self._with("next")}

    @property
    def keys(self) -> list[tuple[str, str, str, str]]:
        """The columns that may be filled from a sequence: integer primary keys, and references to them.

        Each item is (table, column, table of the primary key, column of the primary key). A primary key gives
        ("orders", "id", "orders", "id"). A reference to it gives ("items", "order_id", "orders", "id").
        """
        return [
            (pattern_of(row["table"]), row["column"], pattern_of(row["key_table"]), row["key"])
            for row in self._with("key")
        ]

    def gave(self, values: Collection[object]) -> bool:
        """Whether one of the database's sequences could have generated all of `values` during the run."""
        for row in self._with("next"):
            # A client may have reserved the block on either side of its last value.
            reserved = 2 * row["block"] if row["block"] > 1 else 0
            given = range(self._starts.get(row["name"], 1) - reserved, row["next"])
            if values and all(isinstance(value, int) and value in given for value in values):
                return True
        return False
