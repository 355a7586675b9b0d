"""The Markdown tables that all benchmarks print."""

import statistics
from collections.abc import Sequence

SPREAD_MAX = 0.5
"""No ratio is given for figures that vary by more."""


def number(value: float | None) -> str:
    """Round to three significant digits."""
    return "" if value is None else f"{float(f'{value:.3g}'):,.10g}"


def spread(values: Sequence[float]) -> float:
    """Return half the range, as a share of the median."""
    median = statistics.median(values)
    return (max(values) - min(values)) / 2 / median if median else 0


def summary(values: Sequence[float]) -> str:
    """Return the median, with the spread if there are several values."""
    if not values:
        return ""
    median = statistics.median(values)
    return number(median) + (f" ±{spread(values):.0%}" if median and len(values) > 1 else "")


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> float | None:
    """Return the ratio of the medians; None if a side has no values or varies too much."""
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
