"""Lays out the events that show a bug as a timeline with three columns: input, output and offset commits."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from barnabas.exploration.judging.properties.result import Verdict
from barnabas.exploration.judging.roles import Roles, roles_of
from barnabas.exploration.observing.history import History, Record
from barnabas.testing.events import Event

INPUT, OUTPUT, COMMITS = range(3)

_NEAR_ROWS: Final = 6
"""How many rows a long timeline shows around each important event."""
_ROWS_MAX: Final = 60
_KEYS_MAX: Final = 6

_LAYOUT: Final[dict[str, tuple[int | None, str, str]]] = {
    "fault": (None, "bad", "The fault hits {subject}"),
    "inserted": (INPUT, "warn", "{detail} in {place} at {offset}"),
    "delivered": (INPUT, "info", "{place} at {offset}"),
    "sought": (INPUT, "", "fetches {place} from {offset}"),
    "held": (OUTPUT, "warn", "held: {count} for {place}"),
    "stored": (OUTPUT, "good", "stored: {count} in {place}"),
    "refused": (OUTPUT, "bad", "refused: {count} for {place}, {error}"),
    "committed": (COMMITS, "", "{place} up to {offset}"),
    "commit refused": (COMMITS, "bad", "refused: {place} up to {offset}, {error}"),
    "transaction": (COMMITS, "", "transaction: {ending}"),
    "left": (COMMITS, "", "a member leaves"),
    "call held": (OUTPUT, "warn", "held: a call to {target}"),
    "called": (OUTPUT, "good", "done: a call to {target}"),
    "call failed": (OUTPUT, "bad", "failed: a call to {target}"),
    "call unanswered": (OUTPUT, "warn", "done without a response: a call to {target}"),
    "exited": (None, "warn", "The service exits with {detail}"),
    "lifted": (None, "", "The refusal is lifted"),
    "test ended": (None, "", "The test's body ends"),
    "stalled": (None, "bad", "The service still has lag"),
    "still working": (None, "bad", "The service still has lag"),
}
"""The timeline column, CSS class and text of each kind of event that is shown."""

_MARKS: Final = {
    "lost": "lost",
    "dropped_on_retry": "lost",
    "skipped": "skipped",
    "reordered": "out of order",
    "early_commit": "committed early",
    "commit_ahead": "committed early",
    "stuck": "stuck",
}

_WRONG_COMMITS: Final = {
    "early_commit": "wrong: before its effect",
    "commit_ahead": "wrong: before its effect",
    "lost": "wrong: its effect is lost",
    "dropped_on_retry": "wrong: its effect is lost",
    "skipped": "wrong: it skips records",
    "last_offset": "wrong: one too low",
    "bypassed_transaction": "wrong: outside the transaction",
}
"""The kinds of bug that are a wrong offset commit, each with the timeline's label for that commit."""


@dataclass(frozen=True, slots=True)
class Row:
    """One row of a timeline: an event, or a marker for omitted events if it has no `seconds`.

    Attributes:
        lane: the column of the timeline: INPUT, OUTPUT or COMMITS. None spans all three.
        tone: the CSS class that colours the row, such as "good" or "bad".
        actor: the event's consumer group, or else its client id.
        mark: a label that highlights the row, such as "lost: key 7" or "sent again". Empty for most rows.
    """

    text: str
    seconds: float | None = None
    lane: int | None = None
    tone: str = ""
    actor: str = ""
    keys: str = ""
    mark: str = ""
    is_decisive: bool = False


