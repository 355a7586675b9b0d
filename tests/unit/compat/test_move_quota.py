"""MoveQuota, kept for compatibility: the rate limit for moves between log directories."""

from barnabas.sim.clock import ManualClock
from barnabas.storage.log_moves.quota import DELAY_MS_MAX, MoveQuota


def test_the_move_quotas_delay_shrinks_as_time_passes_and_ends_when_the_rate_is_unset() -> None:
    clock = ManualClock()
    quota = MoveQuota(clock)
    quota.spend(1 << 30)
    assert quota.delay_ms() == 0
    quota.bytes_per_second = 1000
    assert quota.step_bytes(1 << 20) == 64 * 1024
    quota.spend(2000)
    assert quota.delay_ms() == DELAY_MS_MAX
    clock.advance_ms(1900)
    assert 90 <= quota.delay_ms() <= 100
    clock.advance_ms(100)
    assert quota.delay_ms() == 0
    quota.spend(1_000_000)
    quota.bytes_per_second = None
    assert quota.delay_ms() == 0
