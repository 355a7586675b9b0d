"""The interface to random numbers, injected so that a simulation replays from its seed."""

import os
from typing import Protocol


class Entropy(Protocol):
    def random_bytes(self, length: int) -> bytes:
        """Return `length` random bytes."""

    def random_below(self, limit: int) -> int:
        """Return a uniform integer in [0, limit); limit is at most 2**63."""


class SystemEntropy:
    __slots__ = ()

    def random_bytes(self, length: int) -> bytes:
        return os.urandom(length)

    def random_below(self, limit: int) -> int:
        # 64 more bits than needed keep the bias of the remainder below 2**-64.
        return int.from_bytes(os.urandom(16), "big") % limit
