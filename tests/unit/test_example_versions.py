"""The examples and the manual name the libraries' version, which is the broker's."""

import re

import pytest

import barnabas
from harness.libraries import ROOT
from tools.release.libraries import semver


@pytest.mark.parametrize(
    ("file", "before", "spelled"),
    [
        ("examples/java/pom.xml", r"barnabas-junit</artifactId>\s*<version>", str),
        ("examples/spring-boot/pom.xml", r"barnabas-junit</artifactId>\s*<version>", str),
        ("examples/quarkus/pom.xml", r"barnabas-junit</artifactId>\s*<version>", str),
        ("examples/java/build.gradle", "barnabas-junit:", str),
        ("docs/guides/distributing.md", "barnabas-junit:", str),
        ("examples/go/go.mod", "barnabastest v", semver),
        ("examples/node/package.json", '"barnabas-testing": "', semver),
    ],
)
def test_a_dependency_has_the_brokers_version(file, before, spelled):
    named = re.findall(rf"{before}([\w.-]+)", (ROOT / file).read_text())
    assert set(named) == {spelled(barnabas.__version__)}


def test_the_java_guide_names_the_version_that_a_clone_installs():
    named = re.findall(
        r"barnabas-junit(?::|</artifactId>\s*<version>)([\w.-]+)",
        (ROOT / "docs/guides/testing-java.md").read_text(),
    )
    assert set(named) == {re.search(r"<version>(.*?)<", (ROOT / "clients/java/pom.xml").read_text())[1]}


@pytest.mark.parametrize(
    ("version", "expected"), [("1.2.3", "1.2.3"), ("0.5.0.dev0", "0.5.0-dev0"), ("1.0.0rc1", "1.0.0-rc1")]
)
def test_npm_and_go_get_a_semantic_version(version, expected):
    assert semver(version) == expected
