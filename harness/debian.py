"""Debian 12 in a folder, with conda-forge's Python. It needs root, debootstrap, unshare and micromamba."""

import hashlib
import shutil
import ssl
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

from harness import toolchain

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
TRUSTED = "/trusted.pem"
"""The certificates that this machine trusts, for pip. Only `full` and what derives from it have the file."""

PYTHON, PYTHON_PREFIX = "3.15", "/usr/local/python"
COMPILER = "clang-19"
"""Debian 12's GCC cannot compile C23."""

INSTALL = "apt-get -qq -o Dpkg::Options::=--force-unsafe-io install --no-install-recommends"

SLIM = f"""
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d  # no package may start its service
chmod +x /usr/sbin/policy-rc.d
printf 'path-exclude=/usr/share/%s/*\\n' doc locale man > /etc/dpkg/dpkg.cfg.d/no-documents
rm -rf /usr/share/doc/* /usr/share/locale/* /usr/share/man/*
apt-get -qq update
{INSTALL} ca-certificates
for name in python python3 python{PYTHON}; do ln -s {PYTHON_PREFIX}/bin/$name /usr/local/bin; done
"""
FULL = f"apt-get -qq update\n{INSTALL} {COMPILER} libc6-dev libkrb5-dev curl"


def run_inside(root: Path, script: str, mounts: Mapping[Path, str] | None = None) -> str:
    """Run a shell script in a chroot whose mounts and processes end with it, and return its output."""
    binding = 'while [ "$1" != -- ]; do mount --bind "$1" "$2"; shift 2; done; shift; exec "$@"'
    pairs = [path for outer, inner in (mounts or {}).items() for path in (outer, f"{root}{inner}")]
    isolated = ["unshare", "--mount", "--pid", "--kill-child", f"--mount-proc={root}/proc"]
    variables = [
        f"PATH={PATH}",
        "DEBIAN_FRONTEND=noninteractive",
        f"PIP_CERT={TRUSTED}",
        "PIP_NO_CACHE_DIR=1",
        f"CC={COMPILER}",
    ]
    inside = ["chroot", root, "env", "-i", *variables, "bash", "-ec", script]
    command = [*isolated, "sh", "-ec", binding, "sh", *pairs, "--", *inside]
    return subprocess.check_output(command, stdin=subprocess.DEVNULL, text=True)


def cached(name: str, recipe: str, make: Callable[[Path], object]) -> Path:
    """Return the path that `make` filled for this recipe. An interrupted attempt is made again."""
    path = toolchain.cache_dir() / f"debian-{name}-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    with toolchain.locked(path.name):
        if not path.exists():
            partial = path.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            make(partial)
            partial.rename(path)
    return path


def derived(name: str, parent: Path, script: str, files: Mapping[str, str] | None = None) -> Path:
    """Return a copy of `parent` that got `files`, and in which `script` then ran."""

    def make(root: Path) -> None:
        subprocess.run(["cp", "--archive", "--reflink=auto", parent, root], check=True)
        for path, text in (files or {}).items():
            Path(f"{root}{path}").parent.mkdir(parents=True, exist_ok=True)
            Path(f"{root}{path}").write_text(text)
        run_inside(root, f"{script}\napt-get clean\nrm -rf /var/lib/apt/lists/*")

    return cached(name, f"{parent.name} {script} {files}", make)


def slim() -> Path:
    """Debian with Python, like the `python:slim` images."""

    def bootstrap(root: Path) -> None:
        command = ["debootstrap", "--variant=minbase", "bookworm", root]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
        conda = ["micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge"]
        conda += ["--always-copy", f"--prefix={root}{PYTHON_PREFIX}", f"--relocate-prefix={PYTHON_PREFIX}"]
        subprocess.run([*conda, f"python={PYTHON}", "pip"], check=True)

    return derived("slim", cached("minimal", f"bookworm {PYTHON}", bootstrap), SLIM)


def full() -> Path:
    """The same with a compiler, like the `python` images."""
    trusted = Path(ssl.get_default_verify_paths().cafile).read_text()
    return derived("full", slim(), FULL, {TRUSTED: trusted})
