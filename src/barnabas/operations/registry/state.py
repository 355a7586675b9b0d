"""The state replayed from the `_schemas` topic, and its lookups.

One thread at a time applies changes while others read without a lock. A subject's versions are therefore
replaced rather than changed, and readers copy any other collection before they iterate.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from barnabas.operations.registry import records
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.losses import Losses
from barnabas.operations.registry.model import LATEST, Bundle, Schema, Version, resolve, text_bytes
from barnabas.operations.registry.records import (
    Change,
    ClearSubject,
    DeleteSubject,
    Purge,
    Record,
    Retire,
    SetConfig,
    SetMode,
)

_ENTRY_BYTES: Final = 1500
"""The objects and index entries of one change, apart from its text."""

Place = tuple[str, int]
"""A subject and a version number."""

_KEY_VARIANTS_MAX: Final = 1000
"""Encodings tracked per key, so that one batch can delete them all. Redpanda uses a new one per change."""


def size_bytes(change: Change | None) -> int:
    """Return the estimated memory that an applied change takes in `State`."""
    match change:
        case Version():
            return _ENTRY_BYTES + text_bytes(change.subject) + change.schema.size_bytes
        case SetConfig(_, dict()) | SetMode(_, str()) | Retire() | ClearSubject():
            return _ENTRY_BYTES + text_bytes(repr(change))
    return 0


class State:
    """The registry's subjects, schemas, configs and modes.

    Attributes:
        id_max: the highest schema id in any applied record.
        ids: `Schema.guid` or `Version.guid` -> schema id.
        retired_ids: `Bundle.guid` -> reserved id.
        places: schema id -> the (subject, version) pairs that have it.
        referrers: (subject, version) -> the pairs that reference it.
    """

    def __init__(self, history: int = 0) -> None:
        self.next_offset = 0
        self.id_max = 0
        self.size_bytes = 0
        self.subjects: dict[str, Mapping[int, Version]] = {}
        self.schemas: dict[int, Schema] = {}
        self.ids: dict[str, int] = {}
        self.places: dict[int, dict[Place, None]] = {}
        self.referrers: dict[Place, dict[Place, None]] = {}
        self.configs: dict[str | None, SetConfig] = {}
        self.modes: dict[str | None, SetMode] = {}
        self.retired: dict[int, Retire] = {}
        self.retired_ids: dict[str, int] = {}
        self.losses = Losses(history)
        self._other_keys: dict[bytes, dict[bytes, None]] = {}
        self._cleared: dict[Place, ClearSubject] = {}
        self._sequence = -1

    @property
    def next_id(self) -> int:
        """The id for a new schema: after all that are known, and all that lost records may have held."""
        id_max = self.id_max
        return max([id_max, *(one.id for one in self.losses.reservations(id_max))]) + 1

    def read(
        self, key: bytes | None, value: bytes | None, timestamp_ms: int = 0, offset: int = -1
    ) -> Change | None:
        """Apply a `_schemas` record; return its change. Raises ValueError or RecursionError to skip it."""
        if (change := records.decode(key, value, timestamp_ms)) is None:
            return None
        if key is not None and key != (own := records.key_of(change)):
            self._track_key_variant(own, key, is_live=value is not None)
            if value is not None and (sequence := records.sequence(key)) is not None:
                if sequence <= self._sequence:
                    raise ValueError("it lost a race in the registry that wrote it")
                self._sequence = sequence
        self.apply(change)
        if isinstance(change, Version) and change.version == max(self.subjects[change.subject]):
            self.losses.stored(change, offset)
        return change

    def _track_key_variant(self, own: bytes, other: bytes, *, is_live: bool) -> None:
        others = self._other_keys.setdefault(own, {})
        if is_live and other not in others and len(others) < _KEY_VARIANTS_MAX:
            others[other] = None
            self.size_bytes += _ENTRY_BYTES + len(other)
        elif not is_live and other in others:
            del others[other]
            self.size_bytes -= _ENTRY_BYTES + len(other)
        if not others:
            del self._other_keys[own]

    def batch(self, changes: Sequence[Change]) -> list[Record]:
        """Encode changes as records, with the extra records that keep their effect after compaction.

        Those are: a tombstone for each other encoding of a deleted key, whose record would reappear; a
        `Retire` for the highest id if another registry deleted its schema; and, before a `DeleteSubject`,
        tombstones for the versions that Confluent cleared without any, which would reappear too. The
        first changes after a loss of records also reserve the lost ids.
        """
        subjects = {one.subject for one in changes if isinstance(one, DeleteSubject)}
        purges = [Purge(*place) for place in list(self._cleared) if place[0] in subjects]
        is_unreserved = self.id_max and self.id_max not in self.schemas and self.id_max not in self.retired
        batch = [records.encode(Retire(self.id_max, ""))] if is_unreserved and changes else []
        reservations = self.losses.reservations(self.id_max, self.next_offset) if changes else []
        for key, value in map(records.encode, [*reservations, *purges, *changes]):
            if value is None:
                batch += [(other, None) for other in list(self._other_keys.get(key, ()))]
            batch.append((key, value))
        return batch

    def apply(self, change: Change) -> None:
        """Apply a change. Raises ValueError if it would give an id to a second schema.

        In Confluent, versions with the same id share only their text; their metadata may differ.
        """
        match change:
            case Version():
                known = self.schemas.get(change.id, change.schema)
                if (known.type, known.text) != (change.schema.type, change.schema.text):
                    raise ValueError(f"id {change.id} belongs to another schema")
                shared = replace(change, schema=known) if known == change.schema else change
                self._put((change.subject, change.version), shared)
            case ClearSubject():
                for name in list(self.subjects) if change.subject is None else [change.subject]:
                    for one in self.versions(name, deleted=True):
                        if one.deleted:
                            self._put((name, one.version), None)
                            self._set(self._cleared, (name, one.version), ClearSubject(name))
            case Purge():
                self._put((change.subject, change.version), None)
            case DeleteSubject(subject, last) if last is not None and subject in self.subjects:
                self.subjects[subject] = {
                    number: replace(one, deleted=True) if number <= last and not one.deleted else one
                    for number, one in self.subjects[subject].items()
                }
            case SetConfig():
                self._set(self.configs, change.subject, None if change.config is None else change)
            case SetMode():
                self._set(self.modes, change.subject, None if change.mode is None else change)
            case Retire() if change.id not in self.retired:
                self._set(self.retired, change.id, change)
                self.retired_ids[change.guid] = change.id
                self.id_max = max(self.id_max, change.id)
                self.losses.retired(change)

    def counts_against_limit(self, change: Change) -> bool:
        """Whether a full registry refuses a change. It accepts those that a deletion may need."""
        match change:
            case Version():
                return not change.deleted
            case SetConfig():
                return change.config is not None
            case SetMode(subject, str()):
                return subject is not None and subject not in self.modes
        return False

    def _set[Key](self, table: dict[Key, Any], key: Key, change: Change | None) -> None:
        self.size_bytes += size_bytes(change) - size_bytes(table.get(key))
        if change is None:
            table.pop(key, None)
        else:
            table[key] = change

    def _put(self, place: Place, new: Version | None) -> None:
        subject, number = place
        versions = dict(self.subjects.get(subject, {}))
        old = versions.get(number)
        self._set(versions, number, new)
        self._set(self._cleared, place, None)
        if old is not None and (new is None or (new.id, new.schema) != (old.id, old.schema)):
            self._forget(place, old)
        if new is not None:
            self.id_max = max(self.id_max, new.id)
            self._index(new)
            self.places.setdefault(new.id, {})[place] = None
            for reference in new.schema.references:
                self.referrers.setdefault(reference.place, {})[place] = None
        if versions:
            self.subjects[subject] = versions
        else:
            self.subjects.pop(subject, None)
            self.losses.forget(subject)

    def _index(self, version: Version) -> None:
        self.schemas[version.id] = version.schema
        for guid in filter(None, (version.schema.guid, version.guid)):
            self.ids.setdefault(guid, version.id)

    def _forget(self, place: Place, old: Version) -> None:
        for target in {reference.place for reference in old.schema.references}:
            _unlink(self.referrers, target, place)
        _unlink(self.places, old.id, place)
        kept = {""}
        if (last := next(reversed(self.places.get(old.id, {})), None)) is None:
            del self.schemas[old.id]
        else:
            self._index(other := self.subjects[last[0]][last[1]])
            kept |= {other.schema.guid, other.guid}
        for guid in {old.schema.guid, old.guid} - kept:
            if self.ids.get(guid) == old.id and not self._has_guid(old.id, guid):
                del self.ids[guid]

    def _has_guid(self, schema_id: int, guid: str) -> bool:
        return any(
            guid in (one.guid, one.schema.guid) for one in self.at(self.places.get(schema_id), deleted=True)
        )

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions, oldest first; with `deleted`, the soft-deleted ones too."""
        found = sorted(self.subjects.get(subject, {}).items())
        return [one for _, one in found if deleted or not one.deleted]

    def require(self, subject: str, *, deleted: bool = False) -> list[Version]:
        if not (versions := self.versions(subject, deleted=deleted)):
            raise RegistryError(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")
        return versions

    def version(self, subject: str, number: int, *, deleted: bool = False) -> Version:
        found = self.subjects.get(subject, {}).get(number)
        if found is not None and (deleted or not found.deleted):
            return found
        versions = self.require(subject, deleted=deleted)
        if number != LATEST:
            raise RegistryError(Code.VERSION_NOT_FOUND, f"Version {number} not found.")
        return versions[-1]

    def schema(self, schema_id: int) -> Schema:
        if (found := self.schemas.get(schema_id)) is None:
            raise RegistryError(Code.SCHEMA_NOT_FOUND, f"Schema {schema_id} not found")
        return found

    def at(self, places: Mapping[Place, None] | None, *, deleted: bool = False) -> list[Version]:
        """Return the versions for (subject, version number) keys; with `deleted`, soft-deleted ones too."""
        found = (self.subjects.get(subject, {}).get(number) for subject, number in sorted(places or ()))
        return [one for one in found if one is not None and (deleted or not one.deleted)]

    def bundle(self, schema: Schema, *, deleted: bool = True) -> Bundle:
        return resolve(schema, lambda subject, number: self.version(subject, number, deleted=deleted).schema)

    def config(self, subject: str | None) -> dict[str, Any]:
        """Return the effective config: each setting from the subject, the global config or the default."""
        config = {"compatibilityLevel": "BACKWARD"}
        for one in (self.configs.get(None), self.configs.get(subject)):
            config |= (one and one.config) or {}
        return config

    def mode(self, subject: str | None) -> str:
        shared, own = ((one and one.mode) or "" for one in (self.modes.get(None), self.modes.get(subject)))
        return shared if shared == "READONLY_OVERRIDE" else own or shared or "READWRITE"


def _unlink[Key](index: dict[Key, dict[Place, None]], key: Key, place: Place) -> None:
    del index[key][place]
    if not index[key]:
        del index[key]
