"""The REST API, without HTTP: routes, request validation and responses."""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final
from urllib.parse import parse_qs, unquote

from barnabas.operations.registry import changes, json_text
from barnabas.operations.registry.changes import Candidate, Context, Decision, Effort
from barnabas.operations.registry.errors import Code, InvalidSchemaError, RegistryError
from barnabas.operations.registry.limits import (
    ID_MAX,
    RESPONSE_BYTES_MAX,
    SCHEMA_BYTES_MAX,
    SUBJECT_CHARS_MAX,
)
from barnabas.operations.registry.model import (
    AVRO,
    JSON,
    LATEST,
    LEVELS,
    MODES,
    PROTOBUF,
    Schema,
    Version,
    member,
)
from barnabas.operations.registry.records import SETTINGS, SetMode

_UNSUPPORTED_PARAMETERS: Final = {
    "aliases", "associationType", "cascadeLifecycle", "context", "contextPrefix", "deletedAsNegative",
    "dryRun", "findTags", "includeSchemas", "lifecycle", "recursive", "referenceFormat", "resourceType",
    "ruleType",
}  # fmt: skip
"""Confluent's parameters that are rejected here. Unknown parameters are ignored, as in Confluent."""

_SCHEMA_FIELDS: Final = {"schema", "schemaType", "references", "metadata", "ruleSet", "id", "version"}
_ECHOED_FIELDS: Final = {"subject", "guid", "ts", "deleted"}
"""Ignored in requests, so that one registry's response can be posted to another."""

_CONFIG_FIELDS: Final = {"compatibility": str} | SETTINGS
_RULE_MODES: Final = {
    "migrationRules": ("UPGRADE", "DOWNGRADE", "UPDOWN"),
    "domainRules": ("WRITE", "READ", "WRITEREAD"),
    "encodingRules": ("WRITE", "READ", "WRITEREAD"),
}
_FORMATS: Final = {"resolved": AVRO, "serialized": PROTOBUF}


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    names: Mapping[str, str]
    query: Mapping[str, list[str]]
    body: dict[str, Any] = field(default_factory=dict)
    stored_subjects: Container[str] = ()
    """These are valid even if a new subject could not have their names: another registry has written them."""

    def text(self, name: str) -> str:
        return self.query.get(name, [""])[-1]

    def flag(self, name: str) -> bool:
        if (text := self.text(name).lower()) not in ("", "true", "false"):
            raise RegistryError(Code.BAD_REQUEST, f"The parameter {name} must be true or false")
        return text == "true"

    @property
    def scope(self) -> str | None:
        """The subject of a config or mode; None for the whole registry."""
        return None if self.names.get("subject", ":.:") == ":.:" else self.subject

    @property
    def subject(self) -> str:
        if (name := self.names["subject"].removeprefix(":.:")) in self.stored_subjects:
            return name
        name = _plain_subject(self.names["subject"])
        if not 0 < len(name) <= SUBJECT_CHARS_MAX or not name.isprintable():
            raise RegistryError(
                Code.INVALID_SUBJECT, f"A subject has 1 to {SUBJECT_CHARS_MAX} printable characters"
            )
        return name

    @property
    def version(self) -> int:
        text = self.names["version"]
        if text.lower() in ("latest", "-1"):
            return LATEST
        if number := _natural(text):
            return number
        raise RegistryError(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. Use 1 to {ID_MAX} or \"latest\".",
        )

    @property
    def id(self) -> int:
        _plain_subject(self.text("subject"))  # in a context, the id would mean another schema
        if (number := _natural(self.names["id"])) is None:
            raise RegistryError(Code.SCHEMA_NOT_FOUND, f"Schema {self.names['id']} not found")
        return number

    def page(self, items: Iterable[Any]) -> list[Any]:
        text = self.text("limit")
        offset, limit = _natural(self.text("offset") or "0"), ID_MAX if text in ("", "-1") else _natural(text)
        if offset is None or limit is None:
            raise RegistryError(Code.BAD_REQUEST, "The parameters offset and limit must be whole numbers")
        return list(items)[offset : offset + limit]

    def field(self, name: str, kind: type, default: object = None) -> Any:
        try:
            return member(self.body, name, kind, default)
        except ValueError as error:
            raise RegistryError(Code.UNPROCESSABLE, str(error)) from None

    def schema(self, latest: Schema | None = None) -> Schema:
        """Return the body's schema. A body with only metadata or rules gives `latest` with those."""
        _reject_unknown("field", self.body, _SCHEMA_FIELDS | _ECHOED_FIELDS)
        try:
            extras = {name: self.body[name] for name in ("metadata", "ruleSet") if self.body.get(name)}
            is_partial = extras and not self.body.get("schema")
            base = latest and replace(latest, metadata="", rule_set="")  # registration inherits these
            schema = Schema.from_json(base.to_json() | extras if base and is_partial else self.body)
            text_bytes = len(schema.text.encode())
        except ValueError as error:
            raise InvalidSchemaError(error) from None
        if max(text_bytes, len(json_text.dump({**self.body, "schema": ""}))) > SCHEMA_BYTES_MAX:
            raise InvalidSchemaError(f"it is larger than {SCHEMA_BYTES_MAX >> 20} MiB")
        return schema


