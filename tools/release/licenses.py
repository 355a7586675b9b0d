"""Collects the licence of each package in a bundle. A package without one fails the release."""

import json
import re
import shutil
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

from tools.release.workspace import ReleaseError, files_in

_LICENCE_FILE = re.compile(r"(LICEN[CS]E|COPYING|COPYRIGHT|NOTICE)(?!.*\.pyc?$).*", re.IGNORECASE)

_INTRODUCTION = """\
Barnabas is under the Apache License 2.0. Its bundle also contains these packages, from conda-forge and PyPI,
where their source is available. Each has a folder here with its licence. A folder `sboms` lists the libraries
that are compiled into a package, with their licences. SQLite is in the public domain, and has no folder.

The packages are unchanged, except that Python lacks unused modules and debug information, and on Linux and
macOS its ssl.py ends with an addition that finds the system's certificates. To replace a package, such as one
under the LGPL, replace its files in site-packages, including __pycache__.

"""


class _Package(NamedTuple):
    name: str
    version: str
    licence: str
    files: dict[Path, Path]
    """Name in the package's folder of licences -> source."""


def collect(folder: Path, conda_packages: list[Path], site: Path) -> None:
    """Fill `folder` with a README.txt that lists the packages, and a folder for each."""
    packages = [*map(_from_conda, conda_packages), *_from_pypi(site)]
    lines = []
    for name, version, licence, files in sorted(packages, key=lambda package: package.name.lower()):
        is_public_domain = licence == "blessing"  # SPDX's name for the notice of SQLite
        if not is_public_domain and not any(_LICENCE_FILE.fullmatch(file.name) for file in files):
            raise ReleaseError(f"{name} {version} has no licence file")
        for inside, source in files.items():
            (folder / name / inside).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, folder / name / inside)
        lines.append(f"{name:<28}{version:<16}{licence}\n")
    (folder / "README.txt").write_text(_INTRODUCTION + "".join(lines))


def _from_conda(package: Path) -> _Package:
    index, folder = json.loads((package / "info/index.json").read_text()), package / "info/licenses"
    files = {file.relative_to(folder): file for file in files_in(folder)}
    return _Package(index["name"], index["version"], index["license"], files)


def _from_pypi(site: Path) -> Iterator[_Package]:
    for info in site.glob("*.dist-info"):
        package = metadata.Distribution.at(info)
        files = {
            file.relative_to(info): file for file in (*files_in(info / "licenses"), *files_in(info / "sboms"))
        }
        for file in package.files or ():
            if _LICENCE_FILE.fullmatch(file.name):
                files[Path(str(file).removeprefix(f"{info.name}/"))] = site / file
        fields = package.metadata
        classifiers = [one for one in fields.get_all("Classifier", []) if one.startswith("License ::")]
        licence = fields.get("License-Expression") or fields.get("License") or "".join(classifiers[:1])
        name = licence.rpartition(" :: ")[2].partition("\n")[0]
        yield _Package(package.name, package.version, name or "see its folder", files)
