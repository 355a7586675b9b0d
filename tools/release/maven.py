"""A Maven repository: `barnabas-junit`, and a jar with each platform's bundle.

Maven picks this machine's bundle by a profile of the library's POM. Gradle ignores such profiles and takes
the default one, which has every bundle.
"""

import hashlib
import re
import shutil
import tempfile
import zipfile
from collections.abc import Sequence
from pathlib import Path
from xml.etree import ElementTree

from tools.release import conda, libraries
from tools.release.bundles import Bundle
from tools.release.libraries import Files
from tools.release.workspace import cached, run

GROUP, LIBRARY = "barnabas", "barnabas-junit"
_SOURCES = "src/main/java/"
_SYSTEMS = {
    "linux": "<name>linux</name>",
    "macos": "<family>mac</family>",
    "windows": "<family>windows</family>",
}


def build(version: str, bundles: Sequence[Bundle]) -> Files:
    files = libraries.sources("java", version, bundles)
    sources = {name.removeprefix(_SOURCES): text for name, text in files.items() if name.startswith(_SOURCES)}
    jars = {"": _compile(files) | _meta(libraries.licenses()), "-sources": sources}
    built = _artifact(LIBRARY, version, _library_pom(version, bundles), jars)
    for bundle in bundles:
        content = {f"barnabas/{bundle.archive.name}": bundle.archive.read_bytes()} | libraries.licenses(
            bundle
        )
        built |= _artifact(_name(bundle), version, "", {"": _meta(content)})
    return built


def _name(bundle: Bundle) -> str:
    return f"barnabas-bundle-{bundle.target.name}"


def _meta(files: Files) -> Files:
    return {f"META-INF/{name}": content for name, content in files.items()}


def _compile(files: Files) -> Files:
    """Return the library's classes and resources."""

    def fill(folder: Path) -> None:
        with tempfile.TemporaryDirectory() as scratch:
            for name, content in files.items():
                (Path(scratch) / name).parent.mkdir(parents=True, exist_ok=True)
                (Path(scratch) / name).write_bytes(content)
            run(*_maven(), "--batch-mode", "--quiet", "-Dmaven.test.skip", "package", cwd=Path(scratch))
            shutil.copy(next(Path(scratch).glob(f"target/{LIBRARY}-*.jar")), folder / "library.jar")

    inputs = [hashlib.sha256(libraries.as_zip(files)).hexdigest()]
    with zipfile.ZipFile(cached("java", inputs, fill) / "library.jar") as jar:
        # Maven's own entries have the version of a clone.
        return {name: jar.read(name) for name in jar.namelist() if not name.startswith("META-INF/maven/")}


def _maven() -> list[str | Path]:
    javac = shutil.which("javac")
    found = javac and shutil.which("mvn") and re.search(r"javac (\d+)", run(javac, "-version"))
    return ["mvn"] if found and int(found[1]) >= 25 else [*conda.tools("maven", "openjdk=25"), "mvn"]


def _library_pom(version: str, bundles: Sequence[Bundle]) -> str:
    """Return the POM's body. The bundles are its only dependencies, so a project can pin nothing else."""

    def profile(name: str, activation: str, chosen: Sequence[Bundle]) -> str:
        dependencies = _dependencies([(GROUP, _name(bundle), version) for bundle in chosen])
        return f"<profile><id>{name}</id><activation>{activation}</activation>{dependencies}</profile>"

    profiles = profile("all-platforms", "<activeByDefault>true</activeByDefault>", bundles)
    for bundle in bundles:
        arch = "amd64" if bundle.target.name in ("linux-x86_64", "windows-x86_64") else bundle.target.arch
        profiles += profile(
            bundle.target.name, f"<os>{_SYSTEMS[bundle.target.os]}<arch>{arch}</arch></os>", [bundle]
        )
    own_license = "<licenses><license><name>Apache-2.0</name></license></licenses>"
    return f"{own_license}<profiles>{profiles}</profiles>"


def _coordinates(group: str, artifact: str, version: str) -> str:
    return f"<groupId>{group}</groupId><artifactId>{artifact}</artifactId><version>{version}</version>"


def _dependencies(needed: Sequence[Sequence[str]]) -> str:
    listed = "".join(f"<dependency>{_coordinates(*one)}</dependency>" for one in needed)
    return f"<dependencies>{listed}</dependencies>"


def _artifact(name: str, version: str, pom_body: str, jars: dict[str, Files]) -> Files:
    """Return an artifact's files with their checksums. `jars` has each jar's content by its classifier."""
    stem = f"maven/{GROUP}/{name}/{version}/{name}-{version}"
    pom = ElementTree.fromstring(
        f"<project><modelVersion>4.0.0</modelVersion>{_coordinates(GROUP, name, version)}{pom_body}</project>"
    )
    pom.set("xmlns", "http://maven.apache.org/POM/4.0.0")
    ElementTree.indent(pom)
    files = {f"{stem}{classifier}.jar": libraries.as_zip(content) for classifier, content in jars.items()}
    files[f"{stem}.pom"] = ElementTree.tostring(pom) + b"\n"
    return files | {
        f"{path}.{kind}": hashlib.new(kind, content).hexdigest().encode()
        for path, content in files.items()
        for kind in ("md5", "sha1")
    }
