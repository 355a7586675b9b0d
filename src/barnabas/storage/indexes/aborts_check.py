"""Derives a log's aborted transactions from its batches, to check each segment's `.txnindex`.

Retention and compaction remove records that an entry still names, so a stored entry need not equal the
derived one. It is right if a read_committed consumer gets the same records with it.
"""

from collections.abc import Sequence
from itertools import pairwise

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import BatchHeader, HeaderFields
from barnabas.storage.indexes.index_check import INDEX_BYTES_MAX
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.indexes.transaction_index import ENTRY, AbortedTransaction
from barnabas.storage.producer_state.states import parse_marker
from barnabas.system.disk import Buffer, Disk

_REMEMBERED_MAX = 100_000


class AbortsCheck:
    """Is given every transactional batch of one log in order, and asked after each segment.

    Attributes:
        is_whole: False once a batch was left out or the log has changed, after which it knows nothing.
    """

    def __init__(self) -> None:
        self.is_whole = True
        self._open: dict[int, int] = {}  # the first offset of each producer's transaction, ascending
        self._ended: dict[int, int] = {}  # each producer's last marker
        self._aborts: dict[int, tuple[AbortedTransaction, int]] = {}  # with the producer's marker before

    def batch(self, header: HeaderFields, content: Buffer) -> None:
        """Raises ApiError for a malformed marker."""
        header = BatchHeader._make(header)
        offset, producer_id = header.base_offset, header.producer_id
        if not header.is_control:
            self._open.setdefault(producer_id, offset)
            return
        first, marker = self._open.pop(producer_id, offset), parse_marker(content)
        if marker is not None and not marker.commit:
            stable = next(iter(self._open.values()), offset + 1)
            derived = AbortedTransaction(producer_id, first, offset, stable)
            self._aborts[offset] = derived, self._ended.get(producer_id, -1)
        if len(self._ended) >= _REMEMBERED_MAX:
            self._ended.clear()
        self._ended[producer_id] = offset

    def end_segment(self) -> SegmentAborts:
        aborts, self._aborts = self._aborts, {}
        return SegmentAborts(aborts)


class SegmentAborts:
    """The abort markers of one segment."""

    def __init__(self, aborts: dict[int, tuple[AbortedTransaction, int]]) -> None:
        self._aborts = aborts

    def corrected(self, stored: Sequence[AbortedTransaction]) -> list[AbortedTransaction]:
        """Return the entries that the index should have, which are `stored` if those are right."""
        by_marker, right = {entry.last_offset: entry for entry in stored}, []
        for offset, (derived, marker_before) in self._aborts.items():
            entry = by_marker.get(offset)
            if (
                entry is not None
                and entry.producer_id == derived.producer_id
                and marker_before < entry.first_offset <= derived.first_offset
                and entry.last_stable_offset <= derived.last_stable_offset
            ):
                right.append(entry)
            elif derived.first_offset < offset:  # otherwise it has no records
                right.append(derived)
        return right


def stored_aborts(disk: Disk, path: str, crc: int | None = None) -> tuple[list[AbortedTransaction], bool]:
    """Return the entries of an index file, which may be missing, and whether it is well-formed with `crc`."""
    size = disk.size(path) if disk.exists(path) else 0
    content = read_entries(disk, path) if 0 < size <= INDEX_BYTES_MAX else b""
    entries = list(ENTRY.iter_unpack(content[: len(content) - len(content) % ENTRY.size]))
    is_valid = (
        size <= INDEX_BYTES_MAX and not len(content) % ENTRY.size and not any(one[0] for one in entries)
    )
    is_valid &= crc in (None, crc32c(content, 0))
    stored = [AbortedTransaction._make(one[1:]) for one in entries]
    return stored, is_valid and all(one.last_offset < other.last_offset for one, other in pairwise(stored))
