"""The schema pages (subjects, versions and diffs), and the decoder and encoder for the record pages.

They read the `_schemas` topic as the user, so they also work when the registry runs on another broker.
"""

import time
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING

from barnabas.client.errors import ClientError
from barnabas.client.key_formats import KEY_FORMATS, Guess, KeyFormat, inner_keys, likely_formats
from barnabas.client.number_formats import NUMBER_FORMATS
from barnabas.operations.registry import editing, serde
from barnabas.operations.registry.difference import difference, shown_text
from barnabas.operations.registry.errors import Code, DataError, RegistryError
from barnabas.operations.registry.formats import Parsed, Style, missing_packages
from barnabas.operations.registry.model import PROTOBUF, Version
from barnabas.operations.registry.state import State
from barnabas.operations.web.console.access import TIMEOUT_S, UserCluster
from barnabas.operations.web.console.visit import InputError, Row, Visit
from barnabas.protocol.record_walk import may_start_with_zero

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage

DECODE_BYTES_MAX = 1 << 20


def _state(visit: Visit) -> State:
    """Return the registry's state, read on new connections because the page may have a fetch in flight."""
    with UserCluster(visit.console.target, visit.credentials) as cluster:
        if visit.credentials is not None and not visit.console.store.authorize(cluster):
            return State()
        return visit.console.store.read(cluster)


def subjects(visit: Visit) -> Row:
    state, rows = _state(visit), []
    for name in list(state.subjects):
        versions = state.versions(name) or state.versions(name, deleted=True)
        if versions and visit.text("find").lower() in name.lower():
            level = state.config(name)["compatibilityLevel"]
            rows.append(_row(versions[-1]) | {"versions": len(versions), "level": level})
    return {"subjects": visit.table("subjects", rows, "subject"), "registry_url": _registry_url(visit)}


def _registry_url(visit: Visit) -> str:
    if (address := visit.console.target.registry_address) is None:
        return ""
    host, port = address
    if host in ("0.0.0.0", "::"):
        host = "localhost"
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


def _row(one: Version) -> Row:
    return {
        "subject": one.subject,
        "version": one.version,
        "id": one.id,
        "type": one.schema.type,
        "deleted": one.deleted,
    }


def subject(visit: Visit) -> Row:
    state, name = _state(visit), visit.text("subject")
    versions = state.require(name, deleted=True)
    shown = state.version(
        name, visit.number("version", (state.versions(name) or versions)[-1].version), deleted=True
    )
    earlier = [one.version for one in versions if one.version < shown.version]
    number = visit.number("compare", earlier[-1] if earlier else 0)
    other = state.version(name, number, deleted=True) if number else None
    return {
        "versions": visit.table("versions", map(_row, versions), "-version"),
        "shown": shown,
        "text": shown_text(shown.schema),
        "other": other,
        "difference": difference(other.schema, shown.schema) if other else [],
        "level": state.config(name)["compatibilityLevel"],
        "mode": state.mode(name),
    }


class _Schemas:
    """Finds the schemas and local messages of one page, reading the registry on first need."""

    def __init__(self, visit: Visit) -> None:
        self._visit = visit

    @cached_property
    def _registry(self) -> State | str:
        try:
            return _state(self._visit)
        except (ClientError, RegistryError) as error:
            return str(error)

    def _find(self, schema_id: int) -> Parsed:
        state = self._registry
        if isinstance(state, str):
            raise RegistryError(Code.STORE, state)
        bundle = state.bundle(state.schema(schema_id))
        if missing := missing_packages():
            raise RegistryError(Code.UNPROCESSABLE, f"decoding needs {missing}")
        return self._visit.console.parser.parse(bundle)

    def _local(self, message: str) -> LocalMessage:
        if isinstance(loaded := self._visit.protos, str):
            raise DataError("the Protobuf files are not loaded")
        try:
            return loaded.find(message)
        except ValueError as error:
            raise DataError(str(error)) from None


