"""Runs long work, written as a generator, a few milliseconds at a time on the event loop.

The generator yields after each item, and `StepRunner` alone decides, by the time used, when other requests
run. Broker state can therefore differ after each `yield`. Work that cannot be divided goes to a worker thread
with `in_thread`, and must get only immutable or copied input. Short work completes inside `StepRunner.run`,
exactly like a plain call.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Sequence
from functools import partial
from typing import Any

from barnabas.base.limits import STEP_US
from barnabas.system.worker import RunBlocking, run_inline

Wait = Callable[["StepRunner", Callable[[Any], None]], object]
"""Starts something and calls its second argument, at once or later, with the value to resume with."""

type Steps[T] = Generator[Wait | None, Any, T]

_Queue = deque[tuple[Steps[object], object]]
"""Generators, each with the value to resume it with."""


def wait_for(start: Callable[[Callable[[Any], None]], object]) -> Steps[Any]:
    """Call `start` with a callback, suspend until that is called, and return its argument."""
    return (yield lambda _, resume: start(resume))


def gather[Item](
    keys: Iterable[Item], start: Callable[[Item, Callable[[Any], None]], object]
) -> Steps[dict[Item, Any]]:
    """Call `start(key, callback)` for each distinct key, wait for all, and return a dict of the results.

    The results keep the order of the keys.
    """
    results: dict[Item, Any] = dict.fromkeys(keys)
    left = len(results)
    resume: list[Callable[[Any], None]] = []

    def done(key: Item, result: object) -> None:
        nonlocal left
        results[key] = result
        left -= 1
        if resume and not left:
            resume[0](None)

    for key in results:
        start(key, partial(done, key))
        yield None
    if left:
        yield from wait_for(resume.append)
    return results


def next_iteration() -> Steps[None]:
    """Suspend the calling generator until the next event loop iteration."""
    yield lambda runner, resume: runner.call_soon(partial(resume, None))


def in_thread[T](work: Callable[[], T]) -> Steps[T]:
    """Run `work` on a worker thread, or inline if none can start; return its result or raise its error."""
    results: list[T] = []
    errors: list[Exception] = []

    def run() -> None:
        try:
            results.append(work())
        except Exception as error:
            errors.append(error)

    yield lambda runner, resume: runner.run_blocking(run, resume)
    if not results and not errors:  # no thread could be started
        return work()
    if errors:
        raise errors.pop()
    return results.pop()


def map_in_steps[Item, T](
    function: Callable[[Item], T], items: Sequence[Item], run: int = 1
) -> Steps[list[T]]:
    """Map `function` over `items`, yielding after each `run`. A yield costs about a microsecond."""
    results: list[T] = []
    for start in range(0, len(items), run):
        if start:
            yield None
        results += map(function, items[start : start + run])
    return results


class StepRunner:
    """Runs generators round robin, one time slice per loop iteration; without arguments, to the end at once.

    Every other slice is shared by the generators whose wait has ended, so that a short request that waited
    for a sync does not then queue behind every long one.

    Args:
        call_soon: runs a call at the end of this loop iteration, or of the next if called from there.
    """

    __slots__ = ("_now_us", "_paused", "_was_woken", "_woken", "call_soon", "run_blocking")

    def __init__(
        self,
        now_us: Callable[[], int] = lambda: 0,
        call_soon: Callable[[Callable[[], Any]], object] = lambda call: call(),
        run_blocking: RunBlocking = run_inline,
    ) -> None:
        self._now_us = now_us
        self.call_soon = call_soon
        self.run_blocking = run_blocking
        self._paused: _Queue = deque()
        self._woken: _Queue = deque()
        self._was_woken = False

    def run(self, steps: Steps[object], value: object = None) -> None:
        """Advance `steps` until it ends, waits or has used its time slice. `steps` must catch its errors."""
        self._advance(steps, value, self._now_us() + STEP_US)

    def _advance(self, steps: Steps[object], value: object, until_us: int) -> None:
        try:
            while True:
                wait, value = steps.send(value), None
                while wait is not None:
                    try:
                        ready = self._start(wait, steps)
                    except Exception as error:
                        wait = steps.throw(error)
                        continue
                    if not ready:
                        return
                    wait, value = None, ready[0]
                if self._now_us() >= until_us:
                    self._pause(self._paused, steps, value)
                    return
        except StopIteration:
            return

    def _start(self, wait: Wait, steps: Steps[object]) -> list[object]:
        """Start what `steps` waits for. Return [result] if it ended at once, or [] if it ends later."""
        ready: list[object] = []
        deliver: Callable[[object], None] = ready.append
        wait(self, lambda value: deliver(value))  # noqa: PLW0108 - rebound below
        deliver = partial(self._pause, self._woken, steps)
        return ready

    def _pause(self, queue: _Queue, steps: Steps[object], value: object) -> None:
        queue.append((steps, value))
        if len(self._paused) + len(self._woken) == 1:
            # Twice, so that the sockets are polled first.
            self.call_soon(partial(self.call_soon, self._resume))

    def _resume(self) -> None:
        self._was_woken = bool(self._woken) and not (self._was_woken and self._paused)
        queue = self._woken if self._was_woken else self._paused
        until_us = self._now_us() + STEP_US
        try:
            for _ in range(len(queue) if self._was_woken else 1):
                try:
                    self._advance(*queue[0], until_us)
                finally:
                    queue.popleft()
                if self._now_us() >= until_us:
                    break
        finally:
            if self._paused or self._woken:
                self.call_soon(self._resume)
