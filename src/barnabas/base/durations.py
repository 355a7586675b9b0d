"""Histograms of durations, with four buckets per power of two.

A quantile is off by an eighth at most, and an hour in microseconds needs 124 buckets. Buckets are never
reset. Unlike a sample of durations, they keep the slowest; unlike prometheus_client's, they need no lock.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

BUCKETS: Final = 128


def bucket_end_us(bucket: int) -> int:
    """Return the exclusive upper bound of a histogram bucket, in microseconds."""
    if bucket < 4:
        return bucket + 1
    exponent = bucket // 4 - 1
    return (bucket % 4 + 5) << exponent


_ENDS_US: Final = [bucket_end_us(bucket) for bucket in range(BUCKETS - 1)]  # the last bucket has no end


def bucket_of(duration_us: int) -> int:
    """Return the index of a duration's histogram bucket; 0 for a negative duration."""
    return bisect_right(_ENDS_US, duration_us)


class DurationHistogram:
    __slots__ = ("counts", "sum_us")

    def __init__(self) -> None:
        self.counts = [0] * BUCKETS
        self.sum_us = 0

    def add(self, duration_us: int) -> None:
        self.counts[bucket_of(duration_us)] += 1
        self.sum_us += duration_us

    def statistics(self) -> HistogramStatistics:
        return statistics_of(self.counts, self.sum_us)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistogramStatistics:
    """A histogram snapshot, with the non-empty buckets as (bucket, count)."""

    sum_us: int
    buckets: tuple[tuple[int, int], ...]


def statistics_of(counts: Sequence[int], sum_us: int) -> HistogramStatistics:
    buckets = tuple((bucket, count) for bucket, count in enumerate(counts) if count)
    return HistogramStatistics(sum_us=sum_us, buckets=buckets)