class RecordEncoder(_Schemas):
    """Encodes the "key" or "value" of the produce form as `PART_encoding` says.

    That is none, schema, .MESSAGE or one of NUMBER_FORMATS, and for a key one of KEY_FORMATS.
    """

    @property
    def problem(self) -> str:
        return self._registry if isinstance(self._registry, str) else ""

    def _latest(self, part: str) -> Version | None:
        if isinstance(self._registry, str):
            return None
        versions = self._registry.versions(f"{self._visit.text('topic')}-{part}")
        return versions[-1] if versions else None

    def has_messages(self, part: str) -> bool:
        latest = self._latest(part)
        return latest is not None and latest.schema.type == PROTOBUF

    def choices(self, part: str) -> dict[str, str]:
        """Return each encoding and its label, the default first."""
        found = {}
        if latest := self._latest(part):
            found["schema"] = f"{latest.subject}, version {latest.version} ({latest.schema.type})"
        if configured := self._visit.message_name(part):
            found[f".{configured}"] = configured
        found["none"] = "Nothing: store it as typed"
        found |= {name: f"The format {name}" for name in format_names(part)}
        if not isinstance(loaded := self._visit.protos, str):
            found |= {f".{name}": name for name in loaded.names}
        return found

    def encode(self, part: str) -> bytes:
        """Return the bytes of a field, or raise InputError."""
        text, encoding = self._visit.text(part), self._visit.text(f"{part}_encoding", "none")
        if encoding == "none":
            try:
                return bytes.fromhex(text) if self._visit.text("format") == "hex" else text.encode()
            except ValueError:
                raise InputError("In hex, the key and value must be pairs of hex digits.") from None
        if encoding in format_names(part):
            try:
                return KEY_FORMATS[encoding].encode(text.encode())
            except ValueError as error:
                raise InputError(f"The {part} does not fit its format: {error}.") from None
        try:
            if encoding != "schema":
                return self._local(encoding).encode(text, b"")
            if (latest := self._latest(part)) is None:
                raise InputError(f"The {part} has no schema. {self.problem}".strip())
            message = self._visit.text(f"{part}_schema_message").strip() or None
            return serde.encode(latest.id, self._find(latest.id), text, message)
        except DataError as error:
            raise InputError(f"The {part} does not fit its schema: {error}") from None


def format_names(part: str) -> list[str]:
    return [name for name in (KEY_FORMATS if part == "key" else NUMBER_FORMATS) if name != "text"]


