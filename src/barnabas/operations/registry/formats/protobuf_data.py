"""Protobuf records to and from JSON. A record starts with the indexes of its message in the file.

Clients disagree on whether the entry types of maps count among nested messages. Where that leaves two
messages, the one whose fields the record fits is taken, and if both fit, the record is refused.

Exact JSON gets `@type` if another message has the same fields, and `@wire` with the encoded message if the
JSON mapping would lose something, such as a field that the schema lacks.
"""

import base64
import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any, Final

from google.protobuf import json_format, message_factory
from google.protobuf.message import Error as ProtobufError

from barnabas.base.errors import DecodeError
from barnabas.operations.registry.errors import AmbiguousMessageError, DataError
from barnabas.operations.registry.formats import Style
from barnabas.operations.registry.formats.protobuf_compatibility import messages_by_name
from barnabas.operations.registry.limits import NESTING_MAX
from barnabas.protocol.varint import decode_varint, encode_varint

_TYPE, _WIRE = "@type", "@wire"
_WAYS: Final = ("counted", "skipped")


@contextmanager
def _as_data_error() -> Iterator[None]:
    try:
        yield
    except DataError:
        raise
    except (DecodeError, ProtobufError, json_format.Error, ValueError, TypeError, RecursionError) as error:
        raise DataError(" ".join(str(error).split())) from None


