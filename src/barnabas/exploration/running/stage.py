"""A live view of a test run, for the code that injects multi-step faults or waits for the service."""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from barnabas.client.consumer import ConsumedRecord
from barnabas.exploration.observing.readings import Readings
from barnabas.testing import inspection
from barnabas.testing.events import Event, Kind
from barnabas.testing.journal import Tail
from barnabas.testing.processes import now_s

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase

_POLL_S: Final = 0.01


class Stage:
    """A live view of the events that one broker or cluster records during a test run. Thread-safe.

    Callers can read the events so far, and wait until a condition is true.

    Attributes:
        is_over: set when the run ends, which ends every wait.
    """

    def __init__(self, kafka: KafkaBase, history: Path) -> None:
        self.kafka, self.observers = kafka, kafka.hooks.calls.observers
        self.is_over = threading.Event()
        self._tail, self._lock = Tail(history), threading.Lock()
        self._events: list[Event] = []
        self._readings = Readings()

    @property
    def events(self) -> list[Event]:
        """All events so far, with the real names of topics and groups."""
        with self._lock:
            for event in self._tail.read():
                self._events.append(event)
                self._readings.apply(event)
        return self._events

    @property
    def readings(self) -> Readings:
        self.events  # noqa: B018 - reads the latest
        return self._readings

    def of(self, *kinds: Kind) -> list[Event]:
        return [event for event in self.events if event.kind in kinds]

    def note(self, event: Event) -> None:
        self.kafka.hooks.note(event)

    def wait_for(self, condition: Callable[[], object], seconds: float = float("inf")) -> bool:
        """Poll until a condition is true. Return False if `seconds` pass or the run ends first."""
        deadline_s = now_s() + seconds
        while not condition():
            if now_s() > deadline_s or self.is_over.wait(_POLL_S):
                return False
        return True

    def records(self, topic: str) -> list[ConsumedRecord]:
        with self.kafka.hooks.client() as client:
            return [] if inspection.missing_topic(topic, client) else list(inspection.read(client, topic, {}))
