"""Runs Barnabas as a subprocess through its command line. Restarts keep the port and directory."""

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import TracebackType

import psutil

from barnabas.net import local_client
from harness.confinement import Confinement
from harness.ports import free_ports

START_TIMEOUT_S = 20
STOP_TIMEOUT_S = 10
LOG_TAIL_CHARS = 6000

_LISTENING = re.compile(rb"listening on (\S+):(\d+)")


RECORDS_STAY = {"log.initial.task.delay.ms": "86400000"}
"""Delays retention. Test records are often years old, and would expire 30 seconds after startup."""
LONG_RUNNING = {"log.retention.check.interval.ms": "86400000"}
"""Delays the periodic retention check too, for brokers that run for more than five minutes."""
NO_SYNC = {"log.flush.interval.messages": str(2**63 - 1)}
"""Apache Kafka's default. Unlike `--no-sync`, earlier releases and Apache Kafka accept it too."""


class BarnabasBroker:
    """A Barnabas process.

    Args:
        directory: holds broker.log and, by default, the log directory `data`; created if missing.
        program: the `barnabas` command of another installation.
    """

    def __init__(
        self,
        directory: Path,
        *,
        data_dir: Path | None = None,
        overrides: Mapping[str, str] | None = None,
        program: Sequence[str] | None = None,
    ) -> None:
        self._program = program or [sys.executable, "-m", "barnabas"]
        self.directory = directory
        self.data_dir = data_dir or directory / "data"
        self.log_path = directory / "broker.log"
        self.host = "127.0.0.1"
        (self.port,) = free_ports(1)
        self.start_s = 0.0
        self._overrides = RECORDS_STAY | dict(overrides or {})
        self._process: subprocess.Popen[bytes] | None = None
        self._confinement = Confinement(self.log_path)
        directory.mkdir(parents=True, exist_ok=True)

    @property
    def bootstrap(self) -> str:
        """HOST:PORT for clients, stable across restarts."""
        return f"{self.host}:{self.port}"

    @property
    def pid(self) -> int:
        assert self._process is not None, "not running"
        return self._process.pid

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def command(self) -> list[str]:
        line = [*self._program, "serve", "--data-dir", str(self.data_dir), "--listen", self.bootstrap]
        for name, value in self._overrides.items():
            line += ["--override", f"{name}={value}"]
        return line

    def _confined_command(self) -> list[str]:
        return self._confinement.prepare({"log.dirs": str(self.data_dir)} | self._overrides) + self.command()

    def start(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Start the broker and wait until it listens. Raises AssertionError, with its log, if it does not."""
        assert self._process is None, "already running"
        began = time.monotonic()
        with self.log_path.open("ab") as log:
            self._process = subprocess.Popen(
                self._confined_command(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log
            )
        printed = self._read_until_listening(began + timeout_s)
        found = _LISTENING.search(printed)
        if found is None:
            status = self._process.poll()
            self.kill()
            fate = (
                f"did not say where it listens in {timeout_s} s"
                if status is None
                else f"exited with {status}"
            )
            raise AssertionError(f"barnabas {fate}; it printed {printed!r}, its log ends:\n{self.log_tail()}")
        self.port = int(found[2])
        self.start_s = time.monotonic() - began

    def _read_until_listening(self, deadline: float) -> bytes:
        assert self._process is not None
        assert self._process.stdout is not None
        fd = self._process.stdout.fileno()
        # select() rejects descriptors above 1023, which a long-running test worker reaches.
        readable = select.poll()
        readable.register(fd, select.POLLIN)
        printed = b""
        while _LISTENING.search(printed) is None or not printed.endswith(b"\n"):
            wait_s = deadline - time.monotonic()
            if wait_s <= 0 or not readable.poll(wait_s * 1000):
                break
            data = os.read(fd, 4096)
            if not data:
                self._process.wait()
                break
            printed += data
        return printed

    def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> float:
        """Shut down and return the seconds taken. Raises AssertionError on a timeout or nonzero status."""
        if self._process is None:
            return 0.0
        began = time.monotonic()
        process = self._process
        process.send_signal(signal.SIGTERM)
        try:
            status = process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError(f"barnabas did not stop in {timeout_s} s:\n{self.log_tail()}") from None
        self._forget()
        assert status == 0, f"barnabas ended with {status}:\n{self.log_tail()}"
        return time.monotonic() - began

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._forget()

    def start_and_kill(self, after_s: float) -> None:
        """Start the broker and send SIGKILL after `after_s`, even during startup."""
        with self.log_path.open("ab") as log:
            process = subprocess.Popen(
                self._confined_command(), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log
            )
        time.sleep(after_s)
        process.kill()
        process.wait()

    def restart(self) -> None:
        self.stop()
        self.start()

    def _forget(self) -> None:
        assert self._process is not None
        if self._process.stdout is not None:
            self._process.stdout.close()
        self._process = None
        self._confinement.check()

    def log_tail(self) -> str:
        return self.log_path.read_text(errors="replace")[-LOG_TAIL_CHARS:]

    def parked_fetches(self) -> int:
        path = local_client.socket_path(str(self.data_dir))
        waiting = local_client.ask(path, "statistics", {"partitions": False}, timeout_s=60)["waiting"]
        return int(waiting["fetch_purgatory"]["num_delayed_operations"])

    def rss_bytes(self) -> int:
        return psutil.Process(self.pid).memory_info().rss

    def __enter__(self) -> BarnabasBroker:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            error.add_note(f"barnabas' log ({self.log_path}) ends:\n{self.log_tail()}")
            self.kill()
        else:
            self.stop()


@contextlib.contextmanager
def running(directory: Path, overrides: Mapping[str, str] | None = None) -> Iterator[BarnabasBroker]:
    with BarnabasBroker(directory, overrides=overrides) as broker:
        yield broker
