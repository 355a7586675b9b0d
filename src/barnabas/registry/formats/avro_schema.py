"""Avro schemas: parsing with references, and a canonical form that loses nothing."""

import json
from collections.abc import Iterable
from typing import Any, Final

import avro.errors
import avro.name
import avro.schema

from barnabas.registry import json_text
from barnabas.registry.formats import Parsed, avro_compatibility, avro_data
from barnabas.registry.limits import Budget
from barnabas.registry.model import Bundle, member

_PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
_CHILDREN: Final = {"array": "items", "map": "values"}


class AvroSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        names = avro.name.Names()
        self._budget = Budget("writing out its names")
        self._definitions: dict[str, Any] = {}
        for one in (*{one.text: one for one in bundle.imports.values()}.values(), bundle.schema):
            self._document = self._canonical(json_text.load(one.text), "")
            try:
                self.schema = avro.schema.make_avsc_object(_without_logical_types(self._document), names)
            except (avro.errors.AvroException, TypeError, AttributeError) as error:
                raise ValueError(str(error)) from None
        canonical = json_text.dump(self._document, sort=True)
        super().__init__(
            text=json_text.compact(bundle.schema.text), canonical=canonical, normalized=canonical
        )

    def _canonical(self, node: Any, space: str) -> Any:
        """Return a type with full names and no needless objects. Unlike Avro's own, it keeps defaults."""
        if isinstance(node, list):
            return [self._canonical(one, space) for one in node]
        if isinstance(node, str):
            name = node if node in _PRIMITIVES else self._full_name(node, space)
            if name not in _PRIMITIVES and name not in self._definitions:
                raise ValueError(f"the type {name} is not defined, and no reference defines it")
            return name
        kind = member(node, "type", str)
        if kind in _CHILDREN:
            if node.get(_CHILDREN[kind]) is None:
                raise ValueError(f'the {kind} has no "{_CHILDREN[kind]}"')
            return node | {_CHILDREN[kind]: self._canonical(node[_CHILDREN[kind]], space)}
        if kind not in avro_data.NAMED:
            return node if kind in _PRIMITIVES and len(node) > 1 else self._canonical(kind, space)
        name = self._full_name(member(node, "name", str), member(node, "namespace", str, space))
        own_space = name.rpartition(".")[0]
        result = self._definitions[name] = {key: value for key, value in node.items() if key != "namespace"}
        result |= {"name": name} | ({"namespace": ""} if space and not own_space else {})
        if aliases := _aliases(node):
            result["aliases"] = [self._full_name(one, own_space) for one in aliases]
        if kind == "record":
            result["fields"] = [self._field(one, own_space) for one in member(node, "fields", list)]
        elif kind == "enum":
            member(node, "symbols", list)
        elif member(node, "size", int) < 0:
            raise ValueError(f"the size of {name} is negative")
        return result

    def _full_name(self, name: str, space: str) -> str:
        self._budget.spend(len(space) // 16)
        return f"{space}.{name}" if space and "." not in name else name

    def _field(self, field: Any, space: str) -> Any:
        name = member(field, "name", str)
        try:
            _aliases(field)
            if not isinstance(field.get("type"), str | list | dict):
                raise ValueError('it has no "type"')
            return field | {"type": self._canonical(field["type"], space)}
        except ValueError as error:
            raise ValueError(f"field {name}: {error}") from None

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, AvroSchema)
        return avro_compatibility.problems(self.schema, writer.schema)

    def formatted(self) -> str:
        """Return the schema with each referenced type written out where it is first used."""
        seen: set[str] = set()

        def inlined(node: Any) -> Any:
            if isinstance(node, str):
                return (
                    inlined(self._definitions[node])
                    if node in self._definitions and node not in seen
                    else node
                )
            if isinstance(node, list):
                return [inlined(one) for one in node]
            if node["type"] in avro_data.NAMED:
                if node["name"] in seen:
                    return node["name"]
                seen.add(node["name"])
            return _with_children(node, inlined)

        return json_text.dump(inlined(self._document))

    def decode(self, payload: bytes) -> str:
        return json.dumps(avro_data.read(self.schema, payload), ensure_ascii=False, separators=(",", ":"))

    def encode(self, text: str, message: str | None = None) -> bytes:
        del message
        return avro_data.write(self.schema, text)


def _aliases(node: object) -> list[str]:
    aliases = member(node, "aliases", list, [])
    if not all(isinstance(one, str) for one in aliases):
        raise ValueError('"aliases" must be strings')
    return aliases


def _with_children(node: dict[str, Any], change: Any) -> dict[str, Any]:
    if node["type"] == "record":
        return node | {"fields": [one | {"type": change(one["type"])} for one in node["fields"]]}
    child = _CHILDREN.get(node["type"])
    return node if child is None else node | {child: change(node[child])}


def _without_logical_types(node: Any) -> Any:
    """Hide logical types from the library, which warns about those it lacks and drops their properties."""
    if not isinstance(node, dict):
        return [_without_logical_types(one) for one in node] if isinstance(node, list) else node
    logical = {avro_data.LOGICAL: (node.get("logicalType"), node.get("scale", 0), node.get("precision"))}
    return _with_children(node, _without_logical_types) | logical | {"logicalType": None}


parse = AvroSchema
