"""Follows the event files of a rerun in progress, so that the run can end once its result is certain."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from barnabas.exploration.observing.history import History
from barnabas.exploration.running.search import IsCertain
from barnabas.testing.events import Event
from barnabas.testing.processes import now_s

_QUIET_S: Final = 1.0


def _ended(history: History) -> History:
    end = Event(kind="ended", time_ms=time.time_ns() // 10**6)
    return history if history.of("ended") else History([*history.recorded, end], history.fixture)


def watcher(files: Callable[[], Iterable[tuple[Path, str]]], is_certain: IsCertain) -> Callable[[], bool]:
    """Return a function to poll during a test run, which says whether the run can be ended early.

    Whenever the history files have not grown for a second, the function passes their events to `is_certain`
    as if the run had ended there. It returns True the first time that `is_certain` does, and never again.

    Args:
        files: returns the path of each history file, with the name of the fixture whose brokers write it.
        is_certain: returns whether the run's result is already known from these histories.
    """
    size, due_s, has_fired = 0, float("inf"), False

    def is_over() -> bool:
        nonlocal size, due_s, has_fired
        if size != (size := sum(path.stat().st_size for path, _ in files())):
            due_s = now_s() + _QUIET_S
        if has_fired or now_s() < due_s:
            return False
        due_s = now_s() + _QUIET_S
        has_fired = is_certain([_ended(History.parse(path.read_text(), name)) for path, name in files()])
        return has_fired

    return is_over
