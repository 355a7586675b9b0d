"""Decides the response and the state changes for each write request, without applying them."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import islice
from typing import Any

from barnabas.operations.registry import json_text
from barnabas.operations.registry.errors import Code, InvalidSchemaError, RegistryError
from barnabas.operations.registry.formats import Parsed, Parser
from barnabas.operations.registry.limits import ID_MAX, VERSIONS_MAX
from barnabas.operations.registry.model import AVRO, LATEST, PROTOBUF, Reference, Schema, Version
from barnabas.operations.registry.records import Change, DeleteSubject, Purge, Retire, SetConfig, SetMode
from barnabas.operations.registry.state import State

_PROBLEMS_MAX = 20

Decision = tuple[Any, list[Change]]


class Effort(IntEnum):
    """The cost class of a request. Each has its own thread pool."""

    LOOK_UP = 0
    PARSE = 1
    CHANGE = 2
    """Compare schemas, or write."""


class NeedsEffortError(Exception):
    """The request must run again in the thread pool of `effort`. It has changed nothing."""

    def __init__(self, effort: Effort) -> None:
        self.effort = effort


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """The state and limits that a request runs with.

    Attributes:
        check_time: raises RegistryError once the request has taken too long.
        effort: the highest cost class allowed; `require` raises NeedsEffortError above it.
    """

    state: State
    parser: Parser
    check_time: Callable[[], None] = lambda: None
    effort: Effort = Effort.CHANGE

    def require(self, effort: Effort = Effort.PARSE) -> None:
        self.check_time()
        if effort > self.effort:
            raise NeedsEffortError(effort)

    def parse(self, schema: Schema) -> Parsed:
        return self.parser.parse(self.state.bundle(schema), self.require)


class Candidate:
    """A schema from a request. It is parsed only if comparing texts is not enough."""

    def __init__(self, context: Context, subject: str, given: Schema, *, normalize: bool) -> None:
        self._context = context
        self._config = context.state.config(subject)
        self._normalize = normalize or self._config.get("normalize", False)
        references = self._references(given)
        self.given = replace(
            given, references=tuple(sorted(set(references)) if self._normalize else references)
        )

    def _references(self, schema: Schema) -> list[Reference]:
        return [
            Reference(one.name, one.place[0], versions[-1].version)
            if one.version == LATEST and (versions := self._context.state.versions(one.place[0]))
            else Reference(one.name, *one.place)
            for one in schema.references
        ]

    def stored(self) -> Schema:
        """Return the schema as it would be stored, normalized if requested."""
        self._context.require(Effort.CHANGE)
        parsed = self._context.parse(self.given)
        return replace(self.given, text=parsed.normalized if self._normalize else parsed.text)

    def find(self, versions: list[Version]) -> Version | None:
        """Return the newest version with the same content.  Compare metadata and rules only if given.

        A generated Avro class inlines its references, and still matches the version that lists them.
        """
        mine, references = self.given, set(self.given.references)
        similar = [
            one
            for one in reversed(versions)
            if one.schema.type == mine.type
            and mine.rule_set in ("", one.schema.rule_set)
            and (
                mine.metadata in ("", one.schema.metadata)
                or mine.metadata == one.schema.numbered(None).metadata
            )
        ]
        alike = [one for one in similar if set(self._references(one.schema)) == references]
        texts = (mine.text, mine.text if mine.type == PROTOBUF else json_text.compact(mine.text))
        inlined = [one for one in similar if one.schema.references and not references and mine.type == AVRO]
        return (
            next((one for one in alike if one.schema.text in texts), None)
            or next((one for one in alike + inlined if self.is_equivalent_to(one.schema)), None)
            or {one.schema.text: one for one in reversed(alike)}.get(self.stored().text)
        )

    def is_equivalent_to(self, other: Schema) -> bool:
        """Whether this schema is equivalent to `other`, which another registry may have formatted."""
        context, mine = self._context, self.given
        if other.text == mine.text and other.references == mine.references:
            return True
        if bool(other.references) == bool(mine.references):
            outlines = [context.parser.outline(one, context.require) for one in (mine, other)]
            if outlines[0] != outlines[1]:
                return False
        try:
            wanted, theirs = (
                context.parser.identity(context.state.bundle(one), context.require, normalize=self._normalize)
                for one in (mine, other)
            )
        except InvalidSchemaError:
            return False
        return theirs[0] in wanted

    def check(self, versions: list[Version]) -> None:
        """Raise InvalidSchemaError if this schema is new and has a defect that `versions[-1]` does not."""
        context, is_strict = self._context, self._config.get("validateNewSchemas", True)
        if self.stored().guid in context.state.ids:
            return
        defects = {one for one in context.parse(self.given).defects if is_strict or not one.can_be_waived}
        if defects and versions:
            with suppress(InvalidSchemaError):
                defects -= context.parse(versions[-1].schema).defects
        if defects:
            raise InvalidSchemaError(min(defects).reason)

    def problems(self, versions: list[Version]) -> list[str]:
        """Return why the schema is incompatible with `versions` at the subject's compatibility level."""
        level = self._config["compatibilityLevel"]
        if group := self._config.get("compatibilityGroup"):
            mine = self.given.properties().get(group)
            versions = [one for one in versions if one.schema.properties().get(group) == mine]
        if level == "NONE":
            return []
        earlier = versions[::-1] if level.endswith("TRANSITIVE") else versions[-1:]
        return list(islice((text for one in earlier for text in self._against(one, level)), _PROBLEMS_MAX))

    def _against(self, version: Version, level: str) -> Iterator[str]:
        name = f"version {version.version}"
        if version.schema.type != self.given.type:
            yield f"{name} is {version.schema.type}, and the new schema is {self.given.type}"
            return
        self._context.require(Effort.CHANGE)
        new = self._context.parse(self.given)
        try:
            old = self._context.parse(version.schema)
        except InvalidSchemaError as error:
            yield f"{name} cannot be compared, so only the level NONE lets a schema follow it: {error}"
            return
        if not level.startswith("FORWARD"):
            yield from (f"the new schema cannot read data of {name}: {text}" for text in new.problems(old))
        if not level.startswith("BACKWARD"):
            yield from (f"{name} cannot read data of the new schema: {text}" for text in old.problems(new))


