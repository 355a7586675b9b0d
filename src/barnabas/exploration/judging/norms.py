"""Computes each table's expected content, called its *norm*, and how a run differs from it.

The norm is learned from several runs without a fault. A column whose values differ between those runs, such
as a timestamp, is ignored. If the rows differ even in the remaining columns, only the number of rows written
is checked.

Normally a table has the same size at the end of each of those runs, and all its rows are compared. But the
size may vary, for example because the test never empties the table. Then only the rows that a run wrote are
compared.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from barnabas.exploration.observing.marks import ALL_IDS
from barnabas.exploration.observing.readings import Readings, Table
from barnabas.testing.outcome.rows import Scalar

Row = dict[str, Scalar]

_PAIRED_MAX: Final = 200
"""How many of a table's unexpected rows, at most, are paired with a similar expected row.

Each pair is reported as one changed row. Pairing takes quadratic time, hence the limit. Rows beyond the limit
are reported as missing or extra.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Norm:
    """The expected content of one database table, learned from the runs without a fault (the baselines).

    All fields are JSON values, because the object is passed to other processes.

    Attributes:
        columns: the columns whose values are the same in all baselines. Only these are compared.
        rows: the rows that the table should have at the end of a run. If `grows` is set, this lists only the
            rows that a run should add.
        replaced: the rows that exist before a run, and that the service updates or deletes.
        timed: the rows that a timer writes regardless of input. How often they occur is not compared.
        grows: True if the table's final size differs between the baselines, as when the test never empties
            the table.
        written_count: the highest number of rows that any one baseline changed.
        gains: for each numeric column that is not reset between runs, such as an account balance, how much
            one run adds to the column's sum.
        is_steady: True if all baselines gave the same rows. If False, the rows are not compared. Only the
            number of rows that a run wrote is checked, against `fewest`.
        fewest: the lowest number of rows that any one baseline wrote. It is used only if `is_steady` is
            False.
        is_requests: the "table" is a list of the HTTP requests that the service sent, one per row.
    """

    observer: str
    name: str
    columns: Sequence[str] = ()
    rows: Sequence[str] = ()
    replaced: Sequence[str] = ()
    timed: Sequence[str] = ()
    grows: bool = False
    written_count: int = 0
    gains: Mapping[str, float] = field(default_factory=dict)
    is_steady: bool = True
    fewest: int = 0
    is_requests: bool = False

    @property
    def table(self) -> Table:
        return self.observer, self.name

    @property
    def is_written(self) -> bool:
        return self.written_count > 0

    def project(self, rows: Counter[str] | None) -> Counter[str]:
        projected = Counter[str]()
        for text, count in (rows or {}).items():
            row = json.loads(text)
            projected[json.dumps({column: row.get(column) for column in self.columns})] += count
        return projected

    def content(self, run: Readings) -> Counter[str]:
        return run.written(self.table) if self.grows else run.after.get(self.table, Counter())

    def changes_by(self, run: Readings) -> int:
        """Count the rows of this table that a run added, updated or deleted.

        Return 0 if the table is empty after the run, because the test's cleanup may have emptied it.
        """
        before, after = run.before.get(self.table), run.after.get(self.table)
        if not after or before == after:
            return 0
        old, new = self.project(before), self.project(after)
        return max((new - old).total(), (old - new).total(), 1 if self.gains else 0)

    def gain(self, run: Readings, column: str) -> float:
        def total(rows: Counter[str] | None) -> float:
            values = (row.get(column) for row in _decoded(rows.elements() if rows else ()))
            return sum(value for value in values if isinstance(value, int | float))

        return round(total(run.after.get(self.table)) - total(run.before.get(self.table)), 6)


