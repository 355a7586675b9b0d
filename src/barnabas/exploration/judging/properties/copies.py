"""Checks for loss and duplicates when a fault produces extra input records after a test's body has ended.

The extra records are *copies* of the test's input records. Exploration puts a unique number, the *mark*, into
the id fields of each copy. Later it searches the service's output for the marks. A missing mark suggests a
loss, and a mark that appears too often suggests a duplicate.

A few copies, the *probes*, are sent before the fault. They show in which topics and tables a mark can be
expected to appear.

The search records one event, a *trace*, for each topic or table in which it finds marks. The trace lists the
input offsets of the copies whose marks are there.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import takewhile
from typing import Final

from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties.result import (
    Difference,
    Holds,
    How,
    Observation,
    Unknown,
    Verdict,
    violation,
)
from barnabas.exploration.judging.proportions import Disproportion
from barnabas.exploration.judging.rows import Row
from barnabas.exploration.observing.marks import PROBES
from barnabas.testing.events import Event

ONLY_PROGRESS: Final = "only progress is judged, because the ids of the added records show in no output"

_LATE_MS: Final = 3_000
_OVERTAKEN_MIN: Final = 50
"""How many offsets a service with lag must be past an input record before that record can count as lost.

If the service is fewer offsets ahead, it may just be processing records out of order, and the missing output
may still come.
"""


def _copies(run: Ledger) -> list[Row]:
    """Return the copies of the test's input records that the fault wrote after the test's body.

    Records that the service or another client produced to an input topic in that time are left out.
    """
    backlog = run.service.backlog
    if not backlog:
        return []
    later = [row for row in run.inputs if row.record.event.number > backlog.number]
    return [row for row in later if row.record.event.kind != "stored"][: backlog.count]


def _probe_counts(run: Ledger) -> dict[Event, list[int]]:
    """For each output topic and table, count how often the unique id of each probe appears in it.

    Probes are the few copies of an input record that exploration sends just before the fault. For example,
    [1, 1, 0] means that the first two probes appear once each, and the third does not appear.
    """
    backlog = run.service.backlog
    if not backlog:
        return {}
    batches = [batch for batch in run.topic(backlog.topic).seeded if batch.number < backlog.number]
    probes = [batch.offset + index for batch in batches for index in range(batch.count)][-PROBES:]
    return {trace: [trace.offsets.count(offset) for offset in probes] for trace in run.outcome.traces}


def _showing(run: Ledger) -> dict[Event, int]:
    """Find the output topics and tables in which an input record's id can be expected to appear.

    Before the fault, exploration sends a few input records with unique ids, called probes. A topic or table
    qualifies if it contains the id of every probe.

    The result maps the event that names the topic or table to the highest count of any probe's id there. For
    example, if the ids of three probes appear 1, 2 and 1 times, the value is 2.
    """
    return {trace: max(counts) for trace, counts in _probe_counts(run).items() if counts and all(counts)}


def _overtaken(run: Ledger, trace: Event, copies: list[Row]) -> list[Row]:
    """Return the extra input records that the service seems to have skipped.

    A record counts as skipped if both of these hold:

    - Its id is in no output topic or table at all.
    - The topic or table of `trace` has the id of an input record that is at least `_OVERTAKEN_MIN` offsets
      later.

    Args:
        trace: the event that names one output topic or table. It lists the offsets of the input records whose
            ids were found there.
        copies: the extra input records that the fault produced. Each has a unique id.
    """
    present = {offset for other in run.outcome.traces for offset in other.offsets}
    last = trace.offsets[-1] - _OVERTAKEN_MIN
    return [row for row in copies if row.record.offset not in present and row.record.offset <= last]


def _absent(run: Ledger, trace: Event, copies: list[Row]) -> list[Row]:
    """Return the extra input records whose output is missing from one output topic or table.

    Normally a record's output is missing if the record's id was not found in that topic or table.

    But if exploration stopped waiting while the service still had lag, the output may merely be late. A
    record is then returned only if all of these hold:

    - Its id is in no output topic or table at all.
    - This topic or table has the id of an input record that is at least `_OVERTAKEN_MIN` offsets later.
    - Its offset was committed more than `_LATE_MS` before exploration stopped waiting.

    Args:
        trace: the event that names the topic or table. It lists the offsets of the input records whose ids
            were found there.
        copies: the extra input records that the fault produced. Each has a unique id.
    """
    if end := run.service.unsettled:
        overtaken = _overtaken(run, trace, copies)
        return [row for row in overtaken if row.commit and row.commit.time_ms < end.time_ms - _LATE_MS]
    present = set(trace.offsets)
    return [row for row in copies if row.record.offset not in present]


def _repeated(run: Ledger, trace: Event, rows_each: int, copies: list[Row]) -> list[Row]:
    """Return the extra input records that have duplicate output in one output topic or table.

    A record has duplicate output if its id appears there more than `rows_each` times.

    A record that was redelivered has a different limit, because the redelivery may have duplicated the output
    of the probes too, and so raised `rows_each`. Its limit is the highest count of any probe's id before the
    fault.

    Args:
        trace: the event that names the topic or table. It says how often each id was found there.
        rows_each: the highest count of any probe's id there at the end of the run. Probes are a few trial
            input records that are sent before the fault.
        copies: the extra input records that the fault produced. Each has a unique id.
    """
    counts, earlier = Counter(() if run.roles.is_table(trace.topic) else trace.offsets), rows_each
    for probes in run.outcome.probes:
        if (probes.topic, probes.target, probes.table) == (trace.topic, trace.target, trace.table):
            earlier = max(Counter(probes.offsets).values())
    return [
        row for row in copies if counts[row.record.offset] > (earlier if row.deliveries[1:] else rows_each)
    ]


def _text(run: Ledger, trace: Event, rows: list[Row], total: int, words: str) -> str:
    name, first = trace.table or run.name(trace.topic), run.record_text(rows[0].record)
    return f"{name}: {len(rows)} of the {total} added records {words}, starting with {first}"


def _wrong_measure_text(run: Ledger, wrong: Disproportion) -> str:
    subject, table, column, value = wrong.measure
    what = "the number of entries"
    if column:
        what = f"{what} with {column} {value[:40]}" if value else f"the sum of {column}"
    values = f"{wrong.actual:.12g} instead of {wrong.expected:.12g}"
    return f"{table or run.name(subject)}: after the added records, {what} is {values}"


def _without_some_probes(run: Ledger) -> Iterator[Difference]:
    """Yield a "missing" difference for each output topic or table that lacks the output of a probe.

    Probes are a few input records with unique ids, which exploration sends before the fault. A topic or table
    is reported in two cases:

    - At the end of the run, it has the ids of some probes but not of all.
    - It had the ids of the probes before the fault, but no longer has them all at the end of the run.
    """
    counts = _probe_counts(run)
    partial = [trace for trace in counts if any(counts[trace]) and not run.roles.is_table(trace.topic)]
    final = {(trace.topic, trace.target, trace.table): trace for trace in counts}
    for earlier in (*run.outcome.probes, *partial):
        trace = final.get((earlier.topic, earlier.target, earlier.table))
        if not (trace and all(counts[trace])):
            name, present = earlier.table or run.name(earlier.topic), len(set(trace.offsets if trace else ()))
            text = f"{name} lacks some of the added records, and has the ids of only {present}"
            yield Difference(How.MISSING, text, earlier.target or earlier.topic, earlier.table)


def loss(run: Ledger, backlog: Event) -> Observation:
    copies = _copies(run)
    if skipped := _skipped(run, backlog, copies):
        return skipped
    showing = _showing(run)
    if not (showing or any(_without_some_probes(run))) and run.outcome.disproportions is None:
        return Unknown(ONLY_PROGRESS, applies=False)
    if run.outcome.unreadable:
        return Unknown(run.outcome.unreadable)
    aside = {offset for trace in run.outcome.traces if trace not in showing for offset in trace.offsets}
    for trace in showing:
        absent = [row for row in _absent(run, trace, copies) if row.record.offset not in aside]
        # Without a later copy, the service may have run out of stock.
        if absent and absent[0].commit and absent[0].record.offset < trace.offsets[-1]:
            return _lost(run, trace, absent, absent[0].commit, len(copies))
    if lacking := [difference for difference in differences(run) if difference.how is How.MISSING]:
        return Unknown(lacking[0].text)
    return _while_working(run, list(showing), copies) if run.service.unsettled else Holds()


def _while_working(run: Ledger, showing: list[Event], copies: list[Row]) -> Holds | Unknown:
    if any(_overtaken(run, trace, copies) for trace in showing):
        return Unknown(
            "the service was still working, and had finished later added records before earlier ones"
        )
    present = set.intersection(*(set(trace.offsets) for trace in showing)) if showing else set()
    done = len(list(takewhile(lambda row: row.record.offset in present, copies)))
    if not done:
        return Unknown("the run ended before the service had finished the first of the added records")
    return Holds(f"in the first {done} of {len(copies)} added records")


def repetition(run: Ledger, backlog: Event) -> Observation:
    """Check for duplicate output from the extra input records that a fault wrote after the test's body.

    Duplicate table rows are always a violation. Duplicate Kafka records and HTTP requests are a violation
    only if the service neither restarted nor rejoined its group, since at-least-once delivery explains them
    otherwise.
    """
    copies = _copies(run)
    showing = _showing(run)
    joins = [join for join in run.after_hit("joined") if join.group in run.roles.groups]
    trouble = [*run.service.exits, *joins][:1]
    cause = "replayed" if run.is_replay() else "duplicates"
    for trace, rows_each in showing.items():
        repeated = _repeated(run, trace, rows_each, copies)
        if repeated and (run.outcome.has_rows(trace.target) or not trouble):
            row = repeated[0]
            return violation(
                run,
                cause if trouble else "multiplied",
                trace.target or trace.topic,
                *trouble,
                *row.deliveries[:2],
                harm=f"{_text(run, trace, repeated, len(copies), 'took effect more than once')}.",
                sentence=f"That record was delivered {len(row.deliveries)} time(s).",
                table=trace.table,
                record=row.record,
            )
    again = [sent for sent in run.topic(backlog.topic).redeliveries if sent.number > backlog.number]
    for wrong in run.outcome.disproportions or ():
        subject, table, _, value = wrong.measure
        # A column that rises by 1 may count attempts.
        is_excess = wrong.each not in (0, 1) and (wrong.actual - wrong.expected) / wrong.each > 0
        if again and is_excess and not value and run.outcome.has_rows(subject):
            return violation(
                run,
                cause if trouble else "multiplied",
                subject,
                again[0],
                harm=f"{_wrong_measure_text(run, wrong)}.",
                sentence=f"Each added record adds {wrong.each:.12g}, and some were delivered again.",
                table=table,
            )
    is_shown = showing or run.outcome.disproportions is not None
    return Holds() if is_shown and not any(differences(run)) else Unknown(ONLY_PROGRESS, applies=False)


def differences(run: Ledger) -> Iterator[Difference]:
    if run.outcome.unreadable:
        return
    copies = _copies(run)
    showing = _showing(run)
    repeat = How.REPLAYED if run.is_replay() else How.REPEATED
    yield from _without_some_probes(run)
    for trace, rows_each in showing.items():
        for how, rows in (
            (How.MISSING, _absent(run, trace, copies)),
            (repeat, _repeated(run, trace, rows_each, copies)),
        ):
            if rows:
                text = _text(run, trace, rows, len(copies), f"are {how}")
                yield Difference(how, text, trace.target or trace.topic, trace.table)
    for wrong in run.outcome.disproportions or ():
        if wrong.measure.column:
            how = How.CHANGED
        elif wrong.actual < wrong.expected:
            how = How.MISSING
        else:
            how = repeat if wrong.each else How.EXTRA
        yield Difference(how, _wrong_measure_text(run, wrong), *wrong.measure[:3])


def _skipped(run: Ledger, backlog: Event, copies: list[Row]) -> Observation:
    """Report a consumer that jumped over some of the input records that a fault wrote after the test's body.

    A record was skipped if it was never delivered, and the consumer sought to or received a later offset in
    its partition.
    """
    topic = run.topic(backlog.topic)
    unsent = [row.record for row in copies if not row.deliveries]
    for position in (*topic.seeks, *topic.deliveries) if unsent and run.committers else ():
        is_past = position.place == unsent[0].event.place and position.offset > unsent[0].offset
        if is_past and position.number > backlog.number:
            return violation(
                run,
                "skipped",
                backlog.topic,
                *run.service.exits[:1],
                position,
                harm=f"The service never gets {run.record_text(unsent[0])}.",
                sentence=f"It went on from offset {position.offset}, but was never sent {len(unsent)} of the "
                f"{len(copies)} records that were waiting.",
                record=unsent[0],
            )
    return None


def _lost(run: Ledger, trace: Event, absent: list[Row], commit: Event, total: int) -> Verdict:
    row = absent[0]
    return violation(
        run,
        "lost",
        trace.target or trace.topic,
        *run.service.exits[:1],
        *row.deliveries[:1],
        commit,
        harm=f"{_text(run, trace, absent, total, 'are missing')}.",
        sentence=f"{run.commit_text(commit)}, and the records before and after the missing ones are there.",
        table=trace.table,
        record=row.record,
    )
