"""What a log's read notes about its own steps when asked, for `barnabas explain fetch`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from barnabas.storage.batch_check import Corruption
    from barnabas.storage.batch_scan import BatchPlace
    from barnabas.storage.segment import LogSegment


@dataclass(slots=True)
class SegmentLookup:
    """The search for an offset's batch in one segment (F18, F19).

    Attributes:
        index_entry: the offset and position where the scan began; None if the cached positions sufficed.
        scanned: the first batches whose headers the scan read.
    """

    segment: LogSegment
    index_entry: tuple[int, int] | None = None
    scanned: list[BatchPlace] = field(default_factory=list)


class Cut(NamedTuple):
    """How the slice was cut from the last segment that was searched (F20, F21).

    Attributes:
        position, first_batch_bytes: of the batch that holds the fetch offset.
        end: the position of the bound, or of the segment's end; None if it is unknown.
        limit_bytes: `max_bytes`, or more if the first batch must be whole (F7).
        length: of the slice.
    """

    position: int
    first_batch_bytes: int
    end: int | None
    max_bytes: int
    limit_bytes: int
    length: int


@dataclass(slots=True)
class LogTrace:
    """The steps of one `Log.read`. Those that it did not reach keep their defaults.

    Attributes:
        corruption: what ended the slice early (F48).
    """

    lookups: list[SegmentLookup] = field(default_factory=list)
    is_remote: bool = False
    cut: Cut | None = None
    corruption: Corruption | None = None

    def look_in(self, segment: LogSegment) -> SegmentLookup:
        self.lookups.append(SegmentLookup(segment))
        return self.lookups[-1]
