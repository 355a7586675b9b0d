"""Recent request times, computed from cumulative counters.

Snapshots are kept periodically, and the oldest one in the window is subtracted from the current counters. The
window is five minutes, which Kafka's histograms weight most.
"""

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from barnabas.base.durations import bucket_end_us
from barnabas.protocol.messages import BY_KEY

WINDOW_US = 300_000_000
SNAPSHOT_INTERVAL_US = 10_000_000

PHASES = ("total", "local", "remote", "send")

FLUSHES = (-1, "total")
"""The key of log flush times in `Times`."""

FETCH_FOLLOWER = -2
"""A pseudo API key for fetches from followers."""


@dataclass(slots=True)
class PhaseTimes:
    """A histogram of durations. Zero durations are counted separately."""

    buckets: dict[int, int] = field(default_factory=dict)
    zeros: int = 0
    sum_us: int = 0

    def add(self, buckets: Mapping[int, int], zeros: int, sum_us: int) -> None:
        """Add durations. Negative counts subtract them."""
        for bucket, count in buckets.items():
            self.buckets[bucket] = self.buckets.get(bucket, 0) + count
        self.zeros += zeros
        self.sum_us += sum_us

    @property
    def count(self) -> int:
        return sum(self.buckets.values()) + self.zeros

    def quantile_us(self, quantile: float) -> float:
        """Return a quantile, accurate to an eighth of its value; NaN if the histogram is empty."""
        count = self.count
        if count <= 0:
            return math.nan
        rank = quantile * count - self.zeros
        if rank <= 0:
            return 0.0
        for bucket, inside in sorted(self.buckets.items()):
            if inside and rank <= inside:
                start_us = bucket_end_us(bucket - 1) if bucket else 0
                return start_us + (bucket_end_us(bucket) - start_us) * rank / inside
            rank -= inside
        return math.nan


Times = dict[tuple[int, str], PhaseTimes]
"""(api key, phase) -> its durations, over all versions."""


class RecentTimes:
    """Keeps snapshots of a broker's request times, to compute those of the last few minutes."""

    def __init__(self) -> None:
        self._snapshots: deque[tuple[int, Times]] = deque()

    def update(self, now_us: int, requests: list[dict[str, Any]]) -> tuple[Times, Times]:
        """Store a snapshot if due; return the request times since startup and of the last five minutes.

        Args:
            now_us: the broker's monotonic clock.
        """
        snapshots = self._snapshots
        if snapshots and snapshots[-1][0] > now_us:
            snapshots.clear()  # the broker has restarted
        now = times_of(requests)
        while len(snapshots) > 1 and snapshots[1][0] <= now_us - WINDOW_US:
            snapshots.popleft()
        before = snapshots[0][1] if snapshots else {}
        if not snapshots or now_us - snapshots[-1][0] >= SNAPSHOT_INTERVAL_US:
            snapshots.append((now_us, now))
        return now, {key: _difference(times, before.get(key)) for key, times in now.items()}


def times_of(requests: list[dict[str, Any]]) -> Times:
    """Return a histogram per (API, phase), summed over the API's versions."""
    found: Times = {}
    for entry in requests:
        for phase in PHASES:
            histogram = entry[phase]
            buckets = dict(map(tuple, histogram["buckets"]))
            zeros = entry["requests"] - sum(buckets.values())
            times = found.setdefault((entry["api_key"], phase), PhaseTimes())
            times.add(buckets, zeros, histogram["sum_us"])
            if entry.get("from_followers"):
                found.setdefault((FETCH_FOLLOWER, phase), PhaseTimes()).add(
                    buckets, zeros, histogram["sum_us"]
                )
    return found


def by_request_name(times: Times, phase: str) -> dict[str, PhaseTimes]:
    """Return one phase's times keyed by Kafka's request name, including FetchConsumer and FetchFollower."""
    named = {
        "FetchFollower" if key == FETCH_FOLLOWER else BY_KEY[key].name: found
        for (key, its_phase), found in times.items()
        if its_phase == phase
    }
    if "Fetch" in named:
        named["FetchConsumer"] = _difference(named["Fetch"], named.get("FetchFollower"))
    return named


def flushes_as_requests(times: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return log flush times in the format of request times, to be stored under the key FLUSHES."""
    nothing = {"sum_us": 0, "buckets": []}
    count = sum(count for _, count in times["buckets"])
    api_key, phase = FLUSHES
    return [{"api_key": api_key, "requests": count, **dict.fromkeys(PHASES, nothing), phase: times}]


def _difference(now: PhaseTimes, before: PhaseTimes | None) -> PhaseTimes:
    made = PhaseTimes()
    made.add(now.buckets, now.zeros, now.sum_us)
    if before is not None:
        made.add({bucket: -count for bucket, count in before.buckets.items()}, -before.zeros, -before.sum_us)
    return made