def register(
    context: Context, subject: str, given: Schema, *, normalize: bool, schema_id: int, number: int
) -> Decision:
    """Return the response and changes that register a schema; no changes if the subject has it already.

    `schema_id` and `number` are the requested id and version, or 0.
    """
    state = context.state
    candidate = Candidate(context, subject, given, normalize=normalize)
    is_import, live = state.mode(subject) == "IMPORT", state.versions(subject)
    if is_import and schema_id:
        return _import(context, subject, candidate, schema_id, number)
    found = candidate.find(live)
    if found is not None and schema_id in (0, found.id) and number in (0, found.version):
        return _registered(found), []
    _require_writable(state, subject)
    if is_import or schema_id:
        reason = (
            "is in IMPORT mode, which needs an id" if is_import else "must be in IMPORT mode to take an id"
        )
        raise RegistryError(Code.NOT_PERMITTED, f"Subject {subject} {reason}")
    following = _next_version(state, subject)
    if number not in (0, following):
        raise InvalidSchemaError(f"the next version is {following}, not {number}")
    candidate.check(live)
    if live:
        candidate.given = replace(
            candidate.given,
            metadata=given.metadata or live[-1].schema.numbered(following).metadata,
            rule_set=given.rule_set or live[-1].schema.rule_set,
        )
    schema = candidate.stored()
    bundle = state.bundle(schema, deleted=False)
    if problems := candidate.problems(live):
        raise RegistryError(
            Code.INCOMPATIBLE,
            f'Schema being registered is incompatible with an earlier schema for subject "{subject}" '
            f"({state.config(subject)['compatibilityLevel']}): {'; '.join(problems)}",
        )
    retired_id = state.retired_ids.get(bundle.guid, 0)
    is_free = state.schemas.get(retired_id, schema) == schema
    schema_id = state.ids.get(schema.guid) or (retired_id if is_free else 0) or state.next_id
    if schema_id > ID_MAX:
        raise RegistryError(Code.NOT_PERMITTED, f"No id is left, because id {state.next_id - 1} is taken")
    version = Version(subject=subject, version=following, id=schema_id, schema=schema)
    return _registered(version), [version]


def _import(context: Context, subject: str, candidate: Candidate, schema_id: int, number: int) -> Decision:
    state = context.state
    try:
        schema = candidate.stored()
    except InvalidSchemaError:
        if schema_id not in state.schemas:
            raise
        schema = candidate.given
    known, retired = state.schemas.get(schema_id), state.retired.get(schema_id)
    if known is not None:
        is_same = replace(known, text="") == replace(schema, text="") and candidate.is_equivalent_to(known)
    else:
        is_same = retired is None or retired.guid == state.bundle(schema).guid
    if not is_same:
        raise RegistryError(Code.NOT_PERMITTED, f"The id {schema_id} belongs to another schema")
    for one in state.versions(subject, deleted=True):
        if one.version == number and one.id != schema_id:
            raise RegistryError(Code.NOT_PERMITTED, f"Version {number} of {subject} has the id {one.id}")
        if one.id == schema_id and number in (0, one.version) and not one.deleted:
            return _registered(one), []
    following = _next_version(state, subject)
    version = Version(subject=subject, version=number or following, id=schema_id, schema=known or schema)
    return _registered(version), [version]


