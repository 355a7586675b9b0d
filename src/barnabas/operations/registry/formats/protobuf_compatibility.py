"""Whether one Protobuf schema reads what another wrote, by the language guide's rules for updates."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Final

from google.protobuf.descriptor_pb2 import FeatureSet, FileDescriptorProto

from barnabas.operations.registry.formats.problem import Problem
from barnabas.operations.registry.formats.protobuf_text import Field, type_name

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
    """Return the files' messages, nested ones too, keyed by full name with the leading dot."""
    found: Messages = {}
    pending = [(f".{file.package}".rstrip("."), one) for file in files for one in file.message_type]
    for scope, message in pending:
        found[name := f"{scope}.{message.name}"] = message
        pending += [(name, one) for one in message.nested_type]
    return found


class Side:
    """The messages of a reader's or writer's schema, with edition features converted to labels and types.

    Args:
        files: descriptors, with the schema's own last.
    """

    def __init__(self, files: Iterable[Any]) -> None:
        copies = [_without_features(one) if one.syntax == "editions" else one for one in files]
        self.file, self.messages = copies[-1], messages_by_name(copies)
        self.homes = {name: file for file in copies for name in messages_by_name([file])}

    def local_name(self, name: str) -> str:
        """Return a message's name without its package, or an empty name for a map entry."""
        package = self.homes[name].package
        return "" if self.messages[name].options.map_entry else name[len(package) + 1 :].lstrip(".")

    def has_label(self, name: str, field: Any) -> bool:
        is_plain = field.label == Field.LABEL_OPTIONAL and not field.proto3_optional
        return not is_plain or (
            self.homes[name].syntax in ("", "proto2") and not field.HasField("oneof_index")
        )


def _without_features(given: Any) -> Any:
    file = FileDescriptorProto.FromString(given.SerializeToString())
    messages = messages_by_name([file])
    for message in messages.values():
        for field in message.field:
            features, target = field.options.features, messages.get(field.type_name)
            if features.field_presence == FeatureSet.LEGACY_REQUIRED:
                field.label = Field.LABEL_REQUIRED
            encoding = features.message_encoding or file.options.features.message_encoding
            is_map = message.options.map_entry or (target is not None and target.options.map_entry)
            if field.type == Field.TYPE_MESSAGE and encoding == FeatureSet.DELIMITED and not is_map:
                field.type = Field.TYPE_GROUP
    return file


def problems(reading: Side, writing: Side) -> Iterator[str]:
    """Yield why the reader cannot read the writer's messages, or the imported ones that they use."""
    return (problem.message('"') for problem in _problems(reading, writing))


def _problems(reading: Side, writing: Side) -> Iterator[Problem]:
    reader, writer = reading.messages, writing.messages
    if reading.file.package != writing.file.package:
        text = f"the package {writing.file.package!r} cannot be read as {reading.file.package!r}"
        yield Problem(text, ("PACKAGE_CHANGED",))
        return
    own = messages_by_name([writing.file])
    pending = [(name, name) for name, one in own.items() if not one.options.map_entry]
    seen = set(pending)
    for my_name, their_name in pending:
        if my_name not in reader:
            yield Problem(f"message {their_name[1:]}: the reader lacks it", ("MESSAGE_REMOVED",))
            continue
        mine, theirs = (
            {one.number: one for one in side.field} for side in (reader[my_name], writer[their_name])
        )
        labelled = {
            number
            for number in mine.keys() & theirs.keys()
            if reading.has_label(my_name, mine[number]) and writing.has_label(their_name, theirs[number])
        }
        # For a change inside an imported message, Confluent also reports the field that has its type.
        of_import = () if their_name in own else ("FIELD_NAMED_TYPE_CHANGED",)
        for number, problem in (
            *_fields(mine, theirs, labelled),
            *_oneofs(reader[my_name], writer[their_name]),
        ):
            where = f"field {my_name[1:]}.{(mine.get(number) or theirs[number]).name} ({number})"
            yield Problem(f"{where}: {problem.text}", problem.error_types + of_import)
        for number in sorted(mine.keys() & theirs.keys()):
            pair = mine[number].type_name, theirs[number].type_name
            if pair[0] not in reader or pair[1] not in writer:
                continue
            if pair[0] != pair[1] and reading.local_name(pair[0]) != writing.local_name(pair[1]):
                where = f"field {my_name[1:]}.{mine[number].name} ({number})"
                has_map = reader[pair[0]].options.map_entry or writer[pair[1]].options.map_entry
                error_type = "FIELD_KIND_CHANGED" if has_map else "FIELD_NAMED_TYPE_CHANGED"
                yield Problem(f"{where}: {pair[1][1:]} cannot be read as {pair[0][1:]}", (error_type,))
            elif pair not in seen:
                seen.add(pair)
                pending.append(pair)


