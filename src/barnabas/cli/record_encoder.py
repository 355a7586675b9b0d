"""Encodes the keys and values of `produce`, and keeps the bytes of those that are only copied."""

import functools
import json
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Protocol

import click

from barnabas.base.text import NotTextError, decode_text
from barnabas.cli.output import warn_once
from barnabas.cli.record_origin import Origin
from barnabas.cli.record_text import InputError, InputRecord, bytes_from_json
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import (
    is_registry_implied,
    local_messages,
    number_formats,
    read_schema_file,
    registry_client,
)
from barnabas.client.key_formats import KEY_FORMATS

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage

_SPELLED_BYTES = re.compile(rb'"\\u0000|\{\s*"base64"')
"""How `consume` starts an undecoded key or value that may have a schema id."""


class _Encode(Protocol):
    def __call__(self, data: bytes, message: str | None, origin: Origin | None) -> bytes:
        """Return the bytes to store for a key or value of the input. Raises ValueError."""


class Encoder:
    """Turns the keys and values of the input into the bytes to store.

    Attributes:
        parts: those of "key" and "value" that the input gives as JSON or as a number.
    """

    def __init__(self, topic: str, timeout_s: float, options: dict[str, Any]) -> None:
        self._encoders: dict[str, _Encode] = {}
        self._registry: _Registry | None = None
        self._formats = number_formats(options.get("key_format"), options.get("value_format"))
        self._key_window = KEY_FORMATS[options.get("key_format") or "text"].window
        given = [name for name, value in options.items() if value not in (None, ()) and "format" not in name]
        if "protos" in given and "schema_registry" in given and is_registry_implied():
            given.remove("schema_registry")
        for part in self._formats:
            if others := [name for name in given if name.startswith(part)]:
                raise click.UsageError(f"--{part}-format excludes --{others[0].replace('_', '-')}")
        self._add_schemas(topic, timeout_s, options, given)
        self.parts = sorted({*self._encoders, *self._formats})

    def _add_schemas(self, topic: str, timeout_s: float, options: dict[str, Any], given: list[str]) -> None:
        if "protos" in given:
            if others := [name for name in given if name not in ("protos", "key_message", "value_message")]:
                raise click.UsageError(f"--proto excludes --{others[0].replace('_', '-')}")
            found = local_messages(options["protos"], options["key_message"], options["value_message"])
            for part in found.keys() - self._formats:
                self._encoders[part] = functools.partial(_encode_local, found[part])
            return
        if given and "schema_registry" not in given:
            other = " or --proto" * given[0].endswith("message")
            raise click.UsageError(f"--{given[0].replace('_', '-')} needs --schema-registry{other}")
        if not given:
            return
        self._registry = _Registry(topic, timeout_s, options)
        has_key = any(name.startswith("key") for name in given)
        for part in ("key", "value") if has_key else ("value",):
            if part not in self._formats and (encode := self._registry.encoder(part)):
                self._encoders[part] = encode

    def encode(self, record: InputRecord) -> InputRecord:
        """Return the record with the bytes to store, or raise InputError."""
        record = self._with_window_apart(record)
        for part in ("key", "value") if record.origins else self.parts:
            if (data := getattr(record, part)) is not None:
                encoded: dict[str, Any] = {part: self._encoded(record, part, data)}
                record = replace(record, **encoded)
        if record.key is not None and record.key_window:
            record = replace(record, key=record.key + record.key_window, key_window=b"")
        return record

    def _encoded(self, record: InputRecord, part: str, data: bytes) -> bytes:
        if (number := self._formats.get(part)) is not None:
            try:
                return number.encode(data.decode(errors="replace"))
            except ValueError as error:
                raise InputError(f"the {part} does not fit --{part}-format: {error}") from None
        origin, message = record.origins.get(part), getattr(record, f"{part}_message")
        try:
            if self._registry is not None and origin is not None and self._registry.copies(part, origin):
                return self._registry.copy(part, data, message, origin)
            if (encode := self._encoders.get(part)) is not None:
                if origin is not None and origin.has_error:
                    raise InputError(f"its {part} was not decoded, so it cannot be encoded")
                return encode(data, message, origin)
        except InputError:
            raise
        except NotTextError as error:
            raise InputError(f"cannot read the {part}: its {error}") from None
        except ValueError as error:
            raise InputError(f"the {part} does not fit its schema: {error}") from None
        return data if origin is None else _unedited(part, origin)

    def _with_window_apart(self, record: InputRecord) -> InputRecord:
        """Return the record with the window of a key such as ann@START moved to `key_window`."""
        if self._key_window is None or record.key is None or record.key_window:
            return record
        text = record.key
        try:
            if "key" in self.parts and text.startswith(b'"') and text.endswith(b'"'):  # from a JSON line
                text = json.loads(text).encode()
            inner, window = self._key_window.split_text(text)
        except ValueError as error:
            raise InputError(f"the key does not fit --key-format: {error}") from None
        others = {part: origin for part, origin in record.origins.items() if part != "key"}
        return replace(record, key=inner, key_window=window, origins=others)


