"""Exploration with only a release's test library, by a user without Python."""

import shutil
import subprocess
from xml.etree import ElementTree

import pytest

from harness import toolchain
from tests.release.test_one_dependency import commands, go, node, registry, shared, user  # noqa: F401
from tests.support import release

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]

EXPLORE = "-Dbarnabas.explore -Dbarnabas.explore.kinds=refuse_output -Dbarnabas.explore.report=report.html"


@pytest.mark.parametrize("tool", ["mvn", "gradle"])
def test_one_property_finds_a_listener_that_logs_a_failed_send_and_nothing_in_its_twin(user, tool):  # noqa: F811
    folder = shutil.copytree(release.ROOT / "tests/clients/projects/explore", user.home / f"explore-{tool}")
    command = "mvn -B"
    if tool == "gradle":
        installed = toolchain.conda_program("gradle", "gradle").resolve().parents[1]
        command = f"'{shutil.copytree(installed, folder / 'installation')}/bin/gradle' --no-daemon"
    subprocess.run(["chown", "-R", "65534:65534", user.home], check=True)
    output = user.run(f"{command} test {EXPLORE}", folder, code=1, BARNABAS_VERSION=release.VERSION)
    assert "[lost]" in output, output
    assert "AliasFor" not in output
    suites = [ElementTree.parse(one).getroot() for one in folder.glob("**/TEST-*.xml")]
    results = {one.get("name"): (one.get("tests"), one.get("failures"), one.get("errors")) for one in suites}
    assert results == {
        "example.CarelessTest": ("1", "1", "0"),
        "example.CarefulTest": ("1", "0", "0"),
        "example.AcceptingTest": ("1", "0", "0"),
    }
    assert "CarefulTest.billsEachOrder: 3 fault(s) injected; 0 broke it" in output
    assert "<mark>lost: key ann</mark>" in (folder / "report.html").read_text()
    (failure,) = (one.text for suite in suites for one in suite.iter("failure"))
    replay = failure.partition(f"Replay: {tool} ")[2].partition("\n")[0]
    assert "[lost]" in user.run(f"{command} {replay}", folder, code=1, BARNABAS_VERSION=release.VERSION)


def test_npx_and_go_run_start_the_bundles_command(user, node, go):  # noqa: F811
    assert release.VERSION in user.run("npx --no -- barnabas --version", node[1])
    user.run("npx --no barnabas run -- sh -c 'exit 7'", node[1], code=7)
    proxy = commands("Go").splitlines()[0]
    command = f"{proxy}; go run barnabas.test/barnabastest/barnabas run -- sh -c 'exit 7'"
    assert "exit status 7" in user.run(command, go[1], code=1)