def _check_rules(rule_set: Mapping[str, Any]) -> None:
    for kind, modes in _RULE_MODES.items():
        try:
            rules = member(rule_set, kind, list, [])
            if len({member(one, "name", str) for one in rules}) < len(rules):
                raise ValueError("two rules have the same name")
            if any(member(one, "mode", str, modes[0]) not in modes for one in rules):
                raise ValueError(f"the mode must be one of {', '.join(modes)}")
        except ValueError as error:
            raise RegistryError(Code.INVALID_RULE_SET, f"Invalid {kind}: {error}") from None


def _plain_subject(text: str) -> str:
    if (name := text.removeprefix(":.:")).startswith((":.", ":*:")):
        raise RegistryError(Code.INVALID_SUBJECT, f"Schema contexts are not supported: {name}")
    return name


def _natural(text: str) -> int | None:
    return (
        int(text) if text.isascii() and text.isdigit() and len(text) <= 10 and int(text) <= ID_MAX else None
    )


def _reject_unknown(what: str, given: Mapping[str, Any], known: Iterable[str]) -> None:
    """Raise RegistryError for an unknown name, unless its value is empty or false (an unused feature)."""
    for name in sorted(given.keys() - known):
        if given[name] and given[name] != ["false"]:
            raise RegistryError(Code.UNPROCESSABLE, f"The {what} {name} is not supported")


def _schema_document(context: Context, request: Request, schema: Schema) -> dict[str, Any]:
    document, form = schema.to_json() | {"guid": schema.guid}, request.text("format")
    if form == "ignore_extensions" and schema.type == PROTOBUF:
        raise RegistryError(Code.UNPROCESSABLE, f"The format {form} is not supported")
    if _FORMATS.get(form) == schema.type:
        document["schema"] = context.parse(schema).formatted()
    return document


def _version_document(context: Context, request: Request, version: Version) -> dict[str, Any]:
    optional = {"guid": version.guid, "ts": version.timestamp_ms, "deleted": version.deleted}
    document = version.to_json() | _schema_document(context, request, version.schema)
    return document | {name: value for name, value in optional.items() if value}


def _schema_by_id(context: Context, request: Request) -> dict[str, Any]:
    """Return the schema with the requested id, and its version under the `subject` parameter, if any."""
    state, subject = context.state, _plain_subject(request.text("subject"))
    schema = state.schema(request.id)
    uses = [one for one in state.versions(subject, deleted=True) if one.id == request.id]
    document = (
        _version_document(context, request, uses[-1]) if uses else _schema_document(context, request, schema)
    )
    return document | ({"maxId": state.id_max} if request.flag("fetchMaxId") else {})


