"""The libraries in `clients/`: lint, their own tests, the examples, and exploration of programs.

They take minutes, so all are slow. `.ci/run` runs those named `test_ci_*`.
"""

import json
import os
import re
import shlex
import shutil
from pathlib import Path

import pytest

from harness import toolchain

PROGRAMS = Path(__file__).with_name("programs")
OAUTH = PROGRAMS.with_name("projects") / "oauth"
JACKSON = """<dependencies><dependency><groupId>com.fasterxml.jackson.core</groupId>
<artifactId>jackson-databind</artifactId><version>2.21.7</version></dependency>"""

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]


def project(clone, tmp_path_factory, language):
    """Return a copy of an example with the library installed only by the guide's command."""
    folder = tmp_path_factory.mktemp(language) / "project"
    shutil.copytree(clone.path / "examples" / language, folder)
    if language == "go":
        (folder / "go.mod").write_text(re.sub(r".*barnabas.*\n", "", (folder / "go.mod").read_text()))
    elif language == "node":  # Jest and Vitest are 300 packages
        version = json.loads((folder / "package.json").read_text())["devDependencies"]["kafkajs"]
        (folder / "package.json").write_text(json.dumps({"dependencies": {"kafkajs": version}}))
    clone.install(language, folder)
    return folder


@pytest.fixture(scope="module")
def java(clone, tmp_path_factory):
    return project(clone, tmp_path_factory, "java")


@pytest.fixture(scope="module")
def go(clone, tmp_path_factory):
    return project(clone, tmp_path_factory, "go")


@pytest.fixture(scope="module")
def node(clone, tmp_path_factory):
    return project(clone, tmp_path_factory, "node")


def test_ci_java_library_and_example_pass_their_tests(clone, java):
    strict = "rm -r target/classes target/test-classes; mvn -B test -Dmaven.compiler.failOnWarning"
    assert "Tests run: 40, Failures: 0, Errors: 0, Skipped: 0" in clone.shell(strict, "clients/java")
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0" in clone.shell("mvn -B test", java)


def test_ci_go_library_and_example_pass_lint_and_their_tests(clone, go):
    assert clone.shell("gofmt -l clients examples", "") == ""
    assert "ok " in clone.shell("go vet ./...; go test -count=1 ./...", "clients/go")
    assert clone.shell("go test -count=1 -v ./...", go).count("--- PASS") == 2


def test_ci_node_library_and_example_pass_their_tests(clone, node):
    assert " pass 19\n" in clone.shell("npm install; npm run lint; npm test", "clients/node")
    assert " pass 2\n" in clone.shell("node --test node.test.mjs", node)


def test_the_go_library_and_example_pass_under_the_race_detector(clone, go):
    assert "ok " in clone.shell("go test -race -count=2 ./...", "clients/go")
    assert "ok " in clone.shell("go test -race ./...", "examples/go")


def test_the_spring_boot_example_passes_its_test(clone, java):
    assert "Tests run: 1, Failures: 0, Errors: 0" in clone.shell("mvn -B test", "examples/spring-boot")


def test_jest_and_vitest_print_the_report_on_failure_and_jest_files_share_a_server(clone, node, tmp_path):
    node = clone.path / "examples/node"
    assert re.search(r"(?s)Tests: +1 passed.*Tests +1 passed", clone.shell("npm install; npm test", node))
    assert "open handle" not in clone.shell("npx jest --detectOpenHandles jest.test", node)
    wrapper = tmp_path / "barnabas"
    wrapper.write_text(f'#!/bin/sh\necho started | tee -a {tmp_path}/starts\nexec barnabas "$@"\n')
    wrapper.chmod(0o755)
    for name in ("one", "two"):
        (node / f"failing-{name}.test.js").write_text(
            'const { withBroker } = require("barnabas-testing");\n'
            f'test("x", () => withBroker({{ topics: ["{name}"] }}, () => expect(1).toBe(2)), 60_000);'
        )
    output = clone.shell(f"BARNABAS_BIN={wrapper} npx jest --runInBand failing", node, code=1)
    assert ("one-0: start 0" in output, "two-0: start 0" in output) == (True, True), output
    assert (tmp_path / "starts").read_text() == "started\n"
    (node / "wrong.test.ts").write_text(
        'import { startBroker } from "barnabas-testing"; import { expect, test } from "vitest";\n'
        'test("x", async (t) => { await startBroker(t, { topics: ["a"] }); expect(1).toBe(2); }, 60_000);'
    )
    assert "a-0: start 0" in clone.shell("npx vitest run wrong", node, code=1)


