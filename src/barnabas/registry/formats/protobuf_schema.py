"""Protobuf schemas, given as .proto text or as a base64 file descriptor, and their records."""

import base64
import json
import re
from collections.abc import Iterable
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.message import Error as ProtobufError

from barnabas.base.errors import DecodeError
from barnabas.protocol.varint import decode_varint, encode_varint
from barnabas.registry.errors import DataError
from barnabas.registry.formats import Parsed, protobuf_compatibility, protoc
from barnabas.registry.formats.protobuf_text import Printer, quoted
from barnabas.registry.limits import NESTING_MAX, SCHEMA_BYTES_MAX
from barnabas.registry.model import Bundle

_BASE64 = re.compile(r"[A-Za-z0-9+/]+=*")


class ProtobufSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        text = bundle.schema.text
        imports = {name: one.text for name, one in bundle.imports.items()}
        if _BASE64.fullmatch(text.strip()):
            text = _text_of_descriptor(text.strip(), imports)
        compiled = protoc.compile_text(text.removeprefix("\ufeff"), imports)
        self._pool, self.file = _pool(compiled), compiled[-1]
        self.messages = protobuf_compatibility.messages_by_name(compiled)
        super().__init__(
            text=text,
            canonical=Printer(self.file, self._pool).text(),
            normalized=Printer(self.file, self._pool, sort=True).text(),
        )

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, ProtobufSchema)
        return protobuf_compatibility.problems(self.file, self.messages, writer.file, writer.messages)

    def formatted(self) -> str:
        return base64.b64encode(self.file.SerializeToString()).decode()

    def _message(self, indexes: list[int]) -> Any:
        """Return an empty message of the type at these positions in the file."""
        names, choices = [self.file.package], self.file.message_type
        for index in indexes:
            if 0 <= index < len(choices) and choices[index].options.map_entry:
                choices = [one for one in choices if not one.options.map_entry]  # as Java counts them
            if not 0 <= index < len(choices):
                raise DataError(f"the schema has no message at the indexes {indexes}")
            names.append(choices[index].name)
            choices = choices[index].nested_type
        return message_factory.GetMessageClass(
            self._pool.FindMessageTypeByName(".".join(filter(None, names)))
        )()

    def decode(self, payload: bytes) -> str:
        try:
            count, position = decode_varint(payload, 0, len(payload))
            if not 0 <= count <= NESTING_MAX:
                raise DataError(f"it claims {count} message indexes")
            indexes = []
            for _ in range(count):
                index, position = decode_varint(payload, position, len(payload))
                indexes.append(index)
            message = self._message(indexes or [0])
            message.ParseFromString(payload[position:])
            document = json_format.MessageToDict(
                message, preserving_proto_field_name=True, descriptor_pool=self._pool
            )
            return _bounded_json(document, 1_000_000 + 50 * len(payload))
        except (
            DecodeError,
            ProtobufError,
            json_format.Error,
            ValueError,
            TypeError,
            RecursionError,
        ) as error:
            raise DataError(str(error)) from None

    def encode(self, text: str, message: str | None = None) -> bytes:
        indexes = [0] if message is None else self._indexes(message)
        try:
            content = json_format.Parse(text, self._message(indexes), descriptor_pool=self._pool)
            data: bytes = content.SerializeToString()
        except (ProtobufError, json_format.Error, ValueError, TypeError, RecursionError) as error:
            raise DataError(" ".join(str(error).split())) from None
        return b"".join(map(encode_varint, [0] if indexes == [0] else [len(indexes), *indexes])) + data

    def _indexes(self, name: str) -> list[int]:
        indexes, choices = [], self.file.message_type
        for part in name.removeprefix(f"{self.file.package}.").split("."):
            names = [one.name for one in choices]
            if part not in names:
                raise DataError(f"the schema has no message {name}")
            indexes.append(names.index(part))
            choices = choices[indexes[-1]].nested_type
        return indexes


def _bounded_json(document: object, chars_max: int) -> str:
    """A few bytes of a record can stand for a very long name."""
    pieces = []
    for piece in json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).iterencode(document):
        if (chars_max := chars_max - len(piece)) < 0:
            raise DataError("it is too large as JSON")
        pieces.append(piece)
    return "".join(pieces)


def _pool(descriptors: Iterable[Any]) -> Any:
    pool = descriptor_pool.DescriptorPool()
    try:
        for one in descriptors:
            pool.AddSerializedFile(one.SerializeToString())
    except (TypeError, ProtobufError) as error:
        raise ValueError(str(error)) from None
    return pool


def _text_of_descriptor(encoded: str, imports: dict[str, str]) -> str:
    """Python and .NET send descriptors, but other clients expect to be given text."""
    try:
        file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(encoded))
    except (ProtobufError, ValueError):
        raise ValueError("it is neither .proto text nor a base64 file descriptor") from None
    file.name = protoc.MAIN
    lines = "".join(f"import {quoted(name)};" for name in file.dependency)
    needed = protoc.compile_text(f'syntax = "proto3";{lines}', imports)[:-1] if lines else []
    try:
        text = Printer(file, _pool([*needed, file])).text()
    except (LookupError, TypeError, ProtobufError) as error:
        raise ValueError(f"the file descriptor is inconsistent: {error}") from None
    if len(text) > SCHEMA_BYTES_MAX:
        raise ValueError(f"as text it is larger than {SCHEMA_BYTES_MAX >> 20} MiB")
    return text


parse = ProtobufSchema
