"""The Java library with real Spring Boot, Quarkus, Gradle and the oldest JUnit that it supports."""

import re
import shutil
from contextlib import ExitStack

import pytest

from harness import toolchain
from harness.libraries import ROOT
from harness.ports import reserved_port
from tests.clients.java_projects import ONE_FAULT, PROJECTS, spring_project

RECIPES = (ROOT / "docs/guides/testing-containers.md").read_text()

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]


def recipe(heading):
    return re.search(rf"(?s)# {re.escape(heading)}\n.*?```java\n(.*?)```", RECIPES)[1]


@pytest.mark.parametrize(
    ("boot", "has_kafka_test"), [("4.2.0", True), ("4.2.0", False), ("3.5.6", True), ("2.7.18", False)]
)
def test_the_annotation_alone_connects_a_spring_boot_application(
    clone, version, tmp_path, boot, has_kafka_test
):
    project, sources = spring_project("spring", tmp_path, version, boot, has_kafka_test)
    (sources / "ServiceConnectionTest.java").unlink()
    if not has_kafka_test:
        (sources / "EmbeddedTest.java").unlink()
    passed = f"Tests run: {8 + has_kafka_test}, Failures: 0, Errors: 0, Skipped: 0\n"
    assert passed in clone.shell("mvn -B test -Dsurefire.runOrder=alphabetical", project)
    output = clone.shell("mvn -B test -Dtest='*Mistakes' -DtrimStackTrace=false", project, code=1)
    for text in (
        "cannot apply {strict=true} to onAMethod",
        "the test's properties set it to 127.0.0.1:1",
        "the test's properties set it to 127.0.0.1:2",
        "invoices-0: start 0",
        "@EmbeddedKafka would both" if has_kafka_test else "",
        f"Tests run: {4 + has_kafka_test}, Failures: 1, Errors: {3 + has_kafka_test}",
    ):
        assert text in output, output


@pytest.mark.parametrize("boot", ["4.2.0", "3.5.6"])
def test_tests_for_embedded_kafka_pass_with_springs_annotation_and_with_ours(clone, version, tmp_path, boot):
    project, sources = spring_project("embedded", tmp_path, version, boot, True)
    if boot >= "4":
        (sources / "ZooKeeperTest.java").unlink()
    else:  # whose default is ZooKeeper
        attributes = sources / "AttributesTest.java"
        attributes.write_text(attributes.read_text().replace("ports = 10001", "ports = 10001, kraft = true"))

    def run(command, count):
        passed = f"Tests run: {count + 3 * (boot < '4')}, Failures: 0, Errors: 0, Skipped: 0\n"
        output = clone.shell(command, project)
        assert passed in output, output
        return output

    def replace(old, new):
        for file in sources.iterdir():
            file.write_text(file.read_text().replace(old, new))

    with ExitStack() as ports:
        for number in ("10001", "10002", "10003"):
            replace(number, str(ports.enter_context(reserved_port())))
        run("mvn -B test -Dtest='*Test,!BarnabasTest,!ProviderTest,!ParameterTest,!CombinedTest*'", 5)
    replace("org.springframework.kafka.test.context.EmbeddedKafka", "barnabas.junit.EmbeddedKafka")
    output = run("mvn -B test", 11)
    for text in ("log.dir has no effect", "ports has no effect in KRaft mode"):
        assert text in output, output
    output = clone.shell("mvn -B test -Dtest='*Mistakes'", project, code=1)
    for text in (
        "cannot resolve the topic ${my.topic}: that needs a Spring context",
        "listeners cannot be set on a test broker; remove it, and use the argument port",
        "cannot read the brokerPropertiesLocation classpath:absent.properties",
        "give either value or count",
        "log.dir cannot be set on a test broker; remove it",
        "Tests run: 5, Failures: 0, Errors: 5",
    ):
        assert text in output, output


@pytest.mark.parametrize(
    ("boot", "package"), [("4.2.0", "kafka.autoconfigure"), ("3.5.6", "autoconfigure.kafka")]
)
def test_the_recipe_for_a_service_connection_works(clone, version, tmp_path, boot, package):
    project, sources = spring_project("spring", tmp_path, version, boot, False)
    (sources / "EmbeddedTest.java").unlink()
    imports = (
        "barnabas.junit.TestBroker",
        "java.util.List",
        f"org.springframework.boot.{package}.KafkaConnectionDetails",
        "org.springframework.boot.test.context.TestConfiguration",
        "org.springframework.context.annotation.Bean",
    )
    header = "package example;" + "".join(f"import {name};" for name in imports)
    (sources / "KafkaConfiguration.java").write_text(header + recipe("Spring Boot's `@ServiceConnection`"))
    output = clone.shell(f"mvn -B test -Dtest=ServiceConnectionTest {ONE_FAULT}", project)
    assert "fault(s) tried" in output, output
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0\n" in output


def test_the_recipe_for_quarkus_works(clone, version):
    example = clone.path / "examples/quarkus"
    assert recipe("Quarkus") in (example / "src/test/java/example/KafkaResource.java").read_text()
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0\n" in clone.shell("mvn -B test", example)
    assert "fault(s) tried" in clone.shell(f"mvn -B test {ONE_FAULT}", example)


def test_the_library_passes_its_tests_on_junit_5_8(clone, version):
    output = clone.shell("mvn -B test -Djunit.version=5.8.2 -Djunit.platform.version=1.8.2", "clients/java")
    assert re.search(r"Tests run: \d\d, Failures: 0, Errors: 0, Skipped: 0\n", output), output


def test_gradle_shows_the_report_and_warnings_on_its_console_with_junit_5_8(clone, version, tmp_path):
    project = shutil.copytree(PROJECTS / "gradle", tmp_path / "project")
    gradle = toolchain.conda_program("gradle", "gradle")
    home = toolchain.cache_dir() / "gradle-home"
    command = f"'{gradle}' --no-daemon -g '{home}' -Pbarnabas={version} -Pjunit=5.8.2 test"
    output = clone.shell(command, project, code=1)
    for text in (
        "4 tests completed, 1 failed",
        "Barnabas report for OrdersTest.fails:\nbroker 1",
        "orders-0: start 0",
        "runs without its class's [strict]",
        "runs without its class's {strict=true}: its broker is from a builder",
    ):
        assert text in output, output
