"""The base classes of messages and nested structs: equality, a short repr, and encoding and decoding.

`compiler` generates one class for all versions of a struct. They are not dataclasses, because defining one of
those costs 20 times as much, and several hundred exist.
"""

from collections.abc import Callable
from typing import Any, ClassVar, Self, final

from barnabas.base.limits import REQUEST_OBJECTS_MAX
from barnabas.protocol.codec_runtime import Codec, CodecTable, join_parts, pieces
from barnabas.system.region import FileSlice

Buffer = bytes | bytearray | memoryview

_REPR_BYTES_MAX = 32
_REPR_ITEMS_MAX = 8


@final
class Unset:
    __slots__ = ()

    def __repr__(self) -> str:
        return "..."


UNSET = Unset()
"""Marks an omitted constructor argument whose default must be a new object."""


def lazy_field(slot: str, make_default: Callable[[], object]) -> property:
    """Return a property stored in `slot`. If that holds UNSET, the first read calls `make_default`."""

    def get(struct: object) -> object:
        if getattr(struct, slot) is UNSET:
            setattr(struct, slot, make_default())
        return getattr(struct, slot)

    return property(get, lambda struct, value: setattr(struct, slot, value))


def _short(value: object) -> str:
    if isinstance(value, bytes | bytearray | memoryview):
        if len(value) > _REPR_BYTES_MAX:
            return f"<{len(value)} bytes>"
        return repr(bytes(value))
    if isinstance(value, list) and len(value) > _REPR_ITEMS_MAX:
        head = ", ".join(map(_short, value[:_REPR_ITEMS_MAX]))
        return f"[{head}, ... {len(value)} items]"
    if isinstance(value, list):
        return f"[{', '.join(map(_short, value))}]"
    return repr(value)


class Struct:
    """A message or a struct nested in one.

    Compares by value within its class; mutable, hence not hashable. `unknown_tags` holds tagged fields that
    this catalogue does not know, as (tag, bytes), in the order they came. `__slots__` names the fields.
    """

    __slots__: tuple[str, ...] = ()

    unknown_tags: list[tuple[int, bytes]] | None

    def __eq__(self, other: object) -> bool:
        if other.__class__ is not self.__class__:
            return NotImplemented
        return all(getattr(self, name) == getattr(other, name) for name in self.__slots__)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        fields = ", ".join(
            f"{name}={_short(getattr(self, name))}"
            for name in self.__slots__
            if name != "unknown_tags" or self.unknown_tags
        )
        return f"{type(self).__name__}({fields})"


class Message(Struct):
    """A whole request, response, header or record.

    Class attributes: `api_key` is the API key or the record type (None where there is none), `valid_versions`
    the versions this catalogue knows, `flexible_from` the first with compact lengths and tagged fields.
    """

    __slots__ = ()

    api_key: ClassVar[int | None]
    valid_versions: ClassVar[range]
    flexible_from: ClassVar[int | None]
    _decoders: ClassVar[CodecTable]
    _encoders: ClassVar[CodecTable]

    @classmethod
    def decode(cls, buffer: Buffer, version: int, offset: int = 0) -> Self:
        """Decode the message at `offset`. Trailing bytes are ignored, as in Kafka.

        `bytes` and `records` fields are memoryviews over the buffer, which must not change while they live.

        Raises:
            DecodeError: truncated, malformed, or more objects than limits.REQUEST_OBJECTS_MAX.
            ValueError: the message has no such version.
        """
        if offset < 0:
            raise ValueError(f"offset {offset} is negative")
        made: Self = cls._decoders[version](memoryview(buffer), offset, REQUEST_OBJECTS_MAX)[0]
        return made

    @classmethod
    def decoder(cls, version: int) -> Codec:
        """Return a version's decoder function, for callers that decode many messages.

        It takes a memoryview, an offset and the object limit, returns the message and its end offset, and
        raises as `decode` does.

        Raises:
            ValueError: the message has no such version.
        """
        return cls._decoders[version]

    @classmethod
    def decode_from(
        cls, buffer: Buffer, version: int, offset: int, *, objects_max: int = REQUEST_OBJECTS_MAX
    ) -> tuple[Self, int]:
        """Decode the message at `offset`; return it and its end offset.

        Raises:
            DecodeError: truncated, malformed, or more than `objects_max` structs and array elements.
            ValueError: the message has no such version.
        """
        if offset < 0:
            raise ValueError(f"offset {offset} is negative")
        made: tuple[Self, int] = cls._decoders[version](memoryview(buffer), offset, objects_max)
        return made

    def encode(self, version: int) -> bytes:
        """Return the encoded message, without a request or response header.

        Raises:
            ValueError: a value does not fit its field, or the version lacks a field that is set and not
                ignorable, or the message has no such version.
        """
        return join_parts(self._encoders[version](self)[0])

    def encode_parts(self, version: int, prefix: bytes = b"") -> list[Buffer | FileSlice]:
        """Return `prefix` and the encoded body as a list of parts to send in order.

        A FileSlice in a `records` field becomes a separate part without being read, and so does a large
        buffer without being copied. An empty FileSlice is released and omitted. Raises as `encode` does.
        """
        parts, cuts = self._encoders[version](self)
        return pieces(parts, cuts, prefix)

    # Generated subclasses override this.
    def __init__(self, **fields: Any) -> None:
        raise NotImplementedError
