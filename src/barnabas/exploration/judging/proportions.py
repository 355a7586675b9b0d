"""Checks that counts and sums in the service's output grow in proportion to its input.

Some faults send the service extra copies of the test's input records. Two small trial rounds of copies come
first, and show how much one copy adds to each count or sum. A count or sum that does not rise equally in both
rounds, such as the size of a table with one row per batch, is ignored.
"""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from barnabas.exploration.observing.history import Progress
from barnabas.exploration.observing.marks import PROBES
from barnabas.exploration.observing.readings import Readings, Tables
from barnabas.testing.events import Event
from barnabas.testing.outcome.tables import MARK_MIN


class Measure(NamedTuple):
    """Identifies one count or sum in the service's output.

    With only `subject`, it is the number of records in that topic. With `table`, it is the number of rows in
    that table of the database `subject`. With `column` too, it is the sum of that column. With `value` too,
    it is the number of rows that have this value in the column.
    """

    subject: str
    table: str = ""
    column: str = ""
    value: str = ""


class Disproportion(NamedTuple):
    """A count or sum in the output that is wrong for the number of extra input records that exploration sent.

    `each` is the amount that one input record should add to it.
    """

    measure: Measure
    actual: float
    expected: float
    each: float


def _measures(tables: Tables, topics: Mapping[str, int]) -> defaultdict[Measure, float]:
    found = defaultdict[Measure, float](float, {Measure(topic): count for topic, count in topics.items()})
    for table, rows in tables.items():
        for row, count in rows.items():
            found[Measure(*table)] += count
            for column, value in json.loads(row).items():
                if type(value) not in (int, float):
                    found[Measure(*table, column, json.dumps(value))] += count
                elif abs(value) < MARK_MIN:  # larger ones are marks and times
                    found[Measure(*table, column)] += value * count
    return found


def _is_close(first: float, second: float) -> bool:
    return math.isclose(first, second, rel_tol=1e-11, abs_tol=1e-8)


def disproportions(events: Iterable[Event]) -> list[Disproportion] | None:
    """Return the counts and sums in the output that did not grow in proportion to the extra input records.

    Some faults send the service extra copies of the test's input records. Two small trial rounds come first,
    and show how much one copy adds to each count or sum.

    Return None if there is nothing to judge by. That is so if the trial rounds are missing, if a database
    could not be read, or if no count or sum changed by the same amount in both rounds.
    """
    readings, progress, rounds, copies = Readings(), Progress({}), [], 0
    for event in events:
        readings.apply(event)
        if event.kind in ("stored", "transaction"):
            progress.apply(event)
        elif event.kind == "seeded":
            copies += event.count
        elif event.kind == "probed":
            if readings.final and readings.final.errors:
                return None
            rounds.append((readings.after, progress.visible.copy()))
            copies = 0
    if len(rounds) < 3 or (readings.final and readings.final.errors):
        return None
    start, first, second, end = (
        _measures(*state) for state in (*rounds[-3:], (readings.after, progress.visible))
    )
    found, is_rising = [], False
    for measure in sorted({*second, *(measure for measure in end if not measure.column)}):
        rise = second[measure] - first[measure]
        each = round(rise / PROBES, 6)
        if _is_close(first[measure] - start[measure], rise) and _is_close(each * PROBES, rise):
            is_rising |= each != 0
            if not _is_close(end[measure], expected := second[measure] + each * copies):
                found.append(Disproportion(measure, end[measure], expected, each))
    # A wrong number of rows explains the wrong sums of its table.
    sizes = {measure[:2] for measure, *_ in found if not measure.column}
    found = [wrong for wrong in found if not (wrong.measure.column and wrong.measure[:2] in sizes)]
    return found if is_rising or found else None
