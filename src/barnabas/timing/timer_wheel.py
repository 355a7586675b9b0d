"""A hierarchical timing wheel, with O(1) insertion and cancellation (F30).

The first wheel has 20 buckets of 1 ms. Each overflow wheel, created on demand, has 20 buckets that each span
the whole wheel below. A bucket is a circular doubly linked list of its timers, so a cancelled timer is freed
at once. Each wheel has a bitmap of occupied buckets and each bucket records its earliest deadline, so the
event loop sleeps until exactly that deadline instead of ticking.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

BUCKETS: Final = 20
TICK_MS: Final = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class TimerWheelStatistics:
    """A timing wheel's counts of pending timers, levels, and timers fired since startup."""

    waiting: int
    wheels: int
    fired: int


class Timer:
    """Calls `fire` at a deadline. Subclass it to save an allocation per timer, or use `TimerWheel.add`."""

    __slots__ = ("_bucket", "_next", "_previous", "deadline_ms")

    # The links stay unset until the timer is scheduled: that costs nothing, and misuse raises.
    _bucket: _Bucket | None
    _next: Timer
    _previous: Timer

    def __init__(self, deadline_ms: int) -> None:
        self.deadline_ms = deadline_ms
        self._bucket = None

    def fire(self) -> None:
        """Called on expiry, after the timer has left the wheel."""
        raise NotImplementedError

    @property
    def is_waiting(self) -> bool:
        return self._bucket is not None

    def cancel(self) -> bool:
        """Remove the timer from its wheel; return False if it was not pending."""
        bucket = self._bucket
        if bucket is None:
            return False
        bucket.unlink(self)
        bucket.wheel._waiting -= 1
        return True


class _CallbackTimer(Timer):
    __slots__ = ("_callback",)

    def __init__(self, deadline_ms: int, callback: Callable[[], None]) -> None:
        super().__init__(deadline_ms)
        self._callback = callback

    def fire(self) -> None:
        self._callback()


class _Bucket(Timer):
    """The sentinel of a circular list of timers.

    Invariant: `earliest_ms` <= every member's deadline. Cancellation does not update it, which would be O(n).
    """

    __slots__ = ("earliest_ms", "level", "slot_bit", "wheel")

    def __init__(self, wheel: TimerWheel, level: _Level | None, slot: int) -> None:
        self.wheel = wheel
        self.level = level
        self.slot_bit = 1 << slot
        self.earliest_ms = 0
        self._bucket = None
        self._next = self
        self._previous = self

    @property
    def is_empty(self) -> bool:
        return self._next is self

    def link(self, timer: Timer) -> None:
        last = self._previous
        if last is self:
            self.earliest_ms = timer.deadline_ms
            self.wheel._next_is_known = False
            if self.level is not None:
                self.level.occupied |= self.slot_bit
        elif timer.deadline_ms < self.earliest_ms:
            self.earliest_ms = timer.deadline_ms
            self.wheel._next_is_known = False
        timer._bucket = self
        timer._previous = last
        timer._next = self
        last._next = timer
        self._previous = timer

    def unlink(self, timer: Timer) -> None:
        previous, following = timer._previous, timer._next
        previous._next = following
        following._previous = previous
        timer._bucket = None
        # Otherwise a reference to this timer would keep its neighbours alive.
        timer._previous = timer._next = self
        if self._next is self:
            self.wheel._next_is_known = False
            if self.level is not None:
                self.level.occupied &= ~self.slot_bit

    def take_all(self) -> list[Timer]:
        taken = []
        while self._next is not self:
            timer = self._next
            self.unlink(timer)
            taken.append(timer)
        return taken


class _Level:
    """One wheel. A deadline is stored in bucket `deadline_ms // tick_ms % BUCKETS`."""

    __slots__ = ("buckets", "occupied", "tick", "tick_ms")

    def __init__(self, wheel: TimerWheel, tick_ms: int, now_ms: int) -> None:
        self.tick_ms = tick_ms
        self.tick = now_ms // tick_ms
        self.occupied = 0
        self.buckets = [_Bucket(wheel, self, slot) for slot in range(BUCKETS)]

    def first_occupied(self) -> _Bucket | None:
        """Return the first occupied bucket at or after the current tick."""
        if not self.occupied:
            return None
        shift = self.tick % BUCKETS
        rotated = (self.occupied >> shift) | (self.occupied << (BUCKETS - shift))
        slot = (shift + (rotated & -rotated).bit_length() - 1) % BUCKETS
        return self.buckets[slot]

    def advance(self, tick: int) -> list[Timer]:
        """Advance to `tick` and remove the timers of every bucket up to and including it."""
        taken: list[Timer] = []
        if self.occupied:
            for passed_tick in range(max(self.tick + 1, tick - BUCKETS + 1), tick + 1):
                bucket = self.buckets[passed_tick % BUCKETS]
                if not bucket.is_empty:
                    taken += bucket.take_all()
        self.tick = tick
        return taken