def _next_version(state: State, subject: str) -> int:
    numbers = state.subjects.get(subject, {})
    highest = max(numbers, default=0)
    following = highest + state.losses.skipped_versions(subject, highest) + 1
    if len(numbers) >= VERSIONS_MAX or following > ID_MAX:
        raise RegistryError(Code.NOT_PERMITTED, f"Subject {subject} has reached the limit of its versions")
    return following


def _registered(version: Version) -> dict[str, Any]:
    """Return a registration's response. It omits the schema, which Python's client reads as a descriptor."""
    return {"id": version.id, "version": version.version, "guid": version.guid or version.schema.guid}


def _require_writable(state: State, subject: str | None) -> None:
    if state.mode(subject) not in ("READWRITE", "IMPORT"):
        what = "The registry" if subject is None else f"Subject {subject}"
        raise RegistryError(Code.NOT_PERMITTED, f"{what} is in read-only mode")


def delete_version(state: State, subject: str, number: int, *, permanent: bool) -> Decision:
    _require_writable(state, subject)
    version = state.version(subject, number, deleted=permanent or number != LATEST)
    name = f"Subject '{subject}' Version {version.version}"
    if permanent and not version.deleted:
        raise RegistryError(Code.VERSION_NOT_SOFT_DELETED, f"{name} must be soft-deleted first")
    if version.deleted and not permanent:
        raise RegistryError(Code.VERSION_SOFT_DELETED, f"{name} is soft-deleted; add permanent=true")
    _require_unreferenced(state, [version], permanent=permanent)
    return version.version, _purge(state, [version]) if permanent else [replace(version, deleted=True)]


def delete_subject(state: State, subject: str, *, permanent: bool) -> Decision:
    _require_writable(state, subject)
    versions, live = state.require(subject, deleted=True), state.versions(subject)
    if permanent and live:
        raise RegistryError(Code.SUBJECT_NOT_SOFT_DELETED, f"Subject '{subject}' must be soft-deleted first")
    if not permanent and not live:
        raise RegistryError(
            Code.SUBJECT_SOFT_DELETED, f"Subject '{subject}' is soft-deleted; add permanent=true"
        )
    _require_unreferenced(state, versions, permanent=permanent)
    changes = _purge(state, versions) if permanent else []
    changes.append(DeleteSubject(subject, None if permanent else versions[-1].version))
    changes += [SetConfig(subject, None)] if subject in state.configs else []
    changes += [SetMode(subject, None)] if subject in state.modes else []
    return [one.version for one in live or versions], changes


def _require_unreferenced(state: State, versions: list[Version], *, permanent: bool) -> None:
    """Raise RegistryError if another version references one of these.

    For a permanent deletion, soft-deleted versions count too, because they are still served by id.
    """
    leaving = {(one.subject, one.version) for one in versions}
    for subject, number in sorted(leaving):
        for user in state.at(state.referrers.get((subject, number)), deleted=permanent):
            if (user.subject, user.version) not in leaving:
                raise RegistryError(
                    Code.REFERENCED,
                    f"Version {number} of {subject} is referenced by {user.subject}, version {user.version}",
                )


def _purge(state: State, versions: list[Version]) -> list[Change]:
    changes: list[Change] = []
    for schema_id, schema in {one.id: one.schema for one in versions if one.id not in state.retired}.items():
        try:
            changes.append(Retire(schema_id, state.bundle(schema).guid))
        except InvalidSchemaError:  # another registry deleted its references
            changes.append(Retire(schema_id, ""))
    return changes + [Purge(one.subject, one.version) for one in versions]


def clear(state: State) -> Decision:
    """Return the changes that delete all schemas, configs and modes, in any mode. Ids stay reserved."""
    changes = _purge(
        state, [one for name in list(state.subjects) for one in state.versions(name, deleted=True)]
    )
    changes += [SetConfig(subject, None) for subject in list(state.configs)]
    return None, changes + [SetMode(subject, None) for subject in list(state.modes)]


def set_config(state: State, subject: str | None, update: dict[str, Any] | None) -> list[Change]:
    _require_writable(state, subject)
    old = state.configs.get(subject)
    return [SetConfig(subject, None if update is None else ((old and old.config) or {}) | update)]


def set_mode(state: State, subject: str | None, mode: str, *, force: bool) -> list[Change]:
    names = list(state.subjects) if subject is None else [subject]
    if mode == "IMPORT" != state.mode(subject) and not force and any(map(state.versions, names)):
        raise RegistryError(Code.NOT_PERMITTED, "Cannot import while schemas exist; add force=true")
    return [SetMode(subject, mode)]
