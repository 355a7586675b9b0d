"""Confluent's names for incompatible changes of a JSON Schema.

These functions only name a change. `json_compatibility` decides whether it is incompatible. Confluent
compares an original schema with an update, which are the writer and the reader here. A function that
returns None leaves the names that were found inside the subschemas.
"""

import re
from fractions import Fraction
from typing import Any, Final, NamedTuple

Keywords = dict[str, Any]
ErrorTypes = tuple[str, ...]

_COMBINATORS: Final = ("allOf", "anyOf", "oneOf")
_OWN_PARTS: Final = ("enum", "const", "not", "if")
_IMPLY_A_TYPE: Final = ("type", "properties", "required", "additionalProperties", "items", "prefixItems")


class _Combination(NamedTuple):
    keyword: str
    size: int


def _constant(keyword: str) -> str:
    return re.sub("(?=[A-Z])", "_", keyword).upper()


def _combination(schema: Keywords) -> _Combination | None:
    """Return how Confluent combines the parts of a schema, or None if it has one plain part.

    A list of types is an anyOf. Keywords of different families, such as `type` and `enum`, are an allOf.
    """
    parts: list[_Combination | None] = [None for key in _OWN_PARTS if key in schema]
    parts += [_Combination(key, len(schema[key])) for key in _COMBINATORS if key in schema]
    if isinstance(schema.get("type"), list):
        parts.append(_Combination("anyOf", len(schema["type"])))
    elif schema.keys() & _IMPLY_A_TYPE:
        parts.append(None)
    if len(parts) > 1:
        return _Combination("allOf", len(parts))
    return parts[0] if parts else None


def of_combination(reader: Keywords, writer: Keywords) -> ErrorTypes | None:
    """Name a change in a combined schema. Confluent does not report what changed inside its parts."""
    if "$ref" in reader or "$ref" in writer:
        return None
    new, old = _combination(reader), _combination(writer)
    if new is None and old is None:
        return None
    if new is None or old is None:
        return ("TYPE_CHANGED",)
    is_comparable = (
        new.keyword in (old.keyword, "anyOf")
        or (old.size == 1 and (new.size == 1 or new.keyword == "oneOf"))
        or (new.size == 1 and old.keyword == "allOf")
    )
    if not is_comparable:
        return ("COMBINED_TYPE_CHANGED",)
    if new.size > old.size and new.keyword == "allOf":
        return ("PRODUCT_TYPE_EXTENDED",)
    if new.size < old.size and old.keyword != "allOf":
        return ("SUM_TYPE_NARROWED",)
    return ("COMBINED_TYPE_SUBSCHEMAS_CHANGED",)


def of_limit(keyword: str, reader: Keywords, writer: Keywords) -> ErrorTypes:
    """Name a stricter limit, such as `maxLength`. `minimum` and `maximum` include their exclusive forms."""
    if keyword == "uniqueItems":
        return ("UNIQUE_ITEMS_ADDED",)
    if keyword == "multipleOf":
        if keyword not in writer:
            return ("MULTIPLE_OF_ADDED",)
        is_multiple = Fraction(str(reader[keyword])) % Fraction(str(writer[keyword])) == 0
        return ("MULTIPLE_OF_EXPANDED" if is_multiple else "MULTIPLE_OF_CHANGED",)
    names = []
    for key in (keyword, f"exclusive{keyword.title()}"):
        if key not in reader or isinstance(reader[key], bool):  # draft 4 has a flag, not a second limit
            continue
        if key not in writer:
            names.append(f"{_constant(key)}_ADDED")
        elif keyword.startswith("min") and reader[key] > writer[key]:
            names.append(f"{_constant(key)}_INCREASED")
        elif keyword.startswith("max") and reader[key] < writer[key]:
            names.append(f"{_constant(key)}_DECREASED")
    return tuple(names)


def of_rest(keyword: str, reader: Keywords, writer: Keywords) -> ErrorTypes | None:
    """Name a change in a keyword for all other properties or items, such as `additionalProperties`."""
    family = "additionalItems" if keyword == "items" else keyword  # `items` after `prefixItems`
    if reader.get(keyword) is False:
        return (f"{_constant(family)}_REMOVED",)
    if writer.get(keyword, True) is True:
        return (f"{_constant(family)}_NARROWED",)
    return None


def _is_open(schema: Keywords) -> bool:
    others = schema.get("additionalProperties", schema.get("unevaluatedProperties", True))
    return others is True and not schema.get("patternProperties")


def of_required(name: str, reader: Keywords, writer: Keywords) -> ErrorTypes:
    """Name a newly required property that has no default."""
    if name not in reader.get("properties", ()):
        return ()
    if name in writer.get("properties", ()):
        return ("REQUIRED_ATTRIBUTE_ADDED",)
    if _is_open(writer):
        return ("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",)
    return ("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",)


def of_added_property(name: str, reader: Keywords, writer: Keywords) -> ErrorTypes:
    """Name a property that only the reader declares, and for which the writer allows any value."""
    if not _is_open(writer):
        return ()
    if name not in reader.get("required", ()):
        return ("OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",)
    declared = reader.get("properties", {}).get(name)
    if isinstance(declared, dict) and "default" in declared:
        return ("REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",)
    return ("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",)


def of_dependency(new: Any, old: Any) -> ErrorTypes | None:
    """Name a stricter dependency of one property. `old` is True if the writer has none."""
    new_names, old_names = _dependent_names(new), _dependent_names(old)
    if new_names is None:
        return None if isinstance(old, dict) else ("DEPENDENCY_SCHEMA_ADDED",)
    if old_names is None:
        return ("DEPENDENCY_ARRAY_ADDED",)
    return ("DEPENDENCY_ARRAY_EXTENDED" if old_names <= new_names else "DEPENDENCY_ARRAY_CHANGED",)


def _dependent_names(dependency: Any) -> set[str] | None:
    """Return the names of an array dependency, which parsing may have rewritten as `required`."""
    if isinstance(dependency, dict) and dependency.keys() == {"required"}:
        return set(dependency["required"])
    return set(dependency) if isinstance(dependency, list) else None
