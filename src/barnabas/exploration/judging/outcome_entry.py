"""Compares what the service left outside Kafka, in tables and HTTP requests, with runs without a fault."""

from __future__ import annotations

import json
from functools import cached_property
from typing import Final, NamedTuple

from barnabas.exploration.judging.norms import Norm, Row, TableDifference, compare
from barnabas.exploration.judging.proportions import Disproportion, disproportions
from barnabas.exploration.judging.roles import Roles
from barnabas.exploration.observing.history import History
from barnabas.exploration.observing.readings import Reading
from barnabas.testing.events import Event

NO_OUTCOME: Final = "the service calls a server whose data Barnabas cannot read"


class LateWrite(NamedTuple):
    """Table rows that the service wrote only after a fault stopped delaying its database calls.

    The tables are snapshotted once during the delay and again after it. The service receives no records
    between the two snapshots, so the new rows must come from input that it already had.

    Attributes:
        held: the event that starts the first snapshot, while the calls are still delayed.
        seen: the event that ends the later snapshot, which has the rows.
        earlier: the rows that the run had already written to any table at the first snapshot.
    """

    norm: Norm
    rows: list[Row]
    held: Event
    seen: Event
    earlier: list[Row]


class OutcomeEntry:
    """A run's tables and HTTP requests, compared with those of the runs without a fault.

    Some faults produce extra input records, by copying the test's input records. Each extra record gets a
    unique id. Exploration then searches the service's output for the ids. `traces` and `probes` hold the
    results.

    Attributes:
        written: the expected content of each table that the service changes in a run without a fault.
        final: the event that marks the start of the last snapshot of the tables. That snapshot is compared
            with the expected content.
        traces: the result of the search at the end of the run. There is one event for each topic or table
            that contains any of the ids. The event lists the offsets of the extra input records whose ids are
            there.
        probes: like `traces`, but from a search just before the fault. Only a few extra records had been sent
            by then, as a trial.
        quotes: the result of a search for dead letters after a failed send or call. There is one event for
            each topic or table that was searched. The event lists the input records that were found there.
    """

    def __init__(self, run: History, base: History, roles: Roles) -> None:
        self._run, self._base, self._roles = run, base, roles
        self.written = [norm for norm in base.norms if norm.is_written]
        self.final = run.readings.final.start if run.readings.final else None
        backlog, self.quotes = run.first("backlog"), run.of("quoted")
        self.probes = [trace for trace in run.of("traced") if backlog and trace.number < backlog.number]
        self.traces = run.of("traced")[len(self.probes) :]

    @cached_property
    def unreadable(self) -> str:
        """Why this run's tables and HTTP requests cannot be compared with a fault-free run's, or ""."""
        if not self._base.readings.sources:
            return ""
        for readings in (self._base.readings, self._run.readings):
            if not readings.final:
                return "the run ended before its outcome was read"
            for name, error in readings.final.errors.items():
                return f"{name} could not be read ({error})"
        for name, source in self._base.readings.sources.items():
            if name not in self._run.readings.sources and source != "requests":
                return f"the test ended before it observed {name}"
        return "" if self._base.repeats else "a second run without a fault gave no outcome to compare with"

    @cached_property
    def doubt(self) -> str:
        """The reason why comparing this run's tables and HTTP requests could miss a lost write, or "".

        For example, a table could not be read, or it already had its expected rows before the run.
        """
        readings, sources = self._run.readings, self._base.readings.sources
        if self.unreadable:
            return self.unreadable
        # Each of the test's own functions may read any one server.
        own = [name for name in sources if sources[name] == "function" and name not in self._roles.targets]
        if len(self._unread_targets) > len(own):
            return NO_OUTCOME
        for name, error in readings.unknown_before.items():
            return f"{name} could not be read before the service got its input ({error})"
        for norm in self._base.norms:
            if norm.fewest and readings.written(norm.table).total() < norm.fewest:
                return f"{norm.name} differs in each run, and got fewer rows than without a fault"
        differing = {found.norm.table for found in self.differences}
        for norm in self.written:
            if norm.table not in differing and not norm.changes_by(readings):
                return f"{norm.name} had its rows before the run. If the service writes it, empty it first"
        return ""

    @property
    def _unread_targets(self) -> list[str]:
        sources, roles = self._base.readings.sources, self._roles
        return [name for name in roles.targets if not (name in sources or roles.only_reads(name))]

    @property
    def without_calls(self) -> list[str]:
        """The names of the data stores that the service writes to without Barnabas seeing its calls.

        An example is a SQLite file. Its rows can be compared, but no fault can be injected into the writes.
        """
        sources = self._base.readings.sources
        written = dict.fromkeys(norm.observer for norm in self.written)
        others = [name for name in written if name not in self._roles.targets]
        functions = [name for name in others if sources[name] == "function"]
        return [name for name in others if name not in functions[: len(self._unread_targets)]]

    @cached_property
    def unchanged(self) -> list[str]:
        """The names of the observed databases and HTTP servers in which a lost write would go unnoticed.

        A lost write goes unnoticed if the runs without a fault wrote nothing there, or wrote something
        different each time.

        An HTTP server is not listed if the service only reads from it. A database or server is not listed
        either if the user gave it the role `input`.
        """
        sources, changed = self._base.readings.sources, {norm.observer for norm in self.written}
        has_rows = {norm.observer for norm in self._base.norms}
        return [
            name
            for name in sources
            if name not in changed and (sources[name] != "requests" or name in has_rows)
            if not self._roles.only_reads(name)
        ]

    @cached_property
    def unchanged_in_use(self) -> list[str]:
        """The names of the databases and servers that the service seems to use, but that show no writes.

        These are the names in `unchanged` for which there is a sign of use. One sign is that the service
        calls the database or server. The other is that the test supplied its own function to read the data
        there.
        """
        sources = self._base.readings.sources
        # A library that declares its service also observes each database that it finds.
        is_named = bool(self._roles.readers) and not self._base.of("declared")
        return [
            name
            for name in self.unchanged
            if name in self._roles.targets or (is_named and sources[name] == "function")
        ]

    def has_rows(self, subject: str) -> bool:
        """Whether `subject` names an observed database or other store of rows, not a topic or HTTP server."""
        return self._run.readings.sources.get(subject) in ("tables", "function")

    @cached_property
    def disproportions(self) -> list[Disproportion] | None:
        found = None if self._run.of("stalled", "still working") else disproportions(self._run.events)
        left_out = {norm.table for norm in self._base.norms if not norm.is_steady}
        left_out.update((topic, "") for topic in self._roles.internal)
        left_out.update((topic, "") for topic in filter(self._roles.is_table, self._roles.outputs))
        return found and [wrong for wrong in found if wrong.measure[:2] not in left_out]

    @cached_property
    def differences(self) -> list[TableDifference]:
        if self.unreadable or not self._base.repeats:
            return []
        return compare(self._base.norms, self._run.readings)

    @property
    def is_complete(self) -> bool:
        """Whether this run has all the expected table rows and HTTP requests. False if none are expected."""
        return bool(self.written) and not self.doubt and not any(found.lacking for found in self.differences)

    @cached_property
    def late_write(self) -> LateWrite | None:
        readings = [reading for reading in self._run.readings.all if not reading.errors]
        held = next((reading for reading in readings if reading.start.moment == "held"), None)
        if not held:
            return None
        inputs = (sent.number for sent in self._run.of("delivered") if sent.topic in self._roles.readers)
        until = next((number for number in inputs if number > held.start.number), len(self._run.events))
        for later in readings:
            if held.end.number < later.end.number < until and (found := self._written_between(held, later)):
                return found
        return None

    def _written_between(self, held: Reading, later: Reading) -> LateWrite | None:
        earlier = []
        for table, rows in held.tables.items():
            before = self._run.readings.before.get(table)
            earlier += [json.loads(row) for row in (rows - before if before else rows)]
        for norm in self.written:
            rows = norm.project(later.tables.get(norm.table)) - norm.project(held.tables.get(norm.table))
            if rows:
                return LateWrite(norm, [json.loads(row) for row in rows], held.start, later.end, earlier)
        return None
