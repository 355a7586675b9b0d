"""Whether one JSON Schema accepts every value that another accepts.

No library decides this, and in general nothing can. The rules are conservative: each keyword of the reader
must follow from the writer's keywords, and a keyword without a rule must be unchanged. Annotations are
ignored, apart from the `default` of a newly required property.
"""

import math
from collections.abc import Iterator
from fractions import Fraction
from itertools import product
from typing import Any, Final

from barnabas.operations.registry.formats import json_error_types
from barnabas.operations.registry.formats.json_error_types import ErrorTypes
from barnabas.operations.registry.formats.json_keywords import ASSERTIONS, BY_NAME, MANY, ONE, TYPES, Node
from barnabas.operations.registry.formats.json_patterns import Search
from barnabas.operations.registry.formats.problem import Problem
from barnabas.operations.registry.json_text import dump
from barnabas.operations.registry.limits import Budget

_TYPE_OF: Final = {
    type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string", list: "array",
    dict: "object",
}  # fmt: skip
_SIZES: Final = {"string": "Length", "array": "Items", "object": "Properties"}
_UNCHANGED: Final = ("pattern", "if", "$dynamicRef", "$recursiveRef")
_CHOICES: Final = ("anyOf", "oneOf")
_COMBINATORS: Final = ("$ref", "allOf", *_CHOICES)
_UNEVALUATED: Final = ("unevaluatedItems", "unevaluatedProperties")
_PROBLEMS_MAX: Final = 20

Names = frozenset[str] | None
"""The only properties that the writer's value can have, if an enclosing schema restricts them."""


def problems(reader: Node, writer: Node) -> list[str]:
    try:
        return [problem.message('"') for problem in _Comparison().compare(reader, writer, "$")]
    except (TypeError, AttributeError, LookupError, ValueError, ArithmeticError) as error:
        return [f"a keyword that its draft does not define cannot be compared: {error}"]


def _renamed(found: list[Problem], error_types: ErrorTypes | None) -> list[Problem]:
    """Give problems the names that Confluent reports for their enclosing keyword; None keeps their own."""
    if error_types is None:
        return found
    return [Problem(problem.text, error_types) for problem in found]


def _uncovered(found: list[Problem], change: str) -> list[Problem]:
    """Add the name for a property or item that one schema declares and the other leaves to a subschema."""
    name = f"{change}_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
    return [Problem(text, (*dict.fromkeys((*error_types, name)),)) for text, error_types in found]


def _values(schema: dict[str, Any]) -> list[Any] | None:
    return [schema["const"]] if "const" in schema else schema.get("enum")


def _types(schema: dict[str, Any]) -> frozenset[str]:
    named = schema.get("type", TYPES)
    types = frozenset([named] if isinstance(named, str) else named)
    types |= {"integer"} if "number" in types else set()
    if (values := _values(schema)) is None:
        return types
    whole = (int(one) if isinstance(one, float) and one.is_integer() else one for one in values)
    return types & {_TYPE_OF[type(one)] for one in whole}


def _bound(schema: dict[str, Any], name: str, sign: int) -> tuple[float, bool]:
    """Return (minimum or maximum times `sign`, whether it is exclusive), so that greater is stricter."""
    limit, exclusive = schema.get(name), schema.get(f"exclusive{name.title()}", False)
    bounds = [(-math.inf, False)] + ([] if limit is None else [(sign * limit, exclusive is True)])
    return max(bounds + ([(sign * exclusive, True)] if type(exclusive) in (int, float) else []))


