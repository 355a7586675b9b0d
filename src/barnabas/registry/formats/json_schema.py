"""JSON Schema: checking a schema against its draft, following `$ref`, and validating values.

A `$ref` is resolved in a registry that holds the schema, its references and the drafts' meta-schemas. That
registry cannot retrieve, so no URL or file is ever opened.
"""

import json
import re
from collections.abc import Iterable
from typing import Any
from urllib.parse import urljoin

import attrs
import referencing.jsonschema
from jsonschema import Draft7Validator, exceptions, validators
from jsonschema_specifications import REGISTRY as DRAFTS
from referencing.exceptions import Unresolvable

from barnabas.registry import json_text
from barnabas.registry.errors import DataError, RegistryError
from barnabas.registry.formats import Parsed, json_compatibility
from barnabas.registry.formats.json_compatibility import Node
from barnabas.registry.limits import NESTING_MAX, Budget
from barnabas.registry.model import Bundle

_URI = re.compile(r'"(?:\$?id|\$ref)":("(?:[^"\\]++|\\.)*+")')
"""Each is joined with the ids around it, which can take far more memory than the schema."""


class JsonSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        budget = Budget("checking it")
        self._document = json_text.load(bundle.schema.text)
        self._draft, root = _checked(self._document, budget)
        base = root.id() or ""
        resources = {
            name: _checked(json_text.load(one.text), budget)[1] for name, one in bundle.imports.items()
        }
        try:
            resources |= {urljoin(base, name): one for name, one in resources.items()} | {base: root}
            self._registry = DRAFTS.with_resources(resources.items()).crawl()
            self.root = Node(self._document, self._registry.resolver(base))
            self._check_references(budget)
        except Unresolvable as error:
            raise ValueError(
                f"$ref {error.ref!r} is neither in the schema nor among its references; URLs are not fetched"
            ) from None
        except (TypeError, AttributeError, LookupError) as error:
            raise ValueError(f"a $ref or $id leads to something that is no schema: {error}") from None
        canonical = json_text.dump(self._document, sort=True)
        super().__init__(
            text=json_text.compact(bundle.schema.text), canonical=canonical, normalized=canonical
        )

    def _check_references(self, budget: Budget) -> None:
        """A `$ref` may point outside the known keywords, where the meta-schema has checked nothing."""
        meta_validator = _validator(self._draft, self._draft.META_SCHEMA, DRAFTS, budget)
        seen: set[int] = set()
        pending = [self.root]
        targets: list[Node] = []
        while pending or targets:
            is_target = not pending
            node = (pending or targets).pop()
            if node.schema is True or node.schema is False or id(node.schema) in seen:
                continue
            if is_target and not meta_validator.is_valid(node.schema):
                raise ValueError("a $ref leads to something that is no valid schema")
            budget.spend()
            seen.add(id(node.schema))
            pending += node.children()
            if "$ref" in node.schema:
                targets.append(node.target())

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, JsonSchema)
        return json_compatibility.problems(self.root, writer.root)

    def decode(self, payload: bytes) -> str:
        try:
            text = payload.decode()
            json.loads(text, parse_constant=int)
        except (ValueError, RecursionError) as error:
            raise DataError(f"it is not JSON: {error}") from None
        return json_text.compact(text)

    def encode(self, text: str, message: str | None = None) -> bytes:
        del message
        budget = Budget("validating the record", 100_000 + 100 * len(text))
        try:
            validator = _validator(self._draft, self._document, self._registry, budget)
            error = exceptions.best_match(validator.iter_errors(json.loads(text, parse_constant=int)))
        except (ValueError, RecursionError, RegistryError, Unresolvable, re.error) as failure:
            raise DataError(str(failure)) from None
        if error is not None:
            raise DataError(f"{error.json_path}: {error.message[:500]}")
        return json_text.compact(text).encode()


def _checked(document: Any, budget: Budget) -> tuple[Any, Any]:
    """Return the validator class and the resource of a valid schema. The default is draft 7."""
    if not isinstance(document, bool | dict):
        raise ValueError("a JSON Schema is an object or a boolean")
    lengths = [len(one) for one in _URI.findall(json_text.dump(document))]
    budget.spend(len(lengths) * min(sum(lengths), NESTING_MAX * max(lengths, default=0)) // 1000)
    dialect = document.get("$schema", "") if isinstance(document, dict) else ""
    if not isinstance(dialect, str) or "draft-03" in dialect:
        raise ValueError('"$schema" must name draft 4, 6, 7, 2019-09 or 2020-12')
    draft = validators.validator_for({"$schema": dialect}, default=Draft7Validator)
    for error in _validator(draft, draft.META_SCHEMA, DRAFTS, budget).iter_errors(document):
        raise ValueError(f"{error.json_path}: {error.message[:500]}")
    specification = referencing.jsonschema.specification_with(draft.ID_OF(draft.META_SCHEMA))
    return draft, specification.create_resource(document)


def _validator(draft: Any, schema: Any, registry: Any, budget: Budget) -> Any:
    """Return a validator that pays for each subschema it enters."""

    def evolve(self: Any, **changes: Any) -> Any:
        budget.spend(5)
        return attrs.evolve(self, **changes)

    def unique_items(validator: Any, is_unique: Any, instance: Any, _: Any) -> Iterable[Any]:
        """The library compares all pairs of objects."""
        if is_unique and validator.is_type(instance, "array"):
            distinct = {json_text.dump(one, sort=True) for one in instance}
            if len(distinct) != len(instance):
                yield exceptions.ValidationError("the items are not unique")

    counting = validators.extend(draft, {"uniqueItems": unique_items})
    counting.evolve = evolve
    return counting(schema, registry=registry)


parse = JsonSchema