class Change(NamedTuple):
    """A table row whose `actual` values differ from the `expected` ones.

    `earlier` is the same row before the run, or None if it did not exist then.
    """

    expected: Row
    actual: Row
    earlier: Row | None

    @property
    def columns(self) -> list[str]:
        """The columns whose values are not the expected ones."""
        return [column for column, value in self.expected.items() if self.actual[column] != value]

    @property
    def is_excess(self) -> bool:
        """Whether the row's numbers overshot their expected values, as when an amount is added twice."""
        shares = []
        for column in self.columns:
            start = (self.earlier[column] if self.earlier else 0) or 0
            values = start, self.expected[column], self.actual[column]
            numbers = [value for value in values if isinstance(value, int | float)]
            if len(numbers) == len(values) and numbers[1] != numbers[0]:
                shares.append((numbers[2] - numbers[0]) / (numbers[1] - numbers[0]))
        return bool(shares) and min(shares) > 1


@dataclass(frozen=True, slots=True)
class TableDifference:
    """How one table differs from its expected content (`norm`) after a run.

    Attributes:
        repeated: extra rows that equal an expected one.
        remaining: rows that are still there, although the service deletes them in a run without a fault.
        new: the extra rows that are in neither `repeated` nor `remaining`.
        renumbered: the name of an auto-increment id column, if its values are the only difference.
    """

    norm: Norm
    missing: Sequence[Row] = ()
    changed: Sequence[Change] = ()
    repeated: Sequence[Row] = ()
    remaining: Sequence[Row] = ()
    new: Sequence[Row] = ()
    renumbered: str = ""

    @property
    def lacking(self) -> list[Row]:
        """The rows that suggest unfinished work: missing, with wrong values, or not deleted as expected."""
        return [*self.missing, *(change.expected for change in self.changed), *self.remaining]


def _decoded(rows: Iterable[str]) -> list[Row]:
    return [json.loads(row) for row in rows]


def _norm_of(table: Table, runs: Sequence[Readings]) -> Norm:
    sizes = {run.after.get(table, Counter()).total() for run in runs}
    is_requests = runs[0].sources.get(table[0]) == "requests"
    norm = Norm(observer=table[0], name=table[1], grows=len(sizes) > 1, is_requests=is_requests)
    first, *others = (_decoded(norm.content(run).elements()) for run in runs)
    columns, gains = [], {}
    for column in dict.fromkeys(column for row in first for column in row):
        if all((table, column) in run.numbered for run in runs):
            continue
        values = Counter(row.get(column) for row in first)
        if all(Counter(row.get(column) for row in rows) == values for rows in others):
            columns.append(column)
        elif not norm.grows and len(found := {norm.gain(run, column) for run in runs}) == 1 and any(found):
            gains[column] = found.pop()
    norm = replace(norm, columns=columns, gains=gains)
    expected = norm.project(norm.content(runs[0]))
    if any(norm.project(norm.content(run)) != expected for run in runs[1:]):
        return replace(norm, is_steady=False, fewest=min(run.written(table).total() for run in runs))
    replaced = norm.project(runs[0].before.get(table)) - norm.project(runs[0].after.get(table))
    return replace(
        norm,
        rows=list(expected.elements()),
        replaced=list(replaced.elements()),
        written_count=max(map(norm.changes_by, runs)),
    )


def norms_of(runs: Sequence[Readings], starved: Sequence[Readings] = ()) -> list[Norm]:
    """Return the expected content of each table, which is what the runs without a fault agree on.

    Args:
        runs: the table snapshots of two or more runs without a fault.
        starved: the snapshots of runs in which the service was given no input. They reveal rows that do not
            depend on input, such as a timer's.
    """
    norms = [_norm_of(table, runs) for table in dict.fromkeys(table for run in runs for table in run.after)]
    for run in starved:
        norms = [_without_unrelated(norm, run) for norm in norms]
    return norms


def _without_unrelated(norm: Norm, starved: Readings) -> Norm:
    """Return a table's expected content (`norm`) without the rows that do not depend on the service's input.

    A timer may write such rows, for example. They are found in `starved`, the table snapshots of a run in
    which the service was given no input.
    """
    if not (norm.is_written and norm.changes_by(starved)):
        return norm
    found = _difference(norm, starved)
    if not found.lacking:
        return Norm(observer=norm.observer, name=norm.name, is_steady=False)
    return replace(norm, timed=sorted({*norm.timed, *map(json.dumps, found.repeated)}))