def _kind(field: Any) -> str:
    return str(Field.Type.Name(field.type)).removeprefix("TYPE_").lower()


def _fields(
    mine: dict[int, Any], theirs: dict[int, Any], labelled: set[int]
) -> Iterator[tuple[int, Problem]]:
    """Yield (field number, problem) for each incompatible field.

    As in Confluent, a numeric field in `labelled` must keep its label.
    """
    for number, field in mine.items():
        source = theirs.get(number)
        is_labelled_number = number in labelled and field.type not in _DELIMITED
        of_label = ("FIELD_NUMERIC_LABEL_CHANGED",) if is_labelled_number else ()
        if field.label == Field.LABEL_REQUIRED and (source is None or source.label != Field.LABEL_REQUIRED):
            error_types = ("REQUIRED_FIELD_ADDED",) if source is None else of_label
            yield number, Problem("the reader requires it, and the writer does not", error_types)
        if source is None:
            continue
        kinds = {_kind(field), _kind(source)}
        if len(kinds) > 1 and not any(kinds <= group for group in _SAME_ENCODING):
            names = [
                f"{'group ' * (one.type == Field.TYPE_GROUP)}{type_name(one).lstrip('.')}"
                for one in (source, field)
            ]
            error_type = "FIELD_KIND_CHANGED" if kinds & {"message", "group"} else "FIELD_SCALAR_KIND_CHANGED"
            yield number, Problem("{} cannot be read as {}".format(*names), (error_type,))
        elif field.type in _DELIMITED or field.label == source.label:
            continue
        elif source.label == Field.LABEL_REPEATED:
            text = "a number is repeated in the writer only, and repeated numbers may be packed"
            yield number, Problem(text, of_label)
        elif number in labelled and field.label != Field.LABEL_REQUIRED:
            yield number, Problem("a number cannot change its label", of_label)
    for number in sorted(theirs.keys() - mine.keys()):
        if theirs[number].label == Field.LABEL_REQUIRED:
            yield (
                number,
                Problem("the writer requires it, and the reader lacks it", ("REQUIRED_FIELD_REMOVED",)),
            )


def _oneofs(reader: Any, writer: Any) -> Iterator[tuple[int, Problem]]:
    mine, theirs = (
        {
            one.number: message.oneof_decl[one.oneof_index].name
            if one.HasField("oneof_index") and not one.proto3_optional
            else None
            for one in message.field
        }
        for message in (reader, writer)
    )
    # A oneof is matched by name, or else by one of its members.
    successors = {oneof: oneof for oneof in mine.values() if oneof is not None}
    successors |= {oneof: found for number, oneof in theirs.items() if oneof and (found := mine.get(number))}
    first: dict[str, int] = {}
    moved_in = Counter(mine.get(number) for number, oneof in theirs.items() if oneof is None)
    for number, oneof in theirs.items():
        if mine.get(number) is None:
            if oneof in successors and (number not in mine or oneof in mine.values()):
                text = f"the reader's oneof {successors[oneof]} lacks it, and would appear to be unset"
                yield number, Problem(text, ("ONEOF_FIELD_REMOVED",))
        elif (mine_oneof := mine[number]) is not None:
            other = first.setdefault(mine_oneof, number)
            if other != number and (oneof is None or theirs[other] != oneof):
                text = f"the writer may set it with field {other}, but oneof {mine_oneof} keeps only one"
                if moved_in[mine_oneof] > 1:
                    yield number, Problem(text, ("MULTIPLE_FIELDS_MOVED_TO_ONEOF",))
                else:
                    yield number, Problem(text, ("FIELD_MOVED_TO_EXISTING_ONEOF",))
