"""Counts the faults of an exploration by kind and result, for the table that ends its output."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from barnabas.exploration.planning.plan import KINDS, Plan
from barnabas.exploration.reporting.findings import Findings

RESULTS: Final = ("safe", "partly safe", "differs", "broke", "not judged", "not run")

Tally = dict[str, list[int]]
"""Maps each kind of fault to its number of faults per result ("safe", "broke" and so on).

The counts are in the order of `RESULTS`. The type is plain JSON, so that processes can exchange it.
"""


def tally_of(findings: Findings, plan: Plan) -> Tally:
    safe = [fault for fault in findings.safe if fault not in findings.partly_safe]
    broke = [*findings.broken, *findings.known]
    groups = (safe, findings.partly_safe, findings.differing, broke, findings.unjudged)
    columns = [Counter(fault.kind for fault in faults) for faults in groups]
    tally = {}
    for kind, planned in Counter(fault.kind for fault in plan.faults).items():
        counts = [column[kind] for column in columns]
        tally[kind] = [*counts, planned - sum(counts)]
    return tally


def _sums(rows: Sequence[Sequence[int]]) -> list[int]:
    return [sum(column) for column in zip(*rows, strict=True)]


def table_rows(tallies: Iterable[Tally]) -> list[list[str]]:
    """Return the results table: a heading, a row per kind of fault, and a total.

    It is empty if no fault was planned.
    """
    tallies = list(tallies)
    rows = {kind: _sums([tally[kind] for tally in tallies if kind in tally]) for kind in KINDS}
    rows = {kind: counts for kind, counts in rows.items() if counts}
    if not rows:
        return []
    rows["total"] = _sums(list(rows.values()))
    table = [
        ["kind", *RESULTS, "faults"],
        *([kind, *map(str, [*counts, sum(counts)])] for kind, counts in rows.items()),
    ]
    partly = table[0].index("partly safe")
    return [[*row[:partly], *row[partly + 1 :]] for row in table] if table[-1][partly] == "0" else table


def table_lines(tallies: Iterable[Tally]) -> list[str]:
    rows = table_rows(tallies)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join([kind.ljust(widths[0]), *map(str.rjust, cells, widths[1:], strict=True)])
        for kind, *cells in rows
    ]
