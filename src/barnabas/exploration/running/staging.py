"""The scripts of the faults that are more than a rule: they signal the service, or add input after the test.

A script runs in the test's process. It injects and records, and judges nothing.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from itertools import count, cycle, islice
from typing import Final

from barnabas.exploration.observing.history import History
from barnabas.exploration.observing.marks import (
    ALL_IDS,
    MARK_MAX,
    MARK_MIN,
    OWN_IDS,
    PROBES,
    marked,
    marks_in,
)
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.stage import Stage
from barnabas.exploration.running.waiting import LATE_EFFECT_MS, SHORT_WAIT_MS, Waiting
from barnabas.testing.events import HEARTBEATS, Event
from barnabas.testing.faults import Rule
from barnabas.testing.kinds import ALL_KINDS, DeliverOne
from barnabas.testing.seed import Record

_FIRST_CALL_S: Final = 3
"""A record that has caused no call by then is filtered, or waits for a batch."""

_REVOKING_S: Final = 1
_BACKLOG_BYTES_MAX: Final = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Script:
    """The steps of one kind of fault. One without a rule notes its own `fault` event.

    Attributes:
        during: gets the fault's rule before the test, and returns what a thread does during the test. The
            rules that it enters into the stack end with that thread.
        after: runs after the test's body, if there is a declared service. It ends with `Waiting.wait`.
    """

    during: Callable[[Stage, Fault, Rule, ExitStack], Callable[[], None] | None] | None = None
    after: Callable[[Stage, Fault, Waiting], None] | None = None


def _number(fault: Fault) -> float:
    return float(fault.arguments[0] if fault.arguments else fault.spec.arguments[-1].default)


def _signal(stage: Stage, fault: Fault, _rule: Rule, _rules: ExitStack) -> Callable[[], None]:
    def run() -> None:
        if stage.wait_for(lambda: stage.of("fault")):
            for service in list(stage.kafka._services):
                service._interrupt(is_kill=fault.spec.signal == "SIGKILL")

    return run


def _hold_calls(stage: Stage, fault: Fault, hold: Rule, rules: ExitStack) -> Callable[[], None] | None:
    """Read the outcome at the end of the hold, and again before further records are delivered."""
    if not stage.observers.is_recording:
        return None
    rules.enter_context(hold)._mark("is_prolonged")
    alone = Rule([]) if fault.after else rules.enter_context(stage.kafka.faults._add(DeliverOne.action))
    alone._mark("is_kept")

    def has_changed() -> bool:
        stage.is_over.wait(0.1)
        stage.observers.read("released")
        held = (reading for reading in stage.readings.all if reading.start.moment == "held")
        return any(reading.tables != stage.readings.all[-1].tables for reading in held)

    def run() -> None:
        stage.wait_for(lambda: stage.of("delivered"))
        if not stage.wait_for(lambda: hold.hits, _FIRST_CALL_S):
            alone.remove()
        if stage.wait_for(lambda: hold.hits) and not stage.is_over.wait(_number(fault)):
            stage.observers.read("held")
            hold.remove()
            if stage.readings.sources and not fault.after:
                stage.wait_for(has_changed, _FIRST_CALL_S)

    return run


def _outage(stage: Stage, fault: Fault, outage: Rule, rules: ExitStack) -> Callable[[], None]:
    """Read the outcome at the end of an outage, which keeps writes back as a hold does."""
    rules.enter_context(outage)._mark("is_prolonged")

    def run() -> None:
        if stage.wait_for(lambda: outage.hits) and not stage.is_over.wait(_number(fault)):
            stage.observers.read("held")

    return run


def _rebalance_held(stage: Stage, fault: Fault, hold: Rule, rules: ExitStack) -> Callable[[], None]:
    def run() -> None:
        if not stage.wait_for(lambda: hold.hits):
            return
        rules.enter_context(hold)
        rules.enter_context(stage.kafka.faults._add("rebalance", only=fault.group or None, times=1))
        if stage.wait_for(lambda: any(hit.api in HEARTBEATS for hit in stage.of("fault")), _number(fault)):
            stage.is_over.wait(_REVOKING_S)

    return run


class _Copies:
    """Writes copies of the test's records to one topic, and looks for their marks."""

    def __init__(self, stage: Stage, fault: Fault, waiting: Waiting) -> None:
        self._stage, self._waiting, self._count = stage, waiting, int(_number(fault))
        self._topic = History(stage.events).names.get(fault.topic, fault.topic)
        self._models = [
            Record.of({name: getattr(record, name) for name in ("key", "value", "headers", "partition")})
            for record in stage.records(self._topic)
        ]
        self._marks = count(MARK_MIN + secrets.randbelow(MARK_MAX - 2 * MARK_MIN))
        self._ids = OWN_IDS
        self._offsets: dict[int, int] = {}
        self._start = len(stage.events)

    def probe(self) -> bool:
        """Find out which marks show without a fault. Return False if the service cannot get past them."""
        for ids in (OWN_IDS, ALL_IDS) if self._models else ():
            self._ids = ids
            self._write_marked(PROBES)
            if not self._waiting.wait(lambda: 0 if self._showing() else SHORT_WAIT_MS):
                return False
            if self._showing():
                break
            self._offsets.clear()
        return True

    def write(self, when: str = "") -> None:
        """Inject the fault: marked copies if their marks show, and else plain ones."""
        if not self._models:
            return
        largest = max(len(model.value or b"") for model in self._models)
        number = max(1, min(self._count, _BACKLOG_BYTES_MAX // (largest + 1)))
        for trace in self._showing():
            self._stage.note(trace)
        detail = f"{self._topic} with {number} more records{when}"
        self._stage.note(Event(kind="fault", topic=self._topic, detail=detail))
        self._stage.note(Event(kind="backlog", topic=self._topic, count=number))
        if self._offsets:
            self._write_marked(number)
        else:
            self._stage.kafka._write(self._topic, list(islice(cycle(self._models), number)))

    def follow(self) -> None:
        """Wait for the service, and record where each mark is."""
        if self._waiting.wait(self._patience_ms) and self._patience_ms():
            # It shows whether the service still takes such records, and has not run out of stock.
            self._write_marked(1)
            self._waiting.wait(lambda: SHORT_WAIT_MS)
        for trace in self._traces():
            self._stage.note(trace)

    def _write_marked(self, number: int) -> None:
        marks, start = list(islice(self._marks, number)), len(self._stage.events)
        self._stage.kafka._write(self._topic, [marked(self._models[0], self._ids, mark) for mark in marks])
        batches = (event for event in self._stage.events[start:] if event.kind == "seeded")
        offsets = (batch.offset + index for batch in batches for index in range(batch.count))
        self._offsets.update(zip(marks, offsets, strict=False))

    def _traces(self) -> list[Event]:
        if not self._offsets:
            return []
        readings, sinks = self._stage.readings, dict[Event, Iterable[str]]()
        for observer, table in readings.after:
            sinks[Event(kind="traced", target=observer, table=table)] = readings.written((observer, table))
        written = {event.topic for event in self._stage.events[self._start :] if event.kind == "stored"}
        for topic in sorted(written - {self._topic}):
            data = (
                part or b"" for record in self._stage.records(topic) for part in (record.key, record.value)
            )
            sinks[Event(kind="traced", topic=topic)] = [part.decode("latin-1") for part in data]
        traces = []
        for trace, texts in sinks.items():
            if marks := marks_in(texts) & self._offsets.keys():
                traces.append(replace(trace, offsets=tuple(sorted(self._offsets[mark] for mark in marks))))
        return traces

    def _showing(self) -> list[Event]:
        probes = tuple(islice(self._offsets.values(), PROBES))
        # A topic that only the copies reach is one for dead letters.
        usual = {"", *(event.topic for event in self._stage.events[: self._start] if event.kind == "stored")}
        return [
            trace for trace in self._traces() if trace.offsets[:PROBES] == probes and trace.topic in usual
        ]

    def _patience_ms(self) -> int:
        is_complete = all(len(trace.offsets) == len(self._offsets) for trace in self._showing())
        return 0 if is_complete else LATE_EFFECT_MS


def _backlog(stage: Stage, fault: Fault, waiting: Waiting) -> None:
    copies = _Copies(stage, fault, waiting)
    copies.write()
    copies.follow()


def _marked_backlog(stage: Stage, fault: Fault, waiting: Waiting) -> None:
    copies = _Copies(stage, fault, waiting)
    if copies.probe():
        copies.write()
        copies.follow()


def _restart_waiting(stage: Stage, fault: Fault, waiting: Waiting) -> None:
    copies = _Copies(stage, fault, waiting)
    services = [service for service in stage.kafka._services if not service._is_stopped.is_set()]
    if not (copies.probe() and services):
        return
    for service in services:
        service.stop()
    stage.note(Event(kind="exited", detail="SIGTERM"))
    copies.write(" while the service was stopped")
    for service in services:
        service.restart()
    copies.follow()


SCRIPTS: Final[Mapping[str, Script]] = {
    **{action: Script(during=_signal) for action, kind in ALL_KINDS.items() if kind.signal},
    "hold_calls": Script(during=_hold_calls),
    "fail_calls": Script(during=_outage),
    "rebalance_held": Script(during=_rebalance_held),
    "backlog": Script(after=_backlog),
    "marked_backlog": Script(after=_marked_backlog),
    "restart_waiting": Script(after=_restart_waiting),
}
"""By the name of the fault's method."""
