"""The clock interface, and the system clock.

The broker's logic takes `now_ms` or a Clock, so that tests can control time.
"""

import time
from typing import Protocol


class Clock(Protocol):
    def wall_ms(self) -> int:
        """Milliseconds since 1970, as record timestamps count them; may jump."""

    def monotonic_ms(self) -> int:
        """Milliseconds from an arbitrary start; never goes back. Deadlines use this one."""

    def monotonic_us(self) -> int:
        """Monotonic time in microseconds, for measuring durations."""


class SystemClock:
    __slots__ = ()

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def monotonic_us(self) -> int:
        return time.monotonic_ns() // 1_000


def sleep_ms(duration_ms: int) -> None:
    """Sleep. Only for worker threads and child processes, never for an event loop."""
    time.sleep(duration_ms / 1000)
