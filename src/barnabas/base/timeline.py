"""Notices steps of the wall clock, so that they falsify no duration and delete nothing.

A step is a change of the wall clock that the monotonic clock does not share: it was set, or the machine
slept. (On Windows both clocks count a sleep.) There are two rules.

- A duration within one run comes from the monotonic clock. Such times are kept as *steady* times, which are
  wall times without this run's steps.
- Whatever expires by age ignores a forward step until it has lasted for an hour: see `Timeline.expiry_ms`.

A clock that is ahead at startup shows no step. In a cluster, its lead over the controller's clock counts as
one: see `Timeline.note_lead`. A single broker cannot tell it from a downtime, so a long downtime counts too.

After a restore, the right clock can be a surprise too. `Timeline.hold` then suspends the expiry of records
and committed offsets. It does not change `expiry_ms`, because transactions and tokens must still time out.

Timestamps that are stored or sent, and the validity of credentials, follow the wall clock.
"""

import logging
import math
import threading
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from barnabas.base.clock import Clock

_log = logging.getLogger(__name__)

STEP_MS_MIN: Final = 2_000
"""A smaller change between two checks is drift."""

HOLD_MS: Final = 3_600_000
CHECK_INTERVAL_MS: Final = 5_000

LEAD_MS_MIN: Final = 60_000
"""A smaller lead over another node's clock is ordinary skew."""

_LOGGED_STEP_MS_MIN: Final = 60_000
_PERIODS_MAX: Final = 100
_TOPICS_SHOWN_MAX: Final = 100


@dataclass(slots=True, kw_only=True)
class ExpiryHold:
    """A suspension of retention, compaction and the expiry of committed offsets.

    Attributes:
        until_ms: the wall time at which it ends.
        files: deleting them ends it sooner.
        partitions: the names of those that it covers, such as "orders-0"; None if it covers all.
    """

    until_ms: int = 0
    files: list[str] = field(default_factory=list)
    partitions: Collection[str] | None = None
    _at_risk: set[tuple[str, int, str]] = field(default_factory=set)

    @property
    def has_topics_at_risk(self) -> bool:
        return bool(self._at_risk)

    def note(self, topic: str, partition: int, cause: str, *, is_at_risk: bool) -> None:
        """Record whether a cause, such as "compaction", will remove a partition's records after the hold."""
        if is_at_risk:
            self._at_risk.add((topic, partition, cause))
        else:
            self._at_risk.discard((topic, partition, cause))

    def forget_unless(self, applies: Callable[[str, int, str], bool]) -> None:
        """Keep only the notes for which `applies(topic, partition, cause)` is true."""
        self._at_risk = {one for one in self._at_risk if applies(*one)}

    def __str__(self) -> str:
        text = f"expiry is on hold until {utc_text(self.until_ms)}, so the logs only grow"
        if self.partitions is not None:
            text = f"expiry is on hold until {utc_text(self.until_ms)}, only for {_listed(self.partitions)}"
        if names := {f"{topic} ({cause})" for topic, _, cause in self._at_risk}:
            text += f"; these topics will then lose records: {_listed(names)}"
        return f"{text}; to end the hold now, delete {' and '.join(self.files)}"


def _listed(names: Collection[str]) -> str:
    shown = sorted(names)
    if len(shown) > _TOPICS_SHOWN_MAX:
        shown[_TOPICS_SHOWN_MAX:] = [f"and {len(shown) - _TOPICS_SHOWN_MAX} more"]
    return ", ".join(shown)


@dataclass(slots=True, kw_only=True)
class _Period:
    """The time between two steps. Neighbors overlap, because a step happens somewhere between two checks.

    Attributes:
        began_ms, ended_ms: steady times.
        stepped_ms: wall time minus steady time.
    """

    began_ms: int
    ended_ms: float = math.inf
    stepped_ms: int

    def showed(self, timestamp_ms: int, until_ms: float) -> bool:
        return self.began_ms <= timestamp_ms - self.stepped_ms <= min(self.ended_ms, until_ms)


