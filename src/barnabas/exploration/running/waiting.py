"""Waits until the service has no lag and has written the expected rows, or until it stops making progress."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

from barnabas.exploration.observing.history import NO_GROUP
from barnabas.exploration.running.stage import Stage
from barnabas.testing import inspection
from barnabas.testing.events import Event
from barnabas.testing.name_patterns import pattern_of
from barnabas.testing.processes import now_s, sleep

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule

_FAULT_MS: Final = 6_000
"""The longest time that a fault is expected to stay active after it first hits a request."""

_PATIENCE_MS: Final = 16_000
"""How long a service with lag may go without progress, after a fault is over, before it counts as stalled."""

_NO_FAULT_PATIENCE_MS: Final = 7_000
"""How long a service with lag may go without progress before it counts as stalled, if no fault has hit.

The time exceeds the default auto.commit.interval.ms.
"""

LATE_EFFECT_MS: Final = 6_000
"""How long to wait for missing output after the service's consumer lag has reached zero.

Output can come that late if, for example, the consumer fills an inbox table that a worker processes.
"""

SHORT_WAIT_MS: Final = 600
"""How long to wait after the service's consumer lag reaches zero, if no output seems to be missing."""

_WAIT_S_MAX: Final = 25
_EVENTS_MAX: Final = 70_000  # a service in a loop must not fill the history, which then shows nothing
_POLL_S: Final = 0.05
_QUIET_MS: Final = 150
"""How long a service must be idle to count as done.

Zero lag is not enough, because a service may commit before it writes its last output.
"""

_ASSIGNING_MS: Final = {"JoinGroup": math.inf, "SyncGroup": 2_000}
"""How long after a JoinGroup or SyncGroup request a consumer counts as still waiting for its partitions."""

_READING_MS: Final = 500
_REREADS_MIN: Final = 3
_REREADING_MS: Final = 3_000
"""How long after its latest repeated fetch or exit a service still counts as being stuck in a loop.

There are two kinds of loop. In one, a consumer without a group keeps fetching the same records. In the other,
the service's process keeps exiting.
"""


