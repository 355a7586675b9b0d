"""Runs the load generators in load/. Each prints its figures as one line of JSON."""

import atexit
import functools
import json
import select
import subprocess
from collections.abc import Sequence

from benchmarks.compare import host
from benchmarks.compare.brokers import JVM_FLAGS, Broker
from benchmarks.compare.native import SOURCES, compiled
from benchmarks.compare.results import Figures
from benchmarks.traffic import BenchmarkError
from harness import toolchain

GRACE_S = 60


def run_program(name: str, arguments: Sequence[object], seconds: float) -> Figures:
    command = [compiled(name), *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=seconds + GRACE_S)
    if done.returncode:
        raise BenchmarkError(f"{name} exited with {done.returncode}: {done.stderr[-200:]}")
    return json.loads(done.stdout)


def load(
    broker: Broker,
    frames: list[bytes],
    seconds: float,
    *options: object,
    expected: bytes = b"",
    tls: bool = False,
) -> Figures:
    """Repeat each frame on a connection of its own. See load.c for the options."""
    requests, response = broker.directory / "requests", broker.directory / "response"
    requests.write_bytes(b"".join(frames))
    if expected:
        response.write_bytes(expected)
        options += ("-x", response)
    options += ("-t", broker.tls_port) if tls else (broker.port,)
    before = host.work_cpu_s(broker.pid)
    found = run_program("load", [*options, len(frames), seconds, requests], seconds)
    if found["missing"]:
        raise BenchmarkError(f"{found['missing']} requests got no response")
    return found | {"request_cpu_us": (host.work_cpu_s(broker.pid) - before) * 1e6 / found["responses"]}


@functools.cache
def _java_client(main_class: str) -> subprocess.Popen[str]:
    classpath = f"{toolchain.kafka_classpath()}:{toolchain.compiled_java(SOURCES)}"
    command = [toolchain.java_command(), *JVM_FLAGS, "-cp", classpath, main_class]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    atexit.register(process.kill)
    return process


def run_java(arguments: Sequence[object], main_class: str = "Pipeline", seconds: float = 0) -> Figures:
    """Run a Java generator in one long-lived JVM, so that the client is warm too."""
    process = _java_client(main_class)
    print(*arguments, sep="\t", file=process.stdin, flush=True)
    output = select.poll()  # select() rejects descriptors above 1023
    output.register(process.stdout, select.POLLIN)
    if not output.poll((seconds + GRACE_S) * 1000):
        process.kill()
    if not (line := process.stdout.readline()):
        _java_client.cache_clear()
        raise BenchmarkError(f"the Java client exited with {process.wait()}")
    return json.loads(line)
