"""Writes a file descriptor as .proto text, which no Python library does.

Records name their message by its position, and the entry types of maps and groups have positions too. The
text therefore declares nested types in the order of the descriptor. Java counts only the entry types that a
text declares as messages, so those that come before another nested message can be written in that form.
"""

from collections.abc import Container, Iterable, Iterator
from typing import Any, Final

from google.protobuf import descriptor_pb2, message_factory, text_encoding, text_format

Field: Final = descriptor_pb2.FieldDescriptorProto
_FIELD_MAX: Final = 2**29 - 1
_TEXT_CHARS_MAX: Final = 8 << 20
"""Full type names can make the text far longer than its source."""


def quoted(text: str | bytes) -> str:
    return f'"{text_encoding.CEscape(text if isinstance(text, bytes) else text.encode(), False)}"'


def type_name(field: Any) -> str:
    return str(field.type_name or Field.Type.Name(field.type).removeprefix("TYPE_").lower())


def _block(head: str, lines: Iterable[str]) -> Iterator[str]:
    yield f"{head} {{"
    yield from (f"  {line}" for line in lines)
    yield "}"


def _range(first: int, last: int, highest: int) -> str:
    return str(first) if first == last else f"{first} to {'max' if last >= highest else last}"


class Printer:
    """Prints a file descriptor as .proto text.

    Args:
        sort: order imports by name and fields by number.
        declared: full names of map entries to print as messages if a nested message's index depends on it.
    """

    def __init__(self, file: Any, pool: Any, *, sort: bool = False, declared: Container[str] = ()) -> None:
        self._file, self._pool, self._sort, self._declared = file, pool, sort, declared
        self._syntax = file.syntax or "proto2"

    def text(self) -> str:
        lines, size = [], 0
        for line in self._lines():
            lines.append(line)
            if (size := size + len(line)) > _TEXT_CHARS_MAX:
                raise ValueError(f"with full type names it is larger than {_TEXT_CHARS_MAX >> 20} MiB")
        return "\n".join(lines) + "\n"

    def _lines(self) -> Iterator[str]:
        file = self._file
        if self._syntax == "editions":
            yield f'edition = "{descriptor_pb2.Edition.Name(file.edition).removeprefix("EDITION_")}";'
        else:
            yield f"syntax = {quoted(self._syntax)};"
        if file.package:
            yield f"package {file.package};"
        public = set(file.public_dependency)
        imports = [
            f"import {'public ' * (at in public)}{quoted(name)};" for at, name in enumerate(file.dependency)
        ]
        yield from sorted(imports) if self._sort else imports
        yield from self._option_lines(file)
        for message in file.message_type:
            yield ""
            yield from self._message(message)
        for enum in file.enum_type:
            yield ""
            yield from self._enum(enum)
        yield from self._extensions(file)
        for service in file.service:
            yield ""
            yield from _block(f"service {service.name}", self._service(service))

    def _options(self, owner: Any) -> list[str]:
        if not owner.HasField("options"):
            return []
        options = owner.options
        try:  # only the schema's own pool knows its custom options
            kind = self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name)
            options = message_factory.GetMessageClass(kind).FromString(options.SerializeToString())
        except KeyError:
            pass
        found = []
        for field, content in options.ListFields():
            name = f"({field.full_name})" if field.is_extension else field.name
            for value in content if field.is_repeated else [content]:
                if field.message_type is not None:
                    text = f"{{ {text_format.MessageToString(value, as_one_line=True)} }}"
                elif field.enum_type is not None:
                    text = field.enum_type.values_by_number[value].name
                else:
                    text = quoted(value) if isinstance(value, str | bytes) else str(value).lower()
                found.append(f"{name} = {text}")
        return found

    def _option_lines(self, owner: Any) -> list[str]:
        return [f"option {one};" for one in self._options(owner)]

    def _brackets(self, owner: Any, *first: str) -> str:
        options = [*first, *self._options(owner)]
        return f" [{', '.join(options)}]" if options else ""

    def _message(self, message: Any) -> Iterator[str]:
        return _block(f"message {message.name}", self._body(message))

    def _body(self, message: Any) -> Iterator[str]:
        yield from self._option_lines(message)
        groups = {one.type_name.rpartition(".")[2] for one in message.field if one.type == Field.TYPE_GROUP}
        last = max((at for at, one in enumerate(message.nested_type) if not one.options.map_entry), default=0)
        declared = {
            one.type_name.rpartition(".")[2] for one in message.field if one.type_name in self._declared
        }
        is_declared = any(one.name in declared for one in message.nested_type[:last])
        implied = {
            one.name: one
            for one in message.nested_type
            if (one.options.map_entry and not is_declared) or one.name in groups
        }
        # Sorted map fields take the positions that any map fields had.
        positions = iter([at for at, one in enumerate(message.nested_type) if one.name in implied])
        fields = (
            sorted(message.field, key=lambda one: one.number) if self._sort and not groups else message.field
        )
        runs: dict[tuple[bool, int], list[Any]] = {}
        for field in fields:
            is_member = field.HasField("oneof_index") and not field.proto3_optional
            runs.setdefault((is_member, field.oneof_index if is_member else field.number), []).append(field)
        written = 0
        for (is_oneof, index), run in runs.items():
            lines: list[str] = []
            for field in run:
                owner, _, name = field.type_name.rpartition(".")
                own = implied.get(name) if owner.rpartition(".")[2] == message.name else None
                if own is not None and (own.options.map_entry or field.type == Field.TYPE_GROUP):
                    position = next(positions, written)
                    for nested in message.nested_type[written:position]:
                        yield from () if nested.name in implied else self._message(nested)
                    written = max(written, position)
                lines += self._field(field, own, has_label=not is_oneof)
            if is_oneof:
                oneof = message.oneof_decl[index]
                lines = list(_block(f"oneof {oneof.name}", self._option_lines(oneof) + lines))
            yield from lines
        for nested in message.nested_type[written:]:
            yield from () if nested.name in implied else self._message(nested)
        for enum in message.enum_type:
            yield from self._enum(enum)
        for one in message.extension_range:
            yield f"extensions {_range(one.start, one.end - 1, _FIELD_MAX)}{self._brackets(one)};"
        yield from self._reserved(message, 1, _FIELD_MAX)
        yield from self._extensions(message)

    def _field(self, field: Any, own: Any = None, *, has_label: bool = True) -> Iterator[str]:
        """Yield a field's lines. `own` is the nested type that a map or group field declares."""
        first = []
        if field.HasField("default_value"):
            value = field.default_value
            escaped = {Field.TYPE_STRING: quoted(value), Field.TYPE_BYTES: f'"{value}"'}
            first.append(f"default = {escaped.get(field.type, value)}")
        head, *rest = field.name.split("_")
        if field.json_name not in ("", head + "".join(one[:1].upper() + one[1:] for one in rest)):
            first.append(f"json_name = {quoted(field.json_name)}")
        tail = f" = {field.number}{self._brackets(field, *first)}"
        is_plain = (
            field.label == Field.LABEL_OPTIONAL and self._syntax != "proto2" and not field.proto3_optional
        )
        label = f"{Field.Label.Name(field.label).removeprefix('LABEL_').lower()} " * (
            has_label and not is_plain
        )
        if own is not None and own.options.map_entry:
            key, value = map(type_name, own.field)
            yield f"map<{key}, {value}> {field.name}{tail};"
        elif own is not None and field.type == Field.TYPE_GROUP:
            yield from _block(f"{label}group {own.name}{tail}", self._body(own))
        elif field.type == Field.TYPE_GROUP:
            raise ValueError(f"the extension {field.name} is a group, which is not supported")
        else:
            yield f"{label}{type_name(field)} {field.name}{tail};"

    def _enum(self, enum: Any) -> Iterator[str]:
        values = [f"{one.name} = {one.number}{self._brackets(one)};" for one in enum.value]
        return _block(
            f"enum {enum.name}", [*self._option_lines(enum), *values, *self._reserved(enum, 0, 2**31 - 1)]
        )

    def _reserved(self, owner: Any, beyond: int, highest: int) -> Iterator[str]:
        """Yield the `reserved` lines. Range ends are exclusive in messages, inclusive in enums."""
        yield from (
            f"reserved {_range(one.start, one.end - beyond, highest)};" for one in owner.reserved_range
        )
        for name in owner.reserved_name:
            yield f"reserved {name if self._syntax == 'editions' and name.isidentifier() else quoted(name)};"

    def _extensions(self, owner: Any) -> Iterator[str]:
        for field in owner.extension:
            yield from _block(f"extend {field.extendee}", self._field(field))

    def _service(self, service: Any) -> Iterator[str]:
        yield from self._option_lines(service)
        for one in service.method:
            request = "stream " * one.client_streaming + one.input_type
            response = "stream " * one.server_streaming + one.output_type
            yield from _block(f"rpc {one.name}({request}) returns ({response})", self._option_lines(one))
