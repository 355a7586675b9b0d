"""Lets everyone who needs the same background work share one run of it."""

from collections.abc import Callable, Hashable
from contextlib import ExitStack
from functools import partial

from barnabas.system.worker import Done, Work
from barnabas.timing.steps import StepRunner, Steps

_Then = Callable[[None], None]


class SharedWork[Key: Hashable]:
    """Runs at most one piece of work for each key at a time. Event loop only.

    Args:
        run_blocking: runs what the work passes to `in_thread`. It also gets the key.
    """

    __slots__ = ("_run_blocking", "_waiting")

    def __init__(self, run_blocking: Callable[[Key, Work, Done], None]) -> None:
        self._run_blocking = run_blocking
        self._waiting: dict[Key, list[_Then]] = {}

    def run(self, key: Key, work: Callable[[], Steps[None]], then: _Then | None) -> None:
        """Start `work` unless the key's work is running. Once that ends, call back in the order of calls."""
        is_running = key in self._waiting
        waiting = self._waiting.setdefault(key, [])
        if then is not None:
            waiting.append(then)
        if not is_running:
            StepRunner(run_blocking=partial(self._run_blocking, key)).run(self._steps(key, work))

    def _steps(self, key: Key, work: Callable[[], Steps[None]]) -> Steps[None]:
        try:
            yield from work()
        except Exception:  # an internal error must leave nobody waiting
            self._end(key)
            raise
        self._end(key)

    def _end(self, key: Key) -> None:
        with ExitStack() as calls:  # it makes the rest even if one raises
            for then in reversed(self._waiting.pop(key)):
                calls.callback(then, None)
