"""Runs a broker as an unprivileged user who can write only where the broker's settings say.

The user owns nothing but the configured directories, so the kernel refuses other writes and the broker logs
that. World-writable directories are searched for its files. It may read everything, because the interpreter
and pytest's directories are often below a private home. Without root, the user is not switched and only the
log is checked.
"""

import compileall
import functools
import glob
import os
import re
import subprocess
import sys
import time
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from urllib.parse import unquote, urlsplit

import barnabas
from harness import toolchain

ENABLED = ContextVar("confinement", default=False)
"""Whether new brokers are confined. Benchmarks and demos leave it off."""

UID = 20_000 + os.getpid() % 40_000
"""One per test process, and within the 65,536 ids that a container usually maps."""

_WORLD_WRITABLE = ("/tmp", "/var/tmp", "/dev/shm")
_REFUSED = re.compile(r"^.*(?:Permission denied|PermissionError).*", re.MULTILINE)


@functools.cache
def _switch_user() -> list[str]:
    """Return the command prefix that runs as an unprivileged user; [] if not root or setpriv fails."""
    if os.geteuid():
        return []
    prefix = ["setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups"]
    prefix += ["--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
    try:
        subprocess.run([*prefix, sys.executable, "-c", "import barnabas"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError) as error:
        why = f"brokers run as root, because setpriv failed: {getattr(error, 'stderr', error)}"
        assert not toolchain.required(), why
        warnings.warn(why, stacklevel=1)
        return []
    # The user cannot write bytecode, and would compile the package at every startup.
    compileall.compile_dir(Path(barnabas.__file__).parent, quiet=2)
    return prefix


def _configured_directories(settings: Mapping[str, str]) -> Iterator[Path]:
    for name in ("log.dirs", "metadata.log.dir", "remote.log.cache.dir"):
        for path in map(Path, filter(None, settings.get(name, "").split(","))):
            with suppress(OSError):  # the broker reports an unusable path
                path.mkdir(parents=True, exist_ok=True)
            yield path
    if (store := urlsplit(settings.get("remote.log.storage.url", ""))).scheme == "file":
        yield Path(unquote(store.path))
    if "request.log.file" in settings:
        yield Path(settings["request.log.file"]).parent


class Confinement:
    """Confines one broker's writes to its configured directories, across restarts."""

    def __init__(self, log_path: Path | None = None) -> None:
        self._is_enabled = ENABLED.get()
        self._log_path = log_path
        self._created_s = time.time()

    def prepare(self, settings: Mapping[str, str]) -> list[str]:
        """Chown the configured directories to the unprivileged user; return the command prefix, if any."""
        if not self._is_enabled or not _switch_user():
            return []
        for directory in _configured_directories(settings):
            # Other brokers may be deleting from a shared store, which `Path.rglob` does not survive.
            for name in (".", *glob.iglob("**", root_dir=directory, recursive=True, include_hidden=True)):
                with suppress(FileNotFoundError):
                    os.lchown(directory.resolve() / name, UID, UID)
        return [*_switch_user()]

    def check(self) -> None:
        """Fail if the broker wrote, or tried to write, outside its directories."""
        if not self._is_enabled:
            return
        if self._log_path is not None and self._log_path.exists():
            refused = _REFUSED.search(self._log_path.read_text(errors="replace"))
            assert refused is None, f"a write outside the configured directories: {refused[0]}"
        for directory in filter(Path.is_dir, map(Path, _WORLD_WRITABLE)):
            for path in directory.iterdir():
                with suppress(FileNotFoundError):
                    status = path.lstat()
                    is_new = status.st_uid == UID and status.st_ctime >= self._created_s
                    assert not is_new, f"a write outside the configured directories: {path}"
