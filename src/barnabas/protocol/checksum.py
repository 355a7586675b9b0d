"""CRC-32C, the checksum of record batches, producer snapshots and tiered storage objects.

The `crc32c` package uses the CPU's CRC instruction, accepts any buffer and can continue from an earlier
value. But its __init__ reads its version through importlib.metadata, which takes longer than the rest of
startup. So its extension module is loaded by path, and the package is imported only if that fails (another
layout, a zip import). zlib and cramjam compute CRC-32 with another polynomial, and google-crc32c accepts only
bytes.
"""

import importlib.machinery
import importlib.util
import os
import sys
from collections.abc import Callable
from types import ModuleType

Crc32c = Callable[[bytes | bytearray | memoryview, int], int]


def _load_extension() -> ModuleType | None:
    """Load the C module of the `crc32c` package without importing the package; None if that fails."""
    loaded = sys.modules.get("crc32c")
    if loaded is not None:
        return loaded
    spec = importlib.machinery.PathFinder.find_spec("crc32c")
    for folder in (spec.submodule_search_locations or ()) if spec else ():
        for suffix in importlib.machinery.EXTENSION_SUFFIXES:
            path = os.path.join(folder, "_crc32c" + suffix)
            if os.path.exists(path):
                extension_spec = importlib.util.spec_from_file_location("_crc32c", path)
                if extension_spec is None or extension_spec.loader is None:
                    return None
                module = importlib.util.module_from_spec(extension_spec)
                try:
                    extension_spec.loader.exec_module(module)
                except ImportError:
                    return None
                return module if hasattr(module, "crc32c") else None
    return None


def _find_crc32c() -> Crc32c:
    module = _load_extension() or importlib.import_module("crc32c")
    function: Crc32c = module.crc32c
    return function


crc32c = _find_crc32c()
"""`crc32c(data, value=0) -> int`: the CRC-32C of `data`, continuing from `value`, as an unsigned 32-bit int.

`data` is bytes, bytearray or a contiguous memoryview; large inputs release the GIL.
"""
