"""What the three schema formats have in common, and a bounded cache of parsed schemas.

A format's libraries are imported on first use, so the registry starts without them.
"""

import threading
from abc import ABC, abstractmethod
from collections.abc import Iterable
from importlib import import_module
from importlib.util import find_spec
from itertools import islice
from typing import Final

from barnabas.registry.errors import InvalidSchemaError
from barnabas.registry.model import AVRO, JSON, PROTOBUF, TYPES, Bundle
from barnabas.system.extras import install_hint

_MODULES: Final = {AVRO: "avro_schema", JSON: "json_schema", PROTOBUF: "protobuf_schema"}
_PROBLEMS_MAX: Final = 20
_VERDICTS_MAX: Final = 100
_CACHE_BYTES_MAX: Final = 16 << 20
"""Of schema text. Its parsed form takes some twenty times as much."""

_ENTRY_BYTES: Final = 4000


class Parsed(ABC):
    """A valid schema.

    Attributes:
        text: what the registry stores.
        canonical: equal for schemas that differ only in how they are written.
        normalized: what the registry stores under `normalize`.
    """

    def __init__(self, *, text: str, canonical: str, normalized: str) -> None:
        self.text, self.canonical, self.normalized = text, canonical, normalized
        self.guid = ""
        self._readable: set[str] = set()

    def problems(self, writer: "Parsed") -> list[str]:
        """Return why this schema cannot read what another one of its format has written."""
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
    def _problems(self, writer: "Parsed") -> Iterable[str]: ...

    def formatted(self) -> str:
        """Return the other form that the `format` parameter asks for."""
        return self.text

    @abstractmethod
    def decode(self, payload: bytes) -> str:
        """Return what follows the schema id of a record as JSON text, or raise DataError."""

    @abstractmethod
    def encode(self, text: str, message: str | None = None) -> bytes:
        """The reverse of `decode`. `message` names a Protobuf message other than the first."""


def missing_packages() -> str:
    """Return what to install for the formats, or nothing."""
    if all(find_spec(name) for name in ("avro", "grpc_tools", "jsonschema")):
        return ""
    return install_hint("registry")


class Parser:
    """Parses schemas and keeps the recently used ones. Safe to use from many threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cache: dict[str, tuple[Parsed | str, int]] = {}
        self._size_bytes = 0

    def parse(self, bundle: Bundle) -> Parsed:
        """Raises RegistryError."""
        with self._lock:
            if (entry := self._cache.pop(bundle.guid, None)) is not None:
                self._cache[bundle.guid] = entry
        found = self._add(bundle) if entry is None else entry[0]
        if isinstance(found, str):
            raise InvalidSchemaError(found)
        return found

    def _add(self, bundle: Bundle) -> Parsed | str:
        if bundle.schema.type not in TYPES:
            raise InvalidSchemaError(f"the schema type {bundle.schema.type} is not one of {', '.join(TYPES)}")
        if not bundle.schema.text.strip():
            raise InvalidSchemaError("it is empty")
        found: Parsed | str
        size_bytes = bundle.size_bytes + _ENTRY_BYTES
        try:
            parsed: Parsed = import_module(f"{__name__}.{_MODULES[bundle.schema.type]}").parse(bundle)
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