def _schema_by_guid(context: Context, request: Request) -> dict[str, Any]:
    if (schema_id := context.state.ids.get(request.names["guid"].lower())) is None:
        raise RegistryError(Code.SCHEMA_NOT_FOUND, f"Schema {request.names['guid']} not found")
    return _schema_document(context, request, context.state.schema(schema_id)) | {"id": schema_id}


def _versions_with_id(context: Context, request: Request) -> list[Version]:
    context.state.schema(request.id)
    return context.state.at(context.state.places.get(request.id), deleted=request.flag("deleted"))


def _subjects(context: Context, request: Request) -> list[str]:
    prefix = request.text("subjectPrefix").removeprefix(":*:").removeprefix(":.:")
    wanted = {False} if request.flag("deletedOnly") else {True, not request.flag("deleted")}
    return [
        name
        for name, versions in sorted(context.state.subjects.copy().items())
        if name.startswith(prefix) and any(not one.deleted for one in versions.values()) in wanted
    ]


def _schemas(context: Context, request: Request) -> list[dict[str, Any]]:
    context.require()
    start, deleted = -1 if request.flag("latestOnly") else 0, request.flag("deleted")
    lists = (context.state.versions(name, deleted=deleted) for name in _subjects(context, request))
    versions = request.page(one for versions in lists for one in versions[start:])
    if sum(one.schema.size_bytes for one in versions) > RESPONSE_BYTES_MAX:
        raise RegistryError(Code.UNPROCESSABLE, "The response would be too large; use offset and limit")
    return [_version_document(context, request, one) for one in versions]


def _versions(context: Context, request: Request) -> list[int]:
    only = request.flag("deletedOnly")
    versions = context.state.require(request.subject, deleted=only or request.flag("deleted"))
    return request.page(one.version for one in versions if one.deleted or not only)


def _version(context: Context, request: Request) -> dict[str, Any]:
    found = context.state.version(request.subject, request.version, deleted=request.flag("deleted"))
    return _version_document(context, request, found)


def _referenced_by(context: Context, request: Request) -> list[int]:
    state = context.state
    found = state.version(request.subject, request.version, deleted=True)
    users = state.at(state.referrers.get((found.subject, found.version)), deleted=request.flag("deleted"))
    return request.page(sorted({one.id for one in users}))


def _by_metadata(context: Context, request: Request) -> dict[str, Any]:
    wanted = list(zip(request.query.get("key", []), request.query.get("value", []), strict=False))
    for one in reversed(context.state.require(request.subject, deleted=request.flag("deleted"))):
        context.check_time()
        properties = one.schema.properties()
        if all(properties.get(key) == value for key, value in wanted):
            return _version_document(context, request, one)
    raise RegistryError(Code.SCHEMA_NOT_FOUND, "Schema not found")


def _candidate(context: Context, request: Request) -> Candidate:
    return Candidate(context, request.subject, request.schema(), normalize=request.flag("normalize"))


def _lookup(context: Context, request: Request) -> dict[str, Any]:
    versions = context.state.require(request.subject, deleted=request.flag("deleted"))
    if (found := _candidate(context, request).find(versions)) is None:
        raise RegistryError(Code.SCHEMA_NOT_FOUND, "Schema not found")
    return _version_document(context, request, found)


def _compatibility(context: Context, request: Request) -> dict[str, Any]:
    versions = context.state.versions(request.subject)
    if "version" in request.names and request.version == LATEST:
        versions = versions[-1:]
    elif "version" in request.names:
        versions = [context.state.version(request.subject, request.version)]
    candidate = _candidate(context, request)
    candidate.check(versions)
    problems = candidate.problems(versions)
    return {"is_compatible": not problems} | ({"messages": problems} if request.flag("verbose") else {})


def _register(context: Context, request: Request) -> Decision:
    schema_id, number = (max(request.field(name, int, 0), 0) for name in ("id", "version"))
    if max(schema_id, number) > ID_MAX:
        raise InvalidSchemaError(f"its id and version must not exceed {ID_MAX}")
    live = context.state.versions(request.subject)
    schema, normalize = request.schema(live[-1].schema if live else None), request.flag("normalize")
    if not schema_id:  # an import keeps what was stored
        _check_rules(request.body.get("ruleSet") or {})
    return changes.register(
        context, request.subject, schema, normalize=normalize, schema_id=schema_id, number=number
    )


