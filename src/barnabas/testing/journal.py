"""Lets the test process read and append to the history file, in which the brokers log a test run's events.

The test process adds the events that no broker sees, such as the database calls of the service under test.
"""

from __future__ import annotations

import threading
from pathlib import Path

from barnabas.testing.events import Event, parse_event
from barnabas.testing.recording import Recorder


class Tail:
    """Reads new events from a history file while the brokers append to it, like `tail -f`."""

    def __init__(self, path: Path) -> None:
        self._path, self._position = path, 0

    def read(self) -> list[Event]:
        """Return the events appended since the last call. A partly written line is left for later."""
        try:
            with self._path.open("rb") as file:
                file.seek(self._position)
                lines = file.read().split(b"\n")[:-1]
        except FileNotFoundError:  # the exploration has ended
            return []
        self._position += sum(len(line) + 1 for line in lines)
        return [parse_event(line) for line in lines]


class Journal:
    """Appends events to a run's history file from any thread, within the size limits of a `Recorder`.

    Attributes:
        is_used: whether any event has been written.
        has_input: whether the service under test reads a topic. If it does, its database and HTTP calls count
            as background calls until a record has been delivered. If it does not, faults can be aimed at its
            calls from the start.
    """

    def __init__(self, path: Path, *, has_input: bool = True) -> None:
        self.has_input = has_input
        self._recorder, self._tail = Recorder(str(path), 0), Tail(path)
        self._lock = threading.Lock()
        self._has_delivery = self.is_used = False

    def write(self, event: Event) -> None:
        with self._lock:
            self.is_used = True
            self._recorder.write(event)

    def has_delivery(self) -> bool:
        """Whether any consumer has been sent a record, according to the history file.

        A broker writes the `delivered` event before it sends the records, so the answer is never out of date.
        """
        with self._lock:
            if not self._has_delivery:
                self._has_delivery = any(event.kind == "delivered" for event in self._tail.read())
            return self._has_delivery

    def close(self) -> None:
        with self._lock:
            self._recorder.close()
