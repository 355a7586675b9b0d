"""Copies of `clients/` and `examples/` outside the checkout, installed as the manual tells users to."""

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from harness import toolchain

ROOT = toolchain.HARNESS.parent
PROGRAMS = {"java": "mvn", "go": "go", "node": "npm"}

_MAVEN = (
    r"<repositories>.*</repositories>(.*barnabas-junit</artifactId>\s*<version>)[^<]*",
    r"\g<1>0.1.0-SNAPSHOT",
)
FROM_CLONE = {
    "java/pom.xml": _MAVEN,
    "spring-boot/pom.xml": _MAVEN,
    "quarkus/pom.xml": _MAVEN,
    "go/go.mod": (r"\Z", "\nreplace barnabas.test/barnabastest => ../../clients/go\n"),
    "node/package.json": (r'(?<="barnabas-testing": ")[^"]*', "file:../../clients/node"),
}
"""The examples use a release. These substitutions point them at the clone instead."""


def environment() -> dict[str, str]:
    """Return the environment for builds, with this `barnabas` on the PATH."""
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"], "/usr/local/go/bin"])
    quiet = {"npm_config_audit": "false", "npm_config_fund": "false", "NO_COLOR": "1"}
    short_lived = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -DargLine=-XX:TieredStopAtLevel=1"
    return os.environ | quiet | {"PATH": path, "MAVEN_OPTS": short_lived}


@dataclass(frozen=True, slots=True)
class Clone:
    """A folder with copies of `clients/` and `examples/`."""

    path: Path

    @classmethod
    def at(cls, path: Path, examples: Path = ROOT / "examples") -> Clone:
        for folder in (ROOT / "clients", examples):
            built = shutil.ignore_patterns("node_modules", "target", "__pycache__")
            shutil.copytree(folder, path / folder.name, ignore=built)
        for name, (released, cloned) in FROM_CLONE.items():
            file = path / "examples" / name
            file.write_text(re.sub(released, cloned, file.read_text(), flags=re.DOTALL))
        return cls(path)

    def shell(self, command: str, folder: Path | str, *, code: int = 0) -> str:
        """Run a shell command in `folder` (clone-relative); check the exit code and return the output."""
        done = subprocess.run(
            ["sh", "-ec", command],
            cwd=self.path / folder,
            env=environment() | {"CLONE": str(self.path)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert done.returncode == code, f"{command}: exit code {done.returncode}\n{done.stdout[-10_000:]}"
        return done.stdout

    def install(self, language: str, project: Path) -> None:
        """Install a language's testing library with its guide's command, or raise ToolchainMissingError."""
        if shutil.which(PROGRAMS[language], path=environment()["PATH"]) is None:
            raise toolchain.ToolchainMissingError(f"there is no {PROGRAMS[language]}")
        section = (ROOT / f"docs/guides/testing-{language}.md").read_text().partition("\n## ")[0]
        self.shell(re.findall(f"(?m)^{PROGRAMS[language]} .*", section)[0], project)
