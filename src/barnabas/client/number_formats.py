"""Keys and values as Java's serializers write numbers and UUIDs, converted to and from text."""

import json
import math
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from barnabas.client.shown_text import is_binary

_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,30}")
_DECIMAL: Final = re.compile(r"[+-]?(?:(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?|Infinity)|NaN")
_UUID: Final = re.compile(r"-".join(f"[0-9a-fA-F]{{{digits}}}" for digits in (8, 4, 4, 4, 12)))
_FLOAT_DIGITS_MAX: Final = 9
_DOUBLE_STARTS: Final = b"\x3f\x40\x41\xbf\xc0\xc1"
"""The first bytes of the doubles whose magnitude is from about 0.00003 to 8 billion."""

_ROUND_DIGITS_MAX: Final = 12
"""The bytes of a large long read as a double with so few digits about once in 10,000 times."""


class NumberFormat(NamedTuple):
    """A fixed-size encoding. `to_text` takes `size` bytes; both functions may raise ValueError."""

    name: str
    size: int
    to_text: Callable[[bytes], str]
    from_text: Callable[[str], bytes]

    def decode(self, data: bytes) -> str:
        """Return the text for a key or value, or raise ValueError."""
        if len(data) != self.size:
            raise ValueError(f"the format {self.name} takes {self.size} bytes, not {len(data)}")
        return self.to_text(data)

    def fits(self, data: bytes) -> bool:
        """Whether `decode` accepts a key or value."""
        try:
            self.decode(data)
        except ValueError:
            return False
        return True

    def encode(self, text: str) -> bytes:
        """Return the bytes for a text, which may be quoted as in JSON, or raise ValueError."""
        return self.from_text(text.strip().removeprefix('"').removesuffix('"'))


def as_json(text: str) -> str:
    """Return what `decode` gave as a JSON number, or else as a JSON string."""
    return text if _DECIMAL.fullmatch(text) and text[-1].isdigit() else json.dumps(text)


def likely_encodings(data: bytes | None) -> list[str]:
    """Guess why a search for text cannot match a key or value: "schema", or the name of a number format."""
    if not data:
        return []
    if len(data) == 8 and data[0] in _DOUBLE_STARTS and is_binary(data):
        (number,) = struct.unpack(">d", data)
        is_round = float(f"{number:.{_ROUND_DIGITS_MAX}g}") == number
        return ["double"] if is_round else ["double", "long"]
    if data[0] not in (0, 0xFF):
        return []
    # Schema ids are small, so one is not taken for the start of a large long, such as a time.
    has_schema_id = (
        not data[0] and len(data) > 4 and any(data[1:5]) and (len(data) != 8 or not any(data[1:3]))
    )
    number = {2: "short", 4: "int", 8: "long"}.get(len(data))
    return [name for name in ("schema" if has_schema_id else None, number) if name]


def _integers(name: str, size: int) -> NumberFormat:
    limit = 1 << 8 * size - 1

    def from_text(text: str) -> bytes:
        if not _INTEGER.fullmatch(text) or not -limit <= int(text) < limit:
            raise ValueError(f"{text[:40]!r} is not a whole number from {-limit} to {limit - 1}")
        return int(text).to_bytes(size, signed=True)

    return NumberFormat(name, size, lambda data: str(int.from_bytes(data, signed=True)), from_text)


def _decimals(name: str, layout: struct.Struct) -> NumberFormat:
    def to_text(data: bytes) -> str:
        (number,) = layout.unpack(data)
        if layout.size == 4 and math.isfinite(number):  # 0.1, not 0.10000000149011612
            for digits in range(1, _FLOAT_DIGITS_MAX + 1):
                with suppress(OverflowError):
                    if layout.pack(short := float(f"{number:.{digits}g}")) == data:
                        return repr(short)
        return json.dumps(number)  # it spells NaN and Infinity as Java does

    def from_text(text: str) -> bytes:
        if _DECIMAL.fullmatch(text) and math.isinf(float(text)) == text.endswith("Infinity"):
            with suppress(OverflowError):
                return layout.pack(float(text))
        raise ValueError(f"{text[:40]!r} is not a number in the range of a {name}")

    return NumberFormat(name, layout.size, to_text, from_text)


def _checked_uuid(text: str) -> str:
    if not _UUID.fullmatch(text):
        raise ValueError(f"{text[:40]!r} is not a UUID such as 123e4567-e89b-12d3-a456-426614174000")
    return text


def _stored_uuid(data: bytes) -> str:
    if data != data.lower():  # writing it again would change its bytes
        raise ValueError("it has capital letters, but the format uuid is lower case")
    return _checked_uuid(data.decode("latin-1"))


def _uuid_of_bytes(data: bytes) -> str:
    return "-".join(data[start:end].hex() for start, end in ((0, 4), (4, 6), (6, 8), (8, 10), (10, 16)))


NUMBER_FORMATS: Final = {
    one.name: one
    for one in (
        _integers("short", 2),
        _integers("int", 4),
        _integers("long", 8),
        _decimals("float", struct.Struct(">f")),
        _decimals("double", struct.Struct(">d")),
        # Java's UUIDSerializer writes the text, in lower case.
        NumberFormat(
            "uuid",
            36,
            _stored_uuid,
            lambda text: _checked_uuid(text).lower().encode(),
        ),
        NumberFormat(
            "uuid-bytes", 16, _uuid_of_bytes, lambda text: bytes.fromhex(_checked_uuid(text).replace("-", ""))
        ),
    )
}
