"""Builds the services of the bug collection, and explores their tests as a user would."""

import functools
import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness import toolchain
from tests.support.user_commands import run, run_pytest

FOLDER = Path(__file__).parent
TOPICS = [f"--topic={name}" for name in ("orders", "invoices", "latest", "dead-letters")]
MODES = ("restarted", "once")
KEYED = (
    "serial", "live", "keyed_filter", "batching", "keyed_aggregate", "inbox", "retrying", "pool",
    "publishing", "outbox",
)  # fmt: skip
"""The designs of the Python service whose output has the keys of its input."""

MISSED = {
    "Commits, then writes only to a database": "sink commits_first",
    "Commits part of an aggregate that is only in memory, and is not restarted": (
        "aggregating total_in_memory"
    ),
}
"""A row of the guide's table -> the Python service with that bug, which exploration does not find."""


@dataclass(frozen=True)
class Exploration:
    """The output of an exploration.

    Attributes:
        findings: the kind of fault and the cause of each, in order.
    """

    code: int
    output: str

    @property
    def findings(self):
        found = re.findall(
            r"\] (\S+).*: BROKE IT(?:\n| for the same cause:) .* \[(\w+)\]$", self.output, re.MULTILINE
        )
        kinds = [re.match(r"(?:add_)?(\w+)", fault)[1] for fault, _ in found]
        assert len(found) == self.output.count("BROKE IT"), self.output
        return list(zip(kinds, [cause for _, cause in found], strict=True))

    @property
    def reruns(self):
        return int(re.search(r"in (\d+) rerun", self.output)[1])

    @property
    def faults(self):
        return int(re.search(r"(\d+) fault.s. injected", self.output)[1])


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


def pytest_on(directory, service, *arguments):
    """Run the Python service's test. `service` is the value of its SERVICE variable."""
    module, test = python_files(service)
    shutil.copy(module, directory)
    test = test.read_text().replace('os.environ["SERVICE"]', repr(service))
    (directory / "test_billing.py").write_text(test)
    done = run_pytest(directory, *arguments)
    return Exploration(done.returncode, done.stdout)


def explore(directory, language, service, kinds="default", budget=50):
    if language == "python":
        options = [f"--kafka-explore-kinds={kinds}", f"--kafka-explore-budget={budget}"]
        return pytest_on(directory, service, "--kafka-explore", *options)
    options = ["--explore", f"--explore-kinds={kinds}", f"--explore-budget={budget}", *TOPICS]
    done = run(
        sys.executable,
        "-m",
        "barnabas",
        "run",
        *options,
        "--",
        *command(language),
        *service.split(),
        cwd=directory,
    )
    return Exploration(done.returncode, done.stdout)


def explored(*arguments):
    try:
        return explore(*arguments)
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))


def check_quiet(request, directory, language, service):
    """The normal budget covers the faults that reach the application, and the first in requests."""
    found = explored(
        directory, language, service, "all", 1000 if request.config.getoption("--exhaustive") else 22
    )
    assert (found.code, found.findings) == (0, []), found.output
    assert found.faults >= (10 if service.startswith("publishing") else 15), found.output


def cases(rows, *marks):
    """Return slow cases of (language, service), in both modes. Any worker can take any of them."""
    return [
        pytest.param(
            language,
            f"{service} {mode}",
            marks=[
                pytest.mark.slow,
                pytest.mark.xdist_group(f"bugs-{language}-{service}-{mode}".replace(" ", "-")),
                *([pytest.mark.interop] if language != "python" else []),
                *marks,
            ],
        )
        for language, service in rows
        for mode in MODES
    ]
