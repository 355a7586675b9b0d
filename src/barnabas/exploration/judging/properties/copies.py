"""What the marked copies after a test's body say about loss."""

from __future__ import annotations

from typing import Final

from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties.result import Holds, Observation, Unknown, violation
from barnabas.exploration.judging.rows import Row
from barnabas.exploration.observing.marks import PROBES
from barnabas.testing.events import Event

ONLY_PROGRESS: Final = "only progress is judged, because marked copies do not show in the outcome"


def loss(run: Ledger, backlog: Event) -> Observation:
    copies = [row for row in run.inputs if row.record.event.number > backlog.number][: backlog.count]
    if not copies:
        return Unknown(ONLY_PROGRESS, applies=False)
    first = copies[0].record.offset
    showing = [one for one in run.outcome.traces if set(range(first - PROBES, first)) <= set(one.offsets)]
    if skipped := _skipped(run, backlog, copies):
        return skipped
    remaining = {(trace.topic, trace.target, trace.table) for trace in showing}
    for probe in run.outcome.probes:
        if (probe.topic, probe.target, probe.table) not in remaining:
            return Unknown(
                f"{probe.table or run.name(probe.topic)} no longer has rows that it had before the fault"
            )
    if not showing:
        return Unknown(ONLY_PROGRESS, applies=False)
    if run.outcome.unreadable:
        return Unknown(run.outcome.unreadable)
    aside = {offset for trace in run.outcome.traces if trace not in showing for offset in trace.offsets}
    for trace in showing:
        present = aside.union(trace.offsets)
        if absent := [row for row in copies if row.record.offset not in present]:
            return _absent(run, trace, absent, len(copies))
    return Holds()


def _skipped(run: Ledger, backlog: Event, copies: list[Row]) -> Observation:
    """The service goes on from a position after copies that it was never sent."""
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
                advice="Keep the same group id, and go on from exactly its committed offset.",
                record=unsent[0],
            )
    return None


def _absent(run: Ledger, trace: Event, absent: list[Row], total: int) -> Observation:
    name, row = trace.table or run.name(trace.topic), absent[0]
    harm = f"{name}: {len(absent)} of {total} marked copies are missing"
    if run.service.unsettled:
        return Unknown(f"{harm}, and the service was still working")
    if trace.offsets[-1] < row.record.offset:
        return Unknown(f"{harm}, and a later one has no effect either")
    if not row.commit:
        return Unknown(f"{harm}, and no commit shows that the service was done")
    if run.service.exits:
        advice = "After a restart, handle every record from the committed offset on."
    else:
        advice = "Handle every record of a poll before its commit, and wait when a queue or buffer is full."
    return violation(
        run,
        "lost",
        trace.target or trace.topic,
        *run.service.exits[:1],
        *row.deliveries[:1],
        row.commit,
        harm=f"{harm}, first that of {run.record_text(row.record)}.",
        sentence=f"{run.commit_text(row.commit)}, and the copies before and after the missing ones "
        "are there.",
        advice=advice,
        record=row.record,
    )
