"""Builds the services in tests/bugs, and lays out the tests of those in Python."""

import functools
import shutil

from harness import toolchain

FOLDER = toolchain.TESTS / "bugs"
TOPICS = [f"--topic={name}" for name in ("orders", "invoices", "latest", "dead-letters")]
MODES = ("restarted", "once")
KEYED = (
    "serial", "live", "keyed_filter", "batching", "keyed_aggregate", "inbox", "retrying", "pool",
    "publishing", "outbox",
)  # fmt: skip
"""The designs of the Python service whose output has the keys of its input."""


def spring_classpath():
    jars = toolchain._jars("spring-jars", FOLDER / "spring/pom.xml")
    return ":".join(map(str, sorted(jars.glob("*.jar"))))


def java(folder, classpath, main):
    classes = toolchain.compiled_java(FOLDER / folder, classpath)
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    return [toolchain.java_command(), *toolchain.JVM_FLAGS, quiet, "-cp", f"{classes}:{classpath()}", main]


@functools.cache
def command(language):
    match language:
        case "go":
            return [str(toolchain.built_go(FOLDER / "go"))]
        case "sarama":
            return [str(toolchain.built_go(FOLDER / "sarama"))]
        case "node":
            return ["node", str(toolchain.installed_node(FOLDER / "node", "kafkajs"))]
        case "spring":
            return java("spring", spring_classpath, "SpringBilling")
    return java("streams", toolchain.streams_classpath, "StreamsBilling")


def python_files(service):
    """Return the module of a Python service, and that of its test."""
    names = ("ledger", "keyed_path") if service.split()[0] in KEYED else ("billing", "happy_path")
    return [FOLDER / f"python/{name}.py" for name in names]


def write_python_test(directory, service):
    """Copy a Python service and its test. `service` is the value of the test's SERVICE variable."""
    module, test = python_files(service)
    shutil.copy(module, directory)
    text = test.read_text().replace('os.environ["SERVICE"]', repr(service))
    (directory / "test_billing.py").write_text(text)
