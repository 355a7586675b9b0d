"""Merging stored delivery states. The higher delivery count wins, then the higher state, so the result does
not depend on the order or repetition of writes."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from heapq import heappop, heappush
from operator import itemgetter
from typing import Any, Final

StateBatch = tuple[int, int, tuple[int, int]]
"""First offset, last offset, (delivery count, delivery state)."""

_FIRST: Final = itemgetter(0)
_LAST: Final = itemgetter(1)


def merge(batches: list[StateBatch], entries: Iterable[Any], start_offset: int) -> list[StateBatch]:
    """Merge `entries` into the sorted `batches` in place, dropping offsets below `start_offset`.

    Where ranges overlap, the higher delivery count wins, and then the higher state.
    """
    del batches[: bisect_left(batches, start_offset, key=_LAST)]
    if batches and batches[0][0] < start_offset:
        batches[0] = (start_offset, *batches[0][1:])
    added = [
        (first, entry.last_offset, (entry.delivery_count, entry.delivery_state))
        for entry in entries
        if (first := max(entry.first_offset, start_offset)) <= entry.last_offset
    ]
    if added:
        low = bisect_left(batches, min(added)[0] - 1, key=_LAST)
        high = bisect_right(batches, max(map(_LAST, added)) + 1, key=_FIRST)
        batches[low:high] = _sweep(sorted(batches[low:high] + added, reverse=True))
    return batches


def _sweep(ahead: list[StateBatch]) -> list[StateBatch]:
    """Return sorted, disjoint batches from overlapping ones given in descending order."""
    merged: list[StateBatch] = []
    covering: list[tuple[int, int, int]] = []
    offset = 0
    while ahead or covering:
        if not covering:
            offset = ahead[-1][0]
        while ahead and ahead[-1][0] == offset:
            _, last, (count, state) = ahead.pop()
            heappush(covering, (-count, -state, last))
        rank, last = (-covering[0][0], -covering[0][1]), covering[0][2]
        if ahead:
            last = min(last, ahead[-1][0] - 1)
        first = merged.pop()[0] if merged and merged[-1][1:] == (offset - 1, rank) else offset
        merged.append((first, last, rank))
        offset = last + 1
        while covering and covering[0][2] < offset:
            heappop(covering)
    return merged


def as_entries(batches: Iterable[StateBatch], make: Callable[..., Any]) -> list[Any]:
    """Convert state batches to a message's entries, built with `make`."""
    return [
        make(first_offset=first, last_offset=last, delivery_count=count, delivery_state=state)
        for first, last, (count, state) in batches
    ]
