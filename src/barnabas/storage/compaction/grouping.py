"""Groups the old segments that become one compacted segment.

Adjacent segments are merged while their total log and index sizes are within the limits and their relative
offsets fit in 31 bits. This recombines the small segments that earlier runs left.
"""

from collections.abc import Sequence
from typing import NamedTuple

from barnabas.storage.compaction.task import SegmentToClean
from barnabas.storage.segment import RELATIVE_OFFSET_MAX


class SizedSegment(NamedTuple):
    segment: SegmentToClean
    offset_index_bytes: int
    time_index_bytes: int


def group_segments(
    segments: Sequence[SizedSegment],
    *,
    segment_bytes_max: int,
    index_bytes_max: int,
    first_uncleanable_offset: int,
) -> list[list[SegmentToClean]]:
    """Split the segments into consecutive groups, each small enough to be merged into one segment.

    Args:
        first_uncleanable_offset: bounds the offsets of the last segment.
    """
    groups: list[list[SegmentToClean]] = []
    size = offset_index = time_index = 0
    for number, sized in enumerate(segments):
        segment = sized.segment
        # The next segment's base offset bounds this one's offsets without reading it.
        end = (
            segments[number + 1].segment.base_offset
            if number + 1 < len(segments)
            else first_uncleanable_offset
        )
        size += segment.size_bytes
        offset_index += sized.offset_index_bytes
        time_index += sized.time_index_bytes
        if (
            groups
            and size <= segment_bytes_max
            and offset_index <= index_bytes_max
            and time_index <= index_bytes_max
            and (segment.size_bytes == 0 or end - 1 - groups[-1][0].base_offset <= RELATIVE_OFFSET_MAX)
        ):
            groups[-1].append(segment)
        else:
            groups.append([segment])
            size = segment.size_bytes
            offset_index, time_index = sized.offset_index_bytes, sized.time_index_bytes
    return groups
