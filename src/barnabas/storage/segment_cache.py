"""Bounds the open files and index memory of all segments together."""

from collections import OrderedDict, deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.storage.segment import LogSegment

_NEWEST_FILES = 32
_OLDEST_CLOSED_EVERY = 8


@dataclass(slots=True, kw_only=True)
class CheckCounts:
    """What the checks before reads have found, in all segments (F48).

    Attributes:
        checked_bytes: a batch counts each time it passes a check.
        on_helper_bytes: the part checked on worker threads.
        damaged: new findings.
        refused: partitions that a Fetch could not read because of a corrupt batch.
    """

    checked_bytes: int = 0
    on_helper_bytes: int = 0
    damaged: int = 0
    refused: int = 0


class SegmentCache:
    """Limits the open segment files and the memory of sealed segments' indexes.

    Args:
        files_max: slices and flushes in flight may keep more files open.

    Attributes:
        used: marks an open file as recently used. The fast path calls it on every append and read.
    """

    __slots__ = (
        "_files_max",
        "_held",
        "_index_bytes",
        "_index_bytes_max",
        "_misses",
        "_newest",
        "_open",
        "check_counts",
        "used",
    )

    def __init__(self, index_bytes_max: int = 64 * 1024 * 1024, files_max: int = 512) -> None:
        self._index_bytes_max = index_bytes_max
        self._files_max = files_max
        self._index_bytes = 0
        self._held: OrderedDict[LogSegment, int] = OrderedDict()
        self._open: OrderedDict[LogSegment, None] = OrderedDict()
        self._newest: deque[LogSegment] = deque(maxlen=_NEWEST_FILES)
        self._misses = 0
        self.check_counts = CheckCounts()
        self.used: Callable[[LogSegment], None] = self._open.move_to_end

    def opened(self, segment: LogSegment) -> None:
        """Register an open file, and close another if that exceeds the limit.

        Clients visit their partitions in turn, so the least recently used file is often the next one needed:
        always closing it would make every access miss. Usually a recently opened file is closed instead.
        A removed active segment stays open, because closing it would destroy its records.
        """
        self._open[segment] = None
        if len(self._open) > max(self._files_max, 1):
            self._misses += 1
            is_oldest = len(self._newest) < _NEWEST_FILES or self._misses % _OLDEST_CLOSED_EVERY == 0
            for closed in self._open if is_oldest else self._newest:
                if closed is not segment and not closed.needs_write_back():
                    self.closed(closed)
                    closed.close_file()
                    break
        self._newest.append(segment)

    def loaded(self, segment: LogSegment) -> None:
        """Register a sealed segment's indexes; above the memory limit, unload those loaded earliest."""
        held = self._held
        self._index_bytes += segment.held_index_bytes - held.pop(segment, 0)
        held[segment] = segment.held_index_bytes
        while len(held) > 1 and self._index_bytes > self._index_bytes_max:
            oldest, size = held.popitem(last=False)
            self._index_bytes -= size
            oldest.drop_indexes()

    def closed(self, segment: LogSegment) -> None:
        self._open.pop(segment, None)
        if segment in self._newest:
            self._newest.remove(segment)

    def forget(self, segment: LogSegment) -> None:
        """Stop counting the indexes of a segment that is deleted or active again."""
        self._index_bytes -= self._held.pop(segment, 0)

    def statistics(self) -> dict[str, int]:
        """Open files, sealed segments with indexes in memory, and the bytes of their entries."""
        return {"files": len(self._open), "segments": len(self._held), "index_bytes": self._index_bytes}
