"""The optional C extension: record and message codecs, socket sends, and the fast path for requests.

It reads and appends to logs within limits that Python sets. Python code gives the same results without it,
and `BARNABAS_PURE=1` selects that code even where the extension is built.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from barnabas.native._speedups import Extension


def _load() -> tuple[Extension | None, str | None]:
    if os.environ.get("BARNABAS_PURE") == "1":
        reason = "BARNABAS_PURE=1 is set"
    else:
        try:
            return cast("Extension", import_module("barnabas.native._speedups")), None
        except ModuleNotFoundError:
            reason = (
                "the C extension is not built; use a release's wheel, or on Linux or macOS install a "
                "C compiler and the Python headers, then install Barnabas again with pip's "
                "--force-reinstall --no-cache-dir"
            )
            if "free-threading" in sys.version:
                reason = "free-threaded Python cannot load the C extension; use the default build of Python"
        except ImportError as error:
            reason = f"the C extension cannot be loaded: {error}"
    return None, f"using the slower Python implementation because {reason}"


extension, fallback_notice = _load()


def accelerated[Function](name: str, reference: Function) -> Function:
    """Return the extension's function of this name, or `reference` without the extension."""
    function: Function = reference if extension is None else getattr(extension, name)
    return function
