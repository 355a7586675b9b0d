"""Manages the fault, request counts and history of one broker or cluster during one run of a test."""

from __future__ import annotations

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.settling import Settling
from barnabas.net.local_client import NoBrokerError
from barnabas.system.modes import FOLDER_MODE
from barnabas.testing.events import Event
from barnabas.testing.hooks import count_requests, end_count, end_rule, mark_rule, record_history
from barnabas.testing.journal import Journal

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule
    from barnabas.testing.kafka import KafkaBase
    from barnabas.testing.node import Node

Seen = dict[tuple[str, int | None], dict[str, int]]
"""Request counts by API, for each broker.

A broker is identified by its fixture and its position in the cluster.
"""


class Trial:
    """Injects a fault, if any, into one broker or cluster for one run of a test, and counts its requests.

    The counts and the fault continue across broker restarts.

    Args:
        history: a file to which the brokers append the run's events until `finish`.

    Attributes:
        left_out: the ids of the brokers that were not running at the start.
    """

    def __init__(
        self,
        fixture: str,
        kafka: KafkaBase,
        fault: Fault | None,
        history: Path | None = None,
        *,
        expectation: Expectation | None = None,
    ) -> None:
        nodes = kafka.hooks.nodes
        self._nodes: list[Node] = [node for node in nodes if node.is_running]
        self.left_out = [node.node_id for node in nodes if node not in self._nodes]
        self.seen: Seen = {
            (fixture, nodes.index(node) if len(nodes) > 1 else None): count_requests(node)
            for node in self._nodes
        }
        self._recording = nodes if history else []
        for position, node in enumerate(self._recording):
            record_history(node, {"path": str(history), "position": position})
        self._kafka, self._history, self._fault = kafka, history, fault
        self._rule: Rule | None = None
        self._settling: Settling | None = None
        if fault and fault.fixture in ("", fixture):
            running = {None, *map(nodes.index, self._nodes)} if self._nodes else set()
            if running >= {one.broker for one in (fault, *fault.others)}:
                self._rule = fault.install(kafka)
                self.keep_fault()
        if history and history.parent.exists():
            kafka.hooks.recording = self
            expectation = expectation or Expectation()
            kafka.hooks.calls.record(Journal(history, has_input=expectation.has_input))
            if not expectation.has_input:
                kafka.hooks.note(Event(kind="no input"))
            for proxy in kafka.hooks.proxies:
                proxy.requests.clear()
            kafka.hooks.calls.observers.left_out = expectation.test_tables
            kafka.hooks.calls.observers.record(kafka.hooks.calls.journal)
            own = fault if self._rule else None
            self._settling = Settling(kafka, history, own, self._rule, expectation)
            self._settling.begin()

    def settle(self) -> None:
        """Mark the end of the test's body, and wait for the service under test to finish its work.

        Consumer lag is waited for only if the service keeps running after the body. Later calls do nothing.
        """
        if self._settling:
            self._settling.run()

    def read_early(self) -> None:
        """Snapshot the service's database tables now, in case the test deletes their rows before it ends.

        This does nothing unless the run's `Expectation` allows time for such snapshots.
        """
        if self._settling and self._settling.early_readings:
            self._settling.early_readings.read_when_settled()

    def read_at_first_write(self, withholding: Rule) -> None:
        """Take the initial snapshot of the service's database tables when the test produces its first record.

        An earlier snapshot could show rows that the test's setup then deletes.

        Args:
            withholding: a fault rule that keeps all records from consumers. It is removed after the snapshot.
        """
        if self._settling:
            self._settling.read_at_first_write(withholding)

    def discard_history(self) -> None:
        """Delete the history file. Call it after `finish`, if the test turned out not to use this broker."""
        if self._history:
            self._history.unlink()

    def keep_fault(self) -> None:
        """Keep the fault active until `finish`, even if the test clears faults or restarts a broker."""
        if self._rule:
            mark_rule(self._rule, "is_kept")

    def finish(self) -> bool:
        """End the run: remove the fault, stop recording, and store the final request counts in `seen`.

        Return whether the fault was triggered.
        """
        is_staged = self._settling is not None and self._settling.end()
        is_hit = self._rule is not None and end_rule(self._rule)
        if self._kafka.hooks.recording is self:
            self._kafka.hooks.recording = None
            self._kafka.hooks.calls.observers.record(None)
            self._kafka.hooks.calls.record(None)
        for node in self._nodes:
            end_count(node)
        for node in self._recording:
            with suppress(NoBrokerError):
                record_history(node, None)
        if self._history and (folder := os.environ.get("BARNABAS_KEEP_HISTORIES")):
            name = quote(self._fault.option, safe=",=")[:150] if self._fault else "run"
            os.makedirs(folder, FOLDER_MODE, exist_ok=True)
            shutil.copy(self._history, Path(folder, f"{time.time_ns()}-{name}.jsonl"))
        return is_hit or is_staged
