"""Released names of compaction that worked on lists of keys. Only the alias table leads here.

A class with the name of one of today's has the members that it lost.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress as chosen_of
from typing import Any

from xxhash import xxh3_128_digest

from barnabas.compat.record_places import RecordPlaces
from barnabas.protocol.record_batch import BatchHeader
from barnabas.protocol.records import encode_record
from barnabas.storage.compaction import verdicts as today
from barnabas.storage.compaction.batch_rewrite import batch_by_verdicts
from barnabas.storage.compaction.record_work import find_slot

WAITING_KEYS_MAX = 16_384

_STAYS = bytes(verdict in (today.Verdicts.STAYS, today.Verdicts.TOMBSTONE) for verdict in range(0x100))


class Kept:
    """The byte ranges of one batch's records that survive compaction."""

    __slots__ = ("_portions", "count", "has_tombstone")

    def __init__(self) -> None:
        self._portions: list[tuple[Sequence[int], Sequence[int]]] = []  # start and end positions
        self.count = 0
        self.has_tombstone = False

    def add_all(self, places: RecordPlaces) -> None:
        starts = places.starts
        self._portions.append((starts[:-1], starts[1:]))
        self.count += len(starts) - 1
        self.has_tombstone = self.has_tombstone or bool(places.valueless)

    def add_chosen(self, places: RecordPlaces, stays: Sequence[bool]) -> None:
        starts = list(chosen_of(places.starts[:-1], stays))
        self._portions.append((starts, list(chosen_of(places.starts[1:], stays))))
        self.count += len(starts)
        self.has_tombstone = self.has_tombstone or any(stays[number] for number in places.valueless)

    def add_by_verdicts(self, places: RecordPlaces, verdicts: bytearray) -> None:
        """Keep the records that `verdicts`, one byte per record, marks as the latest of their keys."""
        starts, first = places.starts, places.first_index
        stays = verdicts[first : first + len(starts) - 1].translate(_STAYS)
        chosen = list(chosen_of(starts[:-1], stays))
        self._portions.append((chosen, list(chosen_of(starts[1:], stays))))
        self.count += len(chosen)

    def spans(self) -> Iterator[tuple[int, int]]:
        for starts, ends in self._portions:
            yield from zip(starts, ends, strict=True)


def rewritten_batch(
    section: bytes, header: BatchHeader, kept: Kept, delete_horizon_ms: int | None
) -> tuple[bytes, int]:
    chosen = b"".join(section[start:end] for start, end in kept.spans())
    return batch_by_verdicts(chosen, header, bytearray(kept.count), delete_horizon_ms)


class OffsetMap:
    def put_all(
        self: Any, keys: Sequence[bytes | None], offsets: Sequence[int], valueless: Sequence[int] = ()
    ) -> int:
        tombstones = set(valueless)
        for number, (key, offset) in enumerate(zip(keys, offsets, strict=True)):
            record = encode_record(0, 0, key, None if number in tombstones else b"", [])
            if not self.put_batch(record, BatchHeader._make([offset, *[0] * 11, 1])):
                return number
        return len(keys)

    def offsets_of(self: Any, keys: Sequence[bytes | None]) -> list[int]:
        return [
            -1 if key is None else find_slot(self._table, xxh3_128_digest(key, self._seed))[1] - 1
            for key in keys
        ]


class Verdicts:
    def mark_seen(self: Any, offsets: Sequence[int]) -> None:
        """Mark consecutive records as superseded; the offset map later marks each key's latest as kept."""
        start = offsets[0] - self.first_offset
        count = min(len(offsets), len(self.of_offsets) - start)
        if count > 0:
            self.of_offsets[start : start + count] = b"\1" * count

    def mark_tombstones(self: Any, offsets: Iterable[int]) -> None:
        """Mark as tombstones those of these records that are the latest for their keys."""
        verdicts, first = self.of_offsets, self.first_offset
        for offset in offsets:
            if offset - first < len(verdicts) and verdicts[offset - first] == today.Verdicts.STAYS:
                verdicts[offset - first] = today.Verdicts.TOMBSTONE

    def mark_keyless(self: Any, offsets: Iterable[int]) -> None:
        verdicts, first = self.of_offsets, self.first_offset
        for offset in offsets:
            if offset - first < len(verdicts):
                verdicts[offset - first] = today.Verdicts.KEYLESS
