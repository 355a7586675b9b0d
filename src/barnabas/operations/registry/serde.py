"""Records with a schema id: a zero byte, the id in four bytes, and the encoded value."""

from collections.abc import Callable
from typing import Final

from barnabas.operations.registry.errors import (
    AmbiguousMessageError,
    DataError,
    LookupFailedError,
    RegistryError,
)
from barnabas.operations.registry.formats import EXACT, Parsed, Style

HEADER_BYTES: Final = 5
_IDS_MAX: Final = 200


def schema_id(data: bytes | None) -> int:
    """Return the schema id that a key or value starts with, or 0."""
    if data is None or len(data) < HEADER_BYTES or data[0]:
        return 0
    return max(int.from_bytes(data[1:HEADER_BYTES], signed=True), 0)


def with_schema_id(data: bytes, number: int) -> bytes:
    """Return a key or value that starts with a schema id, with `number` in its place."""
    return b"\0" + number.to_bytes(4) + data[HEADER_BYTES:]


def encode(number: int, parsed: Parsed, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
    """Encode JSON text as a key or value with the schema id `number`, or raise DataError."""
    return b"\0" + number.to_bytes(4) + parsed.encode(text, message, style)


class Decoder:
    """Decodes keys and values with the schema that `find` returns for their id. Caches lasting failures."""

    def __init__(self, find: Callable[[int], Parsed], style: Style = EXACT) -> None:
        self._find, self._style = find, style
        self._failures: dict[int, tuple[type[DataError], str]] = {}

    def decode(self, data: bytes) -> str:
        """Decode a key or value that starts with a schema id to JSON text, or raise DataError."""
        number = schema_id(data)
        if number in self._failures:
            kind, reason = self._failures[number]
            raise kind(reason)
        try:
            return self._find(number).decode(data[HEADER_BYTES:], self._style)
        except AmbiguousMessageError:
            raise
        except DataError as error:
            raise DataError(f"it does not fit schema {number}: {str(error)[:500]}") from None
        except RegistryError as error:
            if len(self._failures) == _IDS_MAX:
                self._failures.clear()
            kind = DataError if error.status in (404, 422) else LookupFailedError
            if error.status < 500:
                self._failures[number] = (kind, str(error))
            raise kind(str(error)) from None

    def message_name(self, data: bytes) -> str | None:
        """Return a valid record's Protobuf message name; None for the first message or another format."""
        return self._find(schema_id(data)).message_name(data[HEADER_BYTES:], self._style)
