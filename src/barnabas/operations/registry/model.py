"""Schemas, their references and versions, and the JSON that requests, responses and records share."""

import hashlib
import json
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Final, NamedTuple

from barnabas.operations.registry.errors import Code, InvalidSchemaError, RegistryError
from barnabas.operations.registry.json_text import dump
from barnabas.operations.registry.limits import BUNDLE_BYTES_MAX, REFERENCE_DEPTH_MAX, REFERENCES_MAX

AVRO, JSON, PROTOBUF = TYPES = ("AVRO", "JSON", "PROTOBUF")
LEVELS: Final = (
    "NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE",
)  # fmt: skip
MODES: Final = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")
LATEST: Final = -1

_VERSION_PROPERTY: Final = "confluent:version"
_KINDS: Final = {
    str: "a string",
    int: "an integer",
    bool: "true or false",
    list: "an array",
    dict: "an object",
}


def member[Value](document: object, name: str, kind: type[Value], default: Value | None = None) -> Value:
    """Return a JSON object's field, or `default` if absent or null. Raises ValueError unless a `kind`."""
    if not isinstance(document, dict):
        raise ValueError(f'expected an object with the field "{name}"')
    found = default if document.get(name) is None else document[name]
    if type(found) is not kind:
        raise ValueError(f'"{name}" must be {_KINDS[kind]}')
    return found


class Reference(NamedTuple):
    name: str
    subject: str
    version: int

    @property
    def place(self) -> tuple[str, int]:
        """The referenced (subject, version), without the default context's prefix."""
        return self.subject.removeprefix(":.:"), self.version


@dataclass(frozen=True, kw_only=True)
class Schema:
    """The content that a schema id identifies.

    Attributes:
        metadata, rule_set: JSON text, which takes far less memory than its objects; empty for none.
    """

    type: str
    text: str
    references: tuple[Reference, ...] = ()
    metadata: str = ""
    rule_set: str = ""

    @classmethod
    def from_json(cls, document: object) -> Schema:
        """Read the fields of a schema and ignore the others. Raises ValueError."""
        metadata, rule_set = (member(document, name, dict, {}) for name in ("metadata", "ruleSet"))
        return cls(
            type=member(document, "schemaType", str, AVRO) or AVRO,
            text=member(document, "schema", str),
            references=tuple(
                Reference(member(one, "name", str), member(one, "subject", str), member(one, "version", int))
                for one in member(document, "references", list, [])
            ),
            metadata=dump(metadata, sort=True) if metadata else "",
            rule_set=dump(rule_set, sort=True) if rule_set else "",
        )

    def to_json(self) -> dict[str, Any]:
        optional = {
            "schemaType": self.type != AVRO and self.type,
            "references": [one._asdict() for one in self.references],
            "metadata": self.metadata and json.loads(self.metadata),
            "ruleSet": self.rule_set and json.loads(self.rule_set),
        }
        return {name: value for name, value in optional.items() if value} | {"schema": self.text}

    def properties(self) -> dict[str, Any]:
        found = json.loads(self.metadata or "{}").get("properties")
        return found if isinstance(found, dict) else {}

    def numbered(self, version: int | None) -> Schema:
        """Return a copy whose `confluent:version` property, if present, is `version`; None removes it."""
        if _VERSION_PROPERTY not in (properties := self.properties()):
            return self
        del properties[_VERSION_PROPERTY]
        properties |= {} if version is None else {_VERSION_PROPERTY: str(version)}
        metadata = {
            key: one for key, one in (json.loads(self.metadata) | {"properties": properties}).items() if one
        }
        return replace(self, metadata=dump(metadata, sort=True) if metadata else "")

    @cached_property
    def guid(self) -> str:
        """A hash of all fields. Stored records hold it, so it must never change."""
        return _guid([self.type, self.text, self.references, self.metadata, self.rule_set])

    @cached_property
    def size_bytes(self) -> int:
        """An upper estimate of the memory that its fields take."""
        names = (text for one in self.references for text in one[:2])
        texts = (self.type, self.text, self.metadata, self.rule_set, *names)
        return sum(map(text_bytes, texts)) + 300 * len(self.references)


def text_bytes(text: str) -> int:
    return len(text) * (1 if text.isascii() else 4)


def _guid(parts: object) -> str:
    return str(uuid.UUID(bytes=hashlib.sha256(dump(parts).encode()).digest()[:16]))


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """A schema registered under a subject.

    Attributes:
        guid: assigned by another registry, and possibly used in record headers; else empty.
        timestamp_ms: of its `_schemas` record, once stored.
    """

    subject: str
    version: int
    id: int
    schema: Schema
    deleted: bool = False
    guid: str = ""
    timestamp_ms: int = field(default=0, compare=False)

    def to_json(self) -> dict[str, Any]:
        return {"subject": self.subject, "version": self.version, "id": self.id} | self.schema.to_json()


@dataclass(frozen=True)
class Bundle:
    """A schema and all that it references. `imports` is keyed by reference name, dependencies first."""

    schema: Schema
    imports: Mapping[str, Schema]

    @cached_property
    def guid(self) -> str:
        """A hash that includes the referenced schemas, since a version can be deleted and replaced."""
        return _guid([one.guid for one in (self.schema, *self.imports.values())])

    @property
    def size_bytes(self) -> int:
        return sum(len(one.text) for one in (self.schema, *self.imports.values()))


def resolve(schema: Schema, find: Callable[[str, int], Schema]) -> Bundle:
    """Return a schema with all that it references. Of two references with one name, the nearer wins.

    `find(subject, version)` may raise RegistryError.
    """
    chosen: dict[str, Reference] = {}
    imports: dict[str, Schema] = {}
    entered: set[str] = set()

    def visit(one: Schema, depth: int) -> None:
        if one.references and depth == REFERENCE_DEPTH_MAX:
            raise InvalidSchemaError(f"references are more than {REFERENCE_DEPTH_MAX} levels deep")
        for reference in one.references:
            chosen.setdefault(reference.name, reference)
        if max(len(chosen), len(one.references)) > REFERENCES_MAX:
            raise InvalidSchemaError(f"there are more than {REFERENCES_MAX} references")
        for reference in one.references:
            if reference.name not in entered:
                entered.add(reference.name)
                found = _referenced(chosen[reference.name], schema.type, find)
                visit(found, depth + 1)
                imports[reference.name] = found

    visit(schema, 0)
    bundle = Bundle(schema, imports)
    if bundle.size_bytes > BUNDLE_BYTES_MAX:
        raise InvalidSchemaError(f"with its references it is larger than {BUNDLE_BYTES_MAX >> 20} MiB")
    return bundle


def _referenced(reference: Reference, kind: str, find: Callable[[str, int], Schema]) -> Schema:
    try:
        found = find(*reference.place)
    except RegistryError as error:
        if error.code not in (Code.SUBJECT_NOT_FOUND, Code.VERSION_NOT_FOUND):
            raise
        raise InvalidSchemaError(f"reference {reference.name!r}: {error}") from None
    if found.type != kind:
        raise InvalidSchemaError(f"reference {reference.name!r} is {found.type}, not {kind}")
    return found
