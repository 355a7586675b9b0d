"""Runs a task of the event loop at a fixed interval."""

from collections.abc import Callable


def repeat(
    call_later: Callable[[int, Callable[[], None]], object], interval_ms: int, task: Callable[[], object]
) -> None:
    """Run `task` after each interval, also after one in which it has raised."""

    def run() -> None:
        call_later(interval_ms, run)
        task()

    call_later(interval_ms, run)
