"""Lets `barnabas run` inject its fault into test brokers that its command starts itself (*guests*).

`barnabas run` passes the path of a directory in an environment variable. A guest runs in a
`barnabas test-server` or in a Python test. That process reads the fault from the directory, and appends its
request counts and reports to files there.

A test server can outlive the process that started it, so the end of the command does not mean that all
results are written. Each guest's process therefore holds a shared file lock until it is done, and
`barnabas run` waits for the lock.

Faults and histories change between versions of Barnabas, so a run that has either refuses a guest of another
version. Any other run accepts such a guest, which only counts requests and writes reports.
"""

from __future__ import annotations

import atexit
import json
import os
import secrets
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from barnabas import __version__
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.trial import Seen, Trial
from barnabas.system.file_calls import open_for_append
from barnabas.system.locks import lock_shared, try_exclusive_lock
from barnabas.system.processes import leave_group
from barnabas.testing.plugin import TRIAL_VARIABLE
from barnabas.testing.processes import StartupError, wait_while

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase

VARIABLE: Final = TRIAL_VARIABLE

_EXIT_WAIT_S: Final = 5


def _other_version_error(run_version: str, guest_version: str) -> StartupError:
    """An empty version stands for the releases that do not state theirs."""
    run_version, guest_version = (version or "0.14.0 or earlier" for version in (run_version, guest_version))
    return StartupError(
        f"`barnabas run` is version {run_version}, but its command started a test broker of version "
        f"{guest_version}. --explore and --fault need the same version for both, so upgrade the older one."
    )


