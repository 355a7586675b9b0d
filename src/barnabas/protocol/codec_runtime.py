"""Runtime support for generated codecs: varints, tagged fields and error messages.

Generated code has checks but no error handling. When one of a few exception types is raised, the traceback
gives the generated line, which identifies the field, and the frame's locals give the offset. So valid
messages pay nothing for precise errors. Passing names and offsets to every check made decoding a third
slower.
"""

import struct
from collections.abc import Callable, Sequence
from types import CodeType, TracebackType
from typing import Any, NoReturn, Protocol

from barnabas.base.errors import DecodeError, TooManyEntriesError
from barnabas.system.region import FileSlice

Buffer = bytes | bytearray | memoryview
Codec = Callable[..., Any]

STRING_BYTES_MAX = 0x7FFF
"""Kafka refuses longer strings in either encoding."""

_TWO_BYTES = struct.Struct("BB")
_JOINED_MAX = 16_384
_INT32_MAX = 0x7FFF_FFFF
PART_BYTES_MIN = 16 * 1024
"""Parts of at least this size are sent separately, because copying them costs more than an iovec."""

NO_TAG = 1 << 32
"""A sentinel greater than any tag number."""

VARINTS: tuple[bytes, ...] = tuple(bytes((n,)) for n in range(128))
"""The varints of one byte, by value."""


class Fault(Exception):  # noqa: N818  # never leaves this package: it becomes a DecodeError or ValueError
    """A check in generated code failed. Becomes an error that names the message, field and offset."""


class _BudgetFault(Fault):
    """A message has more array entries than the decoder may create. Becomes a TooManyEntriesError."""


class VersionCompiler(Protocol):
    def compile_version(self, version: int) -> Codec:
        """Return the codec to use for a version; ValueError when there is no such version."""

    def generate(self, version: int) -> Codec:
        """Return the generated Python codec, even if there is a native one."""


class CodecTable(dict[int, Codec]):
    """Maps each version of one message to its codec, which is compiled on first use."""

    __slots__ = ("compiler",)

    def __init__(self, compiler: VersionCompiler) -> None:
        super().__init__()
        self.compiler = compiler

    def __missing__(self, version: int) -> Codec:
        # Two threads may compile the same codec: both are equal, the first one stays.
        return self.setdefault(version, self.compiler.compile_version(version))