class _Comparison:
    def __init__(self) -> None:
        self._budget = Budget("comparing it")
        self._search = Search(self._budget)
        self._passed: dict[tuple[int, int, Names], tuple[Node, Node]] = {}
        self._sameness: dict[tuple[int, int], tuple[bool, Node, Node]] = {}

    def compare(self, reader: Node, writer: Node, path: str, names: Names = None) -> list[Problem]:
        """Return why `reader` may reject values of `writer`. A pair met again passes, to end recursion."""
        self._budget.spend(10 + len(path) // 1000)
        path = path[-200:]
        pair = id(reader.schema), id(writer.schema), names
        if reader.schema is True or writer.schema is False or pair in self._passed:
            return []
        if reader.schema is False:
            return [Problem(f"{path}: the reader does not allow it", ("TYPE_CHANGED",))]
        known = len(self._passed)
        self._passed[pair] = reader, writer  # which also keeps their ids from being reused
        found: list[Problem] = []
        if not self._is_same(reader, writer):
            self._budget.spend((len(reader.schema) + len(_asserted(writer))) // 10)
            mine, theirs = (Node(_asserted(node), node.resolver) for node in (reader, writer))
            found = [one.shortened() for one in self._combined(mine, theirs, path, names)[:_PROBLEMS_MAX]]
            if found:
                found = _renamed(found, json_error_types.of_combination(mine.schema, theirs.schema))
        while found and len(self._passed) > known:  # later passes may have assumed that this pair passes
            self._passed.popitem()
        return found

    def _is_same(self, one: Node, other: Node) -> bool:
        """Whether two schemas, and all that they reference, make the same assertions."""
        pending, parents = [(one, other)], {_pair(one, other): (0, 0)}
        for left, right in pending:
            known = self._sameness.get(pair := _pair(left, right))
            inner = self._inner_pairs(left, right) if known is None else [] if known[0] else None
            if inner is None:
                nodes = dict(zip(parents, pending, strict=True))
                while pair in nodes:  # the enclosing pairs differ too
                    self._sameness[pair] = False, *nodes[pair]
                    pair = parents[pair]
                return False
            for found in inner:
                if _pair(*found) not in parents:
                    parents[_pair(*found)] = pair
                    pending.append(found)
        self._sameness |= {_pair(*found): (True, *found) for found in pending}
        return True

    def _inner_pairs(self, one: Node, other: Node) -> list[tuple[Node, Node]] | None:
        """Return the pairs of subschemas left to compare, or None if the schemas already differ."""
        if one.schema is False or other.schema is False:
            return [] if one.schema is other.schema else None
        mine, theirs = _asserted(one), _asserted(other)
        self._budget.spend()
        if mine.keys() != theirs.keys():
            return None
        pairs, targets = [], []
        for key, value in mine.items():
            if key in ("$ref", "$dynamicRef"):
                targets.append((one.target(key), other.target(key)))
            elif key in BY_NAME and value.keys() == theirs[key].keys():
                pairs += [(value[name], theirs[key][name]) for name in value]
            elif key in ONE or key in MANY:
                left, right = (side if isinstance(side, list) else [side] for side in (value, theirs[key]))
                if len(left) != len(right) or isinstance(value, list) != isinstance(theirs[key], list):
                    return None
                pairs += zip(left, right, strict=True)
            elif key in BY_NAME or dump(value, sort=True) != dump(theirs[key], sort=True):
                return None
        self._budget.spend((len(pairs) + len(mine.get("enum", ())) + len(mine.get("required", ()))) // 20)
        return targets + [(one.child(_as_schema(a)), other.child(_as_schema(b))) for a, b in pairs]

    def _combined(self, reader: Node, writer: Node, path: str, names: Names) -> list[Problem]:
        mine, theirs = reader.schema, writer.schema
        if theirs.keys() == {"$ref"}:
            return self.compare(
                reader.target() if mine.keys() == {"$ref"} else reader, writer.target(), path, names
            )
        if theirs.get("unevaluatedProperties") is False and names is None:
            declared = self._evaluated(writer)
            names = (
                None
                if any(kind != "properties" for kind, _ in declared)
                else frozenset(one for _, one in declared)
            )
        if mine.keys() & _UNEVALUATED and mine.keys() & {*_COMBINATORS, "if", "dependentSchemas"}:
            rest = Node(_without(mine, *_UNEVALUATED), reader.resolver)
            return [*self._unevaluated(reader, writer, path), *self.compare(rest, writer, path, names)]
        if parts := _conjuncts(reader):
            return [problem for one in parts for problem in self.compare(one, writer, path, names)]
        if parts := _conjuncts(writer):
            return self._against_parts(reader, writer, parts, path, names)
        if keyword := _choice_keyword(theirs):
            branches = [writer.child(one) for one in theirs[keyword]]
            left = self._unmatched(reader, branches, path, names) if keyword in mine else branches
            return [problem for one in left for problem in self.compare(reader, one, path, names)]
        if keyword := _choice_keyword(mine):
            return self._choice(reader, keyword, writer, path, names)
        return list(self._keywords(reader, writer, path, names))

    def _against_parts(
        self, reader: Node, writer: Node, parts: list[Node], path: str, names: Names
    ) -> list[Problem]:
        """Return the incompatibilities with a writer that is the conjunction of `parts`.

        There are none if each of the reader's constraints follows from some part.
        """
        failures = []
        for one in sorted(parts, key=lambda one: not _asserted(one).keys() & reader.schema.keys()):
            failures.append(self.compare(reader, one, path, names))
            if not failures[-1]:
                return []
        if "anyOf" in reader.schema and not self._choice(reader, "anyOf", writer, path, names):
            return []
        mine = reader.schema
        pieces: list[dict[str, Any]] = [{"required": [name]} for name in mine.get("required", ())]
        rest = _without(mine, "required")
        if not {"additionalProperties", "patternProperties", "unevaluatedProperties"} & mine.keys():
            pieces += [{"properties": {name: one}} for name, one in rest.pop("properties", {}).items()]
        if len(pieces) + bool(rest) < 2:
            return failures[0]
        nodes = (
            Node(piece, reader.resolver) for piece in (*pieces, rest)
        )  # each may follow from another part
        fails = any(all(self.compare(node, one, path, names) for one in parts) for node in nodes)
        return failures[0] if fails else []

    def _evaluated(self, root: Node) -> set[tuple[str, str]]:
        """Return each (keyword, property name or item index) that `root` exempts from `unevaluated*`."""
        found, pending, seen = set(), [root], set()
        for node in pending:
            if not isinstance(schema := node.schema, dict) or id(schema) in seen:
                continue
            seen.add(id(schema))
            self._budget.spend(1 + len(schema.get("properties", ())) // 10)
            found |= {
                (key, name) for key in ("properties", "patternProperties") for name in schema.get(key, ())
            }
            found |= {("prefixItems", str(at)) for at in range(len(_item_schemas(node)[0]))}
            wholes = ("additionalProperties", "items", "contains", *(() if node is root else _UNEVALUATED))
            found |= {(key, "") for key in wholes if schema.get(key, False) is not False}
            inner = [one for key in ("allOf", *_CHOICES) for one in schema.get(key, ())]
            inner += [*map(schema.get, ("if", "then", "else")), *schema.get("dependentSchemas", {}).values()]
            pending += [
                *map(node.child, inner),
                *(node.target(key) for key in ("$ref", "$dynamicRef") if key in schema),
            ]
        return found

    def _unevaluated(self, reader: Node, writer: Node, path: str) -> Iterator[Problem]:
        """Yield the incompatibilities caused by the reader's unevaluatedItems and unevaluatedProperties.

        They depend on all subschemas together, so the reader must evaluate all that the writer does.
        """
        for keyword, closing in zip(_UNEVALUATED, ("items", "additionalProperties"), strict=True):
            if reader.schema.get(keyword, True) is True:
                continue
            others = writer.get(closing if closing in writer.schema else keyword)
            found = self.compare(reader.get(keyword), others, f"{path}.({keyword})")
            yield from _renamed(found, json_error_types.of_rest(keyword, reader.schema, writer.schema))
            for kind, name in sorted(self._evaluated(writer) - self._evaluated(reader)):
                if kind.lower().endswith("properties") == (keyword == "unevaluatedProperties"):
                    yield Problem(f"{path}.{name or kind}: the reader leaves it to {keyword}")

    def _unmatched(self, reader: Node, branches: list[Node], path: str, names: Names) -> Iterator[Node]:
        """Yield the writer's anyOf or oneOf branches that no branch of the reader keeps or widens."""
        keyword = _choice_keyword(reader.schema)
        mine = [reader.child(one) for one in reader.schema[keyword]]
        changed = [
            at for at, one in enumerate(mine) if at >= len(branches) or not self._is_same(one, branches[at])
        ]
        for at, branch in enumerate(branches):
            outwards = (one for step in range(max(len(mine), at)) for one in (at + step, at - step - 1))
            order = (one for one in outwards if 0 <= one < len(mine))
            match = next(
                (other for other in order if not self.compare(mine[other], branch, path, names)), None
            )
            may_overlap = keyword == "oneOf" and "object" not in _types(_resolved(branch))
            rivals = (
                other for other in changed if other != match and not self.compare(mine[other], branch, path)
            )
            is_new = (
                other == at or other >= len(branches) or self.compare(branches[other], branch, path)
                for other in rivals
            )
            if match is None or (may_overlap and any(is_new)):
                yield branch

    def _choice(self, reader: Node, keyword: str, writer: Node, path: str, names: Names) -> list[Problem]:
        if len(types := _types(writer.schema)) > 1 and types != {"integer", "number"}:
            singles = (Node(writer.schema | {"type": one}, writer.resolver) for one in sorted(types))
            return [problem for one in singles for problem in self._choice(reader, keyword, one, path, names)]
        outcomes = (self.compare(reader.child(one), writer, path, names) for one in reader.schema[keyword])
        failures = []
        for found in outcomes:
            if not found:
                # Open objects nearly always overlap in theory, as in a oneOf of event types.
                overlaps = keyword == "oneOf" and types and "object" not in types and not all(outcomes)
                return (
                    [Problem(f"{path}: it fits several branches of the reader's oneOf")] if overlaps else []
                )
            failures.append(found)
        other_type = f"{path}: the writer allows the type"
        near = [found for found in failures if not found[0].text.startswith(other_type)]
        return (
            min(near, key=len)
            if near
            else [Problem(f"{path}: the reader's {keyword} lacks {' and '.join(sorted(types))}")]
        )

    def _keywords(self, reader: Node, writer: Node, path: str, names: Names) -> Iterator[Problem]:
        mine, theirs = reader.schema, writer.schema
        self._budget.spend((len(_values(mine) or ()) + len(_values(theirs) or ())) // 2)
        types = _types(theirs)
        if extra := types - _types(_without(mine, "enum", "const")):
            text = f"{path}: the writer allows the type {', '.join(sorted(extra))}, and the reader does not"
            yield Problem(text, ("TYPE_NARROWED" if extra == {"number"} else "TYPE_CHANGED",))
            return
        yield from _lost_values(mine, theirs, path)
        for name in _tightened(mine, theirs, types):
            yield _stricter(name, mine, theirs, path)
        for key in _UNCHANGED:
            if key in mine and (key != "pattern" or "string" in types):
                one, other = (
                    Node({key: node.schema.get(key, False)}, node.resolver) for node in (reader, writer)
                )
                if key not in theirs or not self._is_same(one, other):
                    of_pattern = ("PATTERN_CHANGED" if key in theirs else "PATTERN_ADDED",)
                    text = f"{path}: the reader adds or changes {key}"
                    yield Problem(text, of_pattern if key == "pattern" else ())
        for key in ("then", "else") if "if" in mine and "if" in theirs else ():
            found = self.compare(reader.get(key), writer.get(key), path, names)
            yield from (Problem(f"{problem.text}, where it changes if's {key}") for problem in found)
        if "not" in mine and (
            "not" not in theirs or self.compare(writer.get("not"), reader.get("not"), path)
        ):
            error_type = "NOT_TYPE_EXTENDED" if "not" in theirs else "TYPE_CHANGED"
            yield Problem(f"{path}: the reader's not excludes more", (error_type,))
        if "array" in types:
            yield from self._items(reader, writer, path)
        if "object" in types:
            yield from self._properties(reader, writer, path, names)
            yield from self._dependencies(reader, writer, path, names)

    def _items(self, reader: Node, writer: Node, path: str) -> Iterator[Problem]:
        (my_first, my_rest), (their_first, their_rest) = _item_schemas(reader), _item_schemas(writer)
        for index in range(max(len(my_first), len(their_first))):
            mine = my_first[index] if index < len(my_first) else my_rest
            theirs = their_first[index] if index < len(their_first) else their_rest
            found = self.compare(mine, theirs, f"{path}[{index}]")
            if index >= len(their_first) and theirs.schema is True:
                yield from _renamed(found, ("ITEM_ADDED_TO_OPEN_CONTENT_MODEL",))
            elif index >= len(their_first):
                yield from _uncovered(found, "ITEM_ADDED")
            elif index >= len(my_first) and mine.schema is False:
                yield from _renamed(found, ("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",))
            elif index >= len(my_first):
                yield from _uncovered(found, "ITEM_REMOVED")
            else:
                yield from found
        found = self.compare(my_rest, their_rest, f"{path}[*]")
        rest = _rest_keyword(reader.schema)
        if rest != "items" or my_first or my_rest.schema is False:
            yield from _renamed(found, json_error_types.of_rest(rest, reader.schema, writer.schema))
        else:
            yield from _renamed(found, None if "items" in writer.schema else ("SCHEMA_ADDED",))
        if (
            "items" not in reader.schema and "items" not in writer.schema
        ):  # additionalItems has no effect here, but Confluent checks it
            rest = "additionalItems"
            found = self.compare(reader.get(rest), writer.get(rest), f"{path}[*]")
            yield from _renamed(found, json_error_types.of_rest(rest, reader.schema, writer.schema))
        if "contains" in reader.schema:
            yield from self._contains(reader, writer, path)

    def _contains(self, reader: Node, writer: Node, path: str) -> Iterator[Problem]:
        mine, theirs = reader.schema, writer.schema
        one, other = reader.get("contains"), writer.get("contains")
        if "contains" not in theirs or self.compare(one, other, path):
            yield Problem(f"{path}: the reader adds or narrows contains")
        elif mine.get("minContains", 1) > theirs.get("minContains", 1):
            yield _stricter("minContains", mine, theirs, path)
        elif "maxContains" in mine and (
            mine["maxContains"] < theirs.get("maxContains", math.inf) or self.compare(other, one, path)
        ):
            yield _stricter("maxContains", mine, theirs, path)

    def _properties(self, reader: Node, writer: Node, path: str, names: Names) -> Iterator[Problem]:
        mine, theirs = (node.schema.get("properties", {}) for node in (reader, writer))
        for name in sorted(set(reader.schema.get("required", ())) - set(writer.schema.get("required", ()))):
            if not (isinstance(mine.get(name), dict) and "default" in mine[name]):
                text = f"{path}.{name}: the reader requires it without a default, and the writer does not"
                yield Problem(text, json_error_types.of_required(name, reader.schema, writer.schema))
        my_patterns, their_patterns = (node.schema.get("patternProperties", {}) for node in (reader, writer))
        for name in mine | theirs:
            if names is not None and name not in names:
                continue
            is_kept = name in mine and name in theirs and my_patterns.keys() <= their_patterns.keys()
            if is_kept and not self.compare(
                reader.child(mine[name]), writer.child(theirs[name]), f"{path}.{name}"
            ):
                continue
            outcomes = (
                list(self._property(reader, writer, f"{path}.{name}", name, matching))
                for matching in self._matching(my_patterns | their_patterns, name)
            )
            yield from next(filter(None, outcomes), ())
        for pattern in my_patterns | their_patterns:
            one = reader.child(my_patterns[pattern]) if pattern in my_patterns else _others(reader)
            sources = [writer.child(their_patterns[pattern])] if pattern in their_patterns else []
            for source in sources or [_others(writer), *map(writer.child, their_patterns.values())]:
                yield from _renamed(self.compare(one, source, f"{path}./{pattern}/"), ())
        found = self.compare(_others(reader), _others(writer), f"{path}.(additionalProperties)")
        rest = _others_keyword(reader.schema)
        yield from _renamed(found, json_error_types.of_rest(rest, reader.schema, writer.schema))
        allowed = writer.get("propertyNames")
        yield from _renamed(self.compare(reader.get("propertyNames"), allowed, f"{path}.(propertyNames)"), ())

    def _matching(self, patterns: dict[str, Any], name: str) -> Iterator[set[str]]:
        """Yield each set of patterns that may be the one that matches a name: several if that is unknown."""
        verdicts = (self._search.finds(one, name) for one in patterns)
        for case in product(*[(False, True) if one is None else (one,) for one in verdicts]):
            self._budget.spend(len(patterns))
            yield {one for one, matches in zip(patterns, case, strict=True) if matches}

    def _property(
        self, reader: Node, writer: Node, path: str, name: str, matching: set[str]
    ) -> Iterator[Problem]:
        sources = _governing(writer, name, matching)
        is_added = name not in writer.schema.get("properties", ())
        is_removed = name not in reader.schema.get("properties", ())
        for one in _governing(reader, name, matching):
            failures = [self.compare(one, source, path) for source in sources]
            if not all(failures):
                continue
            if is_added and sources[0].schema is True:
                yield Problem(
                    f"{path}: the writer allows any value there, "
                    'because it does not set "additionalProperties": false',
                    json_error_types.of_added_property(name, reader.schema, writer.schema),
                )
            elif is_added:
                yield from _uncovered(failures[0], "PROPERTY_ADDED")
            elif is_removed and one.schema is False:
                yield from _renamed(failures[0], ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",))
            elif is_removed:
                yield from _uncovered(failures[0], "PROPERTY_REMOVED")
            else:
                yield from failures[0]

    def _dependencies(self, reader: Node, writer: Node, path: str, names: Names) -> Iterator[Problem]:
        for keyword in ("dependencies", "dependentRequired", "dependentSchemas"):
            for name, mine in reader.schema.get(keyword, {}).items():
                theirs = writer.schema.get(keyword, {}).get(name, True)
                if found := self.compare(
                    reader.child(_as_schema(mine)), writer.child(_as_schema(theirs)), path, names
                ):
                    error_types = json_error_types.of_dependency(mine, theirs) or found[0].error_types
                    yield Problem(f"{path}.{name}: the reader's {keyword} are stricter", error_types)


def _stricter(keyword: str, mine: dict[str, Any], theirs: dict[str, Any], path: str) -> Problem:
    error_types = json_error_types.of_limit(keyword, mine, theirs)
    return Problem(f"{path}: the reader's {keyword} is stricter", error_types)


def _lost_values(mine: dict[str, Any], theirs: dict[str, Any], path: str) -> Iterator[Problem]:
    allowed, written = _values(mine), _values(theirs)
    if allowed is None:
        return
    if written is None:
        yield Problem(f"{path}: the reader adds an enum or const", ("TYPE_CHANGED",))
        return
    new, old = ({dump(value, sort=True) for value in values} for values in (allowed, written))
    if not (lost := old - new):
        return
    if ("const" in mine) != ("const" in theirs):
        error_type = "TYPE_CHANGED"
    else:
        error_type = "ENUM_ARRAY_NARROWED" if new < old else "ENUM_ARRAY_CHANGED"
    yield Problem(f"{path}: the reader's enum lacks {', '.join(sorted(lost))[:200]}", (error_type,))


def _governing(node: Node, name: str, matching: set[str]) -> list[Node]:
    """Return the subschemas of `node` that the value of the property `name` must satisfy."""
    properties = node.schema.get("properties", {})
    found = [properties[name]] if name in properties else []
    found += [one for pattern, one in node.schema.get("patternProperties", {}).items() if pattern in matching]
    return [node.child(one) for one in found] or [_others(node)]


def _without(schema: dict[str, Any], *keywords: str) -> dict[str, Any]:
    return {key: value for key, value in schema.items() if key not in keywords}


def _pair(one: Node, other: Node) -> tuple[int, int]:
    return id(one.schema), id(other.schema)


def _asserted(node: Node) -> dict[str, Any]:
    """Return a schema without its annotations. The caller must handle the schema `false`."""
    return (
        {}
        if isinstance(node.schema, bool)
        else {key: one for key, one in node.schema.items() if key in ASSERTIONS}
    )


def _resolved(node: Node) -> dict[str, Any]:
    return _asserted(node.target() if "$ref" in _asserted(node) else node)


def _as_schema(dependency: Any) -> Any:
    return {"required": dependency} if isinstance(dependency, list) else dependency


def _choice_keyword(schema: dict[str, Any]) -> str:
    return next((key for key in _CHOICES if key in schema), "")


def _conjuncts(node: Node) -> list[Node]:
    """Split a schema into parts that must all hold; [] if it is one anyOf, one oneOf or plain keywords."""
    schema = node.schema
    used = [key for key in _COMBINATORS if key in schema]
    if not used or (used[0] in _CHOICES and len(schema) == 1):
        return []
    parts = [node.target()] if "$ref" in schema else []
    parts += map(node.child, schema.get("allOf", ()))
    parts += [Node({key: schema[key]}, node.resolver) for key in _CHOICES if key in schema]
    rest = _without(schema, *_COMBINATORS, *_UNEVALUATED)
    return [*parts, Node(rest, node.resolver)] if rest or not parts else parts


def _others(node: Node) -> Node:
    return node.get(_others_keyword(node.schema))


def _others_keyword(schema: dict[str, Any]) -> str:
    return "additionalProperties" if "additionalProperties" in schema else "unevaluatedProperties"


def _rest_keyword(schema: dict[str, Any]) -> str:
    """Return the keyword for the items after an array's leading ones, in any draft."""
    keyword = "additionalItems" if isinstance(schema.get("items"), list) else "items"
    return keyword if keyword in schema else "unevaluatedItems"


def _item_schemas(node: Node) -> tuple[list[Node], Node]:
    """Return the schemas of an array's leading items, and the schema of the rest, in any draft."""
    first = "items" if isinstance(node.schema.get("items"), list) else "prefixItems"
    return [node.child(one) for one in node.schema.get(first, ())], node.get(_rest_keyword(node.schema))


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
