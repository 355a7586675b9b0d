"""The source archive, and the wheel without the extension from which all wheels are made.

Both are built from a copy without the files that git ignores, so that no earlier build gets in. The
wheel is built from the source archive, which proves that archive complete.
"""

import shutil
import tarfile
from dataclasses import dataclass
from pathlib import Path

from tools.release.workspace import ROOT, cached, digest, run, run_module

_PACKAGED = ("src", "pyproject.toml", "setup.py", "README.md", "LICENSE")


@dataclass(frozen=True, slots=True)
class Source:
    """The results. `tree` is the unpacked archive."""

    version: str
    archive: Path
    tree: Path
    pure_wheel: Path


def build() -> Source:
    listed = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *_PACKAGED)
    files = sorted({ROOT / name for name in listed.split("\0") if (ROOT / name).is_file()})
    folder = cached("source", [digest(files, ROOT)], lambda folder: _build(files, folder))
    (archive,), (wheel,) = folder.glob("*.tar.gz"), folder.glob("*.whl")
    name = archive.name.removesuffix(".tar.gz")
    return Source(name.removeprefix("barnabas-"), archive, folder / name, wheel)


def _build(files: list[Path], folder: Path) -> None:
    checkout = folder / "checkout"
    for file in files:
        copy = checkout / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    # The extension is optional, so a compiler that fails leaves it out.
    run_module("build", "--no-isolation", "--outdir", folder, checkout, env={"CC": "false"})
    shutil.rmtree(checkout)
    with tarfile.open(next(folder.glob("*.tar.gz"))) as archive:
        archive.extractall(folder)