def _unedited(part: str, origin: Origin) -> bytes:
    if origin.stored is not None and not origin.is_edited:
        return origin.stored
    option = "--proto" if origin.schema_id is None else "--schema-registry URL"
    raise InputError(
        f"its {part} was decoded, and needs {option} to be encoded again; to store it as JSON, remove the "
        f'fields that start with "{part}_"'
    )


def _encode_local(chosen: LocalMessage, data: bytes, message: str | None, origin: Origin | None) -> bytes:
    from barnabas.operations.registry.errors import DataError

    if message is not None and not f".{chosen.name}".endswith(f".{message}"):
        raise ValueError(f"it is a {message}, not a {chosen.name}")
    if origin is None or origin.stored is None or not origin.is_decoded:
        return chosen.encode(decode_text(data), b"")
    encoded = chosen.encode(decode_text(data), origin.stored)
    try:
        is_same = not origin.is_edited and chosen.decode(encoded) == chosen.decode(origin.stored)
    except DataError:  # the message has other fields than the one that decoded it
        is_same = False
    return origin.stored if is_same else encoded


class _Registry:
    """Encodes with the schema that the options choose, or else with the one that a record came with."""

    def __init__(self, topic: str, timeout_s: float, options: dict[str, Any]) -> None:
        from barnabas.operations.registry import errors, serde
        from barnabas.operations.registry.formats import Style
        from barnabas.operations.registry.own_schemas import OwnSchemas

        self._serde, self._errors = serde, errors
        self._topic, self._options, self._warn = topic, options, warn_once()
        self._is_implied = is_registry_implied()
        self._client = registry_client(options["schema_registry"], timeout_s)
        self._style = Style(map_entries=options.get("map_entries"), warn=self._warn)
        self._own = OwnSchemas(self._client)
        self._decoder = serde.Decoder(self._client.by_id, self._style)
        self._converted = {
            part
            for part in ("key", "value")
            if any(options[f"{part}_{name}"] for name in ("subject", "schema", "message"))
        }

    def encoder(self, part: str) -> _Encode | None:
        """Return what encodes a part with its subject's latest schema, or None to store it as it is."""
        options = self._options
        subject, path = options[f"{part}_subject"] or f"{self._topic}-{part}", options[f"{part}_schema"]
        try:
            schema = None if path is None else read_schema_file(path)
            encode = self._client.encoder(subject, schema, options[f"{part}_message"], self._style)
        except self._errors.RegistryError as error:
            if error.code != self._errors.Code.SUBJECT_NOT_FOUND:
                raise CommandFailed(str(error)) from None
            problem = f"{error} Register a schema with --{part}-schema FILE."
            if part in self._converted:
                raise CommandFailed(problem) from None
            # A variable does not say that every topic has a schema, and a copy needs no subject.
            return None if self._is_implied else functools.partial(_refuse, problem)
        return functools.partial(self._encode, part, encode)

    def _encode(
        self, part: str, encode: Callable[..., bytes], data: bytes, message: str | None, origin: Origin | None
    ) -> bytes:
        if part not in self._converted and self._serde.schema_id(data):  # no JSON starts with a zero byte
            return self._whole(part, data)
        if (origin is None or not origin.is_decoded) and (stored := self._undecoded(data, origin)):
            if part not in self._converted:
                return stored
            raise InputError(
                f"its {part} is not decoded, so it cannot be converted; give `consume` the option "
                "--schema-registry URL"
            )
        encoded = encode(decode_text(data), **({"message": message} if message else {}))
        if origin is None or origin.stored is None or origin.is_edited or not origin.is_decoded:
            return encoded
        schema_id = self._serde.schema_id(encoded)
        is_own = self._client.fingerprint(schema_id) == origin.fingerprint
        if is_own and self._decoder.message_name(encoded) == message:
            return self._with_id(part, origin.stored, schema_id)
        return encoded

    def _undecoded(self, data: bytes, origin: Origin | None) -> bytes | None:
        """Return the bytes that some JSON spells, if they are encoded already, with a schema id."""
        if _SPELLED_BYTES.match(data):
            with suppress(ValueError, RecursionError):
                if self._serde.schema_id(stored := bytes_from_json(json.loads(data)) or b""):
                    if origin is None:  # only its schema can show that it comes from `consume`
                        self._decoder.decode(stored)
                    return stored
        return None

    def _whole(self, part: str, data: bytes) -> bytes:
        """Return a line that is encoded already, unless it is only a piece of a record."""
        try:
            self._decoder.decode(data)
        except self._errors.DataError as error:
            raise InputError(
                f"the {part} starts with a schema id, but {error}. A line break may have cut it; to copy a "
                "topic, use `consume --output json` and `produce --input json`"
            ) from None
        return data

    def copies(self, part: str, origin: Origin) -> bool:
        """Whether a part is only copied, because no option asks to convert it."""
        if part in self._converted:
            return False
        is_encoded = origin.is_decoded or origin.has_error or self._serde.schema_id(origin.stored) > 0
        return is_encoded or self._is_implied

    def copy(self, part: str, data: bytes, message: str | None, origin: Origin) -> bytes:
        """Return the stored bytes, or the edited JSON encoded, with the id that their own schema has here."""
        old_id = self._serde.schema_id(origin.stored) or origin.schema_id
        if not old_id or (origin.fingerprint is None and origin.schema_id is None):
            return _unedited(part, origin)
        subjects = tuple(dict.fromkeys(f"{topic}-{part}" for topic in (self._topic, origin.topic) if topic))
        try:
            is_trusted = origin.fingerprint is None and self._options["trust_schema_ids"]
            schema_id = old_id if is_trusted else self._own.find(old_id, origin.fingerprint, subjects)
            if schema_id is None:
                raise InputError(_not_found(part, origin, old_id, subjects))
            if origin.stored is not None and not origin.is_edited:
                return self._with_id(part, origin.stored, schema_id)
            return self._client.id_encoder(schema_id, self._style)(decode_text(data), message=message)
        except self._errors.RegistryError as error:
            raise InputError(f"cannot encode the {part} with its own schema: {error}") from None

    def _with_id(self, part: str, stored: bytes, schema_id: int) -> bytes:
        if part == "key" and schema_id != self._serde.schema_id(stored):
            self._warn(
                "the keys' schema has another id in this registry, so their bytes change; only with "
                "--repartition do they go to the partitions that its applications choose"
            )
        return self._serde.with_schema_id(stored, schema_id)


def _refuse(problem: str, *_: object) -> bytes:
    raise InputError(problem)


def _not_found(part: str, origin: Origin, schema_id: int, subjects: tuple[str, ...]) -> str:
    names = " or ".join(subjects)
    if origin.fingerprint is None:
        return (
            f"cannot encode the {part}: schema {schema_id} is no version of {names}, so the line may be from "
            f"another registry; if it is not, add --trust-schema-ids, or else name its --{part}-subject"
        )
    return (
        f"cannot store the {part}: in this registry, its schema is neither schema {schema_id} nor a version "
        f"of {names}; register it under {subjects[0]} first"
    )
