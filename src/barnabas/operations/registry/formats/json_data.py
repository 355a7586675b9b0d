"""Validates JSON with jsonschema, corrected where it would reject a valid value or take too long."""

import json
from collections.abc import Iterator
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

import attrs
from jsonschema import ValidationError, exceptions, validators
from referencing.exceptions import Unresolvable
from referencing.jsonschema import lookup_recursive_ref

from barnabas.operations.registry import json_text
from barnabas.operations.registry.errors import DataError, RegistryError
from barnabas.operations.registry.formats.json_matching import Matching
from barnabas.operations.registry.limits import Budget

_EXPONENT_MAX: Final = 1000


class _Number(float):
    """A float that keeps its decimal digits: 19.99 is a multiple of 0.01, and its nearest float is not."""

    exact: Decimal

    def __init__(self, text: str) -> None:
        self.exact = Decimal(text)


def validate(draft: Any, schema: Any, registry: Any, text: str) -> None:
    """Raise DataError unless JSON text fits a schema."""
    budget = Budget("validating the record", 100_000 + 100 * len(text))
    matching = Matching(budget, len(text))
    classes: dict[Any, Any] = {}

    def corrected(base: Any) -> Any:
        if base not in classes:
            classes[base] = validators.extend(
                base, {key: one for key, one in _KEYWORDS.items() if key in base.VALIDATORS}
            )
            classes[base].evolve = evolve
            classes[base].finds = matching.finds
        return classes[base]

    def evolve(self: Any, **changes: Any) -> Any:
        """Return a subschema's validator, of the draft that it declares, and charge the step budget."""
        budget.spend(5)
        given = {one.alias: getattr(self, one.name) for one in attrs.fields(type(self)) if one.init} | changes
        base = validators.validator_for(given["schema"], default=None)
        return (type(self) if base in (None, validators.Draft3Validator) else corrected(base))(**given)

    try:
        value = json.loads(text, parse_float=_Number, parse_constant=int)
        error = exceptions.best_match(corrected(draft)(schema, registry=registry).iter_errors(value))
    except (ValueError, ArithmeticError, RecursionError, RegistryError, Unresolvable) as failure:
        raise DataError(str(failure)) from None
    if error is not None:
        raise DataError(f"{error.json_path}: {error.message[:500]}")


def _multiple_of(validator: Any, step: Any, value: Any, _: Any) -> Iterator[Any]:
    if validator.is_type(value, "number"):
        exact = Decimal(getattr(value, "exact", value))
        if abs(exact.adjusted()) > _EXPONENT_MAX or Fraction(exact) % Fraction(str(step)):
            yield ValidationError(f"{exact} is not a multiple of {step}")


def _unique_items(validator: Any, is_unique: Any, value: Any, _: Any) -> Iterator[Any]:
    """Check `uniqueItems`; the library's check takes quadratic time for objects."""
    if is_unique and validator.is_type(value, "array"):
        distinct = {json_text.dump(one, sort=True) for one in value}
        if len(distinct) != len(value):
            yield ValidationError("the items are not unique")


def _pattern(validator: Any, pattern: str, value: Any, _: Any) -> Iterator[Any]:
    if validator.is_type(value, "string") and validator.finds(pattern, value) is False:
        yield ValidationError(f"{value!r} does not match {pattern!r}")


def _pattern_properties(validator: Any, patterns: Any, value: Any, _: Any) -> Iterator[Any]:
    for pattern, schema in patterns.items() if validator.is_type(value, "object") else ():
        for name in value:
            if validator.finds(pattern, name):
                yield from validator.descend(value[name], schema, path=name, schema_path=pattern)


def _additional_properties(validator: Any, others: Any, value: Any, schema: Any) -> Iterator[Any]:
    if validator.is_type(value, "object"):
        rest = {name: one for name, one in value.items() if not _may_match(validator, schema, name)}
        plain = {"properties": schema.get("properties", {})}
        yield from validators.Draft7Validator.VALIDATORS["additionalProperties"](
            validator, others, rest, plain
        )


def _may_match(validator: Any, schema: Any, name: str) -> bool:
    return any(validator.finds(one, name) is not False for one in schema.get("patternProperties", ()))


def _unevaluated_properties(validator: Any, others: Any, value: Any, schema: Any) -> Iterator[Any]:
    """Check `unevaluatedProperties`; the library would read the patterns as Python's."""
    if validator.is_type(value, "object"):
        rest = {key: one for key, one in schema.items() if key != "unevaluatedProperties"}
        for name in sorted(value.keys() - _evaluated(validator, rest, value)):
            for error in validator.descend(value[name], others, path=name):
                yield (
                    ValidationError(f"the unevaluated property {name!r} is not allowed")
                    if others is False
                    else error
                )


def _evaluated(validator: Any, schema: Any, value: dict[str, Any]) -> set[str]:
    """Return the properties of `value` that a schema evaluates, itself or by subschemas that hold."""
    if not isinstance(schema, dict):
        return set()
    if "additionalProperties" in schema or "unevaluatedProperties" in schema:
        return set(value)
    found: set[str] = value.keys() & schema.get("properties", {}).keys()
    found.update(name for name in value if _may_match(validator, schema, name))
    for key in {"$ref", "$dynamicRef", "$recursiveRef"} & schema.keys() & validator.VALIDATORS.keys():
        resolver = validator._resolver  # the library has no public way to follow a reference
        target = lookup_recursive_ref(resolver) if key == "$recursiveRef" else resolver.lookup(schema[key])
        inner = validator.evolve(schema=target.contents, _resolver=target.resolver)
        found |= _evaluated(inner, target.contents, value)

    def holds(one: Any) -> bool:
        return next(validator.descend(value, one), None) is None

    parts = [*schema.get("allOf", ()), *filter(holds, (*schema.get("anyOf", ()), *schema.get("oneOf", ())))]
    parts += [one for name, one in schema.get("dependentSchemas", {}).items() if name in value]
    if "if" in schema:
        parts += [schema["if"], schema.get("then")] if holds(schema["if"]) else [schema.get("else")]
    return found.union(*(_evaluated(validator, one, value) for one in parts))


_KEYWORDS: Final = {
    "unevaluatedProperties": _unevaluated_properties,
    "multipleOf": _multiple_of,
    "uniqueItems": _unique_items,
    "pattern": _pattern,
    "patternProperties": _pattern_properties,
    "additionalProperties": _additional_properties,
}
