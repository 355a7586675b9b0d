"""Checks that a Linux bundle's Python has the system constants and calls that the source names.

The source treats many of them as optional, so a Python that lacks one would work, but lose a feature without
a word. conda-forge builds against old system headers, and its Python lacks some names that Debian's has.

`python -m tools.release.optional_calls PYTHON` checks the checkout against any Python, as CI does.
"""

import ast
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tools.release.workspace import ReleaseError

MODULES: Final = ("errno", "fcntl", "mmap", "os", "resource", "select", "signal", "socket", "ssl", "time")

_OF_WINDOWS: Final = (
    "os.O_BINARY", "os.O_NOINHERIT", "os.set_handle_inheritable", "signal.CTRL_BREAK_EVENT",
    "signal.SIGBREAK", "socket.SO_EXCLUSIVEADDRUSE", "socket.fromshare",
)  # fmt: skip
_OF_MACOS: Final = ("fcntl.F_FULLFSYNC", "socket.TCP_KEEPALIVE")
_KNOWN_GAPS: Final = ("os.RWF_NOWAIT", "os.memfd_create")
"""docs/reference/platforms.md says what the bundles do without these."""

MAY_BE_MISSING: Final = frozenset((*_OF_WINDOWS, *_OF_MACOS, *_KNOWN_GAPS))

_PRINT_MISSING: Final = """
import importlib, sys
for name in sys.argv[1:]:
    module, _, member = name.partition(".")
    if not hasattr(importlib.import_module(module), member):
        print(name)
"""


def names_in(source: str) -> Iterator[str]:
    """Yield each `module.member` that is an attribute, a text for `getattr` or `hasattr`, or a TCP option."""
    nodes = list(ast.walk(ast.parse(source)))
    imported = {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    modules = imported.intersection(MODULES)
    for node in nodes:
        match node:
            case ast.Attribute(ast.Name(module), member) if module in modules:
                yield f"{module}.{member}"
            case ast.Call(ast.Name("getattr" | "hasattr"), [ast.Name(module), ast.Constant(str(member)), *_]):
                if module in modules:
                    yield f"{module}.{member}"
            case ast.Constant(str(option)) if option.startswith("TCP_") and option.isidentifier():
                yield f"socket.{option}"


def check(python: Path, package: Path) -> None:
    """Raise ReleaseError if `python` lacks a name that `package` uses on Linux and cannot replace."""
    names = {name for path in package.rglob("*.py") for name in names_in(path.read_text())}
    command = [python, "-I", "-B", "-c", _PRINT_MISSING, *sorted(names - MAY_BE_MISSING)]
    if missing := subprocess.check_output(command, text=True).split():
        raise ReleaseError(
            f"the bundle's Python lacks {', '.join(missing)}. Give the source its own value or call, or add "
            "the name to MAY_BE_MISSING in tools/release/optional_calls.py if a bundle does not need it"
        )


if __name__ == "__main__":
    try:
        check(Path(sys.argv[1]), Path(__file__).parents[2] / "src" / "barnabas")
    except ReleaseError as error:
        sys.exit(str(error))
