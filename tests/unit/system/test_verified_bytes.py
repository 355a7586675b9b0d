"""Only what was appended or verified in the last minute is trusted (F48)."""

import random

import pytest

from barnabas.system.verified_bytes import SPANS_MAX, VERIFIED_FOR_MS, Span, VerifiedBytes
from harness.sim.clock import ManualClock

BATCH_BYTES = 100


def checked(verified: VerifiedBytes, first: int, stop: int, generation: int | None = None) -> None:
    """Record a check of batches that have one offset each."""
    until_ms = verified.clock.monotonic_ms() + VERIFIED_FOR_MS
    span = Span(first * BATCH_BYTES, stop * BATCH_BYTES, first, stop, until_ms)
    verified.add(span, verified.generation if generation is None else generation)


@pytest.mark.parametrize("seed", range(20))
def test_f48_a_batch_is_trusted_for_half_a_minute_at_least_and_a_minute_at_most(seed: int) -> None:
    source, clock = random.Random(seed), ManualClock()
    verified, vouched_ms = VerifiedBytes(clock), [None] * 20
    for _ in range(300):
        now_ms, action = clock.monotonic_ms(), source.random()
        if action < 0.3:
            old = min(len(vouched_ms), verified.appended.first_offset)
            first = source.randrange(old)
            stop = min(first + source.randint(1, 6), old)
            checked(verified, first, stop)
            vouched_ms[first:stop] = [now_ms] * (stop - first)
            assert verified.covers(first * BATCH_BYTES, (stop - first) * BATCH_BYTES)
        elif action < 0.45:
            if now_ms >= verified.renew_ms:
                verified.begin_appends(len(vouched_ms) * BATCH_BYTES, len(vouched_ms))
            vouched_ms.append(now_ms)
        elif action < 0.47:
            verified.forget()
            vouched_ms = [None] * len(vouched_ms)
        else:
            clock.advance_ms(source.choice((1, 900, 9000, 29_999)))
        for number, at_ms in enumerate(vouched_ms):
            age_ms = VERIFIED_FOR_MS if at_ms is None else clock.monotonic_ms() - at_ms
            is_trusted, span = verified.covers(number * BATCH_BYTES, BATCH_BYTES), verified.at_offset(number)
            assert is_trusted == (span is not None and number < span.next_offset)
            assert not is_trusted if age_ms >= VERIFIED_FOR_MS else is_trusted or age_ms >= 30_000, number
            assert span is None or span.start == span.first_offset * BATCH_BYTES


def test_f48_a_check_that_began_before_a_miss_proves_nothing() -> None:
    verified = VerifiedBytes(ManualClock())
    began_in = verified.generation
    verified.forget()
    checked(verified, 0, 5, began_in)
    assert not verified.covers(0, 1)


def test_f48_the_number_of_spans_is_bounded_and_the_oldest_go() -> None:
    clock = ManualClock()
    verified = VerifiedBytes(clock)
    for number in range(SPANS_MAX + 10):
        clock.advance_ms(1)
        checked(verified, 2 * number, 2 * number + 1)
    trusted = [number for number in range(SPANS_MAX + 10) if verified.covers(2 * number * BATCH_BYTES, 1)]
    assert trusted == list(range(10, SPANS_MAX + 10))