def _delete(context: Context, request: Request) -> Decision:
    permanent = request.flag("permanent")
    if "version" in request.names:
        return changes.delete_version(context.state, request.subject, request.version, permanent=permanent)
    return changes.delete_subject(context.state, request.subject, permanent=permanent)


def _config(context: Context, request: Request) -> dict[str, Any]:
    scope = request.scope
    if scope is not None and scope not in context.state.configs and not request.flag("defaultToGlobal"):
        raise RegistryError(Code.CONFIG_NOT_FOUND, f"Subject '{scope}' has no config of its own")
    return context.state.config(scope)


def _put_config(context: Context, request: Request) -> Decision:
    body = request.body
    level = body.get("compatibility") or body.get("compatibilityLevel")
    _reject_unknown("setting", body, [*_CONFIG_FIELDS, "compatibilityLevel"])
    given = {
        name: request.field(name, kind) for name, kind in _CONFIG_FIELDS.items() if body.get(name) is not None
    }
    if len(given.get("compatibilityGroup", "")) > SUBJECT_CHARS_MAX:
        raise RegistryError(Code.UNPROCESSABLE, f"compatibilityGroup is longer than {SUBJECT_CHARS_MAX}")
    declined = {name: False for name, value in body.items() if value is False}
    if level is not None or "compatibility" in given or not (given or declined):
        if str(level).upper() not in LEVELS or not isinstance(level, str):
            raise RegistryError(
                Code.INVALID_COMPATIBILITY, f"Invalid compatibility level. Use {', '.join(LEVELS)}"
            )
        given["compatibility"] = level.upper()
    update = {"compatibilityLevel" if name == "compatibility" else name: one for name, one in given.items()}
    return declined | given, changes.set_config(context.state, request.scope, update)


def _delete_config(context: Context, request: Request) -> Decision:
    scope = request.scope
    if scope is not None and scope not in context.state.configs:
        raise RegistryError(Code.SUBJECT_NOT_FOUND, f"Subject '{scope}' has no config of its own")
    return context.state.config(scope), changes.set_config(context.state, scope, None)


def _mode(context: Context, request: Request) -> dict[str, str]:
    scope = request.scope
    if scope is not None and scope not in context.state.modes and not request.flag("defaultToGlobal"):
        raise RegistryError(Code.MODE_NOT_FOUND, f"Subject '{scope}' has no mode of its own")
    return {"mode": context.state.mode(scope)}


def _put_mode(context: Context, request: Request) -> Decision:
    _reject_unknown("field", request.body, ["mode"])
    if request.body == {"mode": None}:
        return {}, [SetMode(request.scope, None)]
    if (mode := request.field("mode", str, "").upper()) not in MODES:
        raise RegistryError(Code.INVALID_MODE, f"Invalid mode. Use {', '.join(MODES)}")
    return {"mode": mode}, changes.set_mode(context.state, request.scope, mode, force=request.flag("force"))


def _delete_mode(context: Context, request: Request) -> Decision:
    scope = request.scope
    if scope is not None and scope not in context.state.modes:
        raise RegistryError(Code.SUBJECT_NOT_FOUND, f"Subject '{scope}' has no mode of its own")
    return {"mode": context.state.mode(scope)}, [SetMode(scope, None)]


Handler = Callable[[Context, Request], Any]

