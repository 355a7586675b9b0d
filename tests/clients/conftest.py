"""A copy of the libraries for each test module, and the Java library built from it."""

import re
import shutil

import pytest

from harness import toolchain
from harness.libraries import Clone


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    return Clone.at(tmp_path_factory.mktemp("a clone"))


@pytest.fixture(scope="module")
def version(clone):
    """The version of the library, which is now in the local Maven repository."""
    if shutil.which("mvn") is None:
        raise toolchain.ToolchainMissingError("there is no mvn")
    clone.shell("mvn -B install -DskipTests", "clients/java")
    return re.search(r"<version>(.*)</version>", (clone.path / "clients/java/pom.xml").read_text())[1]
