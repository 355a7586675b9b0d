"""Whether one JSON Schema accepts every value that another accepts.

No library decides this, and in general nothing can. The rules are conservative: each keyword of the reader
must follow from the writer's keywords, and a keyword without a rule must be unchanged.
"""

import math
from collections.abc import Iterator
from fractions import Fraction
from typing import Any, Final, NamedTuple

from referencing.jsonschema import DRAFT4, DRAFT202012

from barnabas.base.regex import full_matcher
from barnabas.registry.json_text import dump
from barnabas.registry.limits import Budget

_TYPES: Final = frozenset({"null", "boolean", "integer", "number", "string", "array", "object"})
_TYPE_OF: Final = {
    type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string", list: "array",
    dict: "object",
}  # fmt: skip
_SIZES: Final = {"string": "Length", "array": "Items", "object": "Properties"}
_ONE: Final = (
    "additionalItems", "additionalProperties", "contains", "else", "if", "items", "not", "propertyNames",
    "then", "unevaluatedItems", "unevaluatedProperties", "allOf", "anyOf", "oneOf", "prefixItems",
)  # fmt: skip
_BY_NAME: Final = (
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
)
_UNCHANGED: Final = (
    ("pattern",), ("if", "then", "else"), ("contains", "minContains", "maxContains"), ("$dynamicRef",),
    ("$recursiveRef",),
)  # fmt: skip
_APPLIES_TO: Final = {"pattern": "string", "contains": "array"}
_COMBINATORS: Final = ("$ref", "allOf", "anyOf", "oneOf")
_PROBLEMS_MAX: Final = 20


class Node(NamedTuple):
    """A subschema, and the resolver for the `$ref`s in it."""

    schema: Any
    resolver: Any

    def child(self, schema: Any) -> "Node":
        for name, draft in (("$id", DRAFT202012), ("id", DRAFT4)):
            base = schema.get(name) if isinstance(schema, dict) else None
            if isinstance(base, str) and not base.startswith("#") and (name == "$id" or "://" in base):
                return Node(schema, self.resolver.in_subresource(draft.create_resource(schema)))
        return Node(schema, self.resolver)

    def get(self, keyword: str) -> "Node":
        return self.child(self.schema.get(keyword, True))

    def children(self) -> list["Node"]:
        found = [self.schema[key] for key in _ONE if key in self.schema]
        found = [item for one in found for item in (one if isinstance(one, list) else [one])]
        found += [
            one
            for key in _BY_NAME
            if isinstance(self.schema.get(key), dict)
            for one in self.schema[key].values()
        ]
        return [self.child(one) for one in found if isinstance(one, dict)]

    def target(self) -> "Node":
        resolved = self.resolver.lookup(self.schema["$ref"])
        return Node(resolved.contents, resolved.resolver)


def problems(reader: Node, writer: Node) -> list[str]:
    try:
        return _Comparison().compare(reader, writer, "$")
    except (TypeError, AttributeError, LookupError, ValueError, ArithmeticError) as error:
        return [f"a keyword that its draft does not define cannot be compared: {error}"]


def _values(schema: dict[str, Any]) -> list[Any] | None:
    return [schema["const"]] if "const" in schema else schema.get("enum")


def _types(schema: dict[str, Any]) -> frozenset[str]:
    named = schema.get("type", _TYPES)
    types = frozenset([named] if isinstance(named, str) else named)
    types |= {"integer"} if "number" in types else set()
    if (values := _values(schema)) is None:
        return types
    whole = (int(one) if isinstance(one, float) and one.is_integer() else one for one in values)
    return types & {_TYPE_OF[type(one)] for one in whole}


def _bound(schema: dict[str, Any], name: str, sign: int) -> tuple[float, bool]:
    """Return a limit and whether it is exclusive; the greater is the stricter."""
    limit, exclusive = schema.get(name), schema.get(f"exclusive{name.title()}", False)
    bounds = [(-math.inf, False)] + ([] if limit is None else [(sign * limit, exclusive is True)])
    return max(bounds + ([(sign * exclusive, True)] if type(exclusive) in (int, float) else []))


