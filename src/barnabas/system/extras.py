"""Hints on how to add an optional extra to the environment in which Barnabas is installed.

The command names the extra's packages. `barnabas[extra]` would send the installer to PyPI, where this
project is not published.
"""

import re
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path

from barnabas.system.interpreter import IS_BUNDLE


def install_hint(extra: str) -> str:
    """Return "the NAME extra: COMMAND", with the command that installs it, for an error message."""
    if IS_BUNDLE:
        return f"the {extra} extra, which a bundle lacks: pipx install '.[{extra}]' in Barnabas's source"
    from importlib import metadata  # noqa: PLC0415 - slow to import

    try:
        declared = metadata.requires("barnabas") or []
    except metadata.PackageNotFoundError:
        declared = []
    found = (re.fullmatch(rf"(.+?) *; *extra *== *['\"]{extra}['\"]", line) for line in declared)
    # Without metadata, this is a checkout on PYTHONPATH.
    packages = [one[1] for one in found if one] or [f"{Path(__file__).parents[3]}[{extra}]"]
    if re.fullmatch(r"(archive|builds|environments)-v\d+", Path(sys.prefix).parent.name):
        # This environment is in uv's cache, where other commands share it, so nothing may be installed there.
        options = shlex.join(word for package in packages for word in ("--with", package))
        return f"the {extra} extra: add {options} after uvx or uv run"
    return f"the {extra} extra: {shlex.join([*_installer(), *packages])}"


def _installer() -> list[str]:
    prefix = Path(sys.prefix)
    if (prefix / "pipx_metadata.json").exists():
        return ["pipx", "inject", prefix.name]
    if find_spec("pip"):
        return [sys.executable, "-m", "pip", "install"]
    config = prefix / "pyvenv.cfg"
    if config.exists() and re.search(rb"^uv *=", config.read_bytes(), re.MULTILINE):
        return ["uv", "pip", "install", "--python", sys.executable]
    return ["pip", "--python", sys.executable, "install"]
