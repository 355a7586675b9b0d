"""A copy of the package that a test changes as a contributor would, beside the unchanged C extension."""

import re
import shutil
import sys
from pathlib import Path

import barnabas
from barnabas.net.local_client import ask, socket_path
from harness import toolchain


def copy_package(folder):
    return shutil.copytree(Path(barnabas.__file__).parent, folder / "src" / "barnabas")


def insert(path, before, line):
    """Put a line before the one that starts with `before`, with its indentation."""
    text, count = re.subn(rf"(?m)^( *)(?={re.escape(before)})", rf"\1{line}\n\1", path.read_text())
    assert count == 1, before
    path.write_text(text)


def python_of(copy):
    """Return the command for an interpreter that imports the copy, and the tests."""
    return ["env", f"PYTHONPATH={copy.parent}:{toolchain.TESTS.parent}", sys.executable]


def served_in_c(broker, api):
    return ask(socket_path(str(broker.data_dir)), "statistics")["request_paths"][api].get("", 0)
