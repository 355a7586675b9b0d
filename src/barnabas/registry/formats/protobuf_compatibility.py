"""Whether one Protobuf schema reads what another wrote, by the language guide's rules for updates."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from barnabas.registry.formats.protobuf_text import Field, type_name

_SAME_ENCODING: Final = (
    {"int32", "uint32", "int64", "uint64", "bool", "enum"},
    {"sint32", "sint64"},
    {"fixed32", "sfixed32"},
    {"fixed64", "sfixed64"},
    {"string", "bytes"},
)
_DELIMITED: Final = (Field.TYPE_STRING, Field.TYPE_BYTES, Field.TYPE_MESSAGE, Field.TYPE_GROUP)

Messages = dict[str, Any]


def messages_by_name(files: Iterable[Any]) -> Messages:
    """Return all messages of the files by full name, with the leading dot."""
    found: Messages = {}
    pending = [(f".{file.package}".rstrip("."), one) for file in files for one in file.message_type]
    for scope, message in pending:
        found[name := f"{scope}.{message.name}"] = message
        pending += [(name, one) for one in message.nested_type]
    return found


def problems(reader_file: Any, reader: Messages, writer_file: Any, writer: Messages) -> Iterator[str]:
    """Compare each message of the writer's file, and the imported ones that their fields use."""
    if reader_file.package != writer_file.package:
        yield f"the package {writer_file.package!r} cannot be read as {reader_file.package!r}"
        return
    own = messages_by_name([writer_file])
    pending = [(name, name) for name, one in own.items() if not one.options.map_entry]
    seen = set(pending)
    for my_name, their_name in pending:
        if my_name not in reader:
            yield f"message {their_name[1:]}: the reader lacks it"
            continue
        mine, theirs = (
            {one.number: one for one in side.field} for side in (reader[my_name], writer[their_name])
        )
        for number, reason in (*_fields(mine, theirs), *_oneofs(reader[my_name], writer[their_name])):
            yield f"field {my_name[1:]}.{(mine.get(number) or theirs[number]).name} ({number}): {reason}"
        for number in sorted(mine.keys() & theirs.keys()):
            pair = mine[number].type_name, theirs[number].type_name
            if pair[0] not in reader or pair[1] not in writer:
                continue
            if pair[0] != pair[1] and not (
                reader[pair[0]].options.map_entry and writer[pair[1]].options.map_entry
            ):
                where = f"field {my_name[1:]}.{mine[number].name} ({number})"
                yield f"{where}: {pair[1][1:]} cannot be read as {pair[0][1:]}"
            elif pair not in seen:
                seen.add(pair)
                pending.append(pair)


def _kind(field: Any) -> str:
    return str(Field.Type.Name(field.type)).removeprefix("TYPE_").lower()


def _fields(mine: dict[int, Any], theirs: dict[int, Any]) -> Iterator[tuple[int, str]]:
    for number, field in mine.items():
        source = theirs.get(number)
        if field.label == Field.LABEL_REQUIRED and (source is None or source.label != Field.LABEL_REQUIRED):
            yield number, "the reader requires it, and the writer does not"
        if source is None:
            continue
        kinds = {_kind(field), _kind(source)}
        if len(kinds) > 1 and not any(kinds <= group for group in _SAME_ENCODING):
            yield number, f"{type_name(source).lstrip('.')} cannot be read as {type_name(field).lstrip('.')}"
        elif (field.label == Field.LABEL_REPEATED) != (source.label == Field.LABEL_REPEATED) and (
            field.type not in _DELIMITED
        ):
            yield number, "a number is repeated on one side only, and repeated numbers may be packed"
    for number in sorted(theirs.keys() - mine.keys()):
        if theirs[number].label == Field.LABEL_REQUIRED:
            yield number, "the writer requires it, and the reader lacks it"


def _oneofs(reader: Any, writer: Any) -> Iterator[tuple[int, str]]:
    mine, theirs = (
        {
            one.number: message.oneof_decl[one.oneof_index].name if one.HasField("oneof_index") else None
            for one in message.field
        }
        for message in (reader, writer)
    )
    optional = {one.number for one in writer.field if one.proto3_optional}
    kept = set(mine.values())
    first: dict[str, int] = {}
    for number, oneof in theirs.items():
        if number not in mine:
            if oneof is not None and oneof in kept and number not in optional:
                yield number, f"the reader's oneof {oneof} lacks it, and would appear to be unset"
        elif (mine_oneof := mine[number]) is not None:
            other = first.setdefault(mine_oneof, number)
            if other != number and (oneof is None or theirs[other] != oneof):
                yield (
                    number,
                    f"the writer may set it with field {other}, but oneof {mine_oneof} keeps only one",
                )
