"""Lets everyone who needs the same background work share one run of it."""

from collections.abc import Callable, Hashable
from contextlib import ExitStack

from barnabas.system.worker import RunBlocking
from barnabas.timing.steps import StepRunner, Steps

_Then = Callable[[None], None]


class SharedWork:
    """Runs at most one piece of work for each key at a time. Event loop only.

    Args:
        run_blocking: runs what the work passes to `in_thread`.
    """

    __slots__ = ("_runner", "_waiting")

    def __init__(self, run_blocking: RunBlocking) -> None:
        self._runner = StepRunner(run_blocking=run_blocking)
        self._waiting: dict[Hashable, list[_Then]] = {}

    def run(self, key: Hashable, work: Callable[[], Steps[None]], then: _Then | None) -> None:
        """Start `work` unless the key's work is running. Once that ends, call back in the order of calls."""
        is_running = key in self._waiting
        waiting = self._waiting.setdefault(key, [])
        if then is not None:
            waiting.append(then)
        if not is_running:
            self._runner.run(self._steps(key, work))

    def _steps(self, key: Hashable, work: Callable[[], Steps[None]]) -> Steps[None]:
        try:
            yield from work()
        except Exception:  # an internal error must leave nobody waiting
            self._end(key)
            raise
        self._end(key)

    def _end(self, key: Hashable) -> None:
        with ExitStack() as calls:  # it makes the rest even if one raises
            for then in reversed(self._waiting.pop(key)):
                calls.callback(then, None)
