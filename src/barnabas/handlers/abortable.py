"""Keeps the steps of requests within the limit on connection memory (`net/memory_limit.py`).

A request is aborted when its connection is evicted. Otherwise its generator outlasts the connection, and a
peer could queue any number of them. It also needs one of its API's seats (`handlers/seats.py`) to run for
long or on a worker thread, and gives that up while it waits for anything else.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from traceback import clear_frames
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ProtocolError
from barnabas.base.limits import STEP_BYTES_PER_US, STEP_US
from barnabas.handlers.seats import Seats
from barnabas.system.worker import Done, Work
from barnabas.timing.steps import StepRunner, Steps, Wait

if TYPE_CHECKING:
    from barnabas.net.connection_memory import ConnectionMemory


class Abortable(Generator[Wait | None, Any]):
    """Wraps a request's steps (a generator) so that `abort` can end them by raising ProtocolError."""

    def __init__(self, steps: Steps[None], memory: ConnectionMemory, seats: Seats | None = None) -> None:
        self._steps = steps
        self._memory = memory
        self._work: Work | None = None
        self._seats = seats or Seats(lambda: 0)
        self._is_running = self._is_aborted = self._is_seated = False
        self._unseated_us = self._charged_us = 0
        memory.add_task(self)
        self._share_seat()

    def send(self, value: Any) -> Wait | None:
        return self._advance(self._steps.send, value)

    def throw(self, error: Any, *_: Any) -> Wait | None:
        return self._advance(self._steps.throw, error)

    def _advance(self, resume: Callable[[Any], Wait | None], value: Any) -> Wait | None:
        seats, is_timed = self._seats, not self._is_seated
        began_us = seats.now_us() if is_timed else 0
        self._is_running = True
        try:
            wait = resume(value)
        except BaseException:  # StopIteration, unless there is an internal error
            self._leave_seat()
            self._memory.end_task(self)
            raise
        finally:
            self._is_running = False
        if self._is_aborted:
            self.abort()
            raise StopIteration
        if is_timed:
            self._unseated_us += seats.now_us() - began_us
        if wait is not None:
            return partial(self._start, wait)
        if self._is_seated or self._unseated_us < seats.free_us:
            return None
        return lambda _, go_on: self._when_seated(partial(go_on, None))

    def _start(self, wait: Wait, runner: StepRunner, resume: Callable[[Any], None]) -> None:
        is_idle = True

        def run_blocking(work: Work, done: Done) -> None:
            nonlocal is_idle
            is_idle = False
            self._work = work  # not kept by the worker's queue, so that `abort` frees what it refers to
            self._when_seated(partial(runner.run_blocking, self._run_work, done))

        def resumed(value: Any) -> None:
            nonlocal is_idle
            is_idle = False
            self._share_seat()
            resume(value)

        wait(StepRunner(call_soon=runner.call_soon, run_blocking=run_blocking), resumed)
        if is_idle:
            self._leave_seat()

    def _share_seat(self) -> None:
        """Join another task of this request in its seat, which thus outlasts the hand-over of a result."""
        if not self._is_aborted and self._seats.is_seated(self._memory):
            self._is_seated = self._seats.try_take(self._memory, self)

    def _when_seated(self, then: Callable[[], None]) -> None:
        def seated() -> None:
            self._is_seated = True
            then()

        if self._is_aborted:
            return
        if self._seats.try_take(self._memory, self):
            seated()
            return
        self._seats.wait(self._memory, self, seated)
        # The cap is for a process that was descheduled.
        charged_us, self._charged_us = self._charged_us, min(self._unseated_us, 4 * STEP_US)
        self._memory.hold(STEP_BYTES_PER_US * (self._charged_us - charged_us))

    def _leave_seat(self) -> None:
        if self._is_seated or self._is_aborted:
            self._is_seated = False
            self._seats.leave(self._memory, self)

    def _run_work(self) -> None:
        work, self._work = self._work, None
        if work is not None:
            work()

    def abort(self) -> None:
        """End the request's generator: now, or at its next yield if it is running."""
        self._is_aborted, self._work = True, None
        if not self._is_running:
            error = EvictedError()
            with suppress(StopIteration, EvictedError):
                self._steps.throw(error)
            self._steps.close()
            clear_frames(error.__traceback__)
            self._leave_seat()


class EvictedError(ProtocolError):
    """Raised in a request whose connection was closed to free memory. The reason is logged already."""
