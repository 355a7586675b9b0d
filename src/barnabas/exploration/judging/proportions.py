"""Checks that counts and sums in the service's output grow in proportion to its input.

Some faults send the service extra input records, which are copies of the test's input records. Before such a
fault, exploration sends a few of these records in each of two trial rounds. The rounds show how much one
record adds to each count or sum. For example, if each record adds 2 rows, 100 more records must add 200 rows.

A count or sum is ignored if it rose by different amounts in the two rounds. An example is the size of a table
that gets one row per batch.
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

    The fields that are set decide what is measured:

    - `Measure("invoices")` is the number of records in the topic `invoices`.
    - `Measure("shop", "orders")` is the number of rows in the table `orders` of the database `shop`.
    - `Measure("shop", "orders", "total")` is the sum of that table's column `total`.
    - `Measure("shop", "orders", "paid", "true")` is the number of rows whose column `paid` is true.
    """

    subject: str
    table: str = ""
    column: str = ""
    value: str = ""


class Disproportion(NamedTuple):
    """A count or sum in the output that did not grow in proportion to the input records that a fault added.

    `each` is how much one input record should add. For example, if `each` is 2 and the fault added 100
    records, a table should have grown by 200 rows.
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
