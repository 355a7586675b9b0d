"""Reproducible entropy, for simulations and other code that needs random values."""

import random


class SeededEntropy:
    """Random bits from a seed or from a `random.Random`, which may be shared."""

    def __init__(self, source: random.Random | int) -> None:
        self._source = random.Random(source) if isinstance(source, int) else source

    def random_bytes(self, length: int) -> bytes:
        return self._source.randbytes(length)

    def random_below(self, limit: int) -> int:
        return self._source.randrange(limit)


class ZeroEntropy:
    def random_bytes(self, length: int) -> bytes:
        return bytes(length)

    def random_below(self, limit: int) -> int:
        return 0


class AscendingIds:
    """Predictable entropy: `random_below` returns 1, 2, 3 and so on."""

    def __init__(self) -> None:
        self._given = 0

    def random_below(self, limit: int) -> int:
        self._given += 1
        return self._given

    def random_bytes(self, length: int) -> bytes:
        raise AssertionError("nobody draws bytes here")
