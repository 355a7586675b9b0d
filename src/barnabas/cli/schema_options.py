"""`--schema-registry`, `--proto` and the formats of numbers: decoding output and encoding input."""

import functools
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import click

from barnabas.base.text import NotTextError, decode_text
from barnabas.cli.output import print_warning
from barnabas.cli.record_text import InputError, InputRecord
from barnabas.cli.root import CommandFailed
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import KEY_FORMATS, Decodes, KeyFormat, WindowFormat
from barnabas.client.number_formats import NUMBER_FORMATS, NumberFormat, as_json
from barnabas.client.record_json import record_document
from barnabas.protocol.record_walk import may_start_with_zero

if TYPE_CHECKING:
    from barnabas.operations.registry.client import RegistryClient
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage
    from barnabas.operations.registry.model import Schema

REGISTRY_VARIABLE = "BARNABAS_SCHEMA_REGISTRY"
_WARNINGS_MAX = 10

MapEntries = Literal["counted", "skipped"] | None


registry_option = click.option(
    "--schema-registry",
    metavar="URL",
    envvar=REGISTRY_VARIABLE,
    callback=lambda _context, _parameter, url: url or None,
    help="Convert between JSON and Avro, Protobuf or JSON Schema records with this registry, or else with "
    f"{REGISTRY_VARIABLE}, or else with schema.registry.url of --command-config, which also has its login.",
)


def is_registry_implied() -> bool:
    """Whether the registry comes from the environment or from --command-config.

    Such a registry gives way to options that exclude it.
    """
    source = click.get_current_context().get_parameter_source("schema_registry")
    return source in (click.core.ParameterSource.ENVIRONMENT, click.core.ParameterSource.DEFAULT_MAP)


_proto_option = click.option(
    "--proto",
    "protos",
    type=click.Path(exists=True, path_type=Path),
    multiple=True,
    help="Use Protobuf without a registry, by a .proto file, a folder of them or a descriptor set.",
)


def registry_options(command: Callable[..., None]) -> Callable[..., None]:
    map_entries_option = click.option(
        "--map-entries",
        type=click.Choice(["counted", "skipped"]),
        help="Whether Protobuf map fields count in the index of a nested message. Python and Go count them, "
        "JavaScript skips them, and Java does either.",
    )
    return registry_option(map_entries_option(command))


def proto_options(command: Callable[..., None]) -> Callable[..., None]:
    for part, default in (("value", "the only one"), ("key", "keys are not decoded")):
        command = click.option(
            f"--{part}-message",
            metavar="NAME",
            help=f"With --proto: the {part}'s message.  [default: {default}]",
        )(command)
    return _proto_option(command)


def format_options(command: Callable[..., None]) -> Callable[..., None]:
    command = click.option(
        "--value-format",
        type=click.Choice(["text", *NUMBER_FORMATS], case_sensitive=False),
        metavar="FORMAT",
        help=f"The values' type, as Java's serializers write it: {', '.join(NUMBER_FORMATS)}.  "
        "[default: text]",
    )(command)
    return click.option(
        "--key-format",
        type=click.Choice(list(KEY_FORMATS), case_sensitive=False),
        metavar="FORMAT",
        help="The keys' type, as for --value-format. For the windowed keys of Kafka Streams, time-window or "
        "session-window, or with an inner type such as time-window:long.  [default: text]",
    )(command)


def number_formats(key: str | None, value: str | None) -> dict[str, NumberFormat]:
    """Return the formats that `format_options` choose for "key" and "value"."""
    chosen = {"key": KEY_FORMATS[key or "text"].number, "value": NUMBER_FORMATS.get(value or "text")}
    return {part: number for part, number in chosen.items() if number is not None}


