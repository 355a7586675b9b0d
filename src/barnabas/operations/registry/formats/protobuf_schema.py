"""Protobuf schemas, given as .proto text or as a base64 file descriptor."""

import base64
import re
from collections.abc import Iterable
from itertools import takewhile
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool
from google.protobuf.message import Error as ProtobufError

from barnabas.operations.registry.formats import (
    EXACT,
    Parsed,
    Style,
    protobuf_compatibility,
    protobuf_source,
    protoc,
)
from barnabas.operations.registry.formats.protobuf_data import Codec
from barnabas.operations.registry.formats.protobuf_text import Printer, quoted
from barnabas.operations.registry.limits import SCHEMA_BYTES_MAX
from barnabas.operations.registry.model import Bundle

_BASE64 = re.compile(r"[A-Za-z0-9+/]+=*")


class ProtobufSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        text = bundle.schema.text
        imports = {name: one.text for name, one in bundle.imports.items()}
        for name, one in imports.items():  # another registry may have stored a descriptor
            imports[name] = _as_text(one, {key: imports[key] for key in takewhile(name.__ne__, imports)})
        self._is_descriptor = text != (text := _as_text(text, imports))
        compiled = protoc.compile_text(text, imports)
        self._pool, self.file = _pool(compiled.files), compiled.files[-1]
        self._omitted = "\n".join(sorted(compiled.omitted))
        self._side = protobuf_compatibility.Side(compiled.files)
        self._codec = Codec(compiled.files, self._pool)
        self._sorted = Printer(self.file, self._pool, sort=True).text()
        canonical = Printer(self.file, self._pool, declared=compiled.declared_entries).text()
        super().__init__(
            # Go's deserializer cannot parse a map entry message, so one is kept only if an index needs it.
            text=canonical if compiled.declared_entries and not self._omitted else text,
            canonical=canonical,
            normalized=text if self._omitted else self._sorted,
        )

    def identity(self, *, normalize: bool) -> list[str]:
        """Return the canonical text; for a descriptor, also the text with map entries as messages."""
        texts = [self._sorted if normalize else self.canonical]
        if self._is_descriptor and not normalize:
            messages = self._side.messages.items()
            entries = {name for name, one in messages if one.options.map_entry}
            texts.append(Printer(self.file, self._pool, declared=entries).text())
        return [one + self._omitted for one in texts]

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, ProtobufSchema)
        return protobuf_compatibility.problems(self._side, writer._side)

    def formatted(self) -> str:
        return base64.b64encode(self.file.SerializeToString()).decode()

    def decode(self, payload: bytes, style: Style = EXACT) -> str:
        return self._codec.decode(payload, style)

    def message_name(self, payload: bytes, style: Style = EXACT) -> str | None:
        return self._codec.message_name(payload, style)

    def encode(self, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
        return self._codec.encode(text, message, style)


def outline(text: str) -> str:
    if not _BASE64.fullmatch(text.strip()):
        return protobuf_source.outline(text)
    file = _descriptor(text)
    messages = protobuf_compatibility.messages_by_name([file]).values()
    names = {one.name for message in messages for one in message.field if one.type != one.TYPE_GROUP}
    for owner in (file, *messages):
        names |= {one.name for one in owner.extension}
        names |= {one.name for enum in owner.enum_type for one in enum.value if one.number >= 0}
    return " ".join(sorted(names - {"key", "value"}))


def _pool(descriptors: Iterable[Any]) -> Any:
    pool = descriptor_pool.DescriptorPool()
    try:
        for one in descriptors:
            pool.AddSerializedFile(one.SerializeToString())
    except (TypeError, ProtobufError) as error:
        raise ValueError(str(error)) from None
    return pool


def _descriptor(encoded: str) -> Any:
    try:
        return descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(encoded.strip()))
    except ProtobufError, ValueError:
        raise ValueError("it is neither .proto text nor a base64 file descriptor") from None


def _as_text(given: str, imports: dict[str, str]) -> str:
    """Convert a descriptor, as Python, JavaScript and .NET send, to the text that other clients expect."""
    if not _BASE64.fullmatch(given.strip()):
        return given
    file = _descriptor(given)
    file.name = protoc.MAIN
    lines = "".join(f"import {quoted(name)};" for name in file.dependency)
    needed = protoc.compile_text(f'syntax = "proto3";{lines}', imports).files[:-1] if lines else []
    try:
        text = Printer(file, _pool([*needed, file])).text()
    except (LookupError, TypeError, ProtobufError) as error:
        raise ValueError(f"the file descriptor is inconsistent: {error}") from None
    if len(text) > SCHEMA_BYTES_MAX:
        raise ValueError(f"as text it is larger than {SCHEMA_BYTES_MAX >> 20} MiB")
    return text


parse = ProtobufSchema
