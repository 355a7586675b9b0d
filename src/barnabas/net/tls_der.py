"""Reads DER for the parts of certificates and PKCS12 stores that `ssl` and `cryptography` do not expose."""

from collections.abc import Iterator
from typing import NamedTuple

SEQUENCE, SET, OBJECT_ID = 0x30, 0x31, 0x06


class Element(NamedTuple):
    """A DER element; `encoded` includes its tag and length."""

    tag: int
    content: bytes
    encoded: bytes

    def children(self, tag: int | None = None) -> list[Element]:
        """Return the nested elements. Raise ValueError if one is malformed or has a tag other than `tag`."""
        return list(elements(self.content, tag))

    def object_id(self) -> str:
        """Return the content in dotted form, or raise ValueError."""
        numbers, value = [], 0
        for byte in self.content:
            value = value << 7 | byte & 0x7F
            if not byte & 0x80:
                numbers.append(value)
                value = 0
        if self.tag != OBJECT_ID or not numbers:
            raise ValueError("an object identifier is malformed")
        first = min(numbers[0] // 40, 2)
        return ".".join(map(str, (first, numbers[0] - 40 * first, *numbers[1:])))


def elements(data: bytes, tag: int | None = None) -> Iterator[Element]:
    """Yield consecutive elements. Raise ValueError if one is malformed or has a tag other than `tag`."""
    position = 0
    while position < len(data):
        start = position + 2
        length = int.from_bytes(data[position + 1 : start], "big")
        if length & 0x80:
            count = length & 0x7F
            if not 1 <= count <= 4:
                raise ValueError("a length is malformed")
            length = int.from_bytes(data[start : start + count], "big")
            start += count
        end = start + length
        if end > len(data) or tag not in (None, data[position]):
            raise ValueError("an element is malformed")
        yield Element(data[position], data[start:end], data[position:end])
        position = end


def sequence(data: bytes) -> list[Element]:
    """Parse `data` as exactly one DER SEQUENCE and return its elements, or raise ValueError."""
    (whole,) = elements(data, SEQUENCE)
    return whole.children()