class RecordDecoder(_Schemas):
    """Decodes the keys and values of one page.

    Attributes:
        key_format: if it has a window, `record` splits that off, and `takes` and `part` get the inner key.
    """

    def __init__(self, visit: Visit, timeout_s: float = TIMEOUT_S) -> None:
        super().__init__(visit)
        self._is_on = visit.text("format") != "hex" and not visit.text("raw")
        self._deadline_s = time.monotonic() + timeout_s
        self.key_format = KEY_FORMATS.get(visit.text("key_format") if self._is_on else "text", KeyFormat())
        self._formats = {
            "key": self.key_format.number,
            "value": NUMBER_FORMATS.get(visit.text("value_format")),
        }
        self._chosen = {name for name, one in self._formats.items() if one or visit.message_name(name)}
        self._decoder = serde.Decoder(self._find, Style(is_exact=False))
        self._fingerprints: dict[int, str] = {}

    def _has_schema(self, data: bytes) -> bool:
        """Without a registry, what looks like a schema id is just a binary value."""
        if not serde.schema_id(data):
            return False
        return not isinstance(self._registry, State) or bool(self._registry.next_offset)

    def _message(self, name: str) -> LocalMessage:
        return self._local(self._visit.message_name(name))

    def takes(self, name: str, data: bytes | None) -> bool:
        """Whether the "key" or "value" may be decoded."""
        return self._is_on and bool(name in self._chosen or serde.schema_id(data))

    def missed_encodings(self, name: str, data: bytes | None) -> list[Guess]:
        """Return the encodings that a "key" or "value" seems to have, and that this does not decode."""
        if not data or not self._is_on:
            return []
        chosen = (self.key_format if name == "key" else KeyFormat(number=self._formats[name])).name
        likely = likely_formats(name, data, chosen)
        if not likely or not (name in self._chosen or self._has_schema(data)):
            return likely
        if name == "key":
            return likely_formats(name, data, chosen, partial(self._decodes, name))
        return [] if self._decodes(name, data) else [guess for guess in likely if guess.name != "schema"]

    def _decodes(self, name: str, data: bytes) -> bool:
        decoded = self.part({"data": data, "size": len(data)}, name) or {}
        return "schema_id" in decoded or "message" in decoded

    @cached_property
    def _id_starts(self) -> set[bytes]:
        """The first four bytes of the keys and values that have a known schema."""
        if isinstance(self._registry, str):
            return {b"\0"}  # any may have one, and decoding reports why that is unknown
        return {b"\0" + number.to_bytes(4, signed=True)[:3] for number in list(self._registry.schemas)}

    def may_decode_in(self, name: str, records: bytes | bytearray) -> bool:
        """Return False only if no "key" or "value" of a batch's uncompressed records is decoded."""
        if not self._is_on or name in self._chosen:
            return self._is_on
        is_binary = may_start_with_zero(records, name == "value")
        return is_binary and any(start in records for start in self._id_starts)

    def editable(self, name: str, data: bytes | None) -> editing.Editable:
        """Return the "key" or "value" for editing, or raise DataError."""
        return self.as_json(name, data) if self._is_on else editing.as_plain(data)

    def as_json(self, name: str, data: bytes | None) -> editing.Editable:
        """Return what `editable` does when decoding is on. A record's own schema comes before a message."""
        has_message = bool(self._visit.message_name(name))
        if data is not None and self._has_schema(data):
            try:
                return editing.with_schema(data, self._find)
            except DataError:
                if not has_message:
                    raise
        if data is not None and has_message:
            return editing.with_message(data, self._message(name))
        return editing.as_plain(data)

    def schema_fingerprint(self, name: str, data: bytes | None) -> str:
        """Return the fingerprint of the schema that decodes a "key" or "value" without any window, or ""."""
        if data is None or not serde.schema_id(data):
            return ""
        forms = [data, *inner_keys(data)] if name == "key" else [data]
        return next(filter(None, map(self._fingerprint, forms)), "")

    def _fingerprint(self, data: bytes) -> str:
        if not self._has_schema(data) or isinstance(state := self._registry, str):
            return ""
        with suppress(DataError, RegistryError):
            self._decoder.decode(data)  # a number can start like a schema id
            if (number := serde.schema_id(data)) not in self._fingerprints:
                bundle = state.bundle(state.schema(number))
                self._fingerprints[number] = self._visit.console.parser.fingerprint(bundle)
            return self._fingerprints[number]
        return ""

    def part(self, part: Row | None, name: str = "value") -> Row | None:
        """Return a key or value decoded, with its `schema_id` or `message`, or undecoded, with the `problem`.

        With no schema id, chosen message or chosen format, it is returned unchanged.
        """
        if part is not None and self._is_on and (chosen := self._formats[name]):
            try:
                number = chosen.decode(part["data"]).encode()
            except ValueError as error:
                return part | {"problem": str(error)}
            return {"data": number, "size": len(number), "stored_size": part["size"]}
        is_local = bool(self._visit.message_name(name))
        if part is None or not self._is_on or not (is_local or self._has_schema(part["data"])):
            return part
        try:
            if part["size"] > min(len(part["data"]), DECODE_BYTES_MAX):
                advice = "use the command line" if part["size"] > DECODE_BYTES_MAX else "open the record"
                raise DataError(f"it is too large; {advice}")
            if time.monotonic() > self._deadline_s:
                raise DataError("the page has taken too long")
            decoder = self._message(name) if is_local else self._decoder
            text = decoder.decode(part["data"]).encode(errors="backslashreplace")
        except DataError as error:
            return part | {"problem": str(error)}
        decoded = {"data": text, "size": len(text), "stored_size": part["size"]}
        if is_local:
            return decoded | {"message": self._visit.message_name(name)}
        assert isinstance(self._registry, State)
        schema_id = serde.schema_id(part["data"])
        subject_version = next(iter(self._registry.places.get(schema_id, {}).copy()), ("", 0))
        return decoded | {"schema_id": schema_id, "place": subject_version}

    def _key(self, key: Row | None) -> Row | None:
        """Return a key as `part` does, and with the text of its `window` if it has one."""
        if key is None or (chosen := self.key_format.window) is None:
            return self.part(key, "key")
        if key["size"] > len(key["data"]):
            return key | {"problem": "it is too large"}
        try:
            inner, window = chosen.split(key["data"])
        except ValueError as error:
            return key | {"problem": str(error)}
        decoded = self.part({"data": inner, "size": len(inner)}, "key") or {}
        return decoded | {"window": chosen.to_text(window).decode(), "stored_size": key["size"]}

    def record(self, row: Row, bytes_max: int) -> Row:
        """Return a record with its key and value decoded, and then truncated."""
        parts = {"key": self._key(row["key"]), "value": self.part(row["value"], "value")}
        return row | {name: one and one | {"data": one["data"][:bytes_max]} for name, one in parts.items()}
