"""Encodes a producer snapshot ahead of a segment roll, so that the roll need not encode all of it."""

from bisect import bisect_right
from collections.abc import Mapping
from functools import partial
from itertools import groupby

from barnabas.storage.producer_state.entry import ProducerState, pack_producers
from barnabas.timing.steps import Steps

_PRODUCERS_PER_CHUNK = 128


class SnapshotDraft:
    """A snapshot's entries in chunks, sorted by producer id so that equal states give equal files.

    Producers may change while it exists. `finish` encodes their chunks again.

    Attributes:
        changed: the owner of `producers` must add the id of each one that it adds, changes or removes.
    """

    __slots__ = ("_bounds", "_chunks", "_encoded", "_producers", "changed")

    def __init__(self, producers: Mapping[int, ProducerState]) -> None:
        ids, size = sorted(producers), _PRODUCERS_PER_CHUNK
        self._producers = producers
        self._chunks = [ids[start : start + size] for start in range(0, len(ids), size)] or [[]]
        self._bounds = ids[size::size]  # the first id of each chunk but the first
        self._encoded: dict[int, tuple[bytes, bytes]] = {}
        self.changed: set[int] = set()

    def encode_in_steps(self) -> Steps[None]:
        """Encode the chunks that are not encoded yet. Concurrent callers share the work."""
        self._discard_changed_chunks()
        for index in range(len(self._chunks)):
            if index not in self._encoded:
                self._encode(index)
                yield None

    def finish(self) -> tuple[list[bytes], list[bytes]]:
        """Return the current producers' (snapshot entries, `.batches` entries), each in parts."""
        self._discard_changed_chunks()
        encoded = [self._encoded.get(index) or self._encode(index) for index in range(len(self._chunks))]
        return [entries for entries, _ in encoded], [batches for _, batches in encoded]

    def _discard_changed_chunks(self) -> None:
        for index, ids in groupby(sorted(self.changed), partial(bisect_right, self._bounds)):
            self._chunks[index] = sorted({*self._chunks[index], *ids})
            self._encoded.pop(index, None)
        self.changed.clear()

    def _encode(self, index: int) -> tuple[bytes, bytes]:
        states = [state for state in map(self._producers.get, self._chunks[index]) if state is not None]
        encoded = self._encoded[index] = pack_producers(states)
        return encoded
