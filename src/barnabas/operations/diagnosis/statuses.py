"""Keeps the verdict on each group of one broker for its metrics and its console.

Only scrapes and pages start checks, so a broker that nobody watches does no work. A check runs on its own
thread, because with many groups it takes longer than a scrape may.
"""

import logging
import threading
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from barnabas.admin_socket.progress import TRAILS_MAX
from barnabas.net.local_client import CommandError, NoBrokerError
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.evidence import Evidence
from barnabas.operations.diagnosis.findings import Status
from barnabas.operations.diagnosis.overview import Verdict, verdict_of
from barnabas.operations.diagnosis.survey import Batches, RemoteEnds, Survey
from barnabas.operations.diagnosis.verdict import diagnose

VALID_S: Final = 300

_PAUSE_PER_CPU_S: Final = 50
"""Keeps the checks at 2% of a core. The broker's part of the work is smaller."""

_PAUSE_S_MAX: Final = 120
_GIVE_WAY_S: Final = 0.02
"""For each group, so that a check ends even if scrapes never do."""

_GROUPS_PER_S: Final = 100
"""A cautious estimate, to decide whether a scrape should wait for a check."""

_NOT_CHECKED: Final = Verdict(Status.UNKNOWN, "not_checked")

_log = logging.getLogger("barnabas.operations.web.metrics_process")  # the one logger of the web process

Verdicts = dict[str, Verdict]


class GroupStatuses:
    """The result of the last check. Thread-safe.

    Attributes:
        idle: clear it while a scrape needs the interpreter, and a check should give way.
    """

    def __init__(self, broker_socket: str) -> None:
        self.idle = threading.Event()
        self.idle.set()
        self._starting = threading.Lock()
        self._broker_socket = broker_socket
        self._thread: threading.Thread | None = None
        self._due_s = time.monotonic()
        self._result: tuple[float, Verdicts, Verdicts] = time.monotonic(), {}, {}
        self._ends = RemoteEnds()
        self._batches: Batches = {}
        self._watched: dict[str, Evidence] = {}

    def start_check(self, wait_s: float = 0) -> None:
        """Start a check if one is due, and wait for it for up to `wait_s`."""
        with self._starting:
            if (self._thread and self._thread.is_alive()) or time.monotonic() < self._due_s:
                return
            thread = self._thread = threading.Thread(target=self._run, name="group-status", daemon=True)
            thread.start()
        thread.join(wait_s)

    def latest(self, count: int, wait_s: float) -> tuple[float, Verdicts, Verdicts]:
        """Return when the last check began, the groups that exist, and those that clients cannot join.

        A check that is due is started, and waited for if `count` groups allow that.
        """
        if count <= wait_s * _GROUPS_PER_S:
            self.start_check(wait_s)
        began_s, existing, sought = self._result
        return (began_s, existing, sought) if time.monotonic() - began_s <= VALID_S else (began_s, {}, {})

    def statistics(self, names: Sequence[str], wait_s: float) -> dict[str, Any]:
        """Return a row of name, status and cause for each of the broker's present groups, and their age."""
        began_s, existing, sought = self.latest(len(names), wait_s)
        verdicts = sought | {name: existing.get(name, _NOT_CHECKED) for name in names}
        rows = [(name, verdict.status.value, verdict.cause) for name, verdict in verdicts.items()]
        return {"age_s": time.monotonic() - began_s, "rows": rows}

    def _run(self) -> None:
        cpu_before_s = time.thread_time()
        try:
            self._check()
        except (NoBrokerError, CommandError) as error:
            _log.warning("the status of groups could not be checked: %s; the next check tries again", error)
        finally:
            pause_s = (time.thread_time() - cpu_before_s) * _PAUSE_PER_CPU_S
            self._due_s = time.monotonic() + min(pause_s, _PAUSE_S_MAX)

    def _check(self) -> None:
        began_s = time.monotonic()
        survey = Survey(self._broker_socket, self._ends, self._batches)
        existing, sought, watched = {}, {}, {}
        room, has_failed = TRAILS_MAX, False
        for name in survey.names:
            self.idle.wait(_GIVE_WAY_S)
            try:
                evidence = Collector(survey).collect(name, self._watched.get(name))
                diagnosis = diagnose(evidence)
            except Exception:  # one group must not cost the others their alerts
                if not has_failed:
                    _log.exception("internal error in the check of group %r; please report this", name)
                has_failed = True
                continue
            if evidence.group is not None:
                existing[name] = verdict_of(evidence, diagnosis)
            elif diagnosis.problems:
                sought[name] = verdict_of(evidence, diagnosis)
            # The broker keeps no history of a share group's start offsets.
            if evidence.is_share and len(evidence.partitions) < room:
                room -= 1 + len(evidence.partitions)
                partitions = {
                    key: replace(partition, record=None, readers=[])
                    for key, partition in evidence.partitions.items()
                }
                watched[name] = replace(evidence, partitions=partitions, lookups=[], refusals=[])
        self._batches, self._watched = survey.batches, watched
        self._result = began_s, existing, sought
