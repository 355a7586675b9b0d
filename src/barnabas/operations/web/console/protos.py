"""The Protobuf messages of `console.protobuf.paths`, loaded on first use and again when a file changes."""

import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from barnabas.operations.registry.formats import missing_packages

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessages

_RETRY_S = 2.0
"""Live pages must not run protoc on broken files all the time."""


class Protos:
    def __init__(self, paths: Sequence[str] = ()) -> None:
        self._paths = list(map(Path, paths))
        self._lock = threading.Lock()
        self._loaded: LocalMessages | str = ""
        self._retry_at_s = 0.0

    def load(self) -> LocalMessages | str:
        """Return the messages, or why they cannot be loaded, or "" if no path is configured."""
        if not self._paths:
            return ""
        if missing := missing_packages():
            return f"decoding needs {missing}"
        from barnabas.operations.registry.formats.protobuf_files import LocalMessages  # noqa: PLC0415 - an extra

        with self._lock:
            loaded = self._loaded
            if time.monotonic() >= self._retry_at_s if isinstance(loaded, str) else not loaded.is_current:
                try:
                    self._loaded = LocalMessages(self._paths)
                except ValueError as error:
                    self._loaded, self._retry_at_s = str(error), time.monotonic() + _RETRY_S
            return self._loaded
