"""Runs suites again under `./dev test --portable` and `--windows-disk`.

Each option changes a whole pytest process, so each case starts its own.
"""

import subprocess
import sys

import pytest

from harness.toolchain import TESTS

pytestmark = [pytest.mark.extended, pytest.mark.timeout(1800)]

PORTABLE_SMOKE = "tests/testing/test_any_platform.py tests/net/test_reactor.py"
PORTABLE = "-n3 --dist=loadgroup tests/net tests/server tests/unit/system tests/testing/test_any_platform.py"

WINDOWS_DISK_SMOKE = "tests/crash/test_deletions.py"
WINDOWS_DISK = """
    -n2 --dist=loadgroup tests/unit/storage tests/unit/replica tests/unit/metadata
    tests/crash/test_deletions.py tests/crash/test_compaction_crash.py tests/crash/test_log_crash.py
"""


@pytest.mark.parametrize(
    ("option", "arguments"),
    [
        pytest.param("--portable", PORTABLE_SMOKE, id="macOS smoke"),
        pytest.param("--windows-disk", WINDOWS_DISK_SMOKE, id="Windows smoke"),
        pytest.param("--portable", PORTABLE, id="macOS", marks=pytest.mark.slow),
        pytest.param("--windows-disk", WINDOWS_DISK, id="Windows", marks=pytest.mark.slow),
    ],
)
def test_suites_pass_on_an_imitated_platform(option: str, arguments: str) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.run", option, *arguments.split()],
        cwd=TESTS.parent,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-20_000:]
