"""Sorting for worker threads. One call of `sorted` holds the GIL throughout, which stops the event loop."""

import heapq
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

Item = TypeVar("Item")

_WHOLE_MAX: Final = 40_000
_PART: Final = 4096
_KEY_COST: Final = 4
"""Keys are usually tuples, which take this many times as long to compare as names and ids."""


def sorted_in_parts(items: Iterable[Item], key: Callable[[Item], Any] | None = None) -> list[Item]:
    """Return what `sorted` does. Very many items are sorted in parts, which are then merged."""
    listed: list[Any] = list(items)
    if len(listed) * (_KEY_COST if key else 1) <= _WHOLE_MAX:
        return sorted(listed, key=key)
    parts = [sorted(listed[start : start + _PART], key=key) for start in range(0, len(listed), _PART)]
    return list(heapq.merge(*parts, key=key))
