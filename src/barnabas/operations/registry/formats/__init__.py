"""What the three schema formats have in common, and a bounded cache of parsed schemas.

Parsing is lenient, because a stored schema must stay usable whichever registry accepted it. Non-fatal
problems are listed in the schema's `defects`, which only registration checks.

Each format's module has `parse(bundle)`, and `outline(text)`: a cheap extract that is equal for schemas with
equal `identity`, so that a search need not parse the versions that cannot match.

A format's libraries are imported on first use, so the registry starts without them.
"""

import hashlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from importlib import import_module
from importlib.util import find_spec
from itertools import islice
from types import ModuleType
from typing import Final, Literal, NamedTuple

from barnabas.operations.registry.errors import InvalidSchemaError
from barnabas.operations.registry.model import AVRO, JSON, PROTOBUF, TYPES, Bundle, Schema
from barnabas.system.extras import install_hint

_MODULES: Final = {AVRO: "avro_schema", JSON: "json_schema", PROTOBUF: "protobuf_schema"}
_PROBLEMS_MAX: Final = 20
_VERDICTS_MAX: Final = 100
_CACHE_BYTES_MAX: Final = 16 << 20
"""Counts schema text. The parsed form takes about twenty times as much."""

_ENTRY_BYTES: Final = 4000
_DIGESTS_MAX: Final = 100_000
"""Cached digests, about 250 bytes each."""


class Style(NamedTuple):
    """Options for converting between records and JSON.

    Attributes:
        is_exact: add to decoded JSON what `encode` needs to write the same value again.
        map_entries: whether Protobuf map fields count in the indexes of nested messages; None if unknown.
        warn: called if `map_entries` is None and some clients would misread an encoded record,
            or if a time has no zone.
        zeros: also show the Protobuf fields that have their zero value.
    """

    is_exact: bool = True
    map_entries: Literal["counted", "skipped"] | None = None
    warn: Callable[[str], None] = lambda _: None
    zeros: bool = False


EXACT: Final = Style()


class Defect(NamedTuple):
    """A reason to refuse a new schema. `validateNewSchemas=false` waives some."""

    reason: str
    can_be_waived: bool = False


