"""The connection creation rate limit, on a manual clock."""

from barnabas.net.creation_rate import NEVER_MS, UNLIMITED, CreationRate

WINDOW_MS = 10_000


def take(rate: CreationRate, now_ms: int) -> int:
    """Accept as many connections as the limit allows now; return the count."""
    count = 0
    while rate.wait_ms(now_ms) == 0:
        rate.took(now_ms)
        count += 1
        assert count < 100_000
    return count


def test_a_burst_of_one_window_is_allowed_and_then_the_steady_rate() -> None:
    rate = CreationRate(5, WINDOW_MS)
    now_ms = 1_000_000
    assert take(rate, now_ms) == 50
    assert rate.wait_ms(now_ms) == 200
    assert take(rate, now_ms + 199) == 0
    assert [take(rate, now_ms + 200 * step) for step in range(1, 6)] == [1] * 5


def test_a_minute_of_connections_stays_within_the_rate_plus_one_burst() -> None:
    rate = CreationRate(7, WINDOW_MS)
    taken = sum(take(rate, 1_000_000 + now_ms) for now_ms in range(0, 60_000, 10))
    assert 7 * 60 <= taken <= 7 * 70


def test_idle_time_accumulates_at_most_one_window_of_credit() -> None:
    rate = CreationRate(5, WINDOW_MS)
    take(rate, 1_000_000)
    assert take(rate, 1_005_000) == 25
    assert take(rate, 9_000_000) == 50


def test_an_unlimited_rate_never_waits_and_a_zero_rate_waits_forever() -> None:
    assert CreationRate(UNLIMITED).wait_ms(0) == 0
    assert CreationRate(0).wait_ms(10**12) == NEVER_MS


def test_a_changed_limit_applies_immediately() -> None:
    rate = CreationRate(1, WINDOW_MS)
    take(rate, 1_000_000)
    assert rate.wait_ms(1_000_000) == 1000
    rate.limit(UNLIMITED, WINDOW_MS)
    assert rate.wait_ms(1_000_000) == 0
    rate.limit(1, WINDOW_MS)
    assert rate.wait_ms(1_000_000) == 1000
