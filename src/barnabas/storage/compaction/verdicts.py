"""Caches whether compaction keeps each record of the dirty range, one byte per offset.

The verdicts are a by-product of building the offset map. With them, the second pass copies or drops a whole
batch without decoding it, and needs no key lookups for the rest. Offsets that are already clean or beyond the
size limit are looked up in the map.
"""

VERDICTS_BYTES_MAX = 32 * 1024 * 1024
"""The most offsets that get a verdict."""


class Verdicts:
    """What compaction does with each record: one byte for up to `count` offsets from `first_offset`.

    Attributes:
        of_offsets: indexed by offset minus `first_offset`.
    """

    __slots__ = ("first_offset", "of_offsets")

    STAYS = 0
    """The latest record for its key."""
    GOES = 1
    """Superseded by a later record."""
    TOMBSTONE = 2
    """The latest record for its key, with no value."""
    KEYLESS = 3
    """Removed because it has no key."""
    UNKNOWN = 4
    """Not added to the map, so its key must be looked up."""

    def __init__(self, first_offset: int, count: int) -> None:
        self.first_offset = first_offset
        self.of_offsets = bytearray(b"\4") * max(min(count, VERDICTS_BYTES_MAX), 0)

    def of_batch(self, base_offset: int, count: int) -> bytearray | None:
        """Return the keep-or-remove marks of `count` consecutive records, or None if any is unknown."""
        start = base_offset - self.first_offset
        if start < 0 or start + count > len(self.of_offsets):
            return None
        found = self.of_offsets[start : start + count]
        return None if Verdicts.UNKNOWN in found else found