def test_jest_and_vitest_print_the_report_of_a_test_that_times_out(clone, node):
    node = clone.path / "examples/node"
    clone.shell("npm install", node)
    (node / "hangs.test.js").write_text(
        'const { withBroker } = require("barnabas-testing");\n'
        'test("x", () => withBroker({ topics: ["a"] }, () => new Promise(() => {})), 15_000);'
    )
    assert re.search(r"(?s)a-0: start 0.*Exceeded timeout", clone.shell("npx jest hangs", node, code=1))
    (node / "stalls.test.ts").write_text(
        'import { startBroker } from "barnabas-testing"; import { test } from "vitest";\n'
        'test("x", (t) => startBroker(t, { topics: ["a"] }).then(() => new Promise(() => {})), 15_000);'
    )
    assert re.search(r"(?s)timed out.*a-0: start 0", clone.shell("npx vitest run stalls", node, code=1))


def test_go_leaks_no_goroutine_and_prints_the_report_on_a_timeout_or_panic(clone, go, tmp_path):
    folder = shutil.copytree(go, tmp_path / "project")
    shutil.copytree(PROGRAMS.with_name("projects") / "go", folder / "ends")
    clone.shell("go get go.uber.org/goleak@v1.3.0; go test -count=1 ./ends -run Passes", folder)
    output = clone.shell("go test ./ends -run Hangs -timeout 15s", folder, code=1)
    assert re.search(r"(?s)report for TestHangs.*orders-0: start 0.*test timed out", output), output
    assert "orders-0: start 0" in clone.shell("go test ./ends -run Panics", folder, code=1)


@pytest.fixture
def command(request, clone, tmp_path):
    """A command that sends one order and fails if it is stored twice, and the folder to run it in."""
    if request.param == "java":
        classpath = os.pathsep.join([str(toolchain.compiled_java(PROGRAMS)), toolchain.kafka_classpath()])
        (tmp_path / "arguments").write_text(f'-cp "{classpath}"')
        return shlex.join(
            [toolchain.java_command(), *toolchain.JVM_FLAGS, "@arguments", "SendOrder"]
        ), tmp_path
    language = request.param.split()[0]
    folder = request.getfixturevalue(language)
    shutil.copytree(PROGRAMS, folder / "send", dirs_exist_ok=True)
    return {
        "go": "go test ./send -run Variable",
        "go library": "go test ./send -run Library",
        "node": "node send/send-order.js",
    }[request.param], folder


@pytest.mark.parametrize("command", ["java", "go", "go library", "node"], indirect=True)
def test_fault_exploration_finds_a_duplicate_record_only_without_idempotence(clone, command):
    text, folder = command
    explore = f"barnabas run --topic orders --explore -v -- {text}"
    output = clone.shell(f"IDEMPOTENT=false {explore}", folder, code=1)
    assert re.findall(r"(\S+): BROKE IT", output) == ["drop_response:Produce", "restart:Produce"], output
    replay = re.findall(r"Replay: (.*)", output)[0]
    assert "stored 2 times" in clone.shell(f"IDEMPOTENT=false {replay}", folder, code=1)
    output = clone.shell(f"IDEMPOTENT=true {explore}", folder)
    assert "drop_response:Produce: safe" in output, output


def test_junit_reruns_each_kind_of_test_and_reports_those_that_cannot_be_repeated(clone, java, tmp_path):
    folder = shutil.copytree(PROGRAMS.with_name("projects") / "reruns", tmp_path / "project")
    shutil.copy(java / "pom.xml", folder)
    options = "-Dbarnabas.explore.timeout=20 -Dbarnabas.explore.fork=false"
    output = clone.shell(f"mvn -B test -Dbarnabas.explore {options}", folder, code=1)
    assert "Tests run: 7, Failures: 1, Errors: 0" in output, output  # the class fails once for both tests
    assert set(re.findall(r"RerunsTest\.(\w+): The test fails when", output)) == {"counts", "hangs"}
    assert output.count("not explored: it sent no request that a fault") == 3
    for text in "barnabas run --explore", "expected: <1> but was: <2>", "it did not finish within":
        assert text in output, output
    output = clone.shell("mvn -B test -Dbarnabas.explore -Dbarnabas.explore.kind=all", folder, code=1)
    assert "barnabas.explore.kind is unknown" in output


