"""Earlier releases, from this checkout's history."""

import io
import subprocess
import sys
import tarfile

from harness import toolchain

PREVIOUS_RELEASE = "87933938"
"""The commit of 0.15.0."""


def release_files(commit, folder, *paths):
    """Unpack these paths of a release below `folder`, and return the root of that partial checkout."""
    archive = ["git", "archive", commit, *paths]
    done = subprocess.run(archive, cwd=toolchain.TESTS.parent, capture_output=True, check=False)
    if done.returncode:
        toolchain.unavailable(f"this checkout lacks the commit {commit}")
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as files:
        files.extractall(folder / commit)
    return folder / commit


def release_program(commit, folder):
    """Unpack a release below `folder`, and return its `barnabas` command."""
    source = release_files(commit, folder, "src/barnabas") / "src"
    return ["env", f"PYTHONPATH={source}", "BARNABAS_PURE=1", sys.executable, "-m", "barnabas"]