class Waiting:
    """Waits for the service under test to finish processing its input.

    Deliveries, commits, output records and changes to its database tables count as progress.

    Args:
        lagging: name patterns of the groups that keep some lag even without a fault, such as a group that
            never commits. Such a group counts as done once it has received all its input.
        lasting: the broker rule of a fault that would never end by itself. `wait` removes the rule
            `_FAULT_MS` after the fault first hit.
        follows_lag: whether to wait for consumer lag to reach zero. Pass False if the service stops when the
            test's body ends. The wait then lasts only until its tables and HTTP requests stop changing.
        on_lag: called once, if a consumer still has lag when the fault has ended.

    Attributes:
        ending: the events that say how the latest wait ended. After a successful wait, this is one `settled`
            event. Otherwise there is a `stalled` or `still working` event for each group with lag.
    """

    def __init__(
        self,
        stage: Stage,
        lagging: Collection[str],
        lasting: Rule | None,
        *,
        follows_lag: bool,
        on_lag: Callable[[], None] | None,
    ) -> None:
        self._stage, self._may_lag, self._lasting = stage, lagging, lasting
        self._follows_lag, self._on_lag = follows_lag, on_lag
        self.ending: list[Event] = []
        self._followed = 0
        self._signs: set[tuple[object, ...]] = set()
        self._groups: set[str] = set()
        self._topics: dict[str, set[str]] = {}
        self._joining_until_ms: dict[str, float] = {}
        self._written, self._delivered = Counter[tuple[str, int]](), Counter[tuple[str, int]]()
        self._hit_ms = self._progress_ms = self._call_ms = self._trouble_ms = 0
        self._has_backlog = self._is_restarting = False
        self._service_topics: set[str] = set()
        self._reads = Counter[tuple[object, ...]]()
        self._reread_ms = 0
        self._exits_ms: list[int] = []
        # The time of events is the brokers', which a test that freezes this process's clock does not stop.
        self._epoch_ms = max((event.time_ms for event in stage.events), default=0) - 1000 * now_s()

    @property
    def _now_ms(self) -> int:
        return round(self._epoch_ms + 1000 * now_s())

    def _is_new(self, *sign: object) -> bool:
        is_new = sign not in self._signs
        self._signs.add(sign)
        return is_new

    def _follow(self) -> None:
        events = self._stage.events[self._followed :]
        self._followed += len(events)
        for event in events:
            self._epoch_ms += max(0, event.time_ms - self._now_ms)
            if event.kind == "declared" or event.is_service:
                self._groups.add(event.group)
            self._follow_joins(event)
            self._follow_fetches(event)
            # A health check or a failing retry repeats one request, but so does the work on a backlog.
            attempt = event.time_ms if self._has_backlog else 0
            if event.kind == "assigned":
                self._topics.setdefault(event.group, set()).add(event.topic)
            elif event.kind == "fault":
                self._hit_ms = self._hit_ms or event.time_ms
            elif event.kind == "backlog":
                self._has_backlog = True
            elif event.kind in ("call failed", "started"):
                self._trouble_ms = event.time_ms
            elif event.kind in ("committed", "delivered"):
                self._delivered[event.place] = max(self._delivered[event.place], event.end)
                if self._is_new(event.group, event.place, event.end or event.offset):
                    self._progress_ms = event.time_ms
            elif event.kind in ("stored", "seeded"):
                if not event.is_service:
                    self._written[event.place] = event.offset + event.count
                if self._is_new(event.records, attempt):
                    self._progress_ms = event.time_ms
            elif event.kind == "called" and event.sequence and self._is_new(event.digest, attempt):
                self._call_ms = event.time_ms

    def _follow_joins(self, event: Event) -> None:
        if event.kind == "request" and event.api in _ASSIGNING_MS:
            self._joining_until_ms[event.group] = event.time_ms + _ASSIGNING_MS[event.api]

    def _joining(self) -> list[str]:
        """Return the service's groups that wait for their first assignment."""
        unassigned = sorted(self._groups - self._topics.keys())
        return [group for group in unassigned if self._now_ms < self._joining_until_ms.get(group, 0)]

    def _follow_fetches(self, event: Event) -> None:
        if event.kind == "exited":
            self._is_restarting = True
            self._exits_ms.append(event.time_ms)
        elif event.kind == "sought" and event.topic in self._service_topics:
            self._is_restarting = False
        elif event.kind == "delivered" and event.is_service:
            self._is_restarting = False
            self._service_topics.add(event.topic)
            self._reads[event.place, event.offset] += 1
            if self._reads[event.place, event.offset] >= _REREADS_MIN:
                self._reread_ms = event.time_ms

    @property
    def _is_in_crash_loop(self) -> bool:
        return len(self._exits_ms) >= _REREADS_MIN and self._now_ms < self._exits_ms[-1] + _REREADING_MS

    def _lagging(self) -> list[str]:
        """Return the service's consumer groups that have lag, or still wait for their first assignment.

        Consumers without a group are listed as `NO_GROUP`.

        For a group that does not commit, lag means that some input has not yet been delivered to it. Records
        that the service itself produced do not count as input here. The service may read such records only at
        startup, to restore its state, and so may never fetch the latest ones.
        """
        if not self._follows_lag:
            return []
        groups = sorted(self._groups & self._topics.keys())
        unread = {place[0] for place, end in self._delivered.items() if 0 < end < self._written[place]}
        lagging = self._joining()
        own_offsets = self._service_topics.difference(*self._topics.values())
        if own_offsets and NO_GROUP not in self._may_lag:
            is_rereading = self._now_ms < self._reread_ms + _REREADING_MS
            if self._is_restarting or is_rereading or not unread.isdisjoint(own_offsets):
                lagging.append(NO_GROUP)
        if not groups:
            return lagging
        with self._stage.kafka.hooks.client() as client:
            existing = {topic.name for topic in client.topics()}
            for group in groups:
                topics = self._topics[group] & existing
                if pattern_of(group) in self._may_lag:
                    has_lag = self._is_in_crash_loop or not unread.isdisjoint(topics)
                else:
                    has_lag = bool(topics and inspection.unconsumed(client, group, topics))
                if has_lag:
                    lagging.append(group)
        return lagging

    def _read(self) -> None:
        """Snapshot the service's database tables, and update the time of its latest progress.

        If the tables differ from the previous snapshot, that time is now. Otherwise the time of the service's
        latest database or HTTP call may be used, if it is later. It is used if there is no usable previous
        snapshot to compare with, or if a fault has added a backlog of input.
        """
        previous = self._stage.readings.final
        self._stage.observers.read("after")
        readings = self._stage.readings
        if previous and previous.tables != readings.after:
            self._progress_ms = self._now_ms
        elif not (previous and readings.sources) or previous.errors or self._has_backlog:
            self._progress_ms = max(self._progress_ms, self._call_ms)

    def wait(self, patience_ms: Callable[[], int]) -> bool:
        """Wait until the service has no lag and is idle. Return False if it stalls or takes too long.

        Args:
            patience_ms: returns how long to keep waiting for more output once the lag is zero. That time
                starts again whenever the service makes progress.
        """
        began_s, first, lagging, checked, read_ms = now_s(), len(self._stage.events), list[str](), (-1, -1), 0
        while True:
            self._follow()
            waited_s, now_ms = now_s() - began_s, self._now_ms
            is_fault_over = now_ms > self._hit_ms + _FAULT_MS
            if is_fault_over and self._lasting:
                self._lasting.remove()
                self._stage.note(Event(kind="lifted"))
                self._lasting, self._progress_ms = None, now_ms
            if self._joining():  # it is the broker that takes this time
                self._progress_ms = now_ms
            is_quiet = now_ms > max(self._progress_ms, self._call_ms) + _QUIET_MS
            if checked[1] != int(waited_s) or (is_quiet and checked[0] != len(self._signs)):
                lagging, checked = self._lagging(), (len(self._signs), int(waited_s))
            if self._hit_ms and is_fault_over and lagging and self._on_lag:
                self._on_lag()
                self._on_lag = None
            is_idle = not (lagging or self._stage.kafka.hooks.calls.is_holding)
            is_idle = is_idle and (is_quiet or (is_fault_over and waited_s > 1))
            idle_ms = now_ms - max(self._progress_ms, self._hit_ms + _FAULT_MS)
            is_stalled = idle_ms > (_PATIENCE_MS if self._hit_ms else _NO_FAULT_PATIENCE_MS)
            is_late = waited_s > _WAIT_S_MAX or len(self._stage.events) - first > _EVENTS_MAX
            if is_idle and not is_late and now_ms > read_ms + _READING_MS:
                self._read()
                read_ms, needed_ms = now_ms, max(patience_ms(), SHORT_WAIT_MS if self._may_lag else 0)
                # Something else may keep changing the outcome, as a heartbeat does.
                is_endless = needed_ms <= SHORT_WAIT_MS and waited_s > 3
                if self._now_ms - max(self._progress_ms, self._trouble_ms) >= needed_ms or is_endless:
                    self.ending = [Event(kind="settled")]
                    return True
            elif is_late or (lagging and is_stalled):
                progress_ms = self._progress_ms
                self._read()
                is_stalled = is_stalled and progress_ms == self._progress_ms
                if is_stalled or is_late:
                    self.ending = [
                        Event(kind="stalled" if is_stalled else "still working", group=group)
                        for group in lagging or [""]
                    ]
                    return False
            elif waited_s > 2 and now_ms > read_ms + 4 * _READING_MS:
                self._read()
                read_ms = now_ms - _READING_MS
            sleep(_POLL_S)
