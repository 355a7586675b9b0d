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
        files.extraction_filter = getattr(tarfile, "data_filter", None)  # since Python 3.11.4
        files.extractall(folder / commit)
    return [
        "env",
        f"PYTHONPATH={folder / commit / 'src'}",
        "BARNABAS_PURE=1",
        sys.executable,
        "-m",
        "barnabas",
    ]
