"""Locates Java and the jars pinned in `controller_jars.txt`, to run Apache Kafka's controller."""

import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from importlib.resources import files
from pathlib import Path
from typing import Final, NamedTuple

from barnabas.operations.launcher.errors import LaunchError
from barnabas.operations.launcher.maven import Repository

JAVA_MIN: Final = 17


class Jar(NamedTuple):
    """A jar in a Maven repository, pinned by checksum."""

    sha256: str
    size_bytes: int
    name: str

    @property
    def path(self) -> Path:
        home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        return home.absolute() / "barnabas" / "controller-jars" / Path(self.name).name

    def is_cached(self) -> bool:
        """Whether the cached jar exists and has the pinned checksum."""
        return self.path.is_file() and hashlib.sha256(self.path.read_bytes()).hexdigest() == self.sha256

    def download(self, repository: Repository, advance: Callable[[int], None]) -> None:
        """Download the jar into the cache, reporting progress in bytes, or raise LaunchError."""
        content = repository.download(self.name, self.size_bytes, advance)
        if hashlib.sha256(content).hexdigest() != self.sha256:
            raise LaunchError(f"{repository.url_of(self.name)} does not have the pinned SHA-256 checksum")
        self.path.parent.mkdir(parents=True, exist_ok=True)
        partial = self.path.with_suffix(f".{os.getpid()}.part")
        partial.write_bytes(content)
        partial.replace(self.path)


def pinned_jars() -> list[Jar]:
    """Return the jars that Apache Kafka 4.4's controller needs."""
    rows = map(str.split, files(__package__).joinpath("controller_jars.txt").read_text().splitlines())
    return [Jar(sha256, int(size), name) for sha256, size, name in rows]


def controller_command() -> list[str]:
    """Return the Java command that runs Apache Kafka's controller, without its properties file.

    Raises LaunchError if Java is missing or too old.
    """
    home = os.environ.get("JAVA_HOME")
    java = (home and shutil.which("java", path=f"{home}/bin")) or shutil.which("java")
    banner = subprocess.run([java, "-version"], capture_output=True, check=False).stderr if java else b""
    version = re.search(rb'version "(?:1\.)?(\d+)', banner)
    if not java or not version or int(version[1]) < JAVA_MIN:
        found = f"{java} is Java {int(version[1])}" if version else "none was found in JAVA_HOME or PATH"
        raise LaunchError(
            f"Apache Kafka's controller needs Java {JAVA_MIN} or later, but {found}; install it, "
            "or use --controller embedded"
        )
    classpath = os.pathsep.join(str(jar.path) for jar in pinned_jars())
    return [java, "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath, "kafka.Kafka"]
