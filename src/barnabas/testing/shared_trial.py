"""Extends `barnabas run --explore` or `--fault` to the brokers that its command starts itself.

`barnabas run` names a directory in an environment variable. Each `barnabas test-server` below it reads the
fault there, appends its request counts, and holds a shared lock until it exits: it outlives its caller.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from barnabas.testing.fault_plan import Fault
from barnabas.testing.fault_search import Seen, Trial
from barnabas.testing.processes import wait_while

if TYPE_CHECKING:
    from barnabas.testing.kafka import _Kafka

VARIABLE: Final = "BARNABAS_TRIAL_DIR"

_EXIT_WAIT_S: Final = 5


class SharedTrial:
    """One process's part in a `barnabas run --explore` or `--fault`, shared through a directory."""

    def __init__(self, directory: Path) -> None:
        self._fault_path, self._results_path = directory / "fault", directory / "results"
        self._results = os.open(self._results_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        self._trials: dict[_Kafka, Trial] = {}

    @classmethod
    def create(cls, directory: Path, fault: Fault | None) -> SharedTrial:
        """Start a trial by writing `fault` to `directory`. The caller passes that path in VARIABLE."""
        (directory / "fault").write_text(fault.option if fault else "")
        return cls(directory)

    @classmethod
    def join(cls) -> SharedTrial | None:
        """Join the enclosing `barnabas run --explore` or `--fault`; return None without one.

        This process leaves the process group that the time limit kills, so that it can still report a fault
        that made the command hang.
        """
        if not (directory := os.environ.get(VARIABLE)) or not os.path.isdir(directory):
            return None
        with suppress(PermissionError):  # it leads a group of its own already
            os.setsid()
        shared = cls(Path(directory))
        fcntl.flock(shared._results, fcntl.LOCK_SH)
        return shared

    def add(self, kafka: _Kafka) -> None:
        """Start counting the requests to a started broker or cluster, and inject the shared fault."""
        text = self._fault_path.read_text()
        trial = self._trials[kafka] = Trial("", kafka, Fault.parse(text) if text else None)
        trial.keep_fault()

    def finish(self, kafka: _Kafka) -> None:
        """Record a broker's or cluster's request counts and whether the fault hit. Call before closing it."""
        if trial := self._trials.pop(kafka, None):
            is_hit = trial.finish()
            seen = [(broker, counts) for (_, broker), counts in trial.seen.items()]
            os.write(self._results, json.dumps([is_hit, seen]).encode() + b"\n")

    def collect(self) -> tuple[bool, Seen]:
        """End the trial; return whether the fault hit, and the highest request count per broker and API."""

        def is_in_use() -> bool:
            with suppress(BlockingIOError):
                fcntl.flock(self._results, fcntl.LOCK_EX | fcntl.LOCK_NB)
                return False
            return True

        with suppress(TimeoutError):  # a build daemon keeps its test server
            wait_while(is_in_use, _EXIT_WAIT_S)
        os.close(self._results)
        results = [json.loads(line) for line in self._results_path.read_text().splitlines()]
        seen: Seen = {}
        for broker, counts in (one for _, brokers in results for one in brokers):
            seen["", broker] = Counter(seen.get(("", broker))) | Counter(counts)
        return any(is_hit for is_hit, _ in results), seen