def timelines(verdict: Verdict) -> list[list[Row]]:
    """Return the timelines of the runs with and without the fault; none if no events were recorded."""
    if not verdict.histories:
        return []
    run, base = verdict.histories
    record, twin = verdict.record, None
    if record:  # keys may be new in each run, so the position identifies it
        place = record.event.place, record.offset
        each = base.records.get(record.event.topic, [])
        twin = next((one for one in each if (one.event.place, one.offset) == place), None)
    roles = verdict.roles or roles_of(base)
    marks, wrong = _marks(run, record, _MARKS.get(verdict.cause, "this record")), set()
    if verdict.cause in _WRONG_COMMITS:
        wrong = {event.number for event in verdict.events if event.kind == "committed"}
        marks |= dict.fromkeys(wrong, _WRONG_COMMITS[verdict.cause])
    return [
        _rows(run, roles, marks, {event.number for event in verdict.events}, wrong),
        _rows(base, roles, _marks(base, twin, "the same record"), (), ()),
    ]


def _is_shown(roles: Roles, event: Event) -> bool:
    """Whether the timeline shows an event. It omits the test's own reads and writes, and background calls."""
    if event.kind == "stored":
        return event.topic not in roles.seeds
    if event.target:
        return event.sequence > 0
    if event.kind in ("delivered", "sought"):
        return event.topic in roles.readers or event.topic not in roles.test_readers
    return event.group not in roles.test_groups


def _marks(history: History, record: Record | None, label: str) -> dict[int, str]:
    """Map event numbers to the labels that highlight those events in a timeline.

    A redelivery is labelled "sent again", and duplicate output is labelled "repeated".

    If the input record `record` is given, its deliveries, its output and its offset commit are labelled too.
    Their label combines the argument `label` with the record's key, as in "lost: key 7".
    """
    marks = {one.number: "sent again" for one in history.redeliveries}
    stored = set[tuple[str, tuple[str, str]]]()
    for batch in history.end.batches:
        records = {(batch.topic, one) for one in batch.records}
        marks |= {batch.number: "repeated"} if records & stored else {}
        stored |= records
    if record:
        name = f"key {record.key}" if record.key else f"offset {record.offset}"
        outputs = (
            one
            for one in history.of("held", "stored", "refused")
            if record.key and one.topic != record.event.topic and record.key in dict(one.records)
        )
        commits = [
            one
            for one in history.end.commits
            if one.place == record.event.place and one.offset > record.offset
        ]
        for one in (*history.deliveries(record), *outputs, *commits[:1]):
            if not (label == "lost" and one.kind == "stored"):  # that is another record of its key
                marks.setdefault(one.number, f"{label}: {name}")
    return marks


def _rows(
    history: History, roles: Roles, marks: dict[int, str], decisive: Collection[int], wrong: Collection[int]
) -> list[Row]:
    events = [
        history.recorded[one.number]
        for one in history.events
        if one.kind in _LAYOUT and (one.number in decisive or _is_shown(roles, one))
    ]
    chosen: Collection[int] = range(len(events))
    if len(events) > _ROWS_MAX:
        anchors = [index for index, one in enumerate(events) if one.number in decisive]
        anchors += [index for index, one in enumerate(events) if one.number in marks]
        near = (index + step for index in anchors for step in range(-_NEAR_ROWS, _NEAR_ROWS + 1))
        chosen = list(dict.fromkeys([*anchors[: _ROWS_MAX // 2], *near, *chosen]))[:_ROWS_MAX]
    rows, last = [], -1
    for index in [*sorted(one for one in chosen if 0 <= one < len(events)), len(events)]:
        rows += [Row(f"{index - last - 1} event(s) left out")] if index > last + 1 else []
        rows += [_row(one, events[0], marks, decisive, wrong) for one in events[index : index + 1]]
        last = index
    return rows


def _row(
    event: Event, first: Event, marks: dict[int, str], decisive: Collection[int], wrong: Collection[int]
) -> Row:
    lane, tone, text = _LAYOUT[event.kind]
    return Row(
        event.told(text + (f" to {event.end - 1}" if event.end - 1 > event.offset else "")),
        (event.time_ms - first.time_ms) / 1000,
        lane,
        "bad" if event.number in wrong else tone,
        event.group or event.client,
        event.keys_text(_KEYS_MAX),
        marks.get(event.number, ""),
        event.number in decisive,
    )
