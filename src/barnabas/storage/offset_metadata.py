"""An offset with the file position of its batch.

With positions, the bytes between two offsets are a subtraction (F26), and the end of a read needs no search
(F20).
"""

from typing import NamedTuple

UNKNOWN_SEGMENT = -1
UNKNOWN_POSITION = -1


class LogOffsetMetadata(NamedTuple):
    """An offset and, if known, its segment and position. Unknown fields are -1.

    Attributes:
        position_in_segment: of the batch that contains the offset, or of the segment's end.
    """

    message_offset: int
    segment_base_offset: int = UNKNOWN_SEGMENT
    position_in_segment: int = UNKNOWN_POSITION

    @property
    def message_offset_only(self) -> bool:
        """Whether the position is unknown. `Log.offset_metadata` finds it."""
        return self.segment_base_offset == UNKNOWN_SEGMENT and self.position_in_segment == UNKNOWN_POSITION

    def on_older_segment(self, that: LogOffsetMetadata) -> bool:
        """Whether this offset's segment comes before that one's; False when either is unknown."""
        if self.message_offset_only or that.message_offset_only:
            return False
        return self.segment_base_offset < that.segment_base_offset


UNKNOWN_OFFSET_METADATA = LogOffsetMetadata(-1, 0, 0)
"""No offset; lower than every real one."""
