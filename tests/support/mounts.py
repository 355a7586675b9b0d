"""Real file systems for tests."""

import subprocess
from contextlib import contextmanager

import pytest


@contextmanager
def small_file_system(mount):
    """Mount 8 MiB of tmpfs on a directory, or skip the test."""
    command = ["mount", "-t", "tmpfs", "-o", "size=8m", "barnabas-test", str(mount)]
    tried = subprocess.run(command, capture_output=True, text=True, check=False)
    if tried.returncode:
        pytest.skip(f"no file system can be mounted here: {tried.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", str(mount)], check=False, capture_output=True)