def test_junit_says_so_when_it_has_explored_nothing(clone, java, tmp_path):
    folder = shutil.copytree(PROGRAMS.with_name("projects") / "reruns", tmp_path / "project")
    shutil.copy(java / "pom.xml", folder)
    one = "mvn -B test '-Dtest=RerunsTest#hasAFresh*'"
    assert "no fault hit a request" in clone.shell(f"{one} -Dbarnabas.explore", folder, code=1)
    output = clone.shell(f"{one} -Dbarnabas.explor -Dbarnabas.explore.kinds=all -Dbarnabas.version=1", folder)
    assert sorted(re.findall(r"(\S+) has no effect", output)) == ["barnabas.explor", "barnabas.explore.kinds"]
    output = clone.shell("mvn -B test -Dtest=RunsOnce -Dbarnabas.explore", folder, code=1)
    assert re.search("new JVM, because a second run in this JVM failed: .*JUnit skipped the rerun", output)
    assert "not explored: it sent no request" in output, output


def test_npx_and_go_run_start_the_command_with_its_arguments_and_exit_code(clone, node, go):
    arguments = "run -- sh -c 'echo \"$0\"; exit 7' 'a b'"
    for setting in "", "BARNABAS_BIN=barnabas":
        assert clone.shell(f"{setting} npx --no -- barnabas {arguments}", node, code=7) == "a b\n"
    itself = "BARNABAS_BIN=$PWD/node_modules/.bin/barnabas npx --no -- barnabas --version"
    assert "would start itself" in clone.shell(itself, node, code=1)
    clone.shell("go build -o built barnabas.test/barnabastest/barnabas", go)
    assert clone.shell(f"./built {arguments}", go, code=7) == "a b\n"


@pytest.mark.parametrize(
    ("language", "program", "folder", "command", "passed"),
    [
        (
            "java",
            "MutualTlsTest.java",
            "src/test/java",
            "mvn -B test -Dtest=MutualTlsTest",
            "Tests run: 1, Fa",
        ),
        ("go", "mutual_tls_test.go", "", "go test -count=1 -v -run MutualTLS .", "--- PASS: TestMutualTLS"),
        ("node", "mutual-tls.js", "", "node --test mutual-tls.js", " pass 1\n"),
    ],
    ids=["java", "go", "node"],
)
def test_mutual_tls_serves_only_a_client_with_the_certificate(
    clone, request, language, program, folder, command, passed
):
    example = request.getfixturevalue(language)
    copied = Path(shutil.copy(PROGRAMS.with_name("projects") / "mutual_tls" / program, example / folder))
    try:
        assert passed in clone.shell(command, example)
    finally:  # other tests count the example's tests
        for path in [copied, *example.glob(f"target/test-classes/{copied.stem}*")]:
            path.unlink()


def test_java_gets_oauth_tokens_with_our_handler_or_with_jackson_and_kafkas(clone, tmp_path_factory):
    folder = project(clone, tmp_path_factory, "java")
    shutil.copy(OAUTH / "OAuthTest.java", folder / "src/test/java")
    pom = (folder / "pom.xml").read_text()
    with_jackson = pom.replace("<dependencies>", JACKSON, 1)
    for text, handler in (
        (pom, "TokenHandler"),
        (with_jackson, "OAuthBearerLoginCallbackHandler"),
        (re.sub(r"(kafka-clients</artifactId>\s*<version>)[^<]+", r"\g<1>3.9.1", pom), "TokenHandler"),
    ):
        (folder / "pom.xml").write_text(text)
        output = clone.shell("mvn -B test -Dtest=OAuthTest", folder)
        assert ("Tests run: 4, Failures: 0, Errors: 0" in output, f".{handler}\n" in output) == (True, True)


@pytest.mark.parametrize(
    ("language", "program", "command", "passed"),
    [
        ("go", "oauth_test.go", "go test -count=1 -v -run OAuth .", "--- PASS: TestOAuth"),
        ("node", "oauth.js", "node --test oauth.js", " pass 3\n"),
    ],
    ids=["go", "node"],
)
def test_a_client_logs_in_with_an_oauth_token(clone, tmp_path_factory, language, program, command, passed):
    folder = project(clone, tmp_path_factory, language)
    shutil.copy(OAUTH / program, folder)
    assert passed in clone.shell(command, folder)