def read_varint(buffer: memoryview, position: int) -> tuple[int, int]:
    """Return the unsigned varint at `position` and the position after it.

    Raises:
        Fault: longer than 5 bytes or above 2**31 - 1.
        IndexError: the buffer ends inside it.
    """
    value = buffer[position]
    if value < 0x80:
        return value, position + 1
    value = shift = 0
    while True:
        byte = buffer[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
        shift += 7
        if shift > 28:
            raise Fault("varint of more than 5 bytes")
    if value > _INT32_MAX:
        raise Fault(f"varint {value} does not fit 31 bits")
    return value, position


def read_length(buffer: memoryview, position: int) -> tuple[int, int]:
    """Decode a multi-byte compact length that starts at `position - 1`; return it and the position after."""
    if buffer[position] < 0x80:  # two bytes, as for a small batch
        return (buffer[position - 1] & 0x7F | buffer[position] << 7) - 1, position + 1
    value, position = read_varint(buffer, position - 1)
    return value - 1, position


def write_varint(value: int) -> bytes:
    if 0x80 <= value < 0x4000:  # the length of a small batch
        return _TWO_BYTES.pack(value & 0x7F | 0x80, value >> 7)
    made = bytearray()
    while value > 0x7F:
        made.append(value & 0x7F | 0x80)
        value >>= 7
    made.append(value)
    return bytes(made)


def bad_length(length: int, left: int) -> NoReturn:
    """Raise Fault for a length that is negative or exceeds the bytes left."""
    if length == -1:
        raise Fault("null where the version allows none")
    if length < 0:
        raise Fault(f"negative length {length}")
    raise Fault(f"length {length} with {left} bytes left")


def bad_count(count: int, left: int, budget: int) -> NoReturn:
    """Raise Fault for an array count that is impossible or exceeds the limit on decoded objects."""
    if count == -1:
        raise Fault("null where the version allows none")
    if count < 0:
        raise Fault(f"negative count {count}")
    if budget < 0:
        kind = _BudgetFault if count <= left else Fault
        raise kind(f"count {count} is {-budget} objects beyond the budget")
    raise Fault(f"count {count} with {left} bytes left")


def bad_tag_size(excess: int) -> NoReturn:
    """Raise Fault for a tagged field whose declared size does not match its content."""
    raise Fault(
        f"the content is {abs(excess)} bytes {'longer' if excess > 0 else 'shorter'} than the field's size"
    )


def bad_uuid() -> NoReturn:
    raise Fault("a uuid is 16 bytes")


def long_string(value: bytes) -> NoReturn:
    raise Fault(f"a string of {len(value)} bytes; Kafka allows {STRING_BYTES_MAX}")


def no_tags() -> NoReturn:
    raise Fault("unknown_tags are set, but the version has no tagged fields")


def not_in_version() -> NoReturn:
    raise Fault("is set, but the version lacks the field")


def read_unknown_tags(
    buffer: memoryview, position: int, budget: int
) -> tuple[list[tuple[int, bytes]], int, int]:
    """Return the undecoded tagged fields, the position after them and what is left of the object limit."""
    end = len(buffer)
    count, position = read_varint(buffer, position)
    budget -= count
    if count * 2 > end - position or budget < 0:
        bad_count(count, end - position, budget)
    tags = []
    for _ in range(count):
        tag, position = read_varint(buffer, position)
        size, position = read_varint(buffer, position)
        if size > end - position:
            bad_length(size, end - position)
        tags.append((tag, bytes(buffer[position : position + size])))
        position += size
    return tags, position, budget


def write_unknown_tags(
    write: Callable[[Any], object], tags: Sequence[tuple[int, bytes]], start: int, known: int
) -> int:
    """Write the fields of sorted tags[start:] whose tag is less than `known`; return the next index."""
    while start < len(tags):
        tag, content = tags[start]
        if tag > known:
            break
        if tag == known:
            raise Fault(f"unknown_tags holds tag {tag}, which this version defines")
        write(write_varint(tag) + write_varint(len(content)))
        write(content)
        start += 1
    return start


def sorted_tags(tags: list[tuple[int, bytes]] | None) -> list[tuple[int, bytes]]:
    """Return unknown tags sorted by number, as the wire format requires."""
    return sorted(tags, key=lambda item: item[0]) if tags else []


def write_only_tags(write: Callable[[Any], object], tags: list[tuple[int, bytes]]) -> None:
    """Write the tagged field section of a struct whose tagged fields are all unknown."""
    write(write_varint(len(tags)))
    write_unknown_tags(write, sorted_tags(tags), 0, NO_TAG)


def tag_head(tag: int, parts: Sequence[Buffer | FileSlice], start: int) -> bytes:
    """Return the encoded tag and size of a tagged field whose content is parts[start:]."""
    return write_varint(tag) + write_varint(sum(len(part) for part in parts[start:]))


def _join_many(parts: list[Any]) -> bytes:
    """Join in chunks, because a single join holds the GIL throughout and takes 80 bytes per part."""
    return b"".join(
        [b"".join(parts[start : start + _JOINED_MAX]) for start in range(0, len(parts), _JOINED_MAX)]
    )


def join_parts(parts: list[Any]) -> bytes:
    """Return the parts as one bytes object; a FileSlice among them is a ValueError."""
    try:
        return b"".join(parts) if len(parts) <= _JOINED_MAX else _join_many(parts)
    except TypeError:
        if any(isinstance(part, FileSlice) for part in parts):
            raise ValueError("a FileSlice needs encode_parts") from None
        raise


def pieces(parts: list[Any], cuts: Sequence[int], prefix: bytes) -> list[Buffer | FileSlice]:
    """Return `prefix` and `parts` joined into few buffers; the parts at the indexes `cuts` stay separate.

    An empty FileSlice is released and left out.
    """
    parts.insert(0, prefix)
    if not cuts:
        return [b"".join(parts) if len(parts) <= _JOINED_MAX else _join_many(parts)]
    joined: list[Buffer | FileSlice] = []
    start = 0
    for cut in cuts:
        stop = cut + 1  # the prefix shifts the indexes
        part = parts[stop]
        if not len(part):
            # An empty part is joined with its neighbours, so an empty slice must become bytes.
            part.release()
            parts[stop] = b""
            continue
        if before := b"".join(parts[start:stop]):
            joined.append(before)
        joined.append(part)
        start = stop + 1
    if rest := b"".join(parts[start:]):
        joined.append(rest)
    return joined


FAULTS = (Fault, struct.error, IndexError, UnicodeDecodeError)
"""The exceptions that a generated decoder raises for malformed input."""

ENCODE_FAULTS = (Fault, struct.error, TypeError, AttributeError, UnicodeEncodeError, OverflowError)
"""The exceptions that a generated encoder raises for a value that does not fit its field."""


def _where(error: BaseException, code: CodeType, paths: Sequence[str]) -> tuple[str, int | None]:
    """Return the field name and the buffer offset at which generated code raised `error`.

    Args:
        code: the function that wraps the codec; the codec starts on its second line.
    """
    step: TracebackType | None = error.__traceback__
    last = code.co_firstlineno + len(paths)
    while step is not None:
        if (
            step.tb_frame.f_code.co_filename == code.co_filename
            and code.co_firstlineno < step.tb_lineno <= last
        ):
            position = step.tb_frame.f_locals.get("p")
            field = paths[step.tb_lineno - code.co_firstlineno - 1]
            return field, position if isinstance(position, int) else None
        step = step.tb_next
    return "", None


def fault_reason(error: BaseException) -> str:
    if isinstance(error, struct.error | IndexError):
        return "the bytes end early"
    return str(error)


def decode_error(title: str, code: CodeType, paths: Sequence[str], error: BaseException) -> DecodeError:
    """Convert a decoder's fault to a DecodeError naming the message, version, field, offset and reason."""
    field, position = _where(error, code, paths)
    at = f" at byte {position}" if position is not None else ""
    kind = TooManyEntriesError if isinstance(error, _BudgetFault) else DecodeError
    return kind(f"{title} {field}{at}: {fault_reason(error)}")


def encode_error(title: str, code: CodeType, paths: Sequence[str], error: BaseException) -> ValueError:
    """Convert an encoder's fault to a ValueError naming the message, version and field."""
    field, _ = _where(error, code, paths)
    is_null = isinstance(error, TypeError | AttributeError) and "NoneType" in str(error)
    return ValueError(f"{title} {field}: {'null where the version allows none' if is_null else error}")
