"""Avro schemas: parsing with references, and a canonical form that loses nothing.

Java's parser accepts more than the library's: comments, forward references and repeated definitions. So all
named types are first collected, and then written out where each is first used.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import avro.errors
import avro.name
import avro.schema

from barnabas.operations.registry import json_text
from barnabas.operations.registry.formats import EXACT, Defect, Parsed, Style, avro_compatibility, avro_data
from barnabas.operations.registry.limits import Budget
from barnabas.operations.registry.model import Bundle, member

_PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
_CHILDREN: Final = {"array": "items", "map": "values"}
_RECORDS: Final = ("record", "error")
_NAMED: Final = (*_RECORDS, "enum", "fixed")
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_ORDERS: Final = ("ascending", "descending", "ignore")
_DEFAULT_TYPES: Final[dict[str, list[type]]] = {
    "null": [type(None)], "boolean": [bool], "int": [int], "long": [int], "float": [int, float, str],
    "double": [int, float, str], "array": [list], "map": [dict], "record": [dict],
}  # fmt: skip


class _Types:
    """The named types of a schema and its references, by full name. Definitions refer to others by name.

    Attributes:
        is_irregular: a definition was repeated or followed a use, which most clients cannot parse.
    """

    def __init__(self) -> None:
        self.definitions: dict[str, Any] = {}
        self.is_irregular = False
        self._entered: set[str] = set()
        self._as_written: dict[str, str] = {}
        self._budget = Budget("writing out its names")

    def add(self, node: Any, space: str = "") -> Any:
        """Record the named types defined in `node`; return it with those replaced by their full names."""
        if isinstance(node, list):
            return [self.add(one, space) for one in node]
        if isinstance(node, str):
            return node if node in _PRIMITIVES else self._use(node, space)
        kind = member(node, "type", str)
        if kind in _CHILDREN:
            if node.get(_CHILDREN[kind]) is None:
                raise ValueError(f'the {kind} has no "{_CHILDREN[kind]}"')
            return node | {_CHILDREN[kind]: self.add(node[_CHILDREN[kind]], space)}
        if kind in _NAMED:
            return self._define(node, space)
        return node if kind in _PRIMITIVES and len(node) > 1 else self.add(kind, space)

    def _full_name(self, name: str, space: str) -> str:
        self._budget.spend(len(space) // 16)
        return f"{space}.{name}" if space and "." not in name else name.removeprefix(".")

    def _use(self, written: str, space: str) -> str:
        name = self._full_name(written, space)
        if name not in self._entered:
            self._as_written[name] = written
            self.is_irregular |= written not in self._entered
        return name

    def _define(self, node: dict[str, Any], space: str) -> str:
        name = self._full_name(member(node, "name", str), member(node, "namespace", str, space))
        if name in _PRIMITIVES:
            raise ValueError(f"{name} is a reserved type name")
        self.is_irregular |= name in self._entered
        self._entered.add(name)
        own_space = name.rpartition(".")[0]
        result = {key: value for key, value in node.items() if key != "namespace"} | {"name": name}
        if aliases := _aliases(node):
            result["aliases"] = [self._full_name(one, own_space) for one in aliases]
        if node["type"] in _RECORDS:
            result["fields"] = [self._field(one, own_space) for one in member(node, "fields", list)]
        elif node["type"] == "enum":
            member(node, "symbols", list)
        elif member(node, "size", int) < 0:
            raise ValueError(f"the size of {name} is negative")
        known = self.definitions.setdefault(name, result)
        if known is not result and _undocumented(known) != _undocumented(result):
            raise ValueError(f"the type {name} has two different definitions")
        return name

    def _field(self, field: Any, space: str) -> Any:
        name = member(field, "name", str)
        try:
            _aliases(field)
            if not isinstance(field.get("type"), str | list | dict):
                raise ValueError('it has no "type"')
            return field | {"type": self.add(field["type"], space)}
        except ValueError as error:
            raise ValueError(f"field {name}: {error}") from None

    def written(self, node: Any, seen: set[str], space: str = "") -> Any:
        """Return a type with each named type that is not in `seen` defined inline at its first use."""
        if isinstance(node, list):
            return [self.written(one, seen, space) for one in node]
        if isinstance(node, dict):
            return _with_children(node, lambda one: self.written(one, seen, space))
        if node in _PRIMITIVES:
            return node
        name = node if node in self.definitions else self._as_written[node]  # Java also looks in no namespace
        if name not in self.definitions:
            raise ValueError(f"the type {node} is not defined, and no reference defines it")
        if name in seen:
            return name
        seen.add(name)
        own_space = name.rpartition(".")[0]
        definition = self.definitions[name] | ({"namespace": ""} if space and not own_space else {})
        return self.written(definition, seen, own_space)


class _FullNames(avro.name.Names):
    """Looks up types by full name; the library would give a bare name the enclosing namespace."""

    def add_name(self, name_attr: str, space_attr: str | None, new_schema: Any) -> Any:
        self.default_namespace = None
        return super().add_name(name_attr, space_attr, new_schema)

    def has_name(self, name_attr: str, space_attr: str | None = None) -> bool:
        del space_attr
        return name_attr in self.names

    def get_name(self, name_attr: str, space_attr: str | None = None) -> Any:
        del space_attr
        return self.names.get(name_attr)


class AvroSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        types, names = _Types(), _FullNames(validate_names=False)
        for text in dict.fromkeys(one.text for one in bundle.imports.values()):
            types.add(json_text.load(json_text.without_comments(text)))
        referenced, types.is_irregular = set(types.definitions), False
        text = json_text.without_comments(bundle.schema.text)
        root = types.add(json_text.load(text))
        own, resolved = types.written(root, set(referenced)), types.written(root, set())
        try:
            self.schema = _library_schema(resolved, names)
        except (avro.errors.AvroException, TypeError, AttributeError) as error:
            raise ValueError(str(error)) from None
        budget = Budget("checking its defaults")
        canonical = json_text.dump(own, sort=True)
        self._resolved = json_text.dump(resolved) if referenced else None
        self._document = own
        super().__init__(
            text=json_text.dump(own) if types.is_irregular else json_text.compact(text),
            canonical=canonical,
            normalized=canonical,
            defects=(
                defect
                for name, one in names.names.items()
                if name not in referenced
                for defect in _defects(one, types.definitions[name], budget)
            ),
        )

    def identity(self, *, normalize: bool) -> list[str]:
        """Return the schema's JSON with sorted keys and the referenced types inlined."""
        del normalize
        return [json_text.dump(json.loads(self._resolved), sort=True) if self._resolved else self.canonical]

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, AvroSchema)
        return avro_compatibility.problems(self.schema, writer.schema)

    def formatted(self) -> str:
        """Return the schema with referenced types inlined."""
        return self._resolved or json_text.dump(self._document)

    def decode(self, payload: bytes, style: Style = EXACT) -> str:
        value = avro_data.read(self.schema, payload, is_exact=style.is_exact)
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"))

    def encode(self, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
        del message
        return avro_data.write(self.schema, text, style.warn)


def outline(text: str) -> str:
    """Return the unqualified type and field names with their `doc`, to rule out unequal schemas cheaply."""
    found = set()

    def collect(node: dict[str, Any]) -> None:
        if isinstance(name := node.get("name"), str):
            found.add(f"{name.rpartition('.')[2]} {node.get('doc')}")

    json.loads(json_text.without_comments(text), object_hook=collect)
    return "\n".join(sorted(found))


def _defects(schema: Any, definition: dict[str, Any], budget: Budget) -> Iterator[Defect]:
    """Yield the defects for which Java's parser rejects a named type."""
    fields = schema.fields if schema.type == "record" else ()
    aliases = (one.rpartition(".")[2] for one in definition.get("aliases") or ())
    for name in (schema.name, *aliases, *getattr(schema, "symbols", ()), *(one.name for one in fields)):
        if not _NAME.fullmatch(name):
            yield Defect(f"the name {name!r} must match {_NAME.pattern}")
    if (space := schema.fullname.rpartition(".")[0]) and not all(map(_NAME.fullmatch, space.split("."))):
        yield Defect(f"each part of the namespace {space!r} must match {_NAME.pattern}", can_be_waived=True)
    if schema.type == "enum" and schema.props.get("default") not in (None, *schema.symbols):
        yield Defect(f"the default of the enum {schema.name} is none of its symbols")
    for field, written in zip(fields, definition["fields"] if fields else (), strict=True):
        where = f"field {schema.name[:200]}.{field.name}"
        if str(written.get("order", "ignore")).lower() not in _ORDERS:
            yield Defect(f"{where}: the order must be one of {', '.join(_ORDERS)}")
        if field.has_default and not _has_shape(field.type, field.default, budget):
            yield Defect(f"{where}: the default does not fit its type", can_be_waived=True)


def _has_shape(schema: Any, value: Any, budget: Budget) -> bool:
    """Whether a field's default has the JSON types of its Avro type, which is all that Java checks."""
    budget.spend()
    if (kind := schema.type) == "union":
        return any(_has_shape(one, value, budget) for one in schema.schemas)
    if type(value) not in _DEFAULT_TYPES.get(kind, [str]):
        return False
    if kind in _CHILDREN:
        items = value.values() if kind == "map" else value
        return all(_has_shape(getattr(schema, _CHILDREN[kind]), one, budget) for one in items)
    if kind == "record":
        return all(
            _has_shape(one.type, value[one.name], budget) if one.name in value else one.has_default
            for one in schema.fields
        )
    return kind not in ("int", "long") or avro_data.is_default(schema, value, budget)


def _undocumented(definition: dict[str, Any]) -> Any:
    fields = [one | {"doc": None} for one in definition["fields"]] if definition["type"] in _RECORDS else None
    return definition | {"doc": None, "fields": fields}


def _aliases(node: object) -> list[str]:
    aliases = member(node, "aliases", list, [])
    if not all(isinstance(one, str) for one in aliases):
        raise ValueError('"aliases" must be strings')
    return aliases


def _with_children(node: dict[str, Any], change: Callable[[Any], Any]) -> dict[str, Any]:
    if node["type"] in _RECORDS:
        return node | {"fields": [one | {"type": change(one["type"])} for one in node["fields"]]}
    child = _CHILDREN.get(node["type"])
    return node if child is None else node | {child: change(node[child])}


def _library_schema(root: Any, names: _FullNames) -> Any:
    """Return the Avro library's object for a type whose named types are all defined inline.

    The library takes quadratic time in a record's fields, because it looks for each name in a list. So
    records are declared without fields, and get them one by one once every name is known.
    """
    records: list[tuple[Any, list[Any]]] = []

    def make(node: Any) -> Any:
        return avro.schema.make_avsc_object(node, names, validate_enum_symbols=False, validate_names=False)

    def declare(node: Any) -> Any:
        if not isinstance(node, dict):
            return [declare(one) for one in node] if isinstance(node, list) else node
        node = _for_library(_with_children(node, declare))
        if node["type"] not in _NAMED:
            return node
        if node["type"] == "record":
            records.append((make(node | {"fields": []}), node["fields"]))
        else:
            make(node)
        return node["name"]

    root = declare(root)
    for record, fields in records:
        made: dict[str, Any] = {}
        for written in fields:
            (field,) = record.make_field_objects([written | {"order": None}], names, validate_names=False)
            if made.setdefault(field.name, field) is not field:
                raise ValueError(f"Field name {field.name} already in use.")
        record.set_prop("fields", list(made.values()))
    return names.get_name(root) if isinstance(root, str) and names.has_name(root) else make(root)


def _for_library(node: dict[str, Any]) -> dict[str, Any]:
    """Return a type without what the Avro library rejects or warns about.

    Logical type properties, which it would drop, move to a property of our own.
    """
    logical = {avro_data.LOGICAL: (node.get("logicalType"), node.get("scale", 0), node.get("precision"))}
    result = node | logical | {"logicalType": None}
    if node["type"] in _RECORDS:
        result["type"] = "record"
    if node["type"] == "enum" and not isinstance(node.get("default"), str):
        result.pop("default", None)
    return result


parse = AvroSchema
