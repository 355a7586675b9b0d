"""Lazy imports that survive a descriptor shortage.

Handlers, coordinators, the cleaner and codecs are imported on first use, often from a callback that runs only
once. Importing them all at startup would make every start pay for features that it does not use.
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final

from barnabas.system.descriptors import retrying

_PACKAGES: Final = frozenset(
    (
        "barnabas", "cramjam", "cryptography", "difflib", "encodings", "ipaddress", "jwt", "pathlib",
        "pydantic_core", "random", "re2", "shutil", "tempfile", "urllib",
    )
)  # fmt: skip


def retry_lazy_imports() -> None:
    """Make imports of the packages in _PACKAGES retry during a descriptor shortage."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name.partition(".")[0] not in _PACKAGES:
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if hasattr(finder, "find_spec") and (spec := retrying(finder.find_spec, name, path, target)):
                if spec.loader is not None:
                    spec.loader = _Loader(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _Loader:
    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        retrying(self._loader.exec_module, module)
