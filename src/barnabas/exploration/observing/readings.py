"""Snapshots of the service's tables and HTTP requests during one test run, rebuilt from recorded events."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property

from barnabas.exploration.observing.sequences import Sequences
from barnabas.testing.events import Event, Source
from barnabas.testing.outcome.tables import SEQUENCES

Table = tuple[str, str]
"""Identifies a table: the name of the observer that reads its database, and the table's name."""

Tables = dict[Table, Counter[str]]


@dataclass(slots=True)
class Reading:
    """One snapshot of all observed tables, with an error for each database that could not be read."""

    start: Event
    end: Event
    tables: Tables
    errors: dict[str, str] = field(default_factory=dict)


class Readings:
    """Rebuilds snapshots of the service's tables from the recorded events of a test run.

    Attributes:
        before: the tables before the service got its input.
        unknown_before: the databases that could never be read before the service got its input, each with the
            error.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.all: list[Reading] = []
        self.sources: dict[str, Source] = {}
        self.before: Tables = {}
        self.unknown_before: dict[str, str] = {}
        self._sequences: defaultdict[str, Sequences] = defaultdict(Sequences)
        for event in events:
            self.apply(event)

    def apply(self, event: Event) -> None:
        if event.kind == "reading":
            self.all.append(Reading(event, event, dict(self.all[-1].tables) if self.all else {}))
        if event.kind not in ("observed", "unobserved") or not self.all:
            return
        reading, name = self.all[-1], event.target
        reading.end = event
        if event.kind == "unobserved":
            reading.errors[name] = event.error
            if name not in self.sources:
                self.unknown_before[name] = event.error
        self.sources[name] = event.source
        changes: dict[str, Counter[str]] = {}
        for step, rows in (1, event.added), (-1, event.removed):
            for table, row in rows:
                changes.setdefault(table, Counter())[row] += step
        self._sequences[name].apply(
            changes.pop(SEQUENCES, Counter()), is_before=reading.start.moment == "before"
        )
        for table, change in changes.items():
            reading.tables[name, table] = reading.tables.get((name, table), Counter()) + change
        if reading.start.moment == "before" and event.kind == "observed":
            self.unknown_before.pop(name, None)
            self.before.update({table: rows for table, rows in reading.tables.items() if table[0] == name})

    @property
    def final(self) -> Reading | None:
        """The last snapshot of the tables that was taken after the test's body."""
        return next((reading for reading in reversed(self.all) if reading.start.moment == "after"), None)

    @property
    def after(self) -> Tables:
        return self.final.tables if self.final else {}

    def written(self, table: Table) -> Counter[str]:
        """Return the rows that the run added or changed."""
        return self.after.get(table, Counter()) - self.before.get(table, Counter())

    @cached_property
    def numbered(self) -> set[tuple[Table, str]]:
        """The (table, column) pairs that the service filled with ids from a database sequence.

        Read this only after the run has ended.
        """
        found = set()
        for observer, sequences in self._sequences.items():
            for table, column, key_table, key in sequences.keys:
                before, after = (
                    {json.loads(row).get(key) for row in tables.get((observer, key_table), ())}
                    for tables in (self.before, self.after)
                )
                if sequences.gave(after - before):
                    found.add(((observer, table), column))
        return found
