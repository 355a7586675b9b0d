"""The last five minutes of the broker's counters and of group lag."""

import threading
import time
from collections import Counter, deque
from collections.abc import Hashable
from contextlib import suppress
from itertools import pairwise

from barnabas.net.local_client import CommandError, NoBrokerError, ask
from barnabas.operations.web.console.access import TIMEOUT_S
from barnabas.operations.web.recent import RecentTimes, Times

WINDOW_S = 300
_IDLE_INTERVAL_S = 5
_GROUPS_MAX = 1000

Points = list[tuple[float, float]]
"""Monotonic seconds and a value, oldest first."""


class Activity:
    """Recent samples of the broker's traffic counters and Fetch times, shared by all viewers."""

    def __init__(self, broker_socket: str) -> None:
        self._broker_socket = broker_socket
        self._lock = threading.Lock()
        self._samples: list[tuple[float, Counter[str]]] = []
        self._before: Counter[str] = Counter()
        self._recent = RecentTimes()
        self.times: Times = {}

    def follow(self) -> None:
        """Sample forever, so that plots have history when a page opens."""
        while True:
            with suppress(NoBrokerError, CommandError):
                self.sample(_IDLE_INTERVAL_S)
            time.sleep(_IDLE_INTERVAL_S)

    def sample(self, age_max_s: float = 1.5) -> None:
        with self._lock:
            if self._samples and time.monotonic() - self._samples[-1][0] < age_max_s:
                return
            found = ask(self._broker_socket, "activity", timeout_s=TIMEOUT_S)
            now_s = time.monotonic()
            kept = [one for one in self._samples if one[0] >= now_s - WINDOW_S]
            if len(kept) < len(self._samples):
                self._before = self._samples[-len(kept) - 1][1]
            self._samples = [*kept, (now_s, Counter(found["counters"]))]
            _, self.times = self._recent.update(int(now_s * 1e6), found["requests"])

    def rates(self, name: str) -> Points:
        """Return a counter's per-second rate between samples."""
        values = [(at_s, counters[name]) for at_s, counters in self._samples]
        return [
            (end_s, max(0, new - old) / (end_s - start_s))
            for (start_s, old), (end_s, new) in pairwise(values)
        ]

    def growth(self) -> Counter[str]:
        return self._samples[-1][1] - self._before


class LagHistory:
    """Group lag, sampled only when a page shows it: the console has no credentials of its own."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._series: dict[Hashable, deque[tuple[float, float]]] = {}

    def add(self, key: Hashable, lag: int | None) -> Points:
        """Record a lag, if known, at most once a second; return the last five minutes' points."""
        now_s = time.monotonic()
        with self._lock:
            points = self._series[key] = self._series.pop(key, deque(maxlen=WINDOW_S))
            if len(self._series) > _GROUPS_MAX:
                del self._series[next(iter(self._series))]
            if lag is not None and (not points or now_s - points[-1][0] >= 1):
                points.append((now_s, lag))
            return [one for one in points if one[0] >= now_s - WINDOW_S]
