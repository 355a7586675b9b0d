"""Divides the tests that are not slow into two tiers: `./dev test` runs one, and `--extended` the other.

Without paths, `pytest` runs the quick tier too. With paths, `--slow` or `--tier=all`, it runs both.

The quick tier needs only Python and little CPU time. The mark closest to a test decides:

- `extended`, `java` and `interop` take it out of the quick tier.
- `quick` keeps it there: all of its cases, `cases` of them, or those with an id `matching` a regex.

Use `cases` only where the cases repeat one check, as seeds do, or cost too much for the quick tier: a cheap
case that checks a behaviour of its own, above all a refusal, stays quick.

`repeats(cases=n)` says that a test's cases repeat one check, as seeds do. A run of whole tiers has only its
quick cases and `n` others. All of them run with a path, with `--slow`, and in the file's area.
"""

import re
from collections import defaultdict
from collections.abc import Iterable

import pytest

_MARKS = ("quick", "extended", "java", "interop")


def quick_tier(items: Iterable[pytest.Item]) -> set[pytest.Item]:
    quick, sampled = set(), defaultdict(list)
    for item in items:
        names = {mark.name for mark in item.own_markers}
        mark = next((one for one in item.iter_markers() if one.name in _MARKS), None)
        if mark is None:
            quick.add(item)
        elif mark.name == "quick" and names.isdisjoint(("extended", "java", "interop")):  # as a case may be
            function, _, case = item.nodeid.partition("[")
            if re.fullmatch(mark.kwargs.get("matching", ".*"), case.removesuffix("]")):
                sampled[function, mark.kwargs.get("cases")].append(item)
    for (_, count), cases in sampled.items():
        quick.update(_evenly_spaced(cases, count or len(cases)))
    return quick


def spare_repeats(items: list[pytest.Item]) -> set[pytest.Item]:
    """Return the cases that a run of whole tiers leaves out."""
    quick, repeats = quick_tier(items), defaultdict(list)
    for item in items:
        if item not in quick and (mark := item.get_closest_marker("repeats")):
            repeats[item.nodeid.partition("[")[0], mark.kwargs["cases"]].append(item)
    spare = set()
    for (_, count), cases in repeats.items():
        spare |= set(cases).difference(_evenly_spaced(cases, count))
    return spare


def _evenly_spaced(cases: list[pytest.Item], count: int) -> list[pytest.Item]:
    return [cases[number * len(cases) // count] for number in range(count)]
