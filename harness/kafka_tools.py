"""Runs Apache Kafka's command-line tools, in a JVM shared by a test process or in one of their own.

tools/ToolRunner.java calls main methods in sequence, which saves a second of JVM startup per tool. Use
run_tool() for the few tools that keep working after main returns.
"""

import atexit
import base64
import functools
import re
import subprocess
import threading
from pathlib import Path
from typing import NamedTuple

from harness import toolchain
from harness.jvm import java

TOOL_TIMEOUT_S = 120
CLOSE_TIMEOUT_S = 5

DUMP_LOG = "org.apache.kafka.tools.DumpLogSegments"
TOPICS = "org.apache.kafka.tools.TopicCommand"
STORAGE = "kafka.tools.StorageTool"

COMPLAINTS = (
    "Exception",
    "isvalid: false",
    "isValid: false",
    "invalid bytes at the end of",
    "Non-consecutive offsets in",
    "Mismatches in",
    "not found in",
    "out of order timestamp",
    "timestamp mismatch",
    "Error at",
    "Ignoring unknown file",
)
"""What kafka-dump-log prints for a corrupt file. It still exits with 0."""

_FALSE_GAP = re.compile(r"^Non-consecutive offsets in .*\n  -1 is followed by \d+\n(?!  )", re.MULTILINE)
"""A false warning for any valid uncompressed segment that does not start at offset 0."""


class ToolResult(NamedTuple):
    status: int
    out: str
    err: str


class KafkaTools:
    """A shared JVM, started by the first tool and restarted after a tool times out.

    Raises:
        ToolchainMissingError: no Java, or no jars.
    """

    def __init__(self) -> None:
        classes = toolchain.compiled_java(Path(__file__).parent / "java" / "tools")
        self._command = java("ToolRunner", classes=classes)
        self._process: subprocess.Popen[str] | None = None
        self._lock = threading.Lock()

    def run(
        self, name: str, *arguments: str, stdin: str = "", timeout_s: float = TOOL_TIMEOUT_S
    ) -> ToolResult:
        """Run a main class in the shared JVM. A leading dot in `name` stands for org.apache.kafka.tools."""
        main_class = f"org.apache.kafka.tools{name}" if name.startswith(".") else name
        words = [base64.b64encode(word.encode()).decode() for word in (stdin, main_class, *arguments)]
        with self._lock:
            response = self._ask("\t".join(words) + "\n", timeout_s)
        assert response, f"{main_class} {arguments} did not respond in {timeout_s} s, or ended its JVM"
        status, out, err = response.rstrip("\n").split("\t")
        return ToolResult(int(status), base64.b64decode(out).decode(), base64.b64decode(err).decode())

    def _ask(self, line: str, timeout_s: float) -> str:
        process = self._running()
        assert process.stdin is not None
        assert process.stdout is not None
        watchdog = threading.Timer(timeout_s, process.kill)
        watchdog.start()
        try:
            process.stdin.write(line)
            process.stdin.flush()
            return process.stdout.readline()
        finally:
            watchdog.cancel()

    def _running(self) -> subprocess.Popen[str]:
        if self._process is None or self._process.poll() is not None:
            self._process = subprocess.Popen(
                self._command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
            )
        return self._process

    def close(self) -> None:
        if self._process is None:
            return
        try:
            self._process.communicate(timeout=CLOSE_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
        self._process = None


@functools.cache
def shared_tools() -> KafkaTools:
    """Return this process's KafkaTools, closed at exit. Raises ToolchainMissingError."""
    tools = KafkaTools()
    atexit.register(tools.close)
    return tools


def run_tool(
    main_class: str, *arguments: str, stdin: str | None = None, timeout_s: float = TOOL_TIMEOUT_S
) -> subprocess.CompletedProcess[str]:
    """Run an Apache Kafka tool in its own JVM."""
    done = subprocess.run(
        java(main_class, *arguments),
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=timeout_s,
    )
    toolchain.publish_archives()
    return done


def dump_log(*files: Path, deep: bool = True, index_sanity: bool = False, extra: tuple[str, ...] = ()) -> str:
    """Check segments, indexes or snapshots with kafka-dump-log, and return its output.

    Raises:
        AssertionError: it exited with an error, or found a mismatch, a wrong CRC or trailing bytes.
    """
    arguments = ["--files", ",".join(map(str, files)), *extra]
    if deep:
        arguments.append("--deep-iteration")
    if index_sanity:
        arguments.append("--index-sanity-check")
    done = shared_tools().run(DUMP_LOG, *arguments)
    output = _FALSE_GAP.sub("", done.out + done.err)
    bad = [line for line in output.splitlines() if any(word in line for word in COMPLAINTS)]
    assert not bad, "kafka-dump-log complains:\n" + "\n".join(bad) + done.err[-2000:] + done.out[-500:]
    assert done.status == 0, f"kafka-dump-log failed:\n{output[-3000:]}"
    return done.out