class SharedTrial:
    """The directory through which `barnabas run` communicates with its command during one run.

    The command may start test brokers of its own. These brokers read the fault to inject from the directory,
    and write their results there.

    `finish` sets `is_used`. `collect` sets the other attributes.

    Attributes:
        guests: how many brokers and clusters the command started.
        lost: how many of the command's brokers and clusters never wrote their results.
        reports: the diagnostic reports of the command's brokers, to show if the command failed.
        is_used: True if the broker that was passed to `finish` received any request.
    """

    def __init__(self, directory: Path) -> None:
        self._directory, self._pid = directory, os.getpid()
        self._results = open_for_append(str(directory / "results"))
        self._trials: dict[KafkaBase, Trial] = {}
        self._is_guest = False
        self.guests = self.lost = 0
        self.reports: list[str] = []
        self.is_used = False

    @classmethod
    def create(
        cls,
        directory: Path,
        fault: Fault | None,
        *,
        wants_reports: bool = False,
        wants_histories: bool = False,
        expectation: Expectation,
    ) -> SharedTrial:
        """Prepare `directory` for one run of the command, and write `fault` there.

        The caller passes that path to the command in the environment variable VARIABLE.
        """
        (directory / "version").write_text(__version__)
        (directory / "fault").write_text(fault.option if fault else "")
        if wants_histories:
            (directory / "histories").mkdir()
            (directory / "expectation").write_text(expectation.text())
        (directory / "events").touch()
        if wants_reports:
            (directory / "wants-reports").touch()
        return cls(directory)

    @classmethod
    def join(cls, *, leaves_group: bool = True) -> SharedTrial | None:
        """Open the shared directory of the `barnabas run` that this process runs under, or return None.

        Args:
            leaves_group: move this process out of the command's process group. `barnabas run` kills that
                group at its time limit, and this process must survive to report a fault that made the command
                hang.
        """
        if not (directory := os.environ.get(VARIABLE)) or not os.access(directory, os.W_OK):
            return None
        if leaves_group:
            leave_group()
        shared = cls(Path(directory))
        shared._is_guest = True
        lock_shared(shared._results)
        return shared

    def add(self, kafka: KafkaBase) -> None:
        """Start counting the requests to a started broker or cluster, and inject the shared fault.

        Raises:
            StartupError: `barnabas run` is another version, and wants a fault or a history.
        """
        try:
            text = (self._directory / "fault").read_text()
        except FileNotFoundError:  # this process has outlived `barnabas run`
            return
        run_version, expectation = "", None
        with suppress(FileNotFoundError):
            run_version = (self._directory / "version").read_text()
        self._note("started", __version__)
        if run_version != __version__ and self._needs_same_version:
            raise _other_version_error(run_version, __version__)
        with suppress(FileNotFoundError):
            expectation = Expectation.parse((self._directory / "expectation").read_text())
        folder = self._directory / "histories"
        self._trials[kafka] = Trial(
            "",
            kafka,
            Fault.parse(text) if text else None,
            folder / secrets.token_hex(8) if folder.exists() else None,
            expectation=expectation,
        )
        if self._is_guest and (self._directory / "wants-reports").exists():
            kafka.hooks.on_report = partial(self._note, "asked")

    @property
    def _needs_same_version(self) -> bool:
        return (self._directory / "histories").exists() or bool((self._directory / "fault").read_text())

    @contextmanager
    def including(self, kafka: KafkaBase) -> Iterator[None]:
        """During a `with` block, inject the run's fault into the broker `kafka`, and count its requests."""
        self.add(kafka)
        try:
            yield
        finally:
            self.finish(kafka)

    def _note(self, event: str, text: str = "") -> None:
        if self._is_guest:
            with (
                suppress(FileNotFoundError),
                open(open_for_append(f"{self._directory}/events"), "wb", 0) as events,
            ):
                events.write(json.dumps([event, text]).encode() + b"\n")

    def finish(self, kafka: KafkaBase, *, is_left_open: bool = False) -> None:
        """Record a broker's or cluster's request counts and whether the fault hit. Call before closing it."""
        if os.getpid() != self._pid or not (trial := self._trials.pop(kafka, None)):
            return
        is_hit = trial.finish()
        self.is_used = any(trial.seen.values())
        seen = [(broker, counts) for (_, broker), counts in trial.seen.items()]
        os.write(self._results, json.dumps([is_hit, seen]).encode() + b"\n")
        self._note("finished")
        if kafka.hooks.on_report:
            kafka.hooks.on_report = None
            with suppress(OSError):  # `shutdown` has removed its files
                self._note("left open" if is_left_open else "closed", kafka.report())

    def collect(self) -> tuple[bool, Seen]:
        """End the run, and read the results that its brokers wrote.

        Return whether the fault was triggered, and the number of requests by broker id and API. If the
        command started several brokers with the same id, the highest of their counts is used.

        Raises:
            StartupError: the run had a fault or a history, and a guest was another version.
        """
        with suppress(TimeoutError):  # a build daemon keeps its test server
            wait_while(lambda: not try_exclusive_lock(self._results), _EXIT_WAIT_S)
        os.close(self._results)
        results, events = self._read("results"), self._read("events")
        other_versions = {version for event, version in events if event == "started"} - {__version__}
        if other_versions and self._needs_same_version:
            raise _other_version_error(__version__, min(other_versions))
        kinds = Counter(event for event, _ in events)
        self.guests, self.lost = kinds["started"], kinds["started"] - kinds["finished"]
        # A library asks for the report when a test fails, and a test that is cut off leaves its broker open.
        chosen = [report for event, report in events if event in ("asked", "left open")]
        self.reports = list(dict.fromkeys(chosen or [text for event, text in events if event == "closed"]))
        seen: Seen = {}
        for broker, counts in (one for _, brokers in results for one in brokers):
            seen["", broker] = Counter(seen.get(("", broker))) | Counter(counts)
        return any(is_hit for is_hit, _ in results), seen

    @property
    def history_files(self) -> list[Path]:
        return sorted(self._directory.glob("histories/*"))

    def histories(self) -> list[History]:
        """Return the recorded events of each broker or cluster. Call this after `collect`.

        The list is empty unless `create` was called with `wants_histories`.
        """
        return [History.parse(path.read_text()) for path in self.history_files]

    def _read(self, name: str) -> list[Any]:
        complete_lines = (self._directory / name).read_text().split("\n")[:-1]
        return [json.loads(line) for line in complete_lines]


@contextmanager
def as_guest(kafka: KafkaBase) -> Iterator[None]:
    """If this process runs under `barnabas run`, apply that run's fault to a broker during a `with` block.

    The broker's request counts are reported back to `barnabas run`.
    """
    if (shared := SharedTrial.join(leaves_group=False)) is None:
        yield
        return
    at_exit = atexit.register(partial(shared.finish, kafka, is_left_open=True))
    try:
        with shared.including(kafka):
            yield
    finally:
        atexit.unregister(at_exit)
        os.close(shared._results)
