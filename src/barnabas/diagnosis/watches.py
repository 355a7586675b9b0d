"""Diagnoses groups for the console's pages, which cannot wait while a group is watched.

So each load continues the evidence of the last one, and the lists take their groups in turns. Only a status
is shown from memory, never a finding: every load applies the user's present ACLs.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from barnabas.base.limits import kept_key
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.diagnosis.collect import Collector
from barnabas.diagnosis.evidence import Evidence
from barnabas.diagnosis.findings import Diagnosis, Status
from barnabas.diagnosis.live import LiveSource
from barnabas.diagnosis.verdict import diagnose

_ENTRIES_MAX: Final = 30_000
"""Groups, and the members and partitions of those that are being watched, of all logins."""

_WATCH_GAP_S: Final = 120
_VALID_S: Final = 300
_SURVEY_S: Final = 0.3
_GROUPS_SHOWN_MAX: Final = 10
_PROBLEMS: Final = (Status.STUCK, Status.BEHIND)
_RANKS: Final = (*_PROBLEMS, Status.UNKNOWN, None, Status.HEALTHY)


def rank(status: Status | None) -> int:
    """Return a sort key that puts the most urgent first. None stands for a group that is not checked yet."""
    return _RANKS.index(status)


@dataclass(frozen=True, slots=True)
class _Check:
    at_s: float = -float("inf")
    status: Status | None = None
    has_waiting_records: bool = False
    is_partial: bool = False
    watched: Evidence | None = None
    entries: int = 1


@dataclass
class Survey:
    """The most urgent groups with problems, and counts of the others that are not known to be healthy.

    Attributes:
        undecided: the groups whose status is unknown while records wait.
    """

    stuck: list[Diagnosis] = field(default_factory=list)
    more_stuck: int = 0
    unchecked: int = 0
    partial: int = 0
    undecided: int = 0


class Diagnoses:
    """The last check of each group, by login. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._checks: OrderedDict[tuple[str, str], _Check] = OrderedDict()
        self._entries = 0

    def _last(self, login: str, group_id: str) -> _Check:
        with self._lock:
            return self._checks.get((login, kept_key(group_id))) or _Check()

    def _keep(self, login: str, group_id: str, check: _Check) -> None:
        with self._lock:
            if old := self._checks.pop((login, kept_key(group_id)), None):
                self._entries -= old.entries
            self._checks[login, kept_key(group_id)] = check
            self._entries += check.entries
            while self._entries > _ENTRIES_MAX:
                self._entries -= self._checks.popitem(last=False)[1].entries

    def check(self, login: str, collector: Collector, group_id: str) -> tuple[Evidence, Diagnosis]:
        """Diagnose one group, or raise ClientError."""
        last = self._last(login, group_id)
        evidence = collector.collect(
            group_id, last.watched if time.monotonic() - last.at_s < _WATCH_GAP_S else None
        )
        diagnosis = diagnose(evidence)
        check = _Check(
            time.monotonic(), diagnosis.status, diagnosis.has_waiting_records, bool(diagnosis.unseen)
        )
        if evidence.group and (evidence.is_share or evidence.unseen):
            partitions = {
                key: replace(partition, record=None, other_record=None, readers=[])
                for key, partition in evidence.partitions.items()
            }
            watched = replace(evidence, partitions=partitions, lookups=[], refusals=[])
            entries = 1 + len(partitions) + len(evidence.group.members) + len(evidence.changes)
            check = replace(check, watched=watched, entries=entries)
        self._keep(login, group_id, check)
        return evidence, diagnosis

    def status(self, login: str, group_id: str) -> Status | None:
        """Return the result of a group's last check, unless that is too old."""
        check = self._last(login, group_id)
        return check.status if time.monotonic() - check.at_s <= _VALID_S else None

    def refresh(self, login: str, collector: Collector, names: Sequence[str]) -> list[Diagnosis]:
        """Check the most urgent groups, and then for a moment those whose last check is oldest."""
        checks = {name: self._last(login, name) for name in names}
        urgent = [name for name, check in checks.items() if check.status in _PROBLEMS]
        urgent = sorted(urgent, key=lambda name: (rank(checks[name].status), name))[:_GROUPS_SHOWN_MAX]
        others = sorted((name for name in checks if name not in urgent), key=lambda name: checks[name].at_s)
        diagnoses = []
        for turn, budget_s in ((urgent, 10 * _SURVEY_S), (others, _SURVEY_S)):
            deadline_s = time.monotonic() + budget_s
            for name in turn:
                if time.monotonic() > deadline_s:
                    break
                try:
                    diagnoses.append(self.check(login, collector, name)[1])
                except ClientError:
                    self._keep(login, name, _Check(time.monotonic(), Status.UNKNOWN, is_partial=True))
        return diagnoses

    def survey(self, login: str, cluster: Cluster) -> Survey:
        """Check some more groups, and sum up all of them."""
        collector = Collector(LiveSource(cluster))
        listed = sorted(groups.list_groups(cluster), key=lambda group: group.state == groups.EMPTY)
        names = [*collector.sought_groups(), *(group.group_id for group in listed)]
        checked = self.refresh(login, collector, names)
        stuck = [diagnosis for diagnosis in checked if diagnosis.problems]
        stuck.sort(key=lambda diagnosis: (rank(diagnosis.status), diagnosis.group_id))
        survey = Survey(stuck[:_GROUPS_SHOWN_MAX])
        shown = {diagnosis.group_id for diagnosis in survey.stuck}
        for check in (self._last(login, group.group_id) for group in listed if group.group_id not in shown):
            if time.monotonic() - check.at_s > _VALID_S:
                survey.unchecked += 1
            elif check.status in _PROBLEMS:
                survey.more_stuck += 1
            elif check.status is Status.UNKNOWN and check.has_waiting_records:
                survey.undecided += 1
            elif check.is_partial:
                survey.partial += 1
        return survey
