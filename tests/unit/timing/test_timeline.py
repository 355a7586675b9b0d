"""The two rules for steps of the wall clock, under seeded sequences of steps."""

from random import Random

import pytest

from barnabas.base.timeline import HOLD_MS, Timeline, utc_text
from harness.sim.clock import ManualClock

YEAR_MS = 365 * 86_400_000


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("seed", range(10))
def test_expiry_goes_by_the_slowest_clock_of_the_last_hour_and_durations_by_none(seed):
    chance, clock = Random(seed), ManualClock()
    timeline, began_ms = Timeline(clock), clock.wall_ms()
    shown = []
    for _ in range(300):
        stamped_ms, pause_ms = clock.wall_ms(), chance.choice([5000, 60_000, HOLD_MS // 3])
        clock.advance_ms(pause_ms)
        timeline.check()
        now_ms = clock.monotonic_ms()
        shown.append((now_ms, clock.wall_ms() - now_ms))
        if chance.random() < 0.4:
            clock.set_wall_ms(
                clock.wall_ms() + chance.choice([-1, 1]) * chance.choice([3000, HOLD_MS, YEAR_MS])
            )
        recent = [now_ms + to_wall_ms for at_ms, to_wall_ms in shown if now_ms - at_ms < HOLD_MS]
        assert timeline.expiry_ms() == min(clock.wall_ms(), *recent)
        assert timeline.expiry_ms(timeline.expiry_ms() - 1000) == timeline.expiry_ms()  # of a right producer
        if stamped_ms > timeline.expiry_ms():
            assert timeline.expiry_ms(stamped_ms) == min(clock.wall_ms(), stamped_ms + pause_ms)
        assert timeline.steady_ms() == began_ms + now_ms
        assert timeline.since_ms(stamped_ms) == pause_ms


def test_more_steps_than_are_remembered_still_expire_nothing():
    clock = ManualClock()
    timeline, began_ms = Timeline(clock), clock.wall_ms()
    for _ in range(500):
        clock.advance_ms(1000)
        clock.set_wall_ms(clock.wall_ms() + 50_000)
        assert timeline.expiry_ms() == timeline.expiry_ms(began_ms) == began_ms + clock.monotonic_ms()
    clock.advance_ms(HOLD_MS)
    assert timeline.expiry_ms() == clock.wall_ms()


def test_drift_is_no_step():
    clock = ManualClock()
    timeline = Timeline(clock)
    for _ in range(1000):
        clock.advance_ms(5000)
        clock.set_wall_ms(clock.wall_ms() + 100)
        assert timeline.expiry_ms() == clock.wall_ms()


@pytest.mark.parametrize("timestamp_ms", [-(2**63), -1, 2**63 - 1])
def test_any_timestamp_of_a_batch_can_be_logged(timestamp_ms):
    assert utc_text(timestamp_ms)