class Codec:
    """Converts between a schema's Protobuf records and JSON. Methods raise DataError.

    Args:
        files: the schema's descriptors, its own last.
    """

    def __init__(self, files: Sequence[Any], pool: Any) -> None:
        self._file, self._pool = files[-1], pool
        if not self._file.message_type and len(self._file.public_dependency) == 1:  # only a re-export
            name = self._file.dependency[self._file.public_dependency[0]]
            self._file = next((one for one in files if one.name == name), self._file)

    def _name(self, indexes: Sequence[int], way: str = "counted") -> str | None:
        names, choices = [self._file.package], self._file.message_type
        for index in indexes:
            choices = [one for one in choices if way == "counted" or not one.options.map_entry]
            if not 0 <= index < len(choices) or choices[index].options.map_entry:
                return None
            names.append(choices[index].name)
            choices = choices[index].nested_type
        return ".".join(filter(None, names))

    def _indexes(self, name: str, way: str) -> list[int]:
        indexes, choices = [], self._file.message_type
        for part in name.removeprefix(f"{self._file.package}.").split("."):
            choices = [one for one in choices if way == "counted" or not one.options.map_entry]
            names = [one.name for one in choices]
            if part not in names:
                raise DataError(f"the schema has no message {name}")
            indexes.append(names.index(part))
            choices = choices[indexes[-1]].nested_type
        return indexes

    def _class(self, name: str) -> Any:
        return message_factory.GetMessageClass(self._pool.FindMessageTypeByName(name))

    def _parse_if_complete(self, name: str | None, data: bytes) -> Any:
        """Parse `data` as message `name`; None if that fails or leaves unknown fields."""
        with suppress(ProtobufError):
            if name is not None:
                message = self._class(name).FromString(data)
                size = len(message.SerializeToString())
                message.DiscardUnknownFields()
                return message if len(message.SerializeToString()) == size else None
        return None

    def _read(self, payload: bytes, style: Style) -> Any:
        try:
            indexes, data = split_indexes(payload)
            ways = [style.map_entries] if style.map_entries else _WAYS
            names = list(dict.fromkeys(filter(None, (self._name(indexes, way) for way in ways))))
            if not names:
                raise DataError(f"the schema has no message at the indexes {indexes}")
        except DataError:
            if (message := self._parse_if_complete(self._name([0]), payload)) is None:
                raise
            return message  # kafkajs's registry client writes no indexes
        if len(names) == 1:
            return self._class(names[0]).FromString(data)
        fitting = [one for name in names if (one := self._parse_if_complete(name, data)) is not None]
        if len(fitting) != 1:
            raise AmbiguousMessageError(
                "it is {} with --map-entries counted, and {} with --map-entries skipped".format(*names)
            )
        return fitting[0]

    def message_name(self, payload: bytes, style: Style) -> str | None:
        with _as_data_error():
            name: str = self._read(payload, style).DESCRIPTOR.full_name
        return None if name == self._name([0]) else name

    def _document(self, message: Any, *, zeros: bool = False) -> Any:
        return json_format.MessageToDict(
            message,
            always_print_fields_with_no_presence=zeros,
            preserving_proto_field_name=True,
            descriptor_pool=self._pool,
        )

    @cached_property
    def _fields(self) -> dict[str, set[str]]:
        """Message name -> the field names that its JSON may use."""
        return {
            name[1:]: {text for field in one.field for text in (field.name, field.json_name)}
            for name, one in messages_by_name([self._file]).items()
            if not one.options.map_entry
        }

    def decode(self, payload: bytes, style: Style) -> str:
        with _as_data_error():
            message = self._read(payload, style)
            is_implied = message.DESCRIPTOR.full_name == self._name([0])
            return self._text(message, len(payload), style, is_implied=is_implied)

    def decode_message(self, name: str, data: bytes, *, zeros: bool = False) -> str:
        """Decode the pool's message `name`, without indexes, to exact JSON."""
        with _as_data_error():
            return self._text(
                self._class(name).FromString(data), len(data), Style(zeros=zeros), is_implied=True
            )

    def _text(self, message: Any, size_bytes: int, style: Style, *, is_implied: bool) -> str:
        document, chars_max = self._document(message, zeros=style.zeros), 1_000_000 + 50 * size_bytes
        text = _bounded_json(document, chars_max)
        if not style.is_exact or not isinstance(document, dict):
            return text
        extras = {}
        if not is_implied and sum(document.keys() <= one for one in self._fields.values()) > 1:
            extras[_TYPE] = message.DESCRIPTOR.full_name
        if not self._round_trips(message, text):
            extras[_WIRE] = base64.b64encode(message.SerializePartialToString()).decode()
        return _bounded_json(extras | document, chars_max) if extras else text

    def _round_trips(self, message: Any, text: str) -> bool:
        with suppress(json_format.Error, ProtobufError):
            copy = json_format.Parse(text, type(message)(), descriptor_pool=self._pool)
            return bool(
                copy.SerializeToString(deterministic=True) == message.SerializeToString(deterministic=True)
            )
        return False

    def encode(self, text: str, name: str | None, style: Style) -> bytes:
        with _as_data_error():
            text, extras = _without_extras(text)
            name = str(extras[_TYPE]) or None if _TYPE in extras else name
            counted, skipped = ([0] if name is None else self._indexes(name, way) for way in _WAYS)
            if (name := self._name(counted)) is None:
                raise DataError("the schema has no such message")
            if counted != skipped and style.map_entries is None:
                style.warn(f"JavaScript and some Java consumers need --map-entries skipped to read {name}")
            data = self._serialize(name, text, extras.get(_WIRE))
        indexes = skipped if style.map_entries == "skipped" else counted
        return b"".join([*map(encode_varint, [0] if indexes == [0] else [len(indexes), *indexes]), data])

    def encode_message(self, name: str, text: str) -> bytes:
        """Encode JSON text as the pool's message `name`, without indexes."""
        with _as_data_error():
            text, extras = _without_extras(text)
            return self._serialize(name, text, extras.get(_WIRE))

    def _serialize(self, name: str, text: str, wire: str | None) -> bytes:
        if wire is None:
            message = json_format.Parse(text, self._class(name)(), descriptor_pool=self._pool)
            return bytes(message.SerializeToString())
        message = self._class(name).FromString(data := base64.b64decode(wire))
        if json.loads(text) not in (self._document(message), self._document(message, zeros=True)):
            raise DataError(f"its fields differ from {_WIRE}; remove that to change them")
        return data


def _without_extras(text: str) -> tuple[str, dict[str, Any]]:
    """Return JSON text without what exact JSON adds, and those fields."""
    if '"@' in text and isinstance(document := json.loads(text), dict) and document.keys() & {_TYPE, _WIRE}:
        extras = {name: document.pop(name) for name in (_TYPE, _WIRE) if name in document}
        return json.dumps(document), extras
    return text, {}


@_as_data_error()
def split_indexes(payload: bytes) -> tuple[list[int], bytes]:
    """Return the message indexes and the encoded message after them, or raise DataError."""
    count, position = decode_varint(payload, 0, len(payload))
    if not 0 <= count <= NESTING_MAX:
        raise DataError(f"it claims {count} message indexes")
    indexes = []
    for _ in range(count):
        index, position = decode_varint(payload, position, len(payload))
        indexes.append(index)
    return indexes or [0], payload[position:]


def _bounded_json(document: object, chars_max: int) -> str:
    """Return JSON text, or raise DataError above `chars_max`: a few bytes can expand to a long name."""
    pieces = []
    for piece in json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).iterencode(document):
        if (chars_max := chars_max - len(piece)) < 0:
            raise DataError("it is too large as JSON")
        pieces.append(piece)
    return "".join(pieces)
