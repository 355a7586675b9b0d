"""The token bucket: bursts, pacing, rate changes and a rate of zero."""

from barnabas.timing.token_bucket import RECHECK_MS, Bucket


def drain(bucket, now_ms):
    """Take single units while no wait is needed, and return how many."""
    count = 0
    while bucket.wait_ms(now_ms, 1) == 0:
        bucket.take(1, now_ms)
        count += 1
        assert count < 100_000
    return count


def test_an_unlimited_bucket_given_a_rate_starts_full_and_refills_at_that_rate():
    bucket = Bucket(window_s=10)
    bucket.take(1 << 40, 0)
    bucket.set_rate(5, 1000)
    assert drain(bucket, 1000) == 50
    assert bucket.wait_ms(1000, 1) == 200
    assert [drain(bucket, now_ms) for now_ms in (1199, 1200, 6200, 900_000)] == [0, 1, 25, 50]


def test_a_new_rate_applies_only_to_the_remaining_debt():
    bucket = Bucket(1000)
    bucket.take(2000, 0)
    bucket.set_rate(10, 1900)
    assert bucket.wait_ms(1900) == 10_000
    bucket.set_rate(None, 1900)
    assert bucket.wait_ms(1900) == 0
    bucket.set_rate(10, 1900)
    assert bucket.wait_ms(1900) == 0


def test_a_bucket_with_a_rate_of_zero_never_refills():
    assert Bucket(0, window_s=10).wait_ms(10**12, 1) == 10_000
    bucket = Bucket(0)
    bucket.take(1, 0)
    assert bucket.wait_ms(10**12) > RECHECK_MS
