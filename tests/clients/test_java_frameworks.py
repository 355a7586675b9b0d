"""The Java library with real Spring Boot, Quarkus, Gradle and the oldest JUnit that it supports."""

import re
import shutil
from contextlib import ExitStack, suppress

import pytest

from barnabas.system.sockets import reserve_port
from harness import kerberos, toolchain
from harness.libraries import ROOT
from harness.ports import HOST, reserved_port
from tests.clients.java_projects import ONE_FAULT, PROJECTS, dependency, spring_project

RECIPES = (ROOT / "docs/guides/testing-containers.md").read_text()

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]


def recipe(heading):
    return re.search(rf"(?s)# {re.escape(heading)}\n.*?```java\n(.*?)```", RECIPES)[1]


@pytest.mark.parametrize(
    ("boot", "has_kafka_test"), [("4.2.1", True), ("4.2.1", False), ("3.5.6", True), ("2.7.18", False)]
)
def test_the_annotation_alone_connects_a_spring_boot_application(
    clone, version, tmp_path, boot, has_kafka_test
):
    # Spring Boot 2's own Kafka client cannot log in with SASL on Java 25.
    more = [dependency("org.apache.kafka", "kafka-clients", "3.9.1")] if boot < "3" else []
    project, sources = spring_project("spring", tmp_path, version, boot, has_kafka_test, more)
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


@pytest.mark.parametrize("boot", ["4.2.1", "3.5.6"])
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
        run("mvn -B test -Dtest='*Test,!BarnabasTest,!ProviderTest,!ParameterTest,!CombinedTest*'", 6)
    replace("org.springframework.kafka.test.context.EmbeddedKafka", "barnabas.junit.EmbeddedKafka")
    output = run("mvn -B test", 13)
    for text in ("log.dir has no effect", "ports has no effect in KRaft mode"):
        assert text in output, output
    output = clone.shell("mvn -B test -Dtest='*Mistakes'", project, code=1)
    for text in (
        "cannot resolve the topic ${my.topic}: that needs a Spring context",
        "cannot have listeners=SASL_PLAINTEXT://localhost:0; remove it, and add @Barnabas(port = ...)",
        "cannot read the brokerPropertiesLocation classpath:absent.properties",
        "give either value or count",
        "log.dir cannot be set on a test broker; remove it",
        "Tests run: 5, Failures: 0, Errors: 5",
    ):
        assert text in output, output


def consecutive_ports(held, count):
    """Reserve ports that follow each other, until `held` is closed."""
    for _ in range(100):
        first = held.enter_context(reserved_port())
        with suppress(OSError, OverflowError):
            return [first, *(reserve_port(held, HOST, first + step) for step in range(1, count))]
    raise AssertionError(f"there are no {count} free ports in a row")


def test_thirty_public_setups_start_or_name_their_remedy(clone, version, tmp_path):
    more = [
        dependency("org.springframework.boot", "spring-boot-testcontainers"),
        dependency("org.testcontainers", "junit-jupiter"),
        dependency("org.junit.vintage", "junit-vintage-engine"),
    ]
    project, sources = spring_project("public_setups", tmp_path, version, "3.5.6", True, more)
    with ExitStack() as held:
        ports = {str(10001 + step): str(port) for step, port in enumerate(consecutive_ports(held, 7))}
        for file in (sources / "EmbeddedSetups.java", project / "src/test/resources/application.properties"):
            file.write_text(re.sub(r"\b1000[1-7]\b", lambda found: ports[found[0]], file.read_text()))
        output = clone.shell("mvn -B test -Dtest='Setup*'", project)
    assert "Tests run: 30, Failures: 0, Errors: 0, Skipped: 0\n" in output, output


@pytest.mark.parametrize("boot", ["4.2.1", "3.5.6"])
def test_a_service_connection_logs_in_unless_the_application_has_a_login(clone, version, tmp_path, boot):
    more = [dependency("org.springframework.boot", "spring-boot-testcontainers")]
    output = clone.shell(
        "mvn -B test", spring_project("service_logins", tmp_path, version, boot, False, more)[0]
    )
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0\n" in output, output


def test_springs_placeholder_for_the_brokers_works_with_kerberos(clone, version, tmp_path, tmp_path_factory):
    project, sources = spring_project("spring", tmp_path, version, "3.5.6", True)
    (sources / "ServiceConnectionTest.java").unlink()
    shutil.copy(PROJECTS / "kerberos/SpringKerberosTest.java", sources)
    with kerberos.installed(tmp_path_factory.mktemp("modules")):
        output = clone.shell("mvn -B test -Dtest=SpringKerberosTest", project)
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0\n" in output, output


@pytest.mark.parametrize(
    ("boot", "package"), [("4.2.1", "kafka.autoconfigure"), ("3.5.6", "autoconfigure.kafka")]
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
