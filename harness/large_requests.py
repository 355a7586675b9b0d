"""Builds requests of any API with an array filled to a chosen size."""

import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from barnabas.protocol import messages, schema
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec, compress
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, HEADER, HEADER_BYTES, LOG_OVERHEAD_BYTES

Path = tuple[schema.FieldSpec, ...]

_NUMBERED = ("index", "partition", "partition_index")


def array_paths(key: int, version: int) -> list[Path]:
    """Return the field path of every array in an API's request, outer arrays first."""

    def below(struct: schema.StructSpec, path: Path) -> Iterator[Path]:
        for field in struct.fields:
            if field.is_array and version in field.versions:
                yield (*path, field)
                if field.struct is not None:
                    yield from below(field.struct, (*path, field))

    return list(below(_root(key), ()))


def filled(
    key: int,
    version: int,
    path: Path,
    counts: list[int],
    text: Callable[[int], str],
    values: Mapping[str, Any],
) -> Any:
    """Return a request with `counts[n]` entries in each array at `path[n]`.

    Args:
        text: maps an entry's index to the value of its string fields.
        values: field name -> value, or a function of the entry's index.
    """

    def make(struct: schema.StructSpec, level: int, count: int) -> list[Any]:
        kind = getattr(messages, struct.class_name)
        made = [kind() for _ in range(count)]
        for field in struct.fields:
            name = field.attribute
            value: Any
            if version not in field.versions:
                continue
            if level < len(path) and name == path[level].attribute:
                value = lambda _: entries(level)  # noqa: E731
            elif name in values:
                value = values[name]
            elif field.type == "string" and not field.is_array and field.default is not None:
                value = text
            elif name in _NUMBERED:
                value = int
            else:
                continue
            for number, one in enumerate(made):
                setattr(one, name, value(number) if callable(value) else value)
        return made

    def entries(level: int) -> list[Any]:
        field, numbers = path[level], range(counts[level])
        if field.struct is not None:
            return make(field.struct, level + 1, len(numbers))
        if field.type == "string":
            return list(map(text, numbers))
        return [2] * len(numbers) if field.type == "int8" else list(numbers)

    return make(_root(key), 0, 1)[0]


def batch_of(records: bytes, count: int, codec: Codec = Codec.NONE, attributes: int = 0) -> bytes:
    """Return a record batch of `count` already encoded records, timestamped now."""
    stored, now_ms = compress(codec, records), int(time.time() * 1000)
    length = HEADER_BYTES - LOG_OVERHEAD_BYTES + len(stored)
    rest = (codec | attributes, count - 1, now_ms, now_ms, -1, -1, -1, count)
    crc = crc32c(HEADER.pack(0, length, -1, 2, 0, *rest)[ATTRIBUTES_POSITION:] + stored, 0)
    return HEADER.pack(0, length, -1, 2, crc, *rest) + stored


def _root(key: int) -> schema.StructSpec:
    return schema.load(f"{messages.BY_KEY[key].name}Request").root