class Parsed(ABC):
    """A parsed schema, which checks compatibility and converts records.

    Attributes:
        text: what the registry stores.
        normalized: what it stores under `normalize`.
    """

    def __init__(self, *, text: str, canonical: str, normalized: str, defects: Iterable[Defect] = ()) -> None:
        self.text, self.canonical, self.normalized = text, canonical, normalized
        self.defects = frozenset(defects)
        self.guid = ""
        self._readable: set[str] = set()

    def identity(self, *, normalize: bool) -> list[str]:
        """Return the text that equivalent schemas share, then other texts that a lookup also accepts."""
        return [self.normalized if normalize else self.canonical]

    def problems(self, writer: Parsed) -> list[str]:
        """Return the reasons why this schema cannot read data written with `writer`."""
        if writer.guid in self._readable:
            return []
        try:
            found = list(islice(self._problems(writer), _PROBLEMS_MAX))
        except RecursionError:
            raise InvalidSchemaError("its types are nested too deeply to compare") from None
        if not found and len(self._readable) < min(_VERDICTS_MAX, len(self.text) // 10):
            self._readable.add(writer.guid)  # a write that lost a race is decided again
        return found

    @abstractmethod
    def _problems(self, writer: Parsed) -> Iterable[str]: ...

    def formatted(self) -> str:
        """Return the text for `format=resolved` (Avro) or `format=serialized` (Protobuf)."""
        return self.text

    @abstractmethod
    def decode(self, payload: bytes, style: Style = EXACT) -> str:
        """Decode the bytes after a record's schema id to JSON text, or raise DataError."""

    def message_name(self, payload: bytes, style: Style = EXACT) -> str | None:
        """Return a valid record's Protobuf message name; None for the first message or another format."""
        del payload, style
        return None

    @abstractmethod
    def encode(self, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
        """Encode JSON text as the bytes after the schema id. `message` selects a Protobuf message."""


def missing_packages() -> str:
    """Return an installation hint if a format's library is missing, or else an empty string."""
    if all(find_spec(name) for name in ("avro", "grpc_tools", "jsonschema")):
        return ""
    return install_hint("registry")


def _module(schema: Schema) -> ModuleType:
    if schema.type not in TYPES:
        raise InvalidSchemaError(f"the schema type {schema.type} is not one of {', '.join(TYPES)}")
    return import_module(f"{__name__}.{_MODULES[schema.type]}")


class Parser:
    """Parses schemas, with a thread-safe LRU cache.

    Each method calls `before_work` on a cache miss and can raise RegistryError.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cache: dict[str, tuple[Parsed | str, int]] = {}
        self._size_bytes = 0
        self._digests: dict[str, tuple[bytes, ...]] = {}

    def parse(self, bundle: Bundle, before_work: Callable[[], None] = lambda: None) -> Parsed:
        with self._lock:
            if (entry := self._cache.pop(bundle.guid, None)) is not None:
                self._cache[bundle.guid] = entry
        if entry is None:
            before_work()
        found = self._add(bundle) if entry is None else entry[0]
        if isinstance(found, str):
            raise InvalidSchemaError(found)
        return found

    def identity(
        self, bundle: Bundle, before_work: Callable[[], None], *, normalize: bool
    ) -> tuple[bytes, ...]:
        """Return the SHA-256 of each `Parsed.identity` text. They are cached longer than the schema."""
        return self._digested(
            f"{normalize}{bundle.guid}", lambda: self.parse(bundle, before_work).identity(normalize=normalize)
        )

    def fingerprint(self, bundle: Bundle) -> str:
        """Return a hash of a schema and its references that is the same in every registry.

        Dumps hold it, so it must not change.
        """
        earlier, texts = dict[str, Schema](), []
        for name, schema in (*bundle.imports.items(), ("", bundle.schema)):
            texts.append(f"{schema.type} {self.parse(Bundle(schema, dict(earlier))).canonical}")
            earlier[name] = schema
        return hashlib.sha256(ascii(sorted(texts)).encode()).hexdigest()[:32]

    def outline(self, schema: Schema, before_work: Callable[[], None]) -> tuple[bytes, ...]:
        def extract() -> list[str]:
            before_work()
            try:
                return [_module(schema).outline(schema.text)]
            except ValueError, RecursionError:
                return []

        return self._digested(schema.guid, extract)

    def _digested(self, key: str, compute: Callable[[], list[str]]) -> tuple[bytes, ...]:
        if (found := self._digests.get(key)) is None:
            found = tuple(hashlib.sha256(one.encode(errors="surrogatepass")).digest() for one in compute())
            with self._lock:
                if len(self._digests) >= _DIGESTS_MAX:
                    del self._digests[next(iter(self._digests))]
                self._digests[key] = found
        return found

    def _build(self, bundle: Bundle) -> Parsed:
        parsed: Parsed = _module(bundle.schema).parse(bundle)
        return parsed

    def _add(self, bundle: Bundle) -> Parsed | str:
        if not bundle.schema.text.strip():
            raise InvalidSchemaError("it is empty")
        found: Parsed | str
        size_bytes = bundle.size_bytes + _ENTRY_BYTES
        try:
            parsed = self._build(bundle)
            parsed.guid, found = bundle.guid, parsed
            size_bytes += len(parsed.canonical)
        except ValueError as error:
            found = str(error)[:_ENTRY_BYTES]
        except RecursionError:
            found = "its types are nested too deeply"
        with self._lock:
            if bundle.guid not in self._cache:
                self._cache[bundle.guid] = (found, size_bytes)
                self._size_bytes += size_bytes
            while self._size_bytes > _CACHE_BYTES_MAX:
                self._size_bytes -= self._cache.pop(next(iter(self._cache)))[1]
        return found
