"""The timers of one shard, kept in the broker's timer wheel.

They are cancelled when the shard is unloaded, so none can touch stale state.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.retries import next_backoff
from barnabas.coordinator.runtime.commit_waits import CommitWaits
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.timing.timer_wheel import Timer, TimerWheel

Operation = Callable[[int], Outcome[None]]

RETRY_DELAY_MS: Final = 500
"""Backoff before retrying an operation whose append failed; the same as in Apache Kafka."""

PERMANENT_RETRY_DELAY_MS: Final = 10_000
"""The longest retry delay after a permanent error, such as a record that is too large."""


@dataclass(frozen=True, slots=True)
class _BackedOff:
    """An operation that has failed permanently, and the delay of its retry."""

    operation: Operation
    delay_ms: int

    def __call__(self, now_ms: int, /) -> Outcome[None]:
        return self.operation(now_ms)


class _ShardTimer(Timer):
    __slots__ = ("_timers", "key", "operation")

    def __init__(self, deadline_ms: int, timers: ShardTimers, key: Hashable, operation: Operation) -> None:
        super().__init__(deadline_ms)
        self._timers = timers
        self.key = key
        self.operation = operation

    def fire(self) -> None:
        self._timers.fired(self)


class ShardTimers:
    """One shard's keyed timers, which pass their operation to `run` when they fire. Implements `Timers`."""

    __slots__ = ("_clock", "_is_closed", "_run", "_timers", "_wheel", "commit_waits")

    def __init__(
        self, *, clock: Clock, wheel: TimerWheel, run: Callable[[Hashable, Operation], None]
    ) -> None:
        self._clock = clock
        self._wheel = wheel
        self._run = run
        self._timers: dict[Hashable, _ShardTimer] = {}
        self._is_closed = False
        self.commit_waits = CommitWaits()

    def __len__(self) -> int:
        return len(self._timers)

    def schedule(self, key: Hashable, delay_ms: int, operation: Operation) -> None:
        if self._is_closed:
            return
        deadline_ms = self._clock.monotonic_ms() + delay_ms
        timer = self._timers.get(key)
        if timer is None:
            timer = self._timers[key] = _ShardTimer(deadline_ms, self, key, operation)
        else:  # every heartbeat restarts a session's timer
            timer.cancel()
            timer.deadline_ms, timer.operation = deadline_ms, operation
        self._wheel.add_timer(timer)

    def cancel(self, key: Hashable) -> None:
        timer = self._timers.pop(key, None)
        if timer is not None:
            timer.cancel()

    def is_scheduled(self, key: Hashable) -> bool:
        return key in self._timers

    def deadline_ms(self, key: Hashable) -> int | None:
        timer = self._timers.get(key)
        return None if timer is None else timer.deadline_ms

    def close(self) -> None:
        """Cancel all timers and ignore any scheduled later."""
        self._is_closed = True
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()

    def fired(self, timer: _ShardTimer) -> None:
        del self._timers[timer.key]
        self._run(timer.key, timer.operation)

    def retry(self, key: Hashable, operation: Operation, *, is_permanent: bool = False) -> None:
        """Retry an operation whose append failed, unless its key has a newer timer."""
        if key in self._timers:
            return
        delay_ms = RETRY_DELAY_MS
        if is_permanent:
            if isinstance(operation, _BackedOff):
                delay_ms = next_backoff(operation.delay_ms, RETRY_DELAY_MS, PERMANENT_RETRY_DELAY_MS)
                operation = operation.operation
            operation = _BackedOff(operation, delay_ms)
        self.schedule(key, delay_ms, operation)