class _Comparison:
    def __init__(self) -> None:
        self._budget = Budget("comparing it")
        self._passed: dict[tuple[int, int], tuple[Node, Node]] = {}

    def compare(self, reader: Node, writer: Node, path: str) -> list[str]:
        """A pair that is met again inside itself is assumed to pass, so that recursive schemas end."""
        self._budget.spend(10 + len(path) // 1000)
        path = path[-200:]
        pair = id(reader.schema), id(writer.schema)
        if reader.schema is True or writer.schema is False or pair in self._passed:
            return []
        if reader.schema is False:
            return [f"{path}: the reader does not allow it"]
        known = len(self._passed)
        self._passed[pair] = reader, writer  # which also keeps their ids from being reused
        found: list[str] = []
        if not self._is_same(reader, writer, set()):
            writer = Node({}, writer.resolver) if writer.schema is True else writer
            found = [text[:500] for text in self._combined(reader, writer, path)[:_PROBLEMS_MAX]]
        while found and len(self._passed) > known:  # what passed since may rest on the assumption
            self._passed.popitem()
        return found

    def _is_same(self, one: Node, other: Node, seen: set[tuple[int, int]]) -> bool:
        """Whether two schemas are equal, and so is all that they refer to."""
        if not isinstance(one.schema, dict) or not isinstance(other.schema, dict):
            return one.schema is other.schema
        if (pair := (id(one.schema), id(other.schema))) in seen:
            return True
        seen.add(pair)
        text, other_text = dump(one.schema), dump(other.schema)
        self._budget.spend(1 + (len(text) + len(other_text)) // 200)
        if text != other_text:
            return False
        if '"$ref"' not in text:
            return True
        pairs = list(zip(one.children(), other.children(), strict=True))
        pairs += [(one.target(), other.target())] if "$ref" in one.schema else []
        return all(self._is_same(left, right, seen) for left, right in pairs)

    def _combined(self, reader: Node, writer: Node, path: str) -> list[str]:
        """Take `$ref`, allOf, anyOf and oneOf apart."""
        mine, theirs = reader.schema, writer.schema
        self._budget.spend((len(mine) + len(theirs)) // 10)
        if (
            "$ref" in theirs
            and "$ref" not in mine
            and _without(theirs, "$ref").keys() <= {"$defs", "definitions"}
        ):
            return self.compare(reader, writer.target(), path)
        if parts := _conjuncts(reader):
            return [text for one in parts for text in self.compare(one, writer, path)]
        # Which items and properties count as unevaluated depends on all parts together.
        if parts := _conjuncts(writer, "unevaluatedItems", "unevaluatedProperties"):
            failures = [self.compare(reader, one, path) for one in parts]
            return [] if not all(failures) else self._merged(reader, parts, path) and failures[0]
        if keyword := next((key for key in ("anyOf", "oneOf") if key in theirs), None):
            return [text for one in theirs[keyword] for text in self.compare(reader, writer.child(one), path)]
        if keyword := next((key for key in ("anyOf", "oneOf") if key in mine), None):
            return self._choice(reader, keyword, writer, path)
        return list(self._keywords(reader, writer, path))

    def _merged(self, reader: Node, parts: list[Node], path: str) -> list[str]:
        """No part of the writer suffices alone, so try each keyword of the reader on its own."""
        mine = reader.schema
        pieces: list[dict[str, Any]] = [{"required": [name]} for name in mine.get("required", ())]
        rest = _without(mine, "required")
        if not {"additionalProperties", "patternProperties", "unevaluatedProperties"} & mine.keys():
            pieces += [{"properties": {name: one}} for name, one in rest.pop("properties", {}).items()]
        if len(pieces) + bool(rest) < 2:
            return [path]
        nodes = (Node(piece, reader.resolver) for piece in (*pieces, rest))
        return [path for node in nodes if all(self.compare(node, one, path) for one in parts)]

    def _choice(self, reader: Node, keyword: str, writer: Node, path: str) -> list[str]:
        if len(types := _types(writer.schema)) > 1 and types != {"integer", "number"}:
            singles = (Node(writer.schema | {"type": one}, writer.resolver) for one in sorted(types))
            return [text for one in singles for text in self._choice(reader, keyword, one, path)]
        outcomes = (self.compare(reader.child(one), writer, path) for one in reader.schema[keyword])
        failures = []
        for found in outcomes:
            if not found:
                # Open objects nearly always overlap in theory, as in a oneOf of event types.
                overlaps = keyword == "oneOf" and types and "object" not in types and not all(outcomes)
                return [f"{path}: it fits several branches of the reader's oneOf"] if overlaps else []
            failures.append(found)
        near = [found for found in failures if not found[0].startswith(f"{path}: the writer allows the type")]
        return (
            min(near, key=len)
            if near
            else [f"{path}: the reader's {keyword} lacks {' and '.join(sorted(types))}"]
        )

    def _keywords(self, reader: Node, writer: Node, path: str) -> Iterator[str]:
        mine, theirs = reader.schema, writer.schema
        self._budget.spend((len(_values(mine) or ()) + len(_values(theirs) or ())) // 2)
        types = _types(theirs)
        if extra := types - _types(_without(mine, "enum", "const")):
            yield f"{path}: the writer allows the type {', '.join(sorted(extra))}, and the reader does not"
            return
        if (allowed := _values(mine)) is not None:
            if (written := _values(theirs)) is None:
                yield f"{path}: the reader adds an enum or const"
            elif lost := {dump(one, sort=True) for one in written} - {
                dump(one, sort=True) for one in allowed
            }:
                yield f"{path}: the reader's enum lacks {', '.join(sorted(lost))[:200]}"
        yield from (f"{path}: the reader's {name} is stricter" for name in _tightened(mine, theirs, types))
        for group in _UNCHANGED:
            one, other = (
                Node({key: node.schema[key] for key in group if key in node.schema}, node.resolver)
                for node in (reader, writer)
            )
            applies = group[0] not in _APPLIES_TO or _APPLIES_TO[group[0]] in types
            if group[0] in mine and applies and not self._is_same(one, other, set()):
                yield f"{path}: the reader adds or changes {group[0]}"
        if "not" in mine and (
            "not" not in theirs or self.compare(writer.get("not"), reader.get("not"), path)
        ):
            yield f"{path}: the reader's not excludes more"
        if "array" in types:
            yield from self._items(reader, writer, path)
        if "object" in types:
            yield from self._properties(reader, writer, path)
            yield from self._dependencies(reader, writer, path)

    def _items(self, reader: Node, writer: Node, path: str) -> Iterator[str]:
        (my_first, my_rest), (their_first, their_rest) = _item_schemas(reader), _item_schemas(writer)
        for index in range(max(len(my_first), len(their_first))):
            mine = my_first[index] if index < len(my_first) else my_rest
            theirs = their_first[index] if index < len(their_first) else their_rest
            yield from self.compare(mine, theirs, f"{path}[{index}]")
        yield from self.compare(my_rest, their_rest, f"{path}[*]")

    def _properties(self, reader: Node, writer: Node, path: str) -> Iterator[str]:
        mine, theirs = (node.schema.get("properties", {}) for node in (reader, writer))
        for name in sorted(set(reader.schema.get("required", ())) - set(writer.schema.get("required", ()))):
            if not (isinstance(mine.get(name), dict) and "default" in mine[name]):
                yield f"{path}.{name}: the reader requires it without a default, and the writer does not"
        for name in mine | theirs:
            sources = self._governing(writer, name)
            for one in self._governing(reader, name):
                failures = [self.compare(one, source, f"{path}.{name}") for source in sources]
                if all(failures) and name not in theirs and sources[0].schema is True:
                    yield (
                        f"{path}.{name}: the writer allows any value there, "
                        'because it does not set "additionalProperties": false'
                    )
                elif all(failures):
                    yield from failures[0]
        my_patterns, their_patterns = (node.schema.get("patternProperties", {}) for node in (reader, writer))
        for pattern in my_patterns | their_patterns:
            one = reader.child(my_patterns[pattern]) if pattern in my_patterns else _others(reader)
            sources = [writer.child(their_patterns[pattern])] if pattern in their_patterns else []
            for source in sources or [_others(writer), *map(writer.child, their_patterns.values())]:
                yield from self.compare(one, source, f"{path}./{pattern}/")
        yield from self.compare(_others(reader), _others(writer), f"{path}.(additionalProperties)")
        names = writer.get("propertyNames")
        yield from self.compare(reader.get("propertyNames"), names, f"{path}.(propertyNames)")

    def _governing(self, node: Node, name: str) -> list[Node]:
        """Return the schemas that a property must satisfy."""
        properties = node.schema.get("properties", {})
        found = [properties[name]] if name in properties else []
        for pattern, one in node.schema.get("patternProperties", {}).items():
            self._budget.spend(200 + (len(name) + 100) * len(pattern) // 100)
            try:
                found += [one] if full_matcher(f"(?s:.*)(?:{pattern})(?s:.*)")(name) else []
            except ValueError as error:
                raise ValueError(f"patternProperties {pattern[:80]!r}: {error}") from None
        return [node.child(one) for one in found] or [_others(node)]

    def _dependencies(self, reader: Node, writer: Node, path: str) -> Iterator[str]:
        for keyword in ("dependencies", "dependentRequired", "dependentSchemas"):
            for name, mine in reader.schema.get(keyword, {}).items():
                theirs = writer.schema.get(keyword, {}).get(name, True)
                one, other = ({"required": one} if isinstance(one, list) else one for one in (mine, theirs))
                if self.compare(reader.child(one), writer.child(other), path):
                    yield f"{path}.{name}: the reader's {keyword} are stricter"


def _without(schema: dict[str, Any], *keywords: str) -> dict[str, Any]:
    return {key: value for key, value in schema.items() if key not in keywords}


def _conjuncts(node: Node, *ignored: str) -> list[Node]:
    """Return the schemas that must all hold, if there is more to it than one choice or plain keywords."""
    schema = node.schema
    used = [key for key in _COMBINATORS if key in schema]
    if not used or (used[0] in ("anyOf", "oneOf") and len(schema) == 1):
        return []
    parts = [node.target()] if "$ref" in schema else []
    parts += map(node.child, schema.get("allOf", ()))
    parts += [Node({key: schema[key]}, node.resolver) for key in ("anyOf", "oneOf") if key in schema]
    rest = _without(schema, *_COMBINATORS, *ignored)
    return [*parts, Node(rest, node.resolver)] if rest else parts


def _others(node: Node) -> Node:
    return node.get(
        "additionalProperties" if "additionalProperties" in node.schema else "unevaluatedProperties"
    )


def _item_schemas(node: Node) -> tuple[list[Node], Node]:
    """Return the schemas of the first items and of the rest, in the spelling of any draft."""
    is_old = isinstance(node.schema.get("items"), list)
    first, rest = ("items", "additionalItems") if is_old else ("prefixItems", "items")
    others = node.get(rest if rest in node.schema else "unevaluatedItems")
    return [node.child(one) for one in node.schema.get(first, ())], others


def _tightened(mine: dict[str, Any], theirs: dict[str, Any], types: frozenset[str]) -> Iterator[str]:
    for kind, noun in _SIZES.items():
        if kind in types and mine.get(f"min{noun}", 0) > theirs.get(f"min{noun}", 0):
            yield f"min{noun}"
        if kind in types and mine.get(f"max{noun}", math.inf) < theirs.get(f"max{noun}", math.inf):
            yield f"max{noun}"
    if "array" in types and mine.get("uniqueItems") and not theirs.get("uniqueItems"):
        yield "uniqueItems"
    if types & {"integer", "number"}:
        for name, sign in (("minimum", 1), ("maximum", -1)):
            if _bound(mine, name, sign) > _bound(theirs, name, sign):
                yield name
        step = theirs.get("multipleOf", None if "number" in types else 1)
        if "multipleOf" in mine and (step is None or Fraction(str(step)) % Fraction(str(mine["multipleOf"]))):
            yield "multipleOf"
