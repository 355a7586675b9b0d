"""JSON Schema: reading a schema with its references, and finding its defects.

A `$ref` is resolved in a registry that holds the schema, its references and the drafts' meta-schemas. That
registry cannot retrieve, so no URL or file is ever opened.
"""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import urljoin

import referencing.jsonschema
from jsonschema import Draft7Validator, validators
from jsonschema_specifications import REGISTRY as DRAFTS
from referencing.exceptions import Unresolvable

from barnabas.operations.registry import json_text
from barnabas.operations.registry.errors import DataError
from barnabas.operations.registry.formats import (
    EXACT,
    Defect,
    Parsed,
    Style,
    json_compatibility,
    json_data,
    json_keywords,
    json_patterns,
)
from barnabas.operations.registry.formats.json_keywords import DEFINITIONS, Node
from barnabas.operations.registry.limits import NESTING_MAX, Budget
from barnabas.operations.registry.model import Bundle

_META_SCHEMAS = frozenset(id(DRAFTS[name].contents) for name in DRAFTS)
_URI = re.compile(r'"(?:\$?id|\$ref)":("(?:[^"\\]++|\\.)*+")')
"""Finds URIs. Each is resolved against the enclosing ids, which can take far more memory than the schema."""


class JsonSchema(Parsed):
    def __init__(self, bundle: Bundle) -> None:
        self._budget = Budget("checking it")
        self._defects: dict[int, tuple[Any, list[str]]] = {}
        self._pattern_defects = json_patterns.Defects()
        root = self._resource(bundle.schema.text)
        self._draft, base = _draft(root.contents), root.id() or ""
        resources = {name: self._resource(one.text) for name, one in bundle.imports.items()}
        try:
            resources |= {urljoin(base, name): one for name, one in resources.items()} | {base: root}
            self._registry = DRAFTS.with_resources(resources.items()).crawl()
            self.root = Node(root.contents, self._registry.resolver(base))
            defects = [Defect(one) for one in self._defects_in_use()]
        except (TypeError, AttributeError, LookupError) as error:
            raise ValueError(f"a $ref or $id leads to something that is no schema: {error}") from None
        self._defects.clear()
        del self._pattern_defects
        canonical = outline(bundle.schema.text)
        super().__init__(
            text=json_text.compact(bundle.schema.text),
            canonical=canonical,
            normalized=canonical,
            defects=defects,
        )

    def _resource(self, text: str) -> Any:
        document = json_text.load(text)
        if not isinstance(document, bool | dict):
            raise ValueError("a JSON Schema is an object or a boolean")
        lengths = [len(one) for one in _URI.findall(json_text.dump(document))]
        self._budget.spend(len(lengths) * min(sum(lengths), NESTING_MAX * max(lengths, default=0)) // 1000)
        draft = _draft(document)
        self._repair(document, draft)
        return referencing.jsonschema.specification_with(draft.ID_OF(draft.META_SCHEMA)).create_resource(
            document
        )

    def _repair(self, schema: Any, draft: Any) -> None:
        if isinstance(schema, dict) and id(schema) not in self._defects:
            self._budget.spend(5)
            self._defects[id(schema)] = (
                schema,
                list(json_keywords.repair(schema, draft, self._pattern_defects)),
            )
            for one in json_keywords.children(schema, *DEFINITIONS):
                self._repair(one, draft)

    def _defects_in_use(self) -> Iterator[str]:
        """Yield the defects of reachable subschemas. Up to draft 7, unreferenced definitions are ignored."""
        seen: set[int] = set()
        pending, tables = [self.root], DEFINITIONS if json_keywords.is_recent(self._draft) else ()
        for node in pending:
            if isinstance(node.schema, bool) or id(node.schema) in seen:
                continue
            if not isinstance(node.schema, dict):
                raise ValueError("a $ref leads to something that is no schema")
            seen.add(id(node.schema))
            self._repair(node.schema, self._draft)
            yield from self._defects[id(node.schema)][1]
            pending += map(node.child, json_keywords.children(node.schema, *tables))
            if (name := node.schema.get("$ref")) is not None:
                try:
                    found = node.resolver.lookup(name)
                except Unresolvable:
                    yield f"$ref {name!r} is not in the schema or its references; URLs are not fetched"
                    continue
                if not _is_in_meta_schema(found.resolver):
                    pending.append(Node(found.contents, found.resolver))

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, JsonSchema)
        return json_compatibility.problems(self.root, writer.root)

    def decode(self, payload: bytes, style: Style = EXACT) -> str:
        del style
        try:
            text = payload.decode()
            json.loads(text, parse_constant=int)
        except (ValueError, RecursionError) as error:
            raise DataError(f"it is not JSON: {error}") from None
        return json_text.compact(text)

    def encode(self, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
        del message, style
        json_data.validate(self._draft, self.root.schema, self._registry, text)
        return json_text.compact(text).encode()


def outline(text: str) -> str:
    return json_text.dump(json.loads(text), sort=True)


def _draft(document: Any) -> Any:
    """Return the validator class. Like Confluent, use draft 7 for unknown drafts and for draft 3."""
    dialect = str(document.get("$schema")) if isinstance(document, dict) else ""
    found = validators.validator_for({"$schema": dialect}, default=Draft7Validator)
    return Draft7Validator if found is validators.Draft3Validator else found


def _is_in_meta_schema(resolver: Any) -> bool:
    """Whether a resolver points into a meta-schema. Those are shared, so they must not be repaired."""
    try:
        return id(resolver.lookup("#").contents) in _META_SCHEMAS
    except Unresolvable:
        return False


parse = JsonSchema
