"""Compiles a message's classes and codecs from its specification, on first use.

Codecs are compiled per version, and versions with the same layout share one function. The source is available
to tracebacks and debuggers through the `__loader__` in the code's globals.

exec of generated source is what namedtuple and dataclasses do too; closures assembled at run time would
need no exec but decode four times slower.
"""

import struct
from collections.abc import Callable
from types import CodeType, FunctionType
from typing import Any

from barnabas.base.errors import DecodeError
from barnabas.protocol import codec_runtime, schema
from barnabas.protocol.codec_runtime import (
    ENCODE_FAULTS,
    FAULTS,
    NO_TAG,
    PART_BYTES_MIN,
    VARINTS,
    Codec,
    CodecTable,
    bad_count,
    bad_length,
    decode_error,
    encode_error,
    read_length,
    read_unknown_tags,
    read_varint,
    sorted_tags,
    tag_head,
    write_only_tags,
    write_unknown_tags,
    write_varint,
)
from barnabas.protocol.message_source import class_source, codec_source
from barnabas.protocol.native_decoder import native_decoder
from barnabas.protocol.schema import MessageHead, MessageSpec
from barnabas.protocol.source_writer import SourceWriter
from barnabas.protocol.structures import UNSET, Message, Struct, lazy_field
from barnabas.system.region import FileSlice

MODULE = "barnabas.protocol.messages"
"""The `__module__` of the generated classes."""


class GeneratedSource:
    """A minimal module loader, from which linecache gets generated source that is in no file."""

    __slots__ = ("_lines",)

    def __init__(self, lines: list[str]) -> None:
        self._lines = lines

    def get_source(self, _module: str) -> str:
        return "\n".join(self._lines) + "\n"


def _compile(lines: list[str], filename: str) -> CodeType:
    constants = compile("\n".join(lines), filename, "exec").co_consts
    return next(constant for constant in constants if isinstance(constant, CodeType))


def make_classes(head: MessageHead) -> dict[str, type[Struct]]:
    """Generate a message's class and those of its nested structs; return a dict of them by name."""
    namespace: dict[str, Any] = {
        "__name__": MODULE,
        "Message": Message,
        "Struct": Struct,
        "UNSET": UNSET,
        "lazy_field": lazy_field,
        "new": object.__new__,
    }
    lines = class_source(schema.load(head.name))
    namespace["__loader__"] = GeneratedSource(lines)
    defined = FunctionType(_compile(lines, f"barnabas {head.name} classes"), namespace)()
    namespace |= defined
    classes: dict[str, type[Struct]] = {
        name: value for name, value in defined.items() if isinstance(value, type)
    }
    for name, value in classes.items():
        value.__qualname__ = name
        value.__slots__ = tuple([slot.removeprefix("_") for slot in value.__slots__])  # see `lazy_field`
    made: Any = classes[head.name]
    made.api_key = head.key
    made.valid_versions = head.versions
    made.flexible_from = head.flexible[0] if head.flexible else None
    made._decoders = CodecTable(CodecCompiler(head, namespace, decoding=True))
    made._encoders = CodecTable(CodecCompiler(head, namespace, decoding=False))
    return classes


def _layout(message: MessageSpec, version: int) -> tuple[bool, ...]:
    """Return a key that is equal for versions of a message that are encoded identically."""
    facts = [version in message.head.flexible]
    for spec in message.structs:
        for field in spec.fields:
            facts += (version in field.versions, version in field.tagged, version in field.nullable)
    return tuple(facts)


class CodecCompiler:
    """Compiles one message's decoders or encoders."""

    def __init__(self, head: MessageHead, classes: dict[str, Any], *, decoding: bool) -> None:
        self._head = head
        self._classes = classes
        self._decoding = decoding
        self._by_layout: dict[tuple[bool, ...], tuple[CodeType, list[str], SourceWriter]] = {}

    @property
    def _message(self) -> MessageSpec:
        return schema.load(self._head.name)

    def compile_version(self, version: int) -> Codec:
        """Return a version's native decoder if there is one, else its generated codec.

        Raises:
            ValueError: the message has no such version.
        """
        generated = self.generate(version)
        if not self._decoding:
            return generated
        return native_decoder(self._head.name, version, self._classes, generated)

    def generate(self, version: int) -> Codec:
        """Return the generated Python decoder or encoder of a version, which the native one must equal."""
        head = self._head
        if version not in head.versions:
            raise ValueError(
                f"{head.name} has versions {head.versions[0]}-{head.versions[-1]}, not {version}"
            )
        code, lines, writer = self._compiled(version)
        return self._bind(code, version, tuple(writer.formats), GeneratedSource(lines))

    def _compiled(self, version: int) -> tuple[CodeType, list[str], SourceWriter]:
        """Return a version's compiled codec, its source lines and its writer. Equal layouts share them."""
        layout = _layout(self._message, version)
        known = self._by_layout.get(layout)
        if known is None:
            lines, writer = codec_source(self._message, version, decoding=self._decoding)
            kind = "decoder" if self._decoding else "encoder"
            code = _compile(lines, f"barnabas {self._head.name} {kind} v{version}")
            known = self._by_layout[layout] = (code, lines, writer)
        return known

    def _bind(self, code: CodeType, version: int, formats: tuple[str, ...], source: GeneratedSource) -> Codec:
        """Return the codec that `code` defines, with error messages that name `version`."""
        names = dict(self._classes)
        names["__loader__"] = source
        for number, text in enumerate(formats):
            compiled = struct.Struct(text)
            if self._decoding:
                names[f"S{number}_unpack"] = compiled.unpack_from
            else:
                names[f"S{number}_pack"] = compiled.pack
        names |= _DECODER_NAMES if self._decoding else _ENCODER_NAMES
        names["fail"] = self._failure(code, version)
        codec: Codec = FunctionType(code, names)()["decode" if self._decoding else "encode"]
        return codec

    def _failure(self, code: CodeType, version: int) -> Callable[[BaseException], DecodeError | ValueError]:
        describe = decode_error if self._decoding else encode_error
        title = f"{self._head.name} v{version}"

        paths: list[str] = []  # the field of each generated line, computed at the first error

        def fail(error: BaseException) -> DecodeError | ValueError:
            if not paths:
                paths.extend(codec_source(self._message, version, decoding=self._decoding)[1].paths)
            return describe(title, code, paths, error)

        return fail


_DECODER_NAMES = {
    "FAULTS": FAULTS,
    "ONCE": (0,),  # most arrays have one entry, and creating a range costs as much as reading a field
    "bad_count": bad_count,
    "bad_length": bad_length,
    "bad_tag_size": codec_runtime.bad_tag_size,
    "new": object.__new__,
    "read_length": read_length,
    "read_unknown_tags": read_unknown_tags,
    "read_varint": read_varint,
    "unpack_from": struct.unpack_from,
}

_ENCODER_NAMES = {
    "FAULTS": ENCODE_FAULTS,
    "FileSlice": FileSlice,
    "NO_TAG": NO_TAG,
    "PART_BYTES_MIN": PART_BYTES_MIN,
    "VARINTS": VARINTS,
    "bad_uuid": codec_runtime.bad_uuid,
    "long_string": codec_runtime.long_string,
    "no_tags": codec_runtime.no_tags,
    "not_in_version": codec_runtime.not_in_version,
    "pack": struct.pack,
    "sorted_tags": sorted_tags,
    "tag_head": tag_head,
    "write_only_tags": write_only_tags,
    "write_unknown_tags": write_unknown_tags,
    "write_varint": write_varint,
}
