"""Decodes keys and values for `consume` and `explain`, by a registry, a .proto file or a number format."""

import copy
import functools
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from barnabas.cli.output import print_warning, warn_once
from barnabas.cli.record_origin import stored_note
from barnabas.cli.schema_options import (
    MapEntries,
    local_messages,
    number_formats,
    optional_registry,
    registry_client,
)
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import KEY_FORMATS, Decodes, KeyFormat, WindowFormat, inner_keys
from barnabas.client.number_formats import NumberFormat, as_json
from barnabas.client.record_json import record_document
from barnabas.protocol.record_walk import may_start_with_zero

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage

_WARNINGS_MAX = 10
_LIKELY_ID_MAX = 1 << 24
"""Binary data that only happens to start with a zero byte nearly always reads as a larger id."""


class PartDecoder:
    """Decodes keys and values to JSON, and warns of the first few that do not fit their schemas.

    `messages` decode the "key" and "value", unless there is a schema id and a registry at `url`.
    `formats` come before both. With a `key_window`, they all apply to the inner key.

    Attributes:
        parts: those of "key" and "value" that it may decode.
        failures: how many keys and values a schema should have decoded, and has not.
    """

    def __init__(
        self,
        url: str | None,
        timeout_s: float,
        map_entries: MapEntries,
        messages: Mapping[str, LocalMessage] | None,
        formats: Mapping[str, NumberFormat] | None,
        *,
        key_window: WindowFormat | None,
    ) -> None:
        from barnabas.operations.registry import errors, serde
        from barnabas.operations.registry.formats import Style

        self._schema_id, self._errors = serde.schema_id, errors
        self._decoder, self._messages, self._warnings = None, messages or {}, 0
        if url is not None:
            self._client = registry_client(url, timeout_s)
            self._decoder = serde.Decoder(self._client.by_id, Style(map_entries=map_entries))
        self._identifier, self._warn, self.failures = self._decoder, warn_once(), 0
        self.formats, self.key_window = formats or {}, key_window
        self.parts = ("key", "value") if url is not None else tuple({**self._messages, **self.formats})

    def without_schemas(self) -> PartDecoder:
        """Return a decoder that uses the registry only to add the schemas' fingerprints to JSON lines."""
        other = copy.copy(self)
        other._decoder, other.parts = None, tuple({**self._messages, **self.formats})
        return other

    def decode(self, record: ConsumedRecord, name: str, notes: dict[str, Any] | None = None) -> bytes | None:
        """Return the "key" or "value" decoded, or None. `notes` gets the JSON fields that say how."""
        data = getattr(record, name)
        if data is None:
            return None
        if name in self.formats:
            try:
                text = self.formats[name].decode(data)
            except ValueError as error:
                self._report(record, name, error, notes)
                return None
            if notes is None:
                return text.encode()
            notes[f"{name}_format"] = self.formats[name].name
            return as_json(text).encode()
        try:
            if self._decoder is not None and (schema_id := self._schema_id(data)):
                decoded = self._decoder.decode(data).encode(errors="backslashreplace")
                if notes is not None:
                    notes[f"{name}_schema_id"] = schema_id
                    if decoded == b"null":
                        notes[f"{name}_encoded_null"] = True
                    if message := self._decoder.message_name(data):
                        notes[f"{name}_message"] = message
                    notes[f"{name}_stored"] = stored_note(name, data, decoded, notes)
                return decoded
            if name in self._messages:
                decoded = self._messages[name].decode(data).encode(errors="backslashreplace")
                if notes is not None:
                    notes[f"{name}_message"] = self._messages[name].name
                    notes[f"{name}_stored"] = stored_note(name, data, decoded, notes)
                return decoded
        except self._errors.DataError as error:
            is_unanswered = isinstance(error, self._errors.LookupFailedError)
            if is_unanswered or name in self._messages or self._schema_id(data) < _LIKELY_ID_MAX:
                self.failures += 1
            self._report(record, name, error, notes)
        return None

    def may_decode_in(self, name: str, records: bytes | bytearray) -> bool:
        """Return False only if no "key" or "value" of a batch's uncompressed records is decoded."""
        is_chosen = name in self.formats or name in self._messages
        return is_chosen or may_start_with_zero(records, name == "value")

    @property
    def probes(self) -> dict[str, Decodes]:
        """For each of `parts`, a test of whether a schema or message decodes some bytes. It never warns."""
        return {name: functools.partial(self._decodes, name) for name in self.parts}

    def _decodes(self, name: str, data: bytes) -> bool:
        has_id = self._decoder is not None and self._schema_id(data)
        decoder = self._decoder if has_id else self._messages.get(name)
        if decoder is None or name in self.formats:
            return False
        try:
            decoder.decode(data)
        except self._errors.DataError:
            return False
        return True

    def _report(
        self, record: ConsumedRecord, name: str, error: Exception, notes: dict[str, Any] | None
    ) -> None:
        if notes is not None:
            notes[f"{name}_error"] = str(error)
        self._warnings += 1
        if self._warnings <= _WARNINGS_MAX:
            more = "; further warnings are left out" if self._warnings == _WARNINGS_MAX else ""
            where = f"{record.topic}-{record.partition} offset {record.offset}"
            print_warning(f"{where}: the {name} is shown raw: {ascii(str(error))[1:-1]}{more}")

    def renderer(
        self, template: Callable[[ConsumedRecord], bytes] | None
    ) -> Callable[[ConsumedRecord], bytes]:
        """Return a function that decodes a record and formats it, by default as a JSON line."""
        return functools.partial(self._render, template)

    def as_text(self, record: ConsumedRecord) -> tuple[bytes | None, bytes | None]:
        """Return the key and the value as a template would show them."""
        record, decoded, _ = self._decoded(record, is_json=False)
        return decoded.get("key", record.key), decoded.get("value", record.value)

    def _decoded(
        self, record: ConsumedRecord, *, is_json: bool
    ) -> tuple[ConsumedRecord, dict[str, Any], dict[str, Any]]:
        """Return the record without its key's window, its decoded parts, and the JSON fields that say how."""
        decoded: dict[str, Any] = {}
        notes: dict[str, Any] = {}
        parts, window = self.parts, b""
        if self.key_window is not None and record.key is not None:
            try:
                inner, window = self.key_window.split(record.key)
                record = record._replace(key=inner)
            except ValueError as error:
                self._report(record, "key", error, notes)
                parts = tuple(name for name in parts if name != "key")
        for name in parts:
            if (text := self.decode(record, name, notes if is_json else None)) is not None:
                decoded[name] = text
        if is_json and self._identifier is not None:
            self._add_fingerprints(record, notes)
        if self.key_window is not None and window:
            if not is_json:
                decoded["key"] = decoded.get("key", inner) + self.key_window.to_text(window)
            number = self.formats.get("key") if "key_format" in notes else None
            notes["key_format"] = KeyFormat(self.key_window, number).name
            notes["key_window"] = self.key_window.times(window)
        return record, decoded, notes

    def _add_fingerprints(self, record: ConsumedRecord, notes: dict[str, Any]) -> None:
        for name, data in (("key", record.key), ("value", record.value)):
            if not data or name in self.formats or not (schema_id := self._schema_id(data)):
                continue
            try:
                if f"{name}_schema_id" in notes or self._fits_its_schema(name, data, notes):
                    notes[f"{name}_schema_fingerprint"] = self._client.fingerprint(schema_id)
            except (self._errors.LookupFailedError, self._errors.RegistryError) as error:
                self._warn(f"some lines lack a schema fingerprint, and fit only this registry: {error}")

    def _fits_its_schema(self, name: str, data: bytes, notes: Mapping[str, Any]) -> bool:
        """A number can start like a schema id, and a key can have a window that no option has named."""
        assert self._identifier is not None
        forms = [] if f"{name}_error" in notes else [data]
        if name == "key":
            forms += filter(self._schema_id, inner_keys(data))
        for form in forms:
            try:
                self._identifier.decode(form)
            except self._errors.LookupFailedError:
                raise
            except self._errors.DataError:
                continue
            return True
        return False

    def _render(self, template: Callable[[ConsumedRecord], bytes] | None, record: ConsumedRecord) -> bytes:
        record, decoded, notes = self._decoded(record, is_json=template is None)
        if template is not None:
            return template(record._replace(**decoded))
        fields = (
            b'"%s": %s'
            % (
                name.encode(),
                decoded.get(name) or json.dumps(value, ensure_ascii=False).encode(errors="replace"),
            )
            for name, value in (record_document(record) | notes).items()
        )
        return b"{%s}\n" % b", ".join(fields)


def chosen_decoder(
    timeout_s: float,
    *,
    is_searching: bool = False,
    schema_registry: str | None = None,
    map_entries: MapEntries = None,
    protos: tuple[Path, ...] = (),
    key_message: str | None = None,
    value_message: str | None = None,
    key_format: str | None = None,
    value_format: str | None = None,
) -> PartDecoder | None:
    """Return the decoder that `decoding_options` choose, or None if they choose nothing.

    Args:
        is_searching: keys or values are searched, so a registry must not be left out.
    """
    if map_entries is not None and schema_registry is None:
        raise click.UsageError("--map-entries needs --schema-registry")
    if not is_searching:
        schema_registry = optional_registry(schema_registry)
    messages = local_messages(protos, key_message, value_message)
    formats = number_formats(key_format, value_format)
    if both := sorted(messages.keys() & formats.keys()):
        raise click.UsageError(f"--{both[0]}-format excludes a Protobuf message for the {both[0]}")
    window = KEY_FORMATS[key_format or "text"].window
    if schema_registry is None and not messages and not formats and window is None:
        return None
    return PartDecoder(schema_registry, timeout_s, map_entries, messages, formats, key_window=window)
