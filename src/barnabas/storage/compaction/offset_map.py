"""The latest offset of each key, in fixed memory: 24 bytes per key, as in Kafka.

Two parallel arrays hold 16-byte key hashes and 8-byte offsets, in buckets of 16 slots. Python's hash selects
the bucket, and a full one overflows into the next. A lookup is one bytearray.find, which is about as fast in
a full table as in an empty one. Keys are buffered in a dict first, so that frequently updated ones reach the
table once.

The capacity follows from the memory and load factor as in Kafka, so an oversized dirty range ends at the same
record. Only as much memory as the range can need is allocated.

A hash collision would lose the older record. The hash is xxh3-128 with a random seed per run, so that clients
cannot construct collisions, as they can for Kafka's MD5.
"""

from array import array
from collections.abc import Iterable, Iterator, Sequence

from xxhash import xxh3_128_digest

from barnabas.storage.compaction.verdicts import Verdicts

ENTRY_BYTES = 24
"""Memory per key, as Kafka counts it."""

NO_OFFSET = -1
WAITING_KEYS_MAX = 16_384
"""The most keys in the buffer: a few megabytes, unless they are long."""

_HASH_BYTES = 16
_BUCKET_ENTRIES = 16
_BUCKET_BYTES = _BUCKET_ENTRIES * _HASH_BYTES
_NO_SLOT = -1


class OffsetMap:
    """Maps each key to the offset of its latest record.

    Args:
        memory_bytes: the table's limit, enough for at least one entry.
        load_factor: the usable fraction of the table, at most 1.
        verdicts: updated with whether each record is the latest for its key.
        entries_expected: an upper bound on the number of keys, which limits the allocation.
        seed: 64 bits.

    Attributes:
        entries_max: the capacity in keys.
        latest_offset: the last offset that the map covers; NO_OFFSET at first.
    """

    __slots__ = (
        "_buckets",
        "_buffered",
        "_entries",
        "_entries_limit",
        "_hashes",
        "_offsets",
        "_seed",
        "_tombstones",
        "_used",
        "_verdicts",
        "entries_max",
        "latest_offset",
    )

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
        # At least one spare slot, because a lookup stops only at a bucket that is not full.
        self._buckets = max(-(-needed // _BUCKET_ENTRIES), self._entries_limit // _BUCKET_ENTRIES + 1)
        self._hashes = bytearray(self._buckets * _BUCKET_BYTES)
        self._offsets = array("q", [NO_OFFSET]) * (self._buckets * _BUCKET_ENTRIES)
        self._used = array("H", [0]) * self._buckets  # bytes used in each bucket
        self._verdicts = verdicts
        self._buffered: dict[bytes | None, int] = {}
        self._tombstones: list[int] = []  # offsets, among the buffered keys
        self._seed = seed
        self._entries = 0
        self.latest_offset = NO_OFFSET

    @property
    def memory_bytes(self) -> int:
        return len(self._hashes) + len(self._offsets) * 8 + len(self._used) * 2

    @property
    def entries(self) -> int:
        self._flush_buffer()
        return self._entries

    def put_all(
        self, keys: Sequence[bytes | None], offsets: Sequence[int], valueless: Sequence[int] = ()
    ) -> int:
        """Store each key's offset, which must ascend; return how many records were read (fewer if full).

        Keys that are None are skipped. Records get verdicts if `offsets` is a range. A full map stops at the
        next key, even a known one.

        Args:
            valueless: the indexes of the tombstones.
        """
        buffered = self._buffered
        if keys and isinstance(offsets, range):
            self._verdicts.mark_seen(offsets)
        if None in keys:
            self._verdicts.mark_keyless(
                offset for key, offset in zip(keys, offsets, strict=True) if key is None
            )
        if self._entries + len(buffered) + len(keys) > self._entries_limit:
            self._flush_buffer()
        if self._entries + len(buffered) + len(keys) <= self._entries_limit:
            buffered.update(zip(keys, offsets, strict=True))
            self._note_latest(keys, offsets)
            self._tombstones += [offsets[number] for number in valueless]
            if len(buffered) >= WAITING_KEYS_MAX or len(self._tombstones) >= WAITING_KEYS_MAX:
                self._flush_buffer()
            return len(keys)
        taken = 0
        for key, offset in zip(keys, offsets, strict=True):
            if key is not None:
                if self._entries >= self._entries_limit:
                    break
                self._put((key,), (offset,))
                self.latest_offset = offset
            taken += 1
        self._verdicts.mark_tombstones(offsets[number] for number in valueless)
        return taken

    def _note_latest(self, keys: Sequence[bytes | None], offsets: Sequence[int]) -> None:
        for number in range(len(keys) - 1, -1, -1):
            if keys[number] is not None:
                self.latest_offset = offsets[number]
                break

    def _flush_buffer(self) -> None:
        if self._buffered:
            self._put(self._buffered, self._buffered.values())
            self._buffered.clear()
        self._mark_tombstones()

    def _mark_tombstones(self) -> None:
        if self._tombstones:
            self._verdicts.mark_tombstones(self._tombstones)
            self._tombstones.clear()

    def _put(self, keys: Iterable[bytes | None], offsets: Iterable[int]) -> None:
        """Insert keys into the table, which must have room."""
        stays, goes = Verdicts.STAYS, Verdicts.GOES
        values = self._offsets
        verdicts = self._verdicts.of_offsets
        first, verdicts_end = self._verdicts.first_offset, self._verdicts.first_offset + len(verdicts)
        for slot, offset in zip(self._slots(keys, add=True), offsets, strict=True):
            if slot < 0:
                continue
            if NO_OFFSET < values[slot] < verdicts_end:
                verdicts[values[slot] - first] = goes
            values[slot] = offset
            if offset < verdicts_end:
                verdicts[offset - first] = stays

    def _slots(self, keys: Iterable[bytes | None], *, add: bool) -> Iterator[int]:
        """Yield each key's slot, or a negative number for None and unknown keys.

        Args:
            add: allocate a slot, with no offset yet, for an unknown key.
        """
        hashes, used, find = self._hashes, self._used, self._hashes.find
        buckets, seed = self._buckets, self._seed
        for key in keys:
            if key is None:
                yield _NO_SLOT
                continue
            digest = xxh3_128_digest(key, seed)
            bucket = hash(key) % buckets
            while True:
                start = bucket * _BUCKET_BYTES
                end = start + used[bucket]
                at = find(digest, start, end)
                while at >= 0 and at % _HASH_BYTES:
                    at = find(digest, at + 1, end)
                if at >= 0:
                    yield at // _HASH_BYTES
                    break
                if end - start < _BUCKET_BYTES:
                    if add:
                        hashes[end : end + _HASH_BYTES] = digest
                        used[bucket] += _HASH_BYTES
                        self._entries += 1
                    yield end // _HASH_BYTES if add else _NO_SLOT
                    break
                bucket = bucket + 1 if bucket + 1 < buckets else 0

    def note_read_to(self, offset: int) -> None:
        """Raise `latest_offset`, the last offset that the map covers, to `offset`."""
        self.latest_offset = max(self.latest_offset, offset)

    def offsets_of(self, keys: Sequence[bytes | None]) -> list[int]:
        """Return the offset of each key's last record; NO_OFFSET where none is known or the key is None."""
        self._flush_buffer()
        values = self._offsets
        return [NO_OFFSET if slot < 0 else values[slot] for slot in self._slots(keys, add=False)]