def _deadline(timer: Timer) -> int:
    return timer.deadline_ms


class TimerWheel:
    """The timers of one event loop. All times are monotonic milliseconds."""

    __slots__ = ("_due", "_fired", "_levels", "_next_is_known", "_next_ms", "_now_ms", "_waiting")

    def __init__(self, now_ms: int) -> None:
        self._now_ms = now_ms
        self._next_ms: int | None = None
        self._next_is_known = False
        self._levels = [_Level(self, TICK_MS, now_ms)]
        self._due = _Bucket(self, None, 0)
        self._waiting = 0
        self._fired = 0

    def __len__(self) -> int:
        return self._waiting

    def add(self, deadline_ms: int, callback: Callable[[], None]) -> Timer:
        """Call `callback` from the first `advance` at or after `deadline_ms`, never from this call."""
        timer = _CallbackTimer(deadline_ms, callback)
        self.add_timer(timer)
        return timer

    def add_timer(self, timer: Timer) -> None:
        """Schedule a timer that is not pending."""
        assert timer._bucket is None, "the timer is already pending"
        self._waiting += 1
        self._insert(timer)

    def advance(self, now_ms: int, fires_max: int | None = None) -> int:
        """Fire expired timers in deadline order, FIFO among equals, and return their number.

        Timers added by a callback wait for the next call, so one that re-arms itself cannot starve the loop.
        If a callback raises, the exception propagates and the remaining timers stay due.

        Args:
            now_ms: ignored if earlier than before.
            fires_max: the rest stay due for the next call.
        """
        if now_ms > self._now_ms:
            self._collect(now_ms)
        budget = self._waiting if fires_max is None else fires_max
        due = self._due
        last = due._previous
        fired = 0
        while fired < budget and not due.is_empty:
            timer = due._next
            is_last = timer is last
            due.unlink(timer)
            self._waiting -= 1
            self._fired += 1
            fired += 1
            timer.fire()
            if is_last:
                break
        return fired

    def next_deadline_ms(self) -> int | None:
        """Return when to call `advance` next, or None if no timer is pending.

        Never late, but early if the earliest timer of a bucket was cancelled.
        """
        if not self._next_is_known:
            # Called twice per event loop iteration, and most iterations change no timer.
            self._next_ms = self._find_next_ms()
            self._next_is_known = True
        return self._next_ms

    def _find_next_ms(self) -> int | None:
        if not self._due.is_empty:
            return min(self._due.earliest_ms, self._now_ms)
        earliest = None
        for level in self._levels:
            bucket = level.first_occupied()
            if bucket is not None and (earliest is None or bucket.earliest_ms < earliest):
                earliest = bucket.earliest_ms
        return earliest

    def statistics(self) -> TimerWheelStatistics:
        return TimerWheelStatistics(waiting=self._waiting, wheels=len(self._levels), fired=self._fired)

    def _insert(self, timer: Timer) -> None:
        deadline_ms = timer.deadline_ms
        if deadline_ms <= self._now_ms:
            self._due.link(timer)
            return
        for level in self._levels:
            tick = deadline_ms // level.tick_ms
            if tick < level.tick + BUCKETS:
                level.buckets[tick % BUCKETS].link(timer)
                return
        level = self._levels[-1]
        while deadline_ms // level.tick_ms >= level.tick + BUCKETS:
            level = _Level(self, level.tick_ms * BUCKETS, self._now_ms)
            self._levels.append(level)
        level.buckets[deadline_ms // level.tick_ms % BUCKETS].link(timer)

    def _collect(self, now_ms: int) -> None:
        """Advance to `now_ms`: queue expired timers in deadline order and move others to finer wheels."""
        self._now_ms = now_ms
        self._next_is_known = False
        taken: list[Timer] = []
        for level in self._levels:
            tick = now_ms // level.tick_ms
            if tick == level.tick:
                break  # higher wheels cannot have advanced either
            taken += level.advance(tick)
        taken.sort(key=_deadline)
        for timer in taken:
            self._insert(timer)
