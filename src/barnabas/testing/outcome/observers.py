"""Snapshots the service's tables and HTTP requests, and records what changed in the run's history."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from datetime import datetime
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from barnabas.testing.events import Event, Moment, Source
from barnabas.testing.outcome.rows import rows_of
from barnabas.testing.processes import now_s

if TYPE_CHECKING:
    from barnabas.testing.journal import Journal

READ_TIMEOUT_S: Final = 10
_FIRST_CALL_WAIT_S: Final = 2
"""The longest time that a database call of the service waits for a table snapshot that is in progress.

The service's first database call triggers a snapshot. Other calls to that database wait until the snapshot is
done. But the function that takes the snapshot may query the same database, for example through the same
proxy. Without a limit, that query and the snapshot would wait for each other forever.
"""

Rows = Counter[tuple[str, str]]


@dataclass(eq=False, slots=True)
class Observer:
    """A named function that reads what the service wrote to one database or sent to one HTTP server.

    Attributes:
        function: returns the database's rows, or the HTTP requests as rows. A proxy can carry any protocol,
            so the function for its requests returns None until the traffic is known to be HTTP.
        pending: the future for the latest call of `function`. No new call starts until it is done.
    """

    name: str
    function: Callable[[], object]
    source: Source
    pending: Future[Rows | None] | None = field(default=None, init=False)

    def read(self) -> Rows | None:
        if self.pending is None or self.pending.done():
            self.pending = Future()
            threading.Thread(target=self._call, args=[self.pending], daemon=True).start()
            if wait([self.pending], READ_TIMEOUT_S).done:
                return self.pending.result()
        raise TimeoutError(f"it did not return within {READ_TIMEOUT_S} s")

    def _call(self, result: Future[Rows | None]) -> None:
        try:
            found = self.function()
            is_other_protocol = found is None and self.source == "requests"
            result.set_result(None if is_other_protocol else rows_of(self.name, found, datetime.now()))
        except Exception as error:
            result.set_exception(error)


class Observers:
    """The functions that read the service's tables and HTTP requests, for one test broker or cluster.

    They are called only during an exploration. Thread-safe.

    Attributes:
        restore: a function that adds deleted rows back to a snapshot, for tests that empty their tables as
            cleanup. Its arguments are the name of an `Observer` and the rows that were just read. It returns
            those rows plus the rows that the test deleted.
        left_out: case-insensitive glob patterns for the names of tables to omit from snapshots.
    """

    def __init__(self) -> None:
        self.restore: Callable[[str, Rows], Rows] | None = None
        self.left_out: Sequence[str] = ()
        self._early_s = 0.0
        self.all: list[Observer] = []
        self._journal: Journal | None = None
        self._lock = threading.Lock()
        self._rows: dict[str, Rows] = {}
        self._first_calls: dict[str, threading.Event] = {}
        self._has_input = False

    @property
    def is_recording(self) -> bool:
        return self._journal is not None

    def record(self, journal: Journal | None) -> None:
        self._journal, self._rows, self._first_calls, self._has_input = journal, {}, {}, False
        self.restore, self._early_s = None, 0
        self.read("before")

    def add(self, observer: Observer) -> None:
        self.all.append(observer)
        self.read("before", observer.name)

    def before_input(self) -> None:
        """Take the initial table snapshot when the test writes its first record.

        By then the test has usually emptied its database.
        """
        if self._journal and not self._has_input:
            self._has_input = True
            for observer in [] if self._journal.has_delivery() else list(self.all):
                if observer.source == "function":  # a proxy's server is read at its first call
                    self.read("before", observer.name)

    def before_call(self, target: str) -> None:
        """Take the initial table snapshot just before the service starts to work on its input.

        This runs before each call from the service to `target`, a database or another server. The snapshot is
        taken at the first such call after any consumer has received a record. If the service reads no topic,
        it is taken at the very first call.
        """
        if not self._journal or (self._journal.has_input and not self._journal.has_delivery()):
            return
        done = threading.Event()
        if (first := self._first_calls.setdefault(target, done)) is not done:
            first.wait(_FIRST_CALL_WAIT_S)
            return
        if target in self._rows:
            self.read("before", target)
        elif len(self._first_calls) == 1:
            self.read("before")
        done.set()

    def allow_early_readings(self, seconds: float) -> None:
        """Set a time budget for `read_early`, which blocks the test while it snapshots the tables.

        All later calls of `read_early` share these `seconds`. With 0, it takes no snapshots.
        """
        self._early_s = seconds

    def read_early(self, wait_for_service: Callable[[], object] = lambda: None) -> None:
        """Snapshot the tables while the test is still running, in case it empties them before it ends.

        This blocks the caller, so it does nothing once the time set by `allow_early_readings` is used up.

        Args:
            wait_for_service: called before the snapshot, to let the service finish its current work.
        """
        if self._early_s > 0:
            began_s = now_s()
            wait_for_service()
            # A reading that is under way may be the one that makes this call.
            self.read("working", wait_s=_FIRST_CALL_WAIT_S)
            self._early_s -= now_s() - began_s

    def read(self, moment: Moment, name: str | None = None, *, wait_s: float = -1) -> None:
        """Snapshot the service's tables and HTTP requests, and write the changed rows to the history.

        Of several observers with the same name, only one is read. A function passed to `observe` wins over a
        built-in reader, and a later function wins over an earlier one.

        Args:
            name: read only the observer with this name.
            wait_s: how long to wait for another thread's snapshot before skipping this one; -1 for no limit.
        """
        ranked = sorted(self.all, key=lambda observer: observer.source == "function")
        chosen = {observer.name: observer for observer in ranked if name in (None, observer.name)}
        if not (chosen and (journal := self._journal) and self._lock.acquire(timeout=wait_s)):
            return
        try:
            journal.write(Event(kind="reading", moment=moment))
            for observer in chosen.values():
                if event := self._change_of(observer):
                    journal.write(event)
        finally:
            self._lock.release()

    def _change_of(self, observer: Observer) -> Event | None:
        try:
            rows = observer.read()
            if self.restore and rows is not None:
                rows = self.restore(observer.name, rows)
        except Exception as error:
            reason = f"{type(error).__name__}: {error}".partition("\n")[0][:300]
            return Event(kind="unobserved", target=observer.name, source=observer.source, error=reason)
        if rows is None:
            return None
        for pattern in map(str.lower, self.left_out):
            rows = Counter(
                {key: count for key, count in rows.items() if not fnmatchcase(key[0].lower(), pattern)}
            )
        previous = self._rows.get(observer.name, Counter())
        self._rows[observer.name] = rows
        return Event(
            kind="observed",
            target=observer.name,
            source=observer.source,
            added=tuple((rows - previous).elements()),
            removed=tuple((previous - rows).elements()),
        )
