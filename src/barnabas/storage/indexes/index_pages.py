"""Looks up a sealed segment's offset index in its file, one page at a time.

Loading both indexes of a full segment takes milliseconds and megabytes, for a reader that needs one entry. A
page is a run of entries, and itself a valid sparse index for the offsets and positions that it spans.
"""

from bisect import bisect_left
from collections.abc import Callable
from typing import Final, NamedTuple

from barnabas.storage.indexes.offset_index import ENTRY_BYTES, OffsetIndex
from barnabas.system.disk import Buffer

PAGE_ENTRIES = 512
"""By default a page spans at least 2 MiB of the log, so most sequential fetches need no new page."""

PAGES_MAX: Final = 4
"""Index pages cached per segment, for readers at different offsets."""

BY_OFFSET: Final = 0
BY_POSITION: Final = 1
"""The fields of an entry, in the order of the file."""

_FIELD_BYTES: Final = 4
_BEFORE_ALL: Final = (-(2**63), -(2**63))
_AFTER_ALL: Final = (2**63, 2**63)

ReadAt = Callable[[int, int], Buffer]


class _Page(NamedTuple):
    """Consecutive index entries, for lookups of offsets and positions in (`low`, `high`]."""

    low: tuple[int, int]
    high: tuple[int, int]
    entries: OffsetIndex


class IndexPages:
    """The last few pages loaded from an offset index file. Each includes the next page's first entry."""

    __slots__ = ("_base_offset", "_pages")

    def __init__(self, base_offset: int) -> None:
        self._base_offset = base_offset
        self._pages: list[_Page] = []

    @property
    def size(self) -> int:
        return sum(page.entries.size for page in self._pages)

    def get(self, field: int, value: int) -> OffsetIndex | None:
        """Return the page for an absolute offset or a position, if it is in memory."""
        for low, high, entries in self._pages:
            if low[field] < value <= high[field]:
                return entries
        return None

    def read(self, read_at: ReadAt, file_bytes: int, field: int, value: int) -> OffsetIndex:
        """Read and cache the index page for an offset or position, by bisecting the file.

        The file must have entries and no padding.
        """
        page_bytes = PAGE_ENTRIES * ENTRY_BYTES

        def first_value(start: int) -> int:
            stored = int.from_bytes(read_at(start + field * _FIELD_BYTES, _FIELD_BYTES), "big")
            return stored + self._base_offset if field == BY_OFFSET else stored

        start = page_bytes * bisect_left(range(page_bytes, file_bytes, page_bytes), value, key=first_value)
        end = min(start + page_bytes + ENTRY_BYTES, file_bytes)
        entries = OffsetIndex.decode(bytes(read_at(start, end - start)), self._base_offset)
        if entries:  # unless the file is corrupt
            low = entries.entry(0) if start else _BEFORE_ALL
            high = entries.last_entry() if end < file_bytes else _AFTER_ALL
            self._pages = [_Page(low, high, entries), *self._pages[: PAGES_MAX - 1]]
        return entries


def has_pages(file_bytes: int) -> bool:
    """Whether an index file can be read page by page: it exceeds one page and has no partial entry."""
    return file_bytes % ENTRY_BYTES == 0 and file_bytes > PAGE_ENTRIES * ENTRY_BYTES
