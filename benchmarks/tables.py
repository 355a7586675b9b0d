"""The Markdown tables that all benchmarks print."""

import math
import statistics
from collections.abc import Sequence
from typing import NamedTuple

SPREAD_MAX = 0.5
"""A ratio that is less certain than this decides no target."""
CONFIDENCE = 0.95
ROUNDS_MIN = 6
"""The fewest values whose range contains the true median with that confidence."""

NEITHER_SYNCS = "Neither broker syncs before it responds."
BOTH_SYNC = "Both brokers sync records before they respond."
ONLY_BARNABAS_SYNCS = (
    "Barnabas syncs records and offset commits before it responds, and Apache Kafka does not."
)
UNSYNCED = "Barnabas does not sync before it responds."
"""Each section of the benchmarks page has such a label."""


class PairedRatio(NamedTuple):
    """The median of the ratios of paired rounds, and its `interval`."""

    median: float
    low: float
    high: float

    @property
    def is_precise(self) -> bool:
        return (self.high - self.low) / 2 <= SPREAD_MAX * self.median


def number(value: float | None) -> str:
    """Round to three significant digits."""
    return "" if value is None else f"{float(f'{value:.3g}'):,.10g}"


def interval(values: Sequence[float]) -> tuple[float, float]:
    """Return a confidence interval of the median that assumes no distribution.

    Each value is below the true median with a probability of one half, so the binomial distribution says how
    many values can be left out at each end. Fewer than ROUNDS_MIN values give their range, which is less
    certain than CONFIDENCE.
    """
    ordered, count, left_out = sorted(values), len(values), 0
    while 2 * sum(math.comb(count, below) for below in range(left_out + 2)) / 2**count <= 1 - CONFIDENCE:
        left_out += 1
    return ordered[left_out], ordered[-1 - left_out]


def spread(values: Sequence[float]) -> float:
    """Return half the width of the median's `interval`, as a share of the median."""
    median, (low, high) = statistics.median(values), interval(values)
    return (high - low) / 2 / median if median else 0


def paired_ratio(ours: Sequence[float], theirs: Sequence[float]) -> PairedRatio | None:
    """Divide each round by the other side's round of the same number; None if that gives no median."""
    # An interrupted run can have one round more on one side.
    ratios = [one / other if other > 0 else math.inf for one, other in zip(ours, theirs, strict=False)]
    if not ratios or statistics.median(ratios) == math.inf:
        return None
    return PairedRatio(statistics.median(ratios), *interval(ratios))


def ratio_text(found: PairedRatio | None) -> str:
    """Format a ratio, with its interval unless that is a single value."""
    if found is None:
        return ""
    if found.low == found.high:
        return f"{found.median:.2f}"
    return f"{found.median:.2f} ({found.low:.2f} to {found.high:.2f})"


def decisive(found: PairedRatio | None) -> float | None:
    """Return the median for a `verdict`, or None if its interval is too wide for one."""
    return found.median if found and found.is_precise else None


def summary(values: Sequence[float]) -> str:
    """Return the median, with the spread if there are several values."""
    if not values:
        return ""
    median = statistics.median(values)
    return number(median) + (f" ±{spread(values):.0%}" if median and len(values) > 1 else "")


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> float | None:
    """Return the ratio of the medians of unpaired rounds; None if a side has none or varies too much."""
    if not (ours and theirs and statistics.median(theirs)) or max(spread(ours), spread(theirs)) > SPREAD_MAX:
        return None
    return statistics.median(ours) / statistics.median(theirs)


def verdict(
    value: float | None, bound: float, *, at_least: bool = False, unit: str = "", is_warm: bool = True
) -> str:
    """Return a target, and whether `value` meets it. A peer that is still warming up decides nothing."""
    if value is None:
        outcome = "not measured"
    elif not is_warm:
        outcome = "no verdict"
    else:
        outcome = "met" if (value >= bound if at_least else value <= bound) else "**missed**"
    return f"{'≥' if at_least else '≤'} {bound}{unit}: {outcome}"


def table(lines: Sequence[Sequence[str]]) -> str:
    """Format a header and its rows, without empty columns."""
    columns = [(head, "---", *body) for head, *body in zip(*lines, strict=True) if any(body) or not body]
    return "\n".join(f"| {' | '.join(row)} |" for row in zip(*columns, strict=True))