def local_messages(paths: Sequence[Path], key: str | None, value: str | None) -> dict[str, LocalMessage]:
    """Return the messages that `proto_options` choose for "key" and "value"."""
    if not paths:
        if key or value:
            raise click.UsageError(f"--{'key' if key else 'value'}-message needs --proto")
        return {}
    _require_packages("--proto")
    from barnabas.operations.registry.formats.protobuf_files import LocalMessages

    try:
        messages = LocalMessages(paths)
    except ValueError as error:
        raise CommandFailed(f"--proto: {error}") from None
    for problem in messages.problems:
        _warn(f"--proto: a file is skipped: {problem}")
    found = {}
    for part, name in (("key", key), ("value", value)):
        try:
            if name or (part == "value" and not key):
                found[part] = messages.find(name or None)
        except ValueError as error:
            raise click.UsageError(f"--{part}-message: {error}") from None
    return found


def _require_packages(option: str) -> None:
    from barnabas.operations.registry.formats import missing_packages

    if missing := missing_packages():
        raise CommandFailed(f"{option} needs {missing}")


def registry_client(url: str, timeout_s: float) -> RegistryClient:
    """Return a client that can parse schemas, which needs the `registry` extra."""
    from barnabas.cli.registry_connection import connect_registry

    _require_packages("--schema-registry")
    return connect_registry(url, timeout_s)


