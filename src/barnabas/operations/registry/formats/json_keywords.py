"""The keywords of JSON Schema: which hold subschemas, which constrain a value, and what each may hold.

The drafts' meta-schemas are not used. They reject harmless mistakes that Confluent accepts, such as
an empty `required` in draft 4 or anything in a definition that is never used.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from referencing.exceptions import Unresolvable
from referencing.jsonschema import DRAFT4, DRAFT202012

from barnabas.operations.registry.formats import json_patterns

TYPES: Final = frozenset({"null", "boolean", "integer", "number", "string", "array", "object"})
ONE: Final = (
    "additionalItems", "additionalProperties", "contains", "else", "if", "items", "not", "propertyNames",
    "then", "unevaluatedItems", "unevaluatedProperties",
)  # fmt: skip
MANY: Final = ("allOf", "anyOf", "oneOf", "prefixItems")
BY_NAME: Final = ("dependencies", "dependentSchemas", "patternProperties", "properties")
DEFINITIONS: Final = ("$defs", "definitions")
REFERENCES: Final = ("$ref", "$dynamicRef", "$recursiveRef")
_COUNTS: Final = tuple(
    f"{end}{what}" for end in ("min", "max") for what in ("Length", "Items", "Properties", "Contains")
)
_NUMBERS: Final = ("minimum", "maximum", "multipleOf", *_COUNTS)
_EXCLUSIVE: Final = ("exclusiveMinimum", "exclusiveMaximum")
ASSERTIONS: Final = frozenset((*ONE, *MANY, *BY_NAME, *REFERENCES, *_NUMBERS, *_EXCLUSIVE)) | {
    "type",
    "enum",
    "const",
    "required",
    "dependentRequired",
    "pattern",
    "uniqueItems",
}
"""Any other keyword is an annotation or holds definitions."""

_TEXTS: Final = (
    *REFERENCES,
    "$anchor",
    "$dynamicAnchor",
    "$schema",
    "title",
    "description",
    "format",
    "pattern",
)


_FLAGS: Final = ("uniqueItems", "readOnly", "writeOnly")
_NOT_IN_URI: Final = re.compile(r'[\s"<>\\^`{|}]')


class Node(NamedTuple):
    """A subschema, and the resolver for the `$ref`s in it."""

    schema: Any
    resolver: Any

    def child(self, schema: Any) -> Node:
        for name, draft in (("$id", DRAFT202012), ("id", DRAFT4)):
            base = schema.get(name) if isinstance(schema, dict) else None
            if isinstance(base, str) and not base.startswith("#") and (name == "$id" or "://" in base):
                return Node(schema, self.resolver.in_subresource(draft.create_resource(schema)))
        return Node(schema, self.resolver)

    def get(self, keyword: str) -> Node:
        return self.child(self.schema.get(keyword, True))

    def target(self, keyword: str = "$ref") -> Node:
        """Return the subschema that a `$ref` names, or a placeholder that equals only the same `$ref`."""
        try:
            resolved = self.resolver.lookup(self.schema[keyword])
        except Unresolvable:
            return Node({"$recursiveRef": self.schema[keyword]}, self.resolver)
        return Node(resolved.contents, resolved.resolver)


def children(schema: dict[str, Any], *tables: str) -> list[dict[str, Any]]:
    """Return a schema's direct subschemas; of keywords such as `$defs`, only if named in `tables`."""
    found = []
    for key, value in schema.items():
        if key in ONE or key in MANY:
            found += value if isinstance(value, list) else [value]
        elif key in BY_NAME or key in tables:
            found += value.values()
    return [one for one in found if isinstance(one, dict)]


def is_recent(draft: Any) -> bool:
    """Whether a validator class is that of 2019-09 or later, for which Confluent has another parser."""
    return "dependentRequired" in draft.VALIDATORS