def _closest(row: Row, candidates: Sequence[Row]) -> Row | None:
    """Return the candidate with the most values equal to `row`. Earlier columns, often keys, break ties."""

    def likeness(other: Row) -> tuple[int, list[bool]]:
        equal = [other[column] == value for column, value in row.items()]
        return sum(equal), equal

    return max(candidates[:_PAIRED_MAX], key=likeness, default=None)


def _difference(norm: Norm, run: Readings) -> TableDifference:
    expected, actual = Counter(norm.rows), norm.project(norm.content(run))
    for timed in norm.timed:
        actual[timed] = expected[timed]
    absent, surplus = _decoded((expected - actual).elements()), list((actual - expected).elements())
    if not (absent or surplus):
        due = {f"change of {column}": gain for column, gain in norm.gains.items()}
        seen = {f"change of {column}": norm.gain(run, column) for column in norm.gains}
        return TableDifference(norm, changed=[] if seen == due else [Change({**due}, {**seen}, None)])
    if not norm.is_written:  # an earlier run with a fault may have left some
        new = _decoded(run.written(norm.table).elements()) if surplus else []
        return TableDifference(norm, missing=absent, new=new)
    extra, replaced = _decoded(row for row in surplus if row not in expected), _decoded(norm.replaced)
    missing, changed = absent[_PAIRED_MAX:], []
    unpaired, absent = extra[_PAIRED_MAX:], absent[:_PAIRED_MAX]
    for row in extra[:_PAIRED_MAX]:
        if (wanted := _closest(row, absent)) is None:
            unpaired.append(row)
            continue
        absent.remove(wanted)
        changed.append(Change(wanted, row, row if row in replaced else _closest(wanted, replaced)))
    deleted = set(norm.replaced)
    return TableDifference(
        norm,
        missing=[*absent, *missing],
        changed=changed,
        repeated=_decoded(row for row in surplus if row in expected),
        remaining=[row for row in unpaired if json.dumps(row) in deleted],
        new=[row for row in unpaired if json.dumps(row) not in deleted],
    )


def _counter(norm: Norm) -> str:
    """Return the name of an id column whose values are 1, 2, 3 and so on, or "" if there is none."""
    rows = _decoded(norm.rows)
    for column in filter(
        ALL_IDS.fullmatch, norm.columns if norm.columns[1:] and not norm.is_requests else ()
    ):
        if {row[column] for row in rows} == set(range(1, len(rows) + 1)):
            return column
    return ""


def _without_shifts(norm: Norm, run: Readings) -> TableDifference:
    """Compare a table with its expected content, ignoring a column of auto-increment ids if necessary.

    One lost or repeated row shifts the ids of all later rows. Those later rows must not count as wrong.
    """
    found = _difference(norm, run)
    if not ((found.changed or found.new) and (counter := _counter(norm))):
        return found
    rest = replace(norm, columns=[column for column in norm.columns if column != counter])
    rows, replaced, timed = (
        list(rest.project(Counter(texts)).elements()) for texts in (norm.rows, norm.replaced, norm.timed)
    )
    unshifted = _difference(replace(rest, rows=rows, replaced=replaced, timed=timed), run)
    if unshifted.changed or unshifted.new:
        return found
    return unshifted if unshifted.lacking or unshifted.repeated else TableDifference(norm, renumbered=counter)


def compare(norms: Sequence[Norm], run: Readings) -> list[TableDifference]:
    """Return a `TableDifference` for each table that differs from its expected content in `norms`."""
    known = {norm.table: norm for norm in norms}
    for observer, name in run.after:
        is_requests = run.sources[observer] == "requests"
        known.setdefault((observer, name), Norm(observer=observer, name=name, is_requests=is_requests))
    differences = (_without_shifts(norm, run) for norm in known.values() if norm.is_steady)
    return [
        found for found in differences if found.lacking or found.repeated or found.new or found.renumbered
    ]