class PartDecoder:
    """Decodes keys and values to JSON, and warns of the first few that do not fit their schemas.

    `messages` decode the "key" and "value", unless there is a schema id and a registry at `url`.
    `formats` come before both. With a `key_window`, they all apply to the inner key.

    Attributes:
        parts: those of "key" and "value" that it may decode.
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
        from barnabas.operations.registry import serde
        from barnabas.operations.registry.errors import DataError
        from barnabas.operations.registry.formats import Style

        self._schema_id, self._data_error = serde.schema_id, DataError
        self._decoder, self._messages, self._warnings = None, messages or {}, 0
        if url is not None:
            self._decoder = serde.Decoder(
                registry_client(url, timeout_s).by_id, Style(map_entries=map_entries)
            )
        self.formats, self.key_window = formats or {}, key_window
        self.parts = ("key", "value") if url is not None else tuple({**self._messages, **self.formats})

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
                return decoded
            if name in self._messages:
                decoded = self._messages[name].decode(data).encode(errors="backslashreplace")
                if notes is not None:
                    notes[f"{name}_message"] = self._messages[name].name
                return decoded
        except self._data_error as error:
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
        except self._data_error:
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
        if self.key_window is not None and window:
            if not is_json:
                decoded["key"] = decoded.get("key", inner) + self.key_window.to_text(window)
            number = self.formats.get("key") if "key_format" in notes else None
            notes["key_format"] = KeyFormat(self.key_window, number).name
            notes["key_window"] = self.key_window.times(window)
        return record, decoded, notes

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


def decoding_options(command: Callable[..., None]) -> Callable[..., None]:
    return format_options(registry_options(proto_options(command)))


def chosen_decoder(
    timeout_s: float,
    *,
    schema_registry: str | None = None,
    map_entries: MapEntries = None,
    protos: tuple[Path, ...] = (),
    key_message: str | None = None,
    value_message: str | None = None,
    key_format: str | None = None,
    value_format: str | None = None,
) -> PartDecoder | None:
    """Return the decoder that `decoding_options` choose, or None if they choose nothing."""
    if map_entries is not None and schema_registry is None:
        raise click.UsageError("--map-entries needs --schema-registry")
    messages = local_messages(protos, key_message, value_message)
    formats = number_formats(key_format, value_format)
    if both := sorted(messages.keys() & formats.keys()):
        raise click.UsageError(f"--{both[0]}-format excludes a Protobuf message for the {both[0]}")
    window = KEY_FORMATS[key_format or "text"].window
    if schema_registry is None and not messages and not formats and window is None:
        return None
    return PartDecoder(schema_registry, timeout_s, map_entries, messages, formats, key_window=window)


def encoding_options(command: Callable[..., None]) -> Callable[..., None]:
    for part, default in (("key", "keys are not encoded"), ("value", "TOPIC-value")):
        command = click.option(
            f"--{part}-message", metavar="NAME", help="The Protobuf message.  [default: a schema's first]"
        )(command)
        command = click.option(
            f"--{part}-schema",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help="Register this .avsc, .proto or .json file under the subject, and encode with it.",
        )(command)
        command = click.option(
            f"--{part}-subject",
            metavar="NAME",
            help=f"Encode {part}s with this subject's latest schema.  [default: {default}]",
        )(command)
    return format_options(registry_options(_proto_option(command)))


class Encoder:
    """Serializes JSON input with schemas. `parts` lists the encoded fields ("key", "value")."""

    def __init__(self, topic: str, timeout_s: float, options: dict[str, Any]) -> None:
        self._encoders: dict[str, Callable[..., bytes]] = {}
        self._by_id: Callable[[int], Callable[..., bytes]] | None = None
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

    @property
    def keeps_schemas(self) -> bool:
        """Whether a decoded part that has no subject here is encoded with the schema that it came with."""
        return self._by_id is not None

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
        from barnabas.operations.registry.errors import Code, RegistryError
        from barnabas.operations.registry.formats import Style

        client = registry_client(options["schema_registry"], timeout_s)
        style = Style(map_entries=options.get("map_entries"), warn=functools.cache(_warn))
        if is_registry_implied():  # then `consume` has decoded without being asked to
            self._by_id = functools.cache(functools.partial(client.id_encoder, style=style))
        has_key = any(name.startswith("key") for name in given)
        for part in ("key", "value") if has_key else ("value",):
            if part in self._formats:
                continue
            subject, path = options[f"{part}_subject"] or f"{topic}-{part}", options[f"{part}_schema"]
            try:
                schema = None if path is None else read_schema_file(path)
                self._encoders[part] = client.encoder(subject, schema, options[f"{part}_message"], style)
            except RegistryError as error:
                if (
                    error.code == Code.SUBJECT_NOT_FOUND
                    and given == ["schema_registry"]
                    and is_registry_implied()
                ):
                    continue  # the variable does not say that every topic has a schema
                hint = f" Register a schema with --{part}-schema FILE." * (
                    error.code == Code.SUBJECT_NOT_FOUND
                )
                raise CommandFailed(f"{error}{hint}") from None

    def encode(self, record: InputRecord) -> InputRecord:
        """Return the record with its non-null `parts` encoded by their schemas, or raise InputError."""
        record = self._with_window_apart(record)
        for part, chosen in self._formats.items():
            if (data := getattr(record, part)) is not None:
                try:
                    number: dict[str, Any] = {part: chosen.encode(data.decode(errors="replace"))}
                except ValueError as error:
                    raise InputError(f"the {part} does not fit --{part}-format: {error}") from None
                record = replace(record, **number)
        for part, encode in self._encoders_of(record).items():
            if (data := getattr(record, part)) is not None:
                try:
                    named = {"message": name} if (name := getattr(record, f"{part}_message")) else {}
                    encoded: dict[str, Any] = {part: encode(decode_text(data), **named)}
                except NotTextError as error:
                    raise InputError(f"cannot read the {part}: its {error}") from None
                except ValueError as error:
                    raise InputError(f"the {part} does not fit its schema: {error}") from None
                record = replace(record, **encoded)
        if record.key is not None and record.key_window:
            record = replace(record, key=record.key + record.key_window, key_window=b"")
        return record

    def _encoders_of(self, record: InputRecord) -> Mapping[str, Callable[..., bytes]]:
        if self._by_id is None or not record.schema_ids:
            return self._encoders
        from barnabas.operations.registry.errors import RegistryError

        try:
            return self._encoders | {part: self._by_id(number) for part, number in record.schema_ids}
        except RegistryError as error:
            raise InputError(f"cannot encode the record with the schema that it names: {error}") from None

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
        return replace(record, key=inner, key_window=window)


def _encode_local(chosen: LocalMessage, text: str, message: str | None = None) -> bytes:
    if message is not None and not f".{chosen.name}".endswith(f".{message}"):
        raise ValueError(f"it is a {message}, not a {chosen.name}")
    return chosen.encode(text, b"")


def _warn(text: str) -> None:
    print_warning(text)


def read_schema_file(path: Path) -> Schema:
    from barnabas.operations.registry.schema_files import read_schema

    try:
        return read_schema(path)
    except (OSError, ValueError) as error:
        raise CommandFailed(f"cannot read {path}: {error}") from None
