"""Follows the history files of a rerun that is under way, so that it can end once its verdict is certain."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.search import IsCertain
from barnabas.testing.processes import now_s

_QUIET_S: Final = 1.0


def watcher(files: Callable[[], Iterable[tuple[Path, str]]], is_certain: IsCertain) -> Callable[[], bool]:
    """Return a function to poll. It judges the histories once each time that they have stopped growing.

    Args:
        files: returns each history file with its fixture.
    """
    size, due_s, result = 0, float("inf"), False

    def is_over() -> bool:
        nonlocal size, due_s, result
        if size != (size := sum(path.stat().st_size for path, _ in files())):
            due_s, result = now_s() + _QUIET_S, False
        if now_s() >= due_s:
            due_s = float("inf")
            result = is_certain([History.parse(path.read_text(), fixture) for path, fixture in files()])
        return result

    return is_over
