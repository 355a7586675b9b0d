"""The latest offset of each key, in bounded memory: 24 bytes per key, as in Kafka.

The capacity follows from the memory and load factor as in Kafka, so an oversized dirty range ends at the same
record. The table grows with the keys that it holds. `record_work.py` describes the table.

A hash collision would lose the older record. The hash is xxh3-128 with a random seed per run, so that clients
cannot construct collisions, as they can for Kafka's MD5.
"""

from xxhash import xxh3_128_digest

from barnabas.native import extension
from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage.compaction.record_work import SLOT_BYTES, judge_records, map_keys, move_keys
from barnabas.storage.compaction.verdicts import Verdicts
from barnabas.system.disk import Buffer

ENTRY_BYTES = SLOT_BYTES
"""Memory per key, as Kafka counts it."""

NO_OFFSET = -1

_FIRST_SLOTS = 1024
_LAST_GROWTH = 8
"""The table reaches its full size from at most an eighth of it, because both exist while the keys move."""


class OffsetMap:
    """Maps each key to the offset of its latest record.

    Args:
        memory_bytes: the table's limit, enough for at least one entry.
        load_factor: the usable fraction of the table, at most 1.
        verdicts: updated with whether each record is the latest for its key. Earlier offsets are not mapped.
        entries_expected: an upper bound on the number of keys, which limits the allocation.
        seed: 64 bits.

    Attributes:
        entries_max: the capacity in keys.
        latest_offset: the last offset that the map covers; NO_OFFSET at first.
    """

    __slots__ = (
        "_entries_limit", "_seed", "_slots_max", "_table", "_verdicts", "entries", "entries_max",
        "latest_offset",
    )  # fmt: skip

    def __init__(
        self,
        memory_bytes: int,
        load_factor: float,
        verdicts: Verdicts,
        entries_expected: int,
        seed: int = 0,
    ) -> None:
        slots = memory_bytes // ENTRY_BYTES
        self.entries_max = int(slots * load_factor)
        if self.entries_max < 1 or self.entries_max > slots:
            raise ValueError(f"an offset map of {memory_bytes} bytes, {load_factor} used, holds no key")
        self._entries_limit = min(self.entries_max, entries_expected)
        needed = min(slots, int(self._entries_limit / load_factor))
        # At least one spare slot, because a lookup stops only at a free one.
        self._slots_max = max(needed, self._entries_limit + 1)
        self._table = bytearray(min(_FIRST_SLOTS, self._slots_max) * SLOT_BYTES)
        self._verdicts = verdicts
        self._seed = seed
        self.entries = 0
        self.latest_offset = NO_OFFSET

    @property
    def memory_bytes(self) -> int:
        return len(self._table)

    def put_batch(self, section: Buffer, header: BatchHeader) -> int:
        """Add the keys of a batch's uncompressed records; return how many were read (fewer if it filled up).

        Batches must come in order. A full map stops at the next key, even a known one.
        """
        self._make_room(self.entries + header.records_count)
        verdicts = self._verdicts
        records_read, added, end_offset = map_keys(
            section,
            header.records_count,
            header.base_offset,
            header.last_offset_delta,
            self._table,
            xxh3_128_digest,
            self._seed,
            self._entries_limit - self.entries,
            verdicts.of_offsets,
            verdicts.first_offset,
        )
        self.entries += added
        if end_offset:
            self.latest_offset = end_offset - 1
        return records_read

    def put_plain_batches(self, piece: bytes, position: int) -> tuple[int, int]:
        """Add the plain batches from `position` that fit without growing; return their end and record count.

        See `segment_pieces.py`.
        """
        if extension is None:
            return position, 0
        slots, verdicts = len(self._table) // SLOT_BYTES, self._verdicts
        limit = self._entries_limit
        if slots < self._slots_max:
            limit = min(limit, (3 * slots - 1) // 4)
        position, records_read, added, last_offset = extension.map_plain_batches(
            piece,
            position,
            self._table,
            xxh3_128_digest,
            self._seed,
            limit - self.entries,
            verdicts.of_offsets,
            verdicts.first_offset,
        )
        if records_read:
            self.entries += added
            self.note_read_to(last_offset)
        return position, records_read

    def _make_room(self, entries: int) -> None:
        """Grow the table until these entries fill at most three quarters of it, or to its full size."""
        slots, needed = len(self._table) // SLOT_BYTES, entries * 4 // 3 + 1
        if needed <= slots or slots == self._slots_max:
            return
        slots = max(2 * slots, needed)
        if slots * _LAST_GROWTH > self._slots_max:
            slots = self._slots_max
        old, self._table = self._table, bytearray(slots * SLOT_BYTES)
        move_keys(old, self._table)

    def note_read_to(self, offset: int) -> None:
        """Raise `latest_offset`, the last offset that the map covers, to `offset`."""
        self.latest_offset = max(self.latest_offset, offset)

    def judge_batch(self, section: Buffer, header: BatchHeader, *, tombstones_stay: bool) -> bytearray:
        """Return the verdict of each of a batch's uncompressed records. Those beyond the map stay."""
        return judge_records(
            section,
            header.records_count,
            header.base_offset,
            header.last_offset_delta,
            self._table,
            xxh3_128_digest,
            self._seed,
            self.latest_offset + 1,
            tombstones_stay,
        )

    def filter_plain_batches(
        self, piece: bytes, position: int, needed_offsets: frozenset[int], kept: list[tuple[Buffer, int, int]]
    ) -> tuple[int, int, int, int]:
        """Keep or drop the plain batches from `position` whose records all have a value and stay, or all go.

        Args:
            needed_offsets: a batch that ends at one of these is not dropped, but ends the run.
            kept: gets a `WrittenBatch` for each that stays.

        Returns:
            Their end, the number of records read and kept, and the number of batches dropped.
        """
        if extension is None:
            return position, 0, 0, 0
        end_offset = self.latest_offset + 1
        return extension.filter_plain_batches(
            piece, position, self._table, xxh3_128_digest, self._seed, end_offset, needed_offsets, kept
        )
