"""One broker's or cluster's part in one run of a test: its fault, request counts and history."""

from __future__ import annotations

import os
import shutil
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from barnabas.net.local_client import NoBrokerError
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.settling import Settling
from barnabas.testing.journal import Journal, Tail

if TYPE_CHECKING:
    from barnabas.testing.faults import Rule
    from barnabas.testing.kafka import _Kafka
    from barnabas.testing.node import Node

Seen = dict[tuple[str, int | None], dict[str, int]]
"""(fixture, position in a cluster's brokers) -> API -> the number of requests."""


class Trial:
    """Counts the requests that one broker or cluster gets from now on, and injects a fault, if any.

    Both continue across restarts.

    Args:
        history: a file to which the brokers append their history until `finish`.
        has_records: whether that includes the keys and hashes of records.
        waits_for_lag: False if the service keeps some lag even without a fault.

    Attributes:
        left_out: the ids of the brokers that were not running at the start.
    """

    def __init__(
        self,
        fixture: str,
        kafka: _Kafka,
        fault: Fault | None,
        history: Path | None = None,
        *,
        has_records: bool = True,
        waits_for_lag: bool = True,
    ) -> None:
        nodes = list(kafka._nodes)
        self._nodes: list[Node] = [node for node in nodes if node.is_running]
        self.left_out = [node.node_id for node in nodes if node not in self._nodes]
        self.seen: Seen = {
            (fixture, nodes.index(node) if len(nodes) > 1 else None): node._count_requests()
            for node in self._nodes
        }
        self._recording = nodes if history else []
        for position, node in enumerate(self._recording):
            node._record({"path": str(history), "position": position, "has_records": has_records})
        self._kafka, self._history, self._fault = kafka, history, fault
        self._is_over = threading.Event()
        self._rule: Rule | None = None
        self._settling: Settling | None = None
        if fault and fault.fixture in ("", fixture):
            running = {None, *map(nodes.index, self._nodes)} if self._nodes else set()
            if running >= {one.broker for one in (fault, *fault.others)}:
                self._rule = fault.install(kafka)
                self.keep_fault()
        if history and history.parent.exists():
            kafka._recording = self
            kafka._calls.record(Journal(history))
            own = fault if self._rule else None
            self._settling = Settling(kafka, history, own, self._rule, waits_for_lag=waits_for_lag)
            if own and own.spec.signal:
                threading.Thread(target=self._signal_at_hit, args=(history, own), daemon=True).start()

    def _signal_at_hit(self, history: Path, fault: Fault) -> None:
        tail = Tail(history)
        while not self._is_over.wait(0.01):
            if any(event.kind == "fault" for event in tail.read()):
                for service in list(self._kafka._services):
                    service._interrupt(is_kill=fault.spec.signal == "SIGKILL")
                return

    def settle(self) -> None:
        """End the test's body, and keep a declared service running until it has no lag. Only once."""
        if self._settling:
            self._settling.run()

    def keep_fault(self) -> None:
        """Exempt the fault from `faults.clear` and restarts, so that it lasts until `finish`."""
        for _, state in self._rule._installed if self._rule else ():
            state["is_kept"] = True

    def finish(self) -> bool:
        """Complete the request counts in `seen`, remove the fault, and return whether it hit a request."""
        states = [state for _, state in self._rule._installed] if self._rule else []
        for state in states:
            state["is_removed"] = True
        self._is_over.set()
        self._kafka._calls._sync_rules()
        if self._kafka._recording is self:
            self._kafka._recording = None
            self._kafka._calls.record(None)
        for node in self._nodes:
            with suppress(NoBrokerError):
                node._sync_rules()
            node._requests = None
        for node in self._recording:
            with suppress(NoBrokerError):
                node._record(None)
        if self._history and (folder := os.environ.get("BARNABAS_KEEP_HISTORIES")):
            name = quote(self._fault.option, safe=",=")[:150] if self._fault else "run"
            os.makedirs(folder, exist_ok=True)
            shutil.copy(self._history, Path(folder, f"{time.time_ns()}-{name}.jsonl"))
        return any(state["hits"] for state in states) or bool(self._settling and self._settling.has_backlog)
