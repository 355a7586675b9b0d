"""Samples the fetch history, high watermarks and committed offsets in the background, for `explain group`.

The samples show when a record arrived, whatever its timestamp says, and whether a lag grows. The more there
is to sample, the longer the pause between two rounds, so they take a small share of the event loop.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice, product
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.timeline import shifted
from barnabas.storage.partition_metadata import FILE_NAME as TOPIC_ID_FILE
from barnabas.timing.steps import Steps

if TYPE_CHECKING:
    from barnabas.handlers.services import BrokerServices
    from barnabas.replica.partition import Partition

TRAILS_MAX: Final = 20_000
"""Of high watermarks, and again of committed offsets. Each takes up to 1,400 bytes with its long trail."""

_POINTS_MAX: Final = 24
_PAUSE_MS_MIN: Final = 1000
_PAUSE_MS_MAX: Final = 20_000
_PAUSE_US_PER_ENTRY: Final = 250
_TRAIL_INTERVAL_MS: Final = 4000

LONG_INTERVAL_MS: Final = 30_000
_LONG_POINTS_MAX: Final = 32
_LONG_RECENT_POINTS: Final = 14
"""These are never thinned, so the last five minutes have all their samples."""


class Trails:
    """The last values of some offsets, each with the time at which it was first seen."""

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
            kept[key] = self._points.get(key) or array("q")
            self._add(kept[key], at_ms, offset)
            yield None
        self._points = kept

    def _add(self, points: array[int], at_ms: int, offset: int) -> None:
        if not points or points[-1] != offset:
            points.extend((at_ms, offset))
            del points[: -2 * _POINTS_MAX]


class LongTrails(Trails):
    """Trails that keep their first point, and get sparser towards it.

    Args:
        has_plateaus: also keep when a value was last seen, which bounds the time of its change from below.
    """

    def __init__(self, *, has_plateaus: bool = False) -> None:
        super().__init__()
        self._has_plateaus = has_plateaus

    def __contains__(self, key: Hashable) -> bool:
        return key in self._points

    def begin(self, key: Hashable, points: Iterable[tuple[int, int]]) -> None:
        """Set what is known from before a key's first sample. Call it right before yielding that sample."""
        self._points[key] = array("q", chain.from_iterable(points))

    def _add(self, points: array[int], at_ms: int, offset: int) -> None:
        if points and points[-1] == offset:
            if not self._has_plateaus:
                return
            if len(points) > 2 and points[-3] == offset:
                points[-2] = at_ms
                return
        points.extend((at_ms, offset))
        if len(points) > 2 * _LONG_POINTS_MAX:
            # Drop the point whose neighbors are closest together, for their age.
            index = min(
                range(2, len(points) - 2 * _LONG_RECENT_POINTS, 2),
                key=lambda at: (points[at + 2] - points[at - 2]) / max(1, at_ms - points[at + 2]),
            )
            del points[index : index + 2]


class ProgressSampler:
    """Runs the rounds of one broker. It keeps steady times (`base/timeline.py`).

    Attributes:
        ends: by topic id and partition, for the partitions that consumers have fetched.
        commits: by group, topic and partition, first for the groups that have members.
        long_ends, long_commits: the same every LONG_INTERVAL_MS, the ends for all partitions.
        began_ms: when sampling began.
    """

    def __init__(
        self, services: BrokerServices, call_later: Callable[[int, Callable[[], None]], object]
    ) -> None:
        self._services = services
        self._call_later = call_later
        self._trails_due_ms = 0
        self.ends = Trails()
        self.commits = Trails()
        self.long_ends = LongTrails(has_plateaus=True)
        self.long_commits = LongTrails()
        self.began_ms = self._long_sampled_ms = services.timeline.steady_ms()
        self._long_due_ms = 0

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
        if services.clock.monotonic_ms() >= self._long_due_ms:
            self._long_due_ms = services.clock.monotonic_ms() + LONG_INTERVAL_MS
            now_ms = services.timeline.steady_ms()
            yield from self.long_ends.update(self._all_ends())
            self._long_sampled_ms = now_ms
            if services.made_groups is not None:
                yield from self.long_commits.update(self._commits())
        self.start(min(max(work * _PAUSE_US_PER_ENTRY // 1000, _PAUSE_MS_MIN), _PAUSE_MS_MAX))

    def _fetched(self) -> set[tuple[str, int]]:
        return {
            key for fetcher in self._services.fetch_history.fetchers.values() for key in fetcher.positions
        }

    def _ends(self) -> Iterator[tuple[Hashable, int, int]]:
        services = self._services
        for key in self._fetched():
            if partition := services.replicas.partitions.by_name.get(key):
                yield (partition.topic_id, key[1]), services.timeline.steady_ms(), partition.high_watermark

    def _all_ends(self) -> Iterator[tuple[Hashable, int, int]]:
        hosted = self._services.replicas.partitions.by_name
        for name in islice(dict.fromkeys([*self._fetched(), *hosted]), TRAILS_MAX):
            if partition := hosted.get(name):
                key = partition.topic_id, name[1]
                if key not in self.long_ends:
                    self.long_ends.begin(key, self._before_sampling(partition))
                yield key, self._services.timeline.steady_ms(), partition.high_watermark

    def _before_sampling(self, partition: Partition) -> list[tuple[int, int]]:
        """Return the end that a partition had when it was created, and at the last round."""
        if not partition.is_leader:
            return []
        last_round = self._long_sampled_ms, min(partition.leader_epoch_start_offset, partition.high_watermark)
        with suppress(OSError):
            created_ms = partition.log.directory.disk.mtime_ms(f"{partition.log.path}/{TOPIC_ID_FILE}")
            created_ms = self._services.timeline.steady_of(created_ms)
            if last_round[1] and created_ms < last_round[0]:
                return [(created_ms, 0), last_round]
        return [last_round]

    def ends_of(self, partition: Partition) -> dict[str, Any]:
        """Return the samples of a partition's end, as fields of a response."""
        key = partition.topic_id, partition.partition
        long_ends = self.long_ends.of(key)
        if not long_ends and len(self.long_ends) < TRAILS_MAX:  # it is newer than the last round
            long_ends = self._before_sampling(partition)
        stepped_ms = self._services.timeline.stepped_ms()
        return {
            "ends": shifted(self.ends.of(key), stepped_ms),
            "long_ends": shifted(long_ends, stepped_ms),
            "sampled_since_ms": self.began_ms + stepped_ms,
        }

    def _commits(self) -> Iterator[tuple[Hashable, int, int]]:
        # The group of a consumer that assigns partitions itself is empty.
        for is_empty, shard in product((False, True), self._services.groups.active_shards()):
            for group_id in [name for name, group in shard.groups.items() if group.is_empty == is_empty]:
                for topic, offsets in list(shard.offsets.committed.by_group.get(group_id, {}).items()):
                    for number, offset in list(offsets.items()):
                        moved_ms = self._services.timeline.steady_of(offset.moved_ms)
                        yield (group_id, topic, number), moved_ms, offset.committed_offset
