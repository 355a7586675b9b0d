"""Learns from the runs without a fault what a rerun must wait for before the service counts as done."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass

from barnabas.exploration.judging.norms import Norm
from barnabas.exploration.observing.history import History
from barnabas.testing.name_patterns import pattern_of


@dataclass(frozen=True, slots=True)
class Expectation:
    """What a rerun should wait for and record, learned from the runs without a fault.

    It is never used to judge a run.

    Attributes:
        lagging: name patterns of the groups that always keep some lag, such as one that never commits.
        outcomes: for each broker or cluster that the test uses, what the service's tables should finally
            hold.
        has_input: False if the service reads no topic.
        sent: if the service reads no topic, how many records it produces without a fault.
        early_readings_s: how long snapshots of the service's tables may delay the test's body.
        emptied: the tables that the test empties before its body ends, as (database name, table name).
        written: how many records clients produce without a fault. With several clusters, the highest count.
        test_tables: name patterns of the tables that, according to the user, the test writes and not the
            service.
    """

    lagging: Sequence[str] = ()
    outcomes: Sequence[Sequence[Norm]] = ()
    has_input: bool = True
    sent: int = 0
    early_readings_s: float = 0
    emptied: Sequence[Sequence[str]] = ()
    written: int = 0
    test_tables: Sequence[str] = ()

    @classmethod
    def of(cls, baselines: Sequence[History]) -> Expectation:
        lagging = [
            pattern_of(history.names[event.group])
            for history in baselines
            for event in history.of("stalled", "still working")
        ]
        outcomes = [history.norms for history in baselines if history.repeats]
        written = max((history.end.written.total() for history in baselines), default=0)
        return cls(lagging, outcomes, written=written)

    @classmethod
    def parse(cls, text: str) -> Expectation:
        fields = json.loads(text)
        fields["outcomes"] = [[Norm(**norm) for norm in norms] for norms in fields["outcomes"]]
        return cls(**{name: value for name, value in fields.items() if name in cls.__slots__})

    def text(self) -> str:
        return json.dumps(asdict(self))


def why_unread(history: History) -> str:
    """Return why the service's tables or HTTP requests could not be read in a run, or "" if they could."""
    readings = history.readings
    if readings.sources and not readings.final:
        return "the run ended before its outcome was read"
    errors = readings.final.errors if readings.final else {}
    return next((f"{name} could not be read ({error})" for name, error in errors.items()), "")


def _has_outcome(history: History) -> bool:
    return bool(history.events) and not why_unread(history)


def with_repeats(baselines: Sequence[History], others: Sequence[History]) -> list[History]:
    """Pair each history in `baselines` with the same test's history from a second fault-free run, `others`.

    Return `baselines`, with each match stored in `repeats`. Comparing the two shows which values vary from
    run to run, such as timestamps.
    """
    unpaired = sorted(filter(_has_outcome, others), key=lambda history: history.events[0].time_ms)
    paired = {}
    for base in sorted(filter(_has_outcome, baselines), key=lambda history: history.events[0].time_ms):
        found = [other for other in unpaired if _test_of(other) == _test_of(base)]
        found = [other for other in found if _values(other) == _values(base)] or found
        if found:
            unpaired.remove(found[0])
            paired[base] = History(base.recorded, base.fixture)
            paired[base].repeats = [found[0], *found[0].repeats]
            paired[base].starved = found[0].starved
    return [paired.get(base, base) for base in baselines]


def with_starved(base: History, starved: Sequence[History]) -> History:
    """Return a copy of the fault-free history `base`, with the table snapshots of the `starved` runs added.

    In those runs the service was given no input. So they show which rows it writes regardless of input.
    """
    result = History(base.recorded, base.fixture)
    result.repeats = base.repeats
    result.starved = [
        *base.starved,
        *(other.readings for other in starved if other.readings.sources and _has_outcome(other)),
    ]
    return result


def _test_of(history: History) -> object:
    return history.fixture, history.readings.sources


def _values(history: History) -> set[str]:
    return {record.value for records in history.records.values() for record in records}
