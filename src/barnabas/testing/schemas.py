"""The schema registry helpers that tests reach through the `schemas` attribute of a test broker.

They read and write the `_schemas` topic directly instead of calling the registry over HTTP. So they need no
login, and injected faults do not affect them.
"""

from __future__ import annotations

import json
import os
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import date, time
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from barnabas.operations.registry import api, changes, serde
from barnabas.operations.registry.errors import AmbiguousMessageError, DataError
from barnabas.operations.registry.errors import RegistryError as RegistryError  # noqa: PLC0414 - public in this package
from barnabas.operations.registry.formats import Parsed, Parser, Style
from barnabas.operations.registry.model import AVRO, JSON, LATEST, PROTOBUF, Reference, Schema
from barnabas.operations.registry.schema_files import read_schema
from barnabas.operations.registry.state import State
from barnabas.operations.registry.store import Store
from barnabas.testing import arguments

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase


class Schemas:
    """Registers schemas with a test broker, and writes and reads records with them.

    Methods raise RegistryError if the schema registry rejects an operation. They raise ValueError for data
    that does not match its schema.
    """

    def __init__(self, kafka: KafkaBase, replicas: int) -> None:
        self._kafka, self._store, self._parser = kafka, Store(replicas), Parser()

    def _state(self) -> State:
        with self._kafka._internal.connect() as client:
            return self._store.read(client)

    def _clear(self) -> None:
        with self._kafka._internal.connect() as client:
            self._store.write(client, changes.clear)

    def register(
        self,
        subject: str,
        schema: str | Mapping[str, Any] | os.PathLike[str],
        *,
        schema_type: str | None = None,
        references: Mapping[str, str] | None = None,
    ) -> int:
        """Register a schema and return its id.

        Args:
            schema: its text, its JSON as a dict, or the `Path` of an .avsc, .proto or .json file.
            schema_type: AVRO, PROTOBUF or JSON; by default inferred from the suffix or the content.
            references: the schemas that this one refers to, as a dict from reference name to subject. Each
                subject's latest version is used.
        """
        given = _schema(schema)
        pairs = arguments.pairs("references", references)
        given = replace(
            given,
            type=arguments.text("schema_type", schema_type or given.type).upper(),
            references=tuple(
                Reference(name, arguments.text("references", one), LATEST) for name, one in pairs
            ),
        )
        path = f"subjects/{quote(arguments.text('subject', subject), safe='')}/versions"
        call = api.route("POST", path, body=json.dumps(given.to_json()).encode())
        with self._kafka._internal.connect() as client:
            found = self._store.write(
                client, lambda state: call.run(changes.Context(state=state, parser=self._parser))
            )
        return int(found["id"])

    def encode(self, subject: str, value: object, *, message: str | None = None) -> bytes:
        """Encode a Python value as a record key or value, with the subject's latest schema."""
        return self._encode(subject, [value], message)[0]

    def _encode(self, subject: str, values: Iterable[object], message: str | None) -> list[bytes]:
        state = self._state()
        latest = state.version(arguments.text("subject", subject), LATEST)
        parsed = self._parser.parse(state.bundle(latest.schema))
        return [serde.encode(latest.id, parsed, json.dumps(one, default=_as_text), message) for one in values]

    def produce(
        self,
        topic: str,
        *values: object,
        subject: str | None = None,
        message: str | None = None,
        **options: Any,
    ) -> None:
        """Encode values with the latest schema of `subject`, and write them to a topic.

        `subject` defaults to the topic's name plus `-value`. A value of None is written as a tombstone.
        Further keyword arguments are passed to `KafkaBroker.produce`.
        """
        subject = subject or f"{arguments.topic_name('topic', topic)}-value"
        encoded = iter(self._encode(subject, (one for one in values if one is not None), message))
        self._kafka.produce(topic, *(None if one is None else next(encoded) for one in values), **options)

    def decode(self, data: bytes | None) -> Any:
        """Return the Python value of a record's key or value."""
        if not isinstance(data, bytes | None):
            arguments.wrong_type("data", "the key or value of a record", data)
        return self._decode([data])[0]

    def _decode(self, items: list[bytes | None]) -> list[Any]:
        state = self._state()

        def find(number: int) -> Parsed:
            return self._parser.parse(state.bundle(state.schema(number)))

        def decode(data: bytes) -> Any:
            if not serde.schema_id(data):
                raise DataError(f"{data[:40]!r} does not start with a schema id")
            try:
                return json.loads(serde.Decoder(find, Style(is_exact=False)).decode(data))
            except AmbiguousMessageError as error:
                warnings.warn(f"reading a record as Python's serializer writes it: {error}", stacklevel=4)
                return json.loads(
                    serde.Decoder(find, Style(is_exact=False, map_entries="counted")).decode(data)
                )

        return [None if data is None else decode(data) for data in items]

    def values(self, topic: str) -> list[Any]:
        """Return the decoded values of a topic's committed records."""
        return self._decode([one.value for one in self._kafka.records(topic)])


def _schema(given: object) -> Schema:
    if isinstance(given, os.PathLike):
        try:
            return read_schema(Path(given))
        except ValueError as error:
            raise ValueError(f"cannot read {given}: {error}") from None
    if not isinstance(given, str | Mapping):
        arguments.wrong_type("schema", "text, a dict or a Path", given)
    text = given if isinstance(given, str) else json.dumps(dict(given))
    if text.lstrip()[:1] not in ("{", "[", '"'):
        return Schema(type=PROTOBUF, text=text)
    try:
        document = json.loads(text)
    except ValueError as error:
        raise ValueError(f"schema is not valid JSON: {error}") from None
    is_json = isinstance(document, dict) and (
        document.get("type", "object") == "object" or "$schema" in document
    )
    return Schema(type=JSON if is_json else AVRO, text=text)


def _as_text(value: object) -> str:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal):
        return str(value)
    raise TypeError(f"a value must be JSON, a Decimal, a date or a time, not {type(value).__name__}")
