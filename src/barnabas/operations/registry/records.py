"""The records of the `_schemas` topic, as other registries write them: JSON keys and values.

This is a stored format. Compaction compares keys byte for byte, so the order of their fields is fixed. The
one addition is the record of a retired id, which has the key type that other registries skip. Other products
and their old releases spell the same key in other ways, and `decode` reads them all.
"""

import json
from dataclasses import dataclass
from typing import Any, Final

from barnabas.operations.registry.limits import ID_MAX
from barnabas.operations.registry.model import LEVELS, Schema, Version, member

TOPIC: Final = "_schemas"

SETTINGS: Final[dict[str, type]] = {"normalize": bool, "compatibilityGroup": str, "validateNewSchemas": bool}
"""A config's settings other than the compatibility level."""

Record = tuple[bytes, bytes | None]


@dataclass(frozen=True, slots=True)
class Purge:
    """A change that deletes a version permanently."""

    subject: str
    version: int


@dataclass(frozen=True, slots=True)
class DeleteSubject:
    """A change that soft-deletes a subject's versions up to `version`. None only writes a tombstone."""

    subject: str
    version: int | None


@dataclass(frozen=True, slots=True)
class ClearSubject:
    """A change that purges the soft-deleted versions of a subject, or of all. Only Confluent writes it."""

    subject: str | None


@dataclass(frozen=True, slots=True)
class SetConfig:
    """A change that sets a subject's config (None: the global one), or removes it if `config` is None."""

    subject: str | None
    config: dict[str, Any] | None
    ignored: str = ""
    """The names of the stored record's unsupported settings."""


@dataclass(frozen=True, slots=True)
class SetMode:
    subject: str | None
    mode: str | None


@dataclass(frozen=True, slots=True)
class Retire:
    """A change that reserves a purged schema's id for a schema with the same `Bundle.guid`."""

    id: int
    guid: str


Change = Version | Purge | DeleteSubject | ClearSubject | SetConfig | SetMode | Retire

_KEY_TYPES: Final = {
    DeleteSubject: "DELETE_SUBJECT",
    ClearSubject: "CLEAR_SUBJECT",
    SetConfig: "CONFIG",
    SetMode: "MODE",
}


def encode(change: Change) -> Record:
    value: dict[str, Any] | None = None
    match change:
        case Version():
            value = (
                change.to_json()
                | {"deleted": change.deleted}
                | ({"guid": change.guid} if change.guid else {})
            )
        case DeleteSubject(subject, int(version)):
            value = {"subject": subject, "version": version}
        case ClearSubject(subject):
            value = {"subject": subject}
        case SetConfig():
            value = change.config
        case SetMode(_, str(mode)):
            value = {"mode": mode}
        case Retire():
            value = {"guid": change.guid}
    return key_of(change), None if value is None else _bytes(value)


def key_of(change: Change) -> bytes:
    match change:
        case Version() | Purge():
            return _bytes(
                {"keytype": "SCHEMA", "subject": change.subject, "version": change.version, "magic": 1}
            )
        case Retire():
            return _bytes({"keytype": "NOOP", "magic": 0, "retiredId": change.id})
    return _bytes({"keytype": _KEY_TYPES[type(change)], "subject": change.subject, "magic": 0})


def _bytes(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False).encode(errors="backslashreplace")


def decode(key_bytes: bytes | None, value_bytes: bytes | None, timestamp_ms: int = 0) -> Change | None:
    """Return the change that a `_schemas` record makes, or None.

    Raises:
        ValueError, RecursionError: the record is corrupt or needs an unsupported feature.
    """
    key = json.loads(key_bytes or b"null")
    kind = member(key, "keytype", str)
    if kind == "NOOP" and "retiredId" not in key:
        return None
    value = None if value_bytes is None else json.loads(value_bytes)
    subject = member(key, "subject", str, "") or None
    if subject is not None and subject.startswith(":."):
        raise ValueError("contexts are not supported, and their ids are not unique")
    match kind:
        case "NOOP":
            return Retire(_number(key, "retiredId"), member(value, "guid", str))
        case "SCHEMA" if value is None:
            return Purge(member(key, "subject", str), member(key, "version", int))
        case "SCHEMA":
            return Version(
                subject=member(key, "subject", str),
                version=_number(key, "version"),
                id=_number(value, "id"),
                schema=Schema.from_json(value),
                deleted=member(value, "deleted", bool, False),
                guid=member(value, "guid", str, "").lower()[:64],
                timestamp_ms=timestamp_ms,
            )
        case "DELETE_SUBJECT":
            version = None if value is None else member(value, "version", int, ID_MAX)
            return DeleteSubject(member(key, "subject", str), version)
        case "CLEAR_SUBJECT":
            return None if value is None else ClearSubject(subject)
        case "CONFIG":
            return SetConfig(subject, None) if value is None else _config(subject, value)
        case "MODE":
            return SetMode(subject, None if value is None else member(value, "mode", str))
    raise ValueError(f"the key type {kind[:40]!r} is not supported")


def sequence(key_bytes: bytes) -> int | None:
    """Return a key's `seq`, if any: the offset where Redpanda expected to write it. The key must be valid."""
    found = json.loads(key_bytes).get("seq")
    return found if type(found) is int else None


def _number(document: object, name: str) -> int:
    if not 0 <= (number := member(document, name, int)) <= ID_MAX:
        raise ValueError(f'"{name}" is out of range')
    return number


def _config(subject: str | None, value: Any) -> SetConfig:
    if not isinstance(value, dict):
        raise ValueError("its value is not an object")
    kinds: dict[str, Any] = {"compatibilityLevel": str} | SETTINGS
    config = {name: member(value, name, kind) for name, kind in kinds.items() if value.get(name) is not None}
    if config.get("compatibilityLevel", "NONE") not in LEVELS:
        raise ValueError("its compatibility level is unknown")
    ignored = (name for name in value if value[name] and name not in (*config, "subject", "offset", "ts"))
    return SetConfig(subject, config, ", ".join(ignored)[:200])
