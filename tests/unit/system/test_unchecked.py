"""The ranges of a file that must be verified before they are sent (F48)."""

import random
from types import SimpleNamespace
from typing import Any

from barnabas.system.page_cache import PAGE_BYTES
from barnabas.system.unchecked import LOAD_REACH_BYTES, RANGES_MAX, UncheckedBytes


def members(unchecked: UncheckedBytes, size: int) -> set[int]:
    return {position for position in range(size) if unchecked.overlaps(position, 1)}


def test_f48_the_ranges_behave_like_a_set_of_positions() -> None:
    source, unchecked, model = random.Random(1), UncheckedBytes(), set()
    for _ in range(2000):
        start, end = sorted(source.choices(range(41), k=2))
        if source.random() < 0.5:
            unchecked.add(start, end)
            model |= set(range(start, end))
        else:
            unchecked.remove(start, end)
            model -= set(range(start, end))
        assert members(unchecked, 45) == model
        position, length = source.randrange(-1, 45), source.randrange(1, 9)
        assert unchecked.overlaps(position, length) == bool(model & set(range(position, position + length)))
        assert position + unchecked.length_from(position) == min(set(range(position, 46)) - model)


def test_f48_too_many_ranges_cost_a_second_check_and_never_skip_one() -> None:
    unchecked, size = UncheckedBytes(), 40 * RANGES_MAX
    unchecked.add(0, size)
    for start in range(0, size, 10):
        unchecked.remove(start + 1, start + 2)
    assert size - len(members(unchecked, size)) == RANGES_MAX - 1
    assert members(unchecked, size) >= {position for position in range(size) if position % 10 != 1}


def test_f48_a_load_counts_from_its_page_to_the_next_long_stretch_in_the_cache() -> None:
    cached_from, size = 5 * LOAD_REACH_BYTES, 9 * LOAD_REACH_BYTES
    file: Any = SimpleNamespace(is_cached=lambda position, _: position >= cached_from)
    unchecked = UncheckedBytes()
    unchecked.add_load(file, PAGE_BYTES + 5, size)
    assert not unchecked.overlaps(0, PAGE_BYTES)
    assert unchecked.overlaps(PAGE_BYTES, 1)
    assert cached_from <= unchecked.end < cached_from + LOAD_REACH_BYTES, (
        "a consumer at the end is not slowed"
    )
