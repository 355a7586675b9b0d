"""Preserves the rows that the service wrote, for a test that empties its tables before it ends.

A snapshot after such a test would find nothing. So the tables are also snapshotted during the test, after
each step of the service. If the test then empties a table, the last snapshot before that is used, provided
that the service had finished its work by then.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from barnabas.exploration.judging.roles import GivenRoles, roles_of
from barnabas.exploration.observing.history import History
from barnabas.exploration.observing.readings import Reading, Readings, Table, Tables
from barnabas.exploration.running.stage import Stage
from barnabas.testing.events import Event
from barnabas.testing.outcome.observers import Rows
from barnabas.testing.outcome.tables import UnreadableError

_COMMIT_WAIT_S: Final = 1
_CLEANUP_MS: Final = 1_000
"""The longest time that a test is assumed to need to empty its tables at the end of its body.

A snapshot from more than this long before the end is assumed to show the tables before that cleanup.
"""


def _has_written(readings: Readings, reading: Reading, table: Table) -> bool:
    return bool(reading.tables.get(table, Counter()) - readings.before.get(table, Counter()))


def _work(events: Sequence[Event]) -> list[Event]:
    return [event for event in events if event.kind in ("called", "call unanswered") and event.sequence]


def emptied_tables(history: History, given: GivenRoles) -> Iterator[Table]:
    """Yield the tables that the test itself emptied as cleanup, judging by a run without a fault.

    Tables whose rows the service deleted are not included.
    """
    readings, has_work = history.readings, bool(_work(history.events))
    for table in readings.after:
        steps = [pair for pair in pairwise(readings.all) if _has_written(readings, pair[0], table)]
        if readings.written(table) or not steps or steps[-1][0].start.moment != "working":
            continue
        full, empty = steps[-1]
        has_call = any(full.start.number < call.number < empty.end.number for call in history.of("called"))
        is_all_gone = not any(readings.written(other) for other in readings.after if other[0] == table[0])
        is_last_change = is_all_gone and empty.tables == readings.after
        # Without input or calls, the rows may be the test's own, which a relay deletes.
        if (has_work and not has_call) or (is_last_change and (has_work or roles_of(history, given).readers)):
            yield table


def _delivered(events: Sequence[Event]) -> dict[str, int]:
    """Count the records that were delivered to consumers, by topic.

    A topic for which no group committed an offset is left out, because its reader is assumed to be the test
    and not the service.
    """
    history = History(events)
    return {commit.topic: history.end.received[commit.topic] for commit in history.end.commits}


def _is_committed(events: Sequence[Event]) -> bool:
    history = History(events)
    return bool(history.committers) and not history.end.has_open_input(history.committers)


class EarlyReadings:
    """Snapshots the service's tables while the test's body runs, in case the test then empties them."""

    def __init__(self, stage: Stage, emptied: Sequence[Sequence[str]], delay_s: float) -> None:
        self._stage, self._emptied = stage, [(observer, table) for observer, table in emptied]
        self._has_body_ended = threading.Event()
        self._kept: Tables = {}
        self._left: Tables = {}
        self._unknown: set[Table] = set()
        self._may_change = False
        stage.observers.allow_early_readings(delay_s)

    def follow(self) -> None:
        """Snapshot the service's tables after each offset commit or produced batch in the test's body.

        Database calls are not watched here. The proxy that relays a call takes its own snapshot afterwards.
        """
        stage, count = self._stage, 0
        while not (self._has_body_ended.wait(0.01) or stage.is_over.is_set()):
            if count != (count := len(stage.of("committed", "stored"))):
                stage.observers.read("working")

    def read_when_settled(self) -> None:
        """Wait briefly for the service to commit its input offsets, and then snapshot its tables.

        Do nothing if Barnabas sees the service's database calls through a proxy, because the proxy already
        takes a snapshot after each call.
        """
        stage = self._stage
        if stage.observers.all and stage.of("delivered") and not _work(stage.events):
            stage.observers.read_early(
                lambda: stage.wait_for(lambda: _is_committed(stage.events), _COMMIT_WAIT_S)
            )

    def end(self, *, has_more_input: bool) -> None:
        """Stop taking snapshots, because the test's body has ended, and remember the rows that it deleted.

        The test's cleanup may have emptied tables that the service wrote to. The rows of such a table are
        taken from a snapshot made before the cleanup. They are added to every later snapshot, as if the test
        had not deleted them.

        Args:
            has_more_input: the fault will produce more input records, so the tables may still change.
        """
        stage, self._may_change = self._stage, has_more_input
        self._has_body_ended.set()
        stage.observers.allow_early_readings(0)
        if not self._emptied:
            return
        stage.observers.read("working")
        readings = stage.readings
        early = [
            reading for reading in readings.all if reading.start.moment == "working" and not reading.errors
        ]
        for table in self._emptied:
            if not early or _has_written(readings, early[-1], table):
                continue  # the test failed before its cleanup
            full = [reading for reading in early if _has_written(readings, reading, table)]
            old = [
                reading for reading in early if reading.end.time_ms < early[-1].start.time_ms - _CLEANUP_MS
            ]
            seen = next(reversed(full or old), None)
            if stage.of("call failed") and not _work(stage.events):  # no call has got through
                self._kept[table] = readings.before.get(table, Counter())
            elif seen and (has_more_input or self._had_settled(seen)):
                self._kept[table] = seen.tables.get(table, Counter())
            elif not has_more_input:
                self._unknown.add(table)
            self._left[table] = early[-1].tables.get(table, Counter())
        stage.observers.restore = self._restore

    def _had_settled(self, reading: Reading) -> bool:
        events = self._stage.events
        position = next(number for number, event in enumerate(events) if event is reading.start)
        if _work(events):
            return not _work(events[position:])
        return _is_committed(events[:position]) and _delivered(events[:position]) == _delivered(events)

    def _restore(self, observer: str, rows: Rows) -> Rows:
        for table in self._emptied:
            if table[0] != observer or table not in (*self._kept, *self._unknown):
                continue
            now = Counter({row: count for (name, row), count in rows.items() if name == table[1]})
            if table in self._unknown or (now != self._left[table] and not self._may_change):
                raise UnreadableError(f"the test emptied {table[1]} before the service had settled")
            restored = self._kept[table] + (now - self._left[table])
            rows = Counter({key: count for key, count in rows.items() if key[0] != table[1]})
            rows.update({(table[1], row): count for row, count in restored.items()})
        return rows
