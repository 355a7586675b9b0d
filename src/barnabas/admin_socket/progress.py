"""Samples the fetch history, high watermarks and committed offsets in the background, for `explain group`.

The samples show when a record arrived, whatever its timestamp says, and whether a lag grows. The more there
is to sample, the longer the pause between two rounds, so they take a small share of the event loop.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Hashable, Iterator
from itertools import islice, product
from typing import TYPE_CHECKING, Final

from barnabas.timing.steps import Steps

if TYPE_CHECKING:
    from barnabas.handlers.services import Services

TRAILS_MAX: Final = 20_000
"""Of high watermarks, and again of committed offsets. Each takes up to 600 bytes."""

_POINTS_MAX: Final = 24
_PAUSE_MS_MIN: Final = 1000
_PAUSE_MS_MAX: Final = 20_000
_PAUSE_US_PER_ENTRY: Final = 250
_TRAIL_INTERVAL_MS: Final = 4000


class Trails:
    """The last values of some offsets, each with the wall time at which it was first seen."""

    def __init__(self) -> None:
        self._points: dict[Hashable, array[int]] = {}

    def __len__(self) -> int:
        return len(self._points)

    def of(self, key: Hashable) -> list[tuple[int, int]]:
        points = self._points.get(key, ())
        return list(zip(points[::2], points[1::2], strict=True))

    def update(self, samples: Iterator[tuple[Hashable, int, int]]) -> Steps[None]:
        """Add (key, time, offset) samples, and forget all other keys."""
        kept: dict[Hashable, array[int]] = {}
        for key, at_ms, offset in islice(samples, TRAILS_MAX):
            points = kept[key] = self._points.get(key) or array("q")
            if not points or points[-1] != offset:
                points.extend((at_ms, offset))
                del points[: -2 * _POINTS_MAX]
            yield None
        self._points = kept


class ProgressSampler:
    """Runs the rounds of one broker.

    Attributes:
        ends: by topic id and partition, for the partitions that consumers have fetched.
        commits: by group, topic and partition, first for the groups that have members.
    """

    def __init__(self, services: Services, call_later: Callable[[int, Callable[[], None]], object]) -> None:
        self._services = services
        self._call_later = call_later
        self._trails_due_ms = 0
        self.ends = Trails()
        self.commits = Trails()

    def start(self, pause_ms: int = _PAUSE_MS_MIN) -> None:
        self._call_later(pause_ms, lambda: self._services.replicas.steps.run(self._round()))

    def _round(self) -> Steps[None]:
        services = self._services
        work = yield from services.fetch_history.sample(services.image, services.fetch_sessions)
        if services.made_groups is not None and services.clock.monotonic_ms() >= self._trails_due_ms:
            self._trails_due_ms = services.clock.monotonic_ms() + _TRAIL_INTERVAL_MS
            yield from self.ends.update(self._ends())
            yield from self.commits.update(self._commits())
            work += len(self.ends) + len(self.commits)
        self.start(min(max(work * _PAUSE_US_PER_ENTRY // 1000, _PAUSE_MS_MIN), _PAUSE_MS_MAX))

    def _ends(self) -> Iterator[tuple[Hashable, int, int]]:
        services = self._services
        for key in {key for fetcher in services.fetch_history.fetchers.values() for key in fetcher.positions}:
            if partition := services.replicas.partitions.by_name.get(key):
                yield (partition.topic_id, key[1]), services.clock.wall_ms(), partition.high_watermark

    def _commits(self) -> Iterator[tuple[Hashable, int, int]]:
        # The group of a consumer that assigns partitions itself is empty.
        for is_empty, shard in product((False, True), self._services.groups.active_shards()):
            for group_id in [name for name, group in shard.groups.items() if group.is_empty == is_empty]:
                for topic, offsets in list(shard.offsets.committed.by_group.get(group_id, {}).items()):
                    for number, offset in list(offsets.items()):
                        yield (group_id, topic, number), offset.moved_ms, offset.committed_offset