def repair(
    schema: dict[str, Any], draft: Any, pattern_defect: Callable[[str], str | None] = json_patterns.defect
) -> Iterator[str]:
    """Fix a subschema in place for the validator class `draft`, and yield its defects.

    Keywords with invalid values are removed.
    """
    is_draft_4 = "const" not in draft.VALIDATORS
    for key, value in list(schema.items()):
        if expected := _expected(key, value, is_draft_4=is_draft_4):
            del schema[key]
            if key in draft.VALIDATORS or key in _TEXTS or key in (_EXCLUSIVE if is_draft_4 else _FLAGS):
                yield f'"{key}" must be {expected}'
        elif key in DEFINITIONS:
            schema[key] = {name: one for name, one in value.items() if _is_schema(one)}
        elif key == "multipleOf" and value <= 0:
            del schema[key]
            yield from ['"multipleOf" must not be 0'] * (value == 0)
        elif key in _COUNTS and key in draft.VALIDATORS and type(value) is float and not is_recent(draft):
            yield f'"{key}" must be an integer'
    if table := schema.get("dependencies"):  # the library fails on a mix of arrays and schemas
        table |= {name: {"required": one} for name, one in table.items() if isinstance(one, list)}
    for key in (*BY_NAME, *DEFINITIONS) if is_draft_4 else ():  # the library's draft 4 has no true and false
        table = schema.get(key, {})
        table |= {name: {} if one else {"not": {}} for name, one in table.items() if isinstance(one, bool)}
    yield from _repair_id(schema, "id" if is_draft_4 else "$id", draft)
    for pattern in (*schema.get("patternProperties", ()), schema.get("pattern")):
        if pattern and (defect := pattern_defect(pattern)):
            yield defect


def _repair_id(schema: dict[str, Any], name: str, draft: Any) -> Iterator[str]:
    if not isinstance(base := schema.get(name, ""), str) or (base[:1] != "#" and _NOT_IN_URI.search(base)):
        del schema[name]
        yield f'"{name}" must be a URI'
    elif base.startswith("#/"):  # schema generators write such ids
        del schema[name]
    elif base.startswith("#") and is_recent(draft):
        schema["$anchor"] = schema.pop(name)[1:]


def _expected(key: str, value: Any, *, is_draft_4: bool) -> str | None:
    """Describe what a keyword must hold; None if its value is valid."""
    if key == "type":
        names = [value] if isinstance(value, str) else value
        fits, wanted = _are_names(names) and TYPES.issuperset(names), f"among {', '.join(sorted(TYPES))}"
    elif key in MANY or (key == "items" and isinstance(value, list)):
        fits, wanted = isinstance(value, list) and all(map(_is_schema, value)), "an array of schemas"
    elif key in ONE:
        fits, wanted = _is_schema(value), "a schema"
    elif key in BY_NAME or key == "dependentRequired":
        fits = isinstance(value, dict) and all(
            (_is_schema(one) and key != "dependentRequired")
            or (_are_names(one) and key in ("dependencies", "dependentRequired"))
            for one in value.values()
        )
        wanted = "an object of arrays of strings" if key == "dependentRequired" else "an object of schemas"
    elif key in _FLAGS or (key in _EXCLUSIVE and is_draft_4):
        fits, wanted = isinstance(value, bool), "true or false"
    elif key in _NUMBERS or key in _EXCLUSIVE:
        fits, wanted = type(value) in (int, float), "a number"
    elif key == "required":
        fits, wanted = _are_names(value), "an array of strings"
    elif key in _TEXTS:
        fits, wanted = isinstance(value, str), "a string"
    elif key == "enum":
        fits, wanted = isinstance(value, list), "an array"
    else:
        fits, wanted = key not in DEFINITIONS or isinstance(value, dict), "an object"
    return None if fits else wanted


def _is_schema(value: object) -> bool:
    return isinstance(value, bool | dict)


def _are_names(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(one, str) for one in value)
