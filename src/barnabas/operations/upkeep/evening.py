"""Spreads choices of brokers as evenly as possible, with the fewest changes. No I/O.

Each partition chooses some brokers: its replicas, or its one leader. That is a minimum-cost flow. It starts
from the cheapest choices that satisfy the racks. Load then moves from a busy broker to an idle one along the
cheapest chain of swaps, which keeps the number of changes minimal for the loads that it has reached.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

_Swap = tuple[int, int, int]
"""The broker that goes, the one that comes, and by how much that alters the number of changes."""


@dataclass(slots=True, eq=False, kw_only=True)
class Choice:
    """One partition's brokers.

    Attributes:
        held: the present ones. Choosing any other is a change.
        fixed: those that stay in any case.
        chosen: the result.
    """

    count: int
    held: Collection[int]
    candidates: Collection[int]
    fixed: Collection[int] = ()
    chosen: set[int] = field(default_factory=set)


def even_out(choices: Sequence[Choice], brokers: Collection[int], racks: Mapping[int, str]) -> None:
    """Fill in each `chosen`: racks come first, then even loads, then few changes.

    Args:
        choices: of two that are equally good to change, the earlier one is changed.
        brokers: all candidates.
        racks: a broker that is missing counts as a rack of its own.
    """
    load = Counter(broker for one in choices for broker in one.held if broker in one.candidates)
    for one in choices:
        load.subtract(broker for broker in one.held if broker in one.candidates)
        _choose_cheapest(one, load, racks)
        load.update(one.chosen.intersection(one.candidates))
    swaps, mean = _Swaps(choices, racks), load.total() // max(len(brokers), 1)
    while path := _improving_path(swaps.costs(brokers), {one: load[one] for one in brokers}):
        source, target = path[0][0], path[-1][1]
        while True:
            for swap in path:
                swaps.make(swap)
            load[source] -= 1
            load[target] += 1
            # One swap stays the cheapest chain for as long as it is on offer, which saves most searches.
            if len(path) > 1 or not swaps.has(path[0]) or load[source] <= mean + 1 or load[target] >= mean:
                break


def _rack(broker: int, racks: Mapping[int, str]) -> Hashable:
    return racks.get(broker, broker)


def _choose_cheapest(choice: Choice, load: Counter[int], racks: Mapping[int, str]) -> None:
    choice.chosen = chosen = set(choice.fixed)
    used = Counter(_rack(one, racks) for one in chosen)
    while len(chosen) < choice.count:
        best = min(
            (one for one in choice.candidates if one not in chosen),
            key=lambda one: (used[_rack(one, racks)], one not in choice.held, load[one], one),
        )
        chosen.add(best)
        used[_rack(best, racks)] += 1


class _Swaps:
    """For each swap, the choices that can make it without a worse spread over the racks."""

    def __init__(self, choices: Sequence[Choice], racks: Mapping[int, str]) -> None:
        self._racks = racks
        self._offers: defaultdict[_Swap, dict[Choice, None]] = defaultdict(dict)
        for choice in choices:
            self._offer(choice)

    def _of(self, choice: Choice) -> Iterator[_Swap]:
        racks, held = self._racks, choice.held
        used = Counter(_rack(one, racks) for one in choice.chosen)
        others = [(one, _rack(one, racks)) for one in choice.candidates if one not in choice.chosen]
        for going in choice.chosen.difference(choice.fixed):
            left = _rack(going, racks)
            for coming, entered in others:
                if left == entered or used[left] == used[entered] + 1:
                    yield going, coming, (going in held) - (coming in held)

    def _offer(self, choice: Choice) -> None:
        for swap in self._of(choice):
            self._offers[swap][choice] = None

    def has(self, swap: _Swap) -> bool:
        return bool(self._offers.get(swap))

    def costs(self, brokers: Collection[int]) -> dict[int, dict[int, int]]:
        """Return the lowest cost of a swap, by the broker that goes and the one that comes."""
        found: dict[int, dict[int, int]] = {one: {} for one in brokers}
        for (going, coming, cost), offers in self._offers.items():
            if offers:
                found[going][coming] = min(cost, found[going].get(coming, cost))
        return found

    def make(self, swap: _Swap) -> None:
        choice = next(iter(self._offers[swap]))
        for offered in self._of(choice):
            del self._offers[offered][choice]
        choice.chosen.remove(swap[0])
        choice.chosen.add(swap[1])
        self._offer(choice)


def _improving_path(costs: Mapping[int, Mapping[int, int]], load: Mapping[int, int]) -> list[_Swap]:
    """Return a chain of swaps that makes the loads more even, or as even with fewer changes; [] if none."""
    for source in sorted(load, key=lambda one: (-load[one], one)):
        paths = _cheapest_paths(costs, source)
        target = min(paths, key=lambda one: (load[one], paths[one][0], len(paths[one][1]), one))
        cost, path = paths[target]
        gap = load[source] - load[target]
        if gap > 1 or (gap == 1 and cost < 0):
            return [(going, coming, costs[going][coming]) for going, coming in pairwise(path)]
    return []


def _cheapest_paths(costs: Mapping[int, Mapping[int, int]], source: int) -> dict[int, tuple[int, list[int]]]:
    """Bellman-Ford. Of equal costs it keeps the shortest path, in which no two swaps exclude each other."""
    paths = changed = {source: (0, [source])}
    while changed:
        before, changed = changed, {}
        for going, (cost, path) in list(before.items()):
            for coming, more in costs[going].items():
                if coming not in paths or cost + more < paths[coming][0]:
                    paths[coming] = changed[coming] = cost + more, [*path, coming]
    return paths
