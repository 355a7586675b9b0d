"""A registry without a broker: the API over a list of records."""

import json

from barnabas.operations.registry import api
from barnabas.operations.registry.changes import Context
from barnabas.operations.registry.errors import InvalidSchemaError, RegistryError
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.model import Bundle, Schema
from barnabas.operations.registry.state import State

PARSER = Parser()


def text(schema):
    return schema if isinstance(schema, str) else json.dumps(schema)


def record(name="R", /, **fields):
    """An Avro record; a field is a type, or a tuple of type and default."""
    described = [
        {
            "name": key,
            **dict(zip(("type", "default"), one if isinstance(one, tuple) else (one,), strict=False)),
        }
        for key, one in fields.items()
    ]
    return {"type": "record", "name": name, "fields": described}


def proto(body, syntax="proto3"):
    return f'syntax = "{syntax}"; message M {{ {body} }}'


def closed(**properties):
    return {"type": "object", "properties": properties, "additionalProperties": False}


def parse(kind, schema, imports=None):
    referenced = {name: Schema(type=kind, text=text(one)) for name, one in (imports or {}).items()}
    return PARSER.parse(Bundle(Schema(type=kind, text=text(schema)), referenced))


def valid(kind, schema, imports=None):
    """Parse a schema that a new subject would accept, or raise InvalidSchemaError."""
    if (parsed := parse(kind, schema, imports)).defects:
        raise InvalidSchemaError(min(parsed.defects).reason)
    return parsed


def replay(log):
    state = State()
    for key, value in log:
        state.read(key, value, 1)
    return state


def compacted(log):
    """Return the records that remain after compaction, once tombstones have expired."""
    last = {key: at for at, (key, _) in enumerate(log)}
    return [(key, value) for at, (key, value) in enumerate(log) if last[key] == at and value is not None]


class Memory:
    def __init__(self, log=()):
        self.log = list(log)
        self.state = replay(self.log)

    def __call__(self, method, url, body=None):
        """Return the response, or the error code with the text in `message`."""
        path, _, query = url.partition("?")
        try:
            call = api.route(
                method, path, query, body if isinstance(body, bytes) else json.dumps(body).encode()
            )
            result, changes = call.run(Context(state=self.state, parser=PARSER))
        except RegistryError as error:
            self.message = str(error)
            return error.code
        for key, value in self.state.batch(changes):
            self.log.append((key, value))
            self.state.read(key, value, 1)
        return json.loads(json.dumps(result))

    def add(self, subject, schema, query="", **fields):
        """Register a schema; return its id or the error code."""
        found = self("POST", f"/subjects/{subject}/versions?{query}", {"schema": text(schema), **fields})
        return found["id"] if isinstance(found, dict) else found

    def purge(self, subject):
        self("DELETE", f"/subjects/{subject}")
        return self("DELETE", f"/subjects/{subject}?permanent=true")


def stored(subject, version, schema_id, schema, key=None, **fields):
    """A record as another registry writes it. `key` adds to its key, or replaces parts of it."""
    place = {"subject": subject, "version": version}
    value = place | {"id": schema_id, "schema": text(schema)} | fields
    return raw({"keytype": "SCHEMA", **place, "magic": 1} | (key or {}), value)


def raw(key, value):
    return tuple(one and json.dumps(one, separators=(",", ":")).encode() for one in (key, value))


def reference(name, subject, version=1):
    return {"name": name, "subject": subject, "version": version}