_READS: Final[dict[str, Handler]] = {
    "GET ": lambda _context, _request: {},
    "GET contexts": lambda _, request: request.page(["."]),
    "GET schemas": _schemas,
    "GET schemas/types": lambda _context, _request: [JSON, PROTOBUF, AVRO],  # in other registries' order
    "GET schemas/guids/{guid}": _schema_by_guid,
    "GET schemas/ids/{id}": _schema_by_id,
    "GET schemas/ids/{id}/schema": lambda context, request: _schema_by_id(context, request)["schema"],
    "GET schemas/ids/{id}/subjects": lambda context, request: request.page(
        dict.fromkeys(one.subject for one in _versions_with_id(context, request))
    ),
    "GET schemas/ids/{id}/versions": lambda context, request: request.page(
        {"subject": one.subject, "version": one.version} for one in _versions_with_id(context, request)
    ),
    "GET subjects": lambda context, request: request.page(_subjects(context, request)),
    "POST subjects/{subject}": _lookup,
    "GET subjects/{subject}/metadata": _by_metadata,
    "GET subjects/{subject}/versions": _versions,
    "GET subjects/{subject}/versions/{version}": _version,
    "GET subjects/{subject}/versions/{version}/schema": lambda context, request: _version(context, request)[
        "schema"
    ],
    "GET subjects/{subject}/versions/{version}/referencedby": _referenced_by,
    "POST compatibility/subjects/{subject}/versions": _compatibility,
    "POST compatibility/subjects/{subject}/versions/{version}": _compatibility,
    "GET config": _config,
    "GET config/{subject}": _config,
    "GET mode": _mode,
    "GET mode/{subject}": _mode,
}
_WRITES: Final[dict[str, Callable[[Context, Request], Decision]]] = {
    "POST subjects/{subject}/versions": _register,
    "DELETE subjects/{subject}": _delete,
    "DELETE subjects/{subject}/versions/{version}": _delete,
    "PUT config": _put_config,
    "PUT config/{subject}": _put_config,
    "DELETE config": _delete_config,
    "DELETE config/{subject}": _delete_config,
    "PUT mode": _put_mode,
    "PUT mode/{subject}": _put_mode,
    "DELETE mode": _delete_mode,
    "DELETE mode/{subject}": _delete_mode,
}


@dataclass(frozen=True, slots=True)
class Call:
    handler: Handler
    request: Request
    is_write: bool

    def run(self, context: Context) -> Decision:
        """Run the handler; return its response (sent as JSON unless a string) and the changes to store."""
        result = self.handler(context, replace(self.request, stored_subjects=context.state.subjects))
        decision: Decision = result if self.is_write else (result, [])
        if decision[1]:
            context.require(Effort.CHANGE)
        return decision


def route(method: str, path: str, query: str = "", body: bytes = b"") -> Call:
    """Find the handler for a percent-encoded path, or raise RegistryError."""
    try:
        parts = [unquote(part, errors="strict") for part in path.strip("/").split("/")]
        parameters = parse_qs(query, max_num_fields=100, errors="strict")
    except ValueError as error:
        raise RegistryError(Code.BAD_REQUEST, f"The URL is malformed: {error}") from None
    code = Code.NO_ROUTE
    for key, handler in (*_READS.items(), *_WRITES.items()):
        allowed, _, pattern = key.partition(" ")
        if (names := _match(pattern.split("/"), parts)) is None:
            continue
        if allowed == method:
            _reject_unknown("parameter", parameters, parameters.keys() - _UNSUPPORTED_PARAMETERS)
            document = _object(body) if method in ("POST", "PUT") else {}
            return Call(handler, Request(names=names, query=parameters, body=document), key in _WRITES)
        code = Code.METHOD_NOT_ALLOWED
    raise RegistryError(code, f"{method} {path} is not supported")


def _match(pattern: Sequence[str], parts: Sequence[str]) -> dict[str, str] | None:
    pairs = list(zip(pattern, parts, strict=False))
    if len(pattern) != len(parts) or any(name != part and name[:1] != "{" for name, part in pairs):
        return None
    return {name[1:-1]: part for name, part in pairs if name[:1] == "{"}


def _object(body: bytes) -> dict[str, Any]:
    try:
        document = json_text.load(body)
    except ValueError as error:
        raise RegistryError(Code.BAD_REQUEST, f"The body is not valid JSON: {error}") from None
    if not isinstance(document, dict):
        raise RegistryError(Code.BAD_REQUEST, "The body must be a JSON object")
    return document
