"""Builds a release for tests, and prepares its artifacts as their users would."""

import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path

import barnabas
from harness import toolchain
from tests import run

ROOT = toolchain.TESTS.parent
VERSION = barnabas.__version__

UNPRIVILEGED = [] if os.geteuid() else ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
"""A command prefix. Unlike harness/confinement.py, it grants no right to read private files."""


def build(output, *options):
    """Run `./dev release` into a folder. The first run takes minutes; later ones use its cache."""
    if shutil.which("micromamba") is None:
        raise toolchain.ToolchainMissingError("there is no micromamba to build a release with")
    subprocess.run([ROOT / "dev", "release", f"--output={output}", *options], check=True)
    return output


@contextmanager
def public_folder():
    """Yield a temporary folder that every user may enter, unlike pytest's."""
    with tempfile.TemporaryDirectory(prefix="release with space-") as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


def unpack(dist, platform, folder):
    """Unpack a bundle and return its top folder."""
    name = f"barnabas-{VERSION}-{platform}"
    with tarfile.open(dist / f"{name}.tar.gz") as archive:
        archive.extractall(folder)
    return folder / name


def need_debian_packages(packages):
    """Install, where the suite may, the packages of a mapping from a file to the package that has it."""
    run.install([package for file, package in packages.items() if not os.path.exists(file)])
    if missing := [package for file, package in packages.items() if not os.path.exists(file)]:
        raise toolchain.ToolchainMissingError(f"on Debian, as root: apt-get install {' '.join(missing)}")


def conda_environment(prefix, platform, *packages):
    """Install packages of conda-forge for any platform, and return their folder."""
    if shutil.which("micromamba") is None:
        raise toolchain.ToolchainMissingError(f"there is no micromamba to install {packages[0]} with")
    conda = ["micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge"]
    conda += [f"--platform={platform}", f"--prefix={prefix}", "--no-pyc", *packages]
    systems = {"CONDA_OVERRIDE_GLIBC": "2.28", "CONDA_OVERRIDE_WIN": "10"}
    subprocess.run(conda, env=os.environ | systems, check=True)
    return prefix


def install_wheels(*arguments):
    """Run `uv pip install` with the pinned versions. Building a release has installed uv."""
    uv = [sys.executable, "-m", "uv", "pip", "install", "--quiet", "--only-binary=:all:"]
    subprocess.run([*uv, "--constraints=constraints.txt", *arguments], cwd=ROOT, check=True)


def smoke(*command, python=(sys.executable,), options=()):
    """Run the smoke suite against a command, and fail unless every test passes."""
    done = subprocess.run(
        [*python, "-m", "pytest", "--noconftest", "--tb=short", *options, "tests/smoke"],
        cwd=ROOT,
        env=os.environ | {"BARNABAS_SMOKE_COMMAND": shlex.join(map(str, command))},
        input="",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    print(done.stdout)
    assert done.returncode == 0
    assert "skipped" not in done.stdout
