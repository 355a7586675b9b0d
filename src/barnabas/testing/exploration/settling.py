"""Keeps a declared service running after the test's body, until the fault is over and its lag is zero.

It only waits and records how that ended. `properties/progress.py` judges it.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import cycle, islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from barnabas.client.errors import ClientError
from barnabas.testing import inspection
from barnabas.testing.events import Event
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.history import History
from barnabas.testing.journal import Tail
from barnabas.testing.kinds import Backlog
from barnabas.testing.processes import now_s, sleep
from barnabas.testing.seed import Record

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule
    from barnabas.testing.kafka import _Kafka

_FAULT_MS: Final = 6_000
"""No planned fault lasts longer after its first hit."""

_PATIENCE_MS: Final = 16_000
"""How long a service may show no progress once the fault is over."""

_NO_FAULT_PATIENCE_MS: Final = 7_000
"""It outlasts the default auto.commit.interval.ms."""

_WAIT_S_MAX: Final = 25
_POLL_S: Final = 0.05
_QUIET_MS: Final = 150
"""A service that commits first has no lag before its last effect."""

_BACKLOG_BYTES_MAX: Final = 64 * 1024 * 1024


def reaches_zero_lag(baselines: Sequence[History]) -> bool:
    return not any(history.of("stalled", "still working") for history in baselines)


class Settling:
    """The end of one run on one broker or cluster.

    Attributes:
        has_backlog: it has injected that fault.
    """

    def __init__(
        self, kafka: _Kafka, history: Path, fault: Fault | None, rule: Rule | None, *, waits_for_lag: bool
    ) -> None:
        self._kafka, self._tail, self._fault, self._rule = kafka, Tail(history), fault, rule
        # A lasting error in requests withholds the input on purpose.
        self._waits = waits_for_lag and not (fault and fault.is_lasting and fault.spec.is_retried)
        self._has_run = self.has_backlog = False
        self._events: list[Event] = []
        self._signs: set[tuple[object, ...]] = set()
        self._groups: set[str] = set()
        self._topics: dict[str, set[str]] = {}
        self._hit_ms = self._progress_ms = self._end_ms = 0
        self._began_s = 0.0

    def run(self) -> None:
        kafka, journal = self._kafka, self._kafka._calls.journal
        has_process = any(not service._is_stopped.is_set() for service in kafka._services)
        if self._has_run or not (has_process or (journal and journal.is_used)):
            return
        self._has_run = True
        self._follow()
        if not (has_process or any(event.kind == "declared" for event in self._events)):
            return
        kafka._note(Event(kind="test ended"))
        self._began_s = now_s()
        with suppress(ClientError, RuntimeError, TimeoutError):  # the test has stopped its broker
            if self._fault and self._fault.spec is Backlog:
                self._add_backlog(self._fault)
            if self._waits:
                self._wait()
        kafka._calls.is_recording = False

    def _follow(self) -> None:
        for event in self._tail.read():
            self._events.append(event)
            sign: tuple[object, ...] = ()
            if event.kind == "declared" or event.is_service:
                self._groups.add(event.group)
            if event.kind == "assigned":
                self._topics.setdefault(event.group, set()).add(event.topic)
            elif event.kind == "fault":
                self._hit_ms = self._hit_ms or event.time_ms
            elif event.kind == "test ended":
                self._end_ms = event.time_ms
            elif event.kind in ("committed", "delivered"):
                sign = event.group, event.place, event.end or event.offset
            elif event.kind in ("stored", "seeded") or (event.kind == "called" and event.offset):
                # A health check or a failing retry repeats one request, but so does the work on a backlog.
                sign = event.detail, event.records, event.time_ms if self.has_backlog else 0
            if sign and sign not in self._signs:
                self._signs.add(sign)
                self._progress_ms = event.time_ms

    def _add_backlog(self, fault: Fault) -> None:
        topic = History(self._events).names.get(fault.topic, fault.topic)
        count = int(fault.arguments[0]) if fault.arguments else Backlog.arguments[1].default
        copies, size_bytes = [], 0
        for record in islice(cycle(self._kafka.records(topic, missing_ok=True)), count):
            size_bytes += len(record.value or b"")
            if size_bytes <= _BACKLOG_BYTES_MAX:
                copies.append(
                    Record.of(
                        {name: getattr(record, name) for name in ("key", "value", "headers", "partition")}
                    )
                )
        if copies:
            self.has_backlog = True
            self._kafka._note(
                Event(kind="fault", topic=topic, detail=f"{topic} with {len(copies)} more records")
            )
            self._kafka._note(Event(kind="backlog", topic=topic, count=len(copies)))
            self._kafka._write(topic, copies)

    def _lagging(self) -> list[str]:
        groups = sorted(self._groups & self._topics.keys())
        with self._kafka._client(outlasts_outage=False) as client:
            existing = {topic.name for topic in client.topics()}
            read = {group: self._topics[group] & existing for group in groups}
            return [
                group for group in groups if read[group] and inspection.unconsumed(client, group, read[group])
            ]

    def _wait(self) -> None:
        lagging, checked = list[str](), (-1, -1)
        while True:
            self._follow()
            waited_s = now_s() - self._began_s
            now_ms = self._end_ms + 1000 * waited_s
            is_fault_over = now_ms > self._hit_ms + _FAULT_MS
            if is_fault_over and self._rule and self._fault and self._fault.is_lasting:
                self._rule.remove()
                self._rule, self._progress_ms = None, round(now_ms)
            if checked != (len(self._signs), int(waited_s)):  # after progress, and each second
                lagging, checked = self._lagging(), (len(self._signs), int(waited_s))
            is_quiet = now_ms > self._progress_ms + _QUIET_MS and not self._kafka._calls.is_holding
            if not lagging and (is_quiet or (is_fault_over and waited_s > 1)):
                self._kafka._note(Event(kind="settled"))
                return
            idle_ms = now_ms - max(self._progress_ms, self._hit_ms + _FAULT_MS)
            is_stalled = idle_ms > (_PATIENCE_MS if self._hit_ms else _NO_FAULT_PATIENCE_MS)
            if is_stalled or waited_s > _WAIT_S_MAX:
                for group in lagging:
                    self._kafka._note(Event(kind="stalled" if is_stalled else "still working", group=group))
                return
            sleep(_POLL_S)
