"""Aborts a request and frees its memory when its connection is evicted (`net/memory_limit.py`).

Otherwise a request's generator outlasts its connection, and a peer could queue any number of them.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from traceback import clear_frames
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ProtocolError
from barnabas.system.worker import Done, Work
from barnabas.timing.steps import StepRunner, Steps, Wait

if TYPE_CHECKING:
    from barnabas.net.connection_memory import ConnectionMemory


class Abortable(Generator[Wait | None, Any, None]):
    """Wraps a request's steps (a generator) so that `abort` can end them by raising ProtocolError."""

    def __init__(self, steps: Steps[None], memory: "ConnectionMemory") -> None:
        self._steps = steps
        self._memory = memory
        self._work: Work | None = None
        self._is_running = self._is_aborted = False
        memory.add_task(self)

    def send(self, value: Any) -> Wait | None:
        return self._advance(self._steps.send, value)

    def throw(self, error: Any, *_: Any) -> Wait | None:
        return self._advance(self._steps.throw, error)

    def _advance(self, resume: Callable[[Any], Wait | None], value: Any) -> Wait | None:
        self._is_running = True
        try:
            wait = resume(value)
        except StopIteration:
            self._memory.end_task(self)
            raise
        finally:
            self._is_running = False
        if self._is_aborted:
            self.abort()
            raise StopIteration
        return wait and partial(self._start, wait)

    def _start(self, wait: Wait, runner: StepRunner, resume: Callable[[Any], None]) -> None:
        def run_blocking(work: Work, done: Done) -> None:
            self._work = work  # not kept by the worker's queue, so that `abort` frees what it refers to
            runner.run_blocking(self._run_work, done)

        wait(StepRunner(call_soon=runner.call_soon, run_blocking=run_blocking), resume)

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


class EvictedError(ProtocolError):
    """Raised in a request whose connection was closed to free memory. The reason is logged already."""
