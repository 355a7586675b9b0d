"""Ids for idempotent and transactional producers, handed out from durable blocks.

A block is reserved in the metadata log before its first id is issued, so no crash can cause an id to be
reused. As in Apache Kafka, a crash loses the rest of the block.
"""

from collections.abc import Callable, Container


class ProducerIds:
    __slots__ = ("_allocate_block", "_left", "_taken")

    def __init__(self, allocate_block: Callable[[], range], taken: Container[int] = ()) -> None:
        """Start without a block. `allocate_block` reserves the next one, durably, when ids run out.

        Args:
            taken: ids that logs hold although no block had them, as after a repair of the metadata log.
        """
        self._allocate_block = allocate_block
        self._left = range(0)
        self._taken = taken

    def next_id(self) -> int:
        """Return an unused producer id, or raise ApiError if the next block cannot be reserved."""
        while True:
            if not self._left:
                self._left = self._allocate_block()
            producer_id, self._left = self._left[0], self._left[1:]
            if producer_id not in self._taken:
                return producer_id