class Timeline:
    """A `Clock` that remembers the steps of one run. Call `check` every CHECK_INTERVAL_MS.

    Attributes:
        hold: while it is set, no record and no committed offset expires in the partitions that it covers.
    """

    def __init__(self, clock: Clock) -> None:
        # Bound methods, so that reading the time costs no further call.
        self.wall_ms, self.monotonic_ms = clock.wall_ms, clock.monotonic_ms
        self.monotonic_us = clock.monotonic_us
        self._checked_ms, self._to_wall_ms = self._read()
        self.began_ms = self._checked_ms
        self.hold: ExpiryHold | None = None
        self._periods = [_Period(began_ms=self._checked_ms, stepped_ms=0)]
        self._checking = threading.Lock()  # logs are recovered on worker threads

    def hold_on(self, topic: str, partition: int) -> ExpiryHold | None:
        """Return `hold` if it covers a partition."""
        hold = self.hold
        if hold is None or hold.partitions is None or f"{topic}-{partition}" in hold.partitions:
            return hold
        return None

    def _read(self) -> tuple[int, int]:
        """Return the wall time and its distance from the monotonic time, without a pause in between."""
        for _ in range(3):
            before_ms, wall_ms = self.monotonic_ms(), self.wall_ms()
            if self.monotonic_ms() - before_ms < STEP_MS_MIN // 4:
                break
        return wall_ms, wall_ms - before_ms

    def check(self) -> None:
        """Look for a step since the last check, and log a large one."""
        with self._checking:
            wall_ms, to_wall_ms = self._read()
            step_ms, self._to_wall_ms = to_wall_ms - self._to_wall_ms, to_wall_ms
            if abs(step_ms) >= STEP_MS_MIN:
                self._begin_period(wall_ms, step_ms)
            if abs(step_ms) >= _LOGGED_STEP_MS_MIN:
                _log_step(wall_ms, step_ms)
            self._checked_ms = wall_ms - self._periods[-1].stepped_ms

    def _begin_period(self, wall_ms: int, step_ms: int) -> None:
        periods = self._periods
        stepped_ms = periods[-1].stepped_ms + step_ms
        now_ms = periods[-1].ended_ms = wall_ms - stepped_ms
        periods.append(_Period(began_ms=self._checked_ms, stepped_ms=stepped_ms))
        if len(periods) > _PERIODS_MAX:
            oldest = periods.pop(0)
            if now_ms - oldest.ended_ms < HOLD_MS:  # it still holds expiry back
                periods[0].stepped_ms = min(periods[0].stepped_ms, oldest.stepped_ms)

    def note_lead(self, lead_ms: int, since_ms: int, *, is_downtime: bool = False) -> None:
        """Treat a lead over another clock as a forward step, and log it.

        Args:
            since_ms: the wall time at which the lead was first seen, which may be in an earlier run.
            is_downtime: the other clock is this one, when the broker last ran.
        """
        stepped_ms, wall_ms = self.stepped_ms(), self.wall_ms()
        ended_ms = since_ms - stepped_ms
        # The period is empty, because this run dated nothing by the other clock.
        before = _Period(began_ms=ended_ms + 1, ended_ms=ended_ms, stepped_ms=stepped_ms - lead_ms)
        with self._checking:
            self._periods = [before, *self._periods]
        if is_downtime:
            _log_downtime(wall_ms, since_ms - lead_ms, since_ms + HOLD_MS)
        else:
            _log_lead(wall_ms, lead_ms, since_ms + HOLD_MS)

    def steady_ms(self) -> int:
        """Return the present as a steady time."""
        self.check()
        return self._checked_ms

    def steady_of(self, timestamp_ms: int, until_ms: float = math.inf) -> int:
        """Return the steady time at which the wall clock last showed a timestamp.

        Args:
            until_ms: a steady time by which it had done so. After a step back, it shows some times twice.
        """
        if len(self._periods) == 1 and timestamp_ms <= self._checked_ms:
            return timestamp_ms
        until_ms = min(until_ms, self.steady_ms())
        for period in reversed(self._periods):
            if period.showed(timestamp_ms, until_ms):
                return timestamp_ms - period.stepped_ms
        return timestamp_ms  # of an earlier run, or of another broker

    def stepped_ms(self) -> int:
        """Return the sum of all steps. Adding it to a steady time gives that moment by the present clock."""
        self.check()
        return self._periods[-1].stepped_ms

    def since_ms(self, timestamp_ms: int) -> int:
        """Return the monotonic time that has passed since a wall time."""
        return self.steady_ms() - self.steady_of(timestamp_ms)

    def expiry_ms(self, timestamp_ms: int | None = None) -> int:
        """Return the wall time without the forward steps of the last hour, to decide what has expired.

        Args:
            timestamp_ms: if only a faster clock has shown it, it ages by that one, so that a lowered
                retention also applies to what was written since a step.
        """
        now_ms = self.steady_ms()
        recent = [period for period in self._periods if now_ms - period.ended_ms < HOLD_MS]
        lowest_ms = min(period.stepped_ms for period in recent)
        if timestamp_ms is not None and timestamp_ms > now_ms + lowest_ms:
            for period in reversed(recent):
                if period.showed(timestamp_ms, now_ms):
                    return now_ms + min(recent[-1].stepped_ms, period.stepped_ms)
        return now_ms + lowest_ms


def shifted(trail: Iterable[tuple[int, int]], by_ms: int) -> list[tuple[int, int]]:
    """Return (time, offset) samples by a clock that is `by_ms` ahead of theirs."""
    return [(at_ms + by_ms, offset) for at_ms, offset in trail]


def utc_text(timestamp_ms: int) -> str:
    """Return a wall time for a log message, or the number if it is no date."""
    try:
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(timestamp_ms // 1000))
    except OverflowError, OSError, ValueError:
        return str(timestamp_ms)


def _log_lead(wall_ms: int, lead_ms: int, held_until_ms: int) -> None:
    if wall_ms < held_until_ms:
        effect = f"ignore the difference until {utc_text(held_until_ms)}. Correct the wrong clock before then"
    else:
        effect = "follow this broker's clock, because the difference has lasted for over an hour"
    _log.warning(
        "the wall clock shows %s, ahead of the controller's %s. Retention and expiration %s",
        utc_text(wall_ms), utc_text(wall_ms - lead_ms), effect,
    )  # fmt: skip


def _log_downtime(wall_ms: int, last_run_ms: int, held_until_ms: int) -> None:
    _log.warning(
        "the wall clock shows %s, and this broker last ran at about %s. Retention and expiration ignore the "
        "time in between until %s. If the clock is wrong, correct it before then",
        utc_text(wall_ms), utc_text(last_run_ms), utc_text(held_until_ms),
    )  # fmt: skip


def _log_step(wall_ms: int, step_ms: int) -> None:
    times = utc_text(wall_ms - step_ms), utc_text(wall_ms)
    if step_ms > 0:
        _log.warning(
            "the wall clock stepped forward from %s to %s, or the machine slept. Retention and expiration "
            "ignore the step for an hour. If the clock is wrong, correct it in that hour",
            *times,
        )
    else:
        _log.warning(
            "the wall clock stepped back from %s to %s. Producers whose clocks are ahead of it by more than "
            "message.timestamp.after.max.ms get INVALID_TIMESTAMP. Correct whichever clock is wrong",
            *times,
        )
