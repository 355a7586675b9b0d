"""Earlier releases, from this checkout's history."""

import io
import subprocess
import sys
import tarfile

from harness import toolchain


def release_program(commit, folder):
    """Unpack a release below `folder`, and return its `barnabas` command."""
    archive = ["git", "archive", commit, "src/barnabas"]
    done = subprocess.run(archive, cwd=toolchain.TESTS.parent, capture_output=True, check=False)
    if done.returncode:
        toolchain.unavailable(f"this checkout lacks the commit {commit}")
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as files:
        files.extractall(folder / commit, filter="data")
    return [
        "env",
        f"PYTHONPATH={folder / commit / 'src'}",
        "BARNABAS_PURE=1",
        sys.executable,
        "-m",
        "barnabas",
    ]
