"""Diagnoses groups for the console's pages, which cannot wait while a group is watched.

So each load continues the evidence of the last one, and the Overview takes its groups in turns. Findings are
never shown from memory: every load applies the user's present ACLs.
"""

import threading
import time
from collections import OrderedDict
from dataclasses import dataclass, field, replace
from typing import Final

from barnabas.base.limits import kept_key
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.diagnosis.collect import Collector
from barnabas.client.diagnosis.evidence import Evidence
from barnabas.client.diagnosis.findings import Diagnosis
from barnabas.client.diagnosis.verdict import diagnose
from barnabas.client.errors import ClientError

_ENTRIES_MAX: Final = 30_000
"""Groups, and the members and partitions of those that are being watched, of all logins."""

_WATCH_GAP_S: Final = 120
_VALID_S: Final = 300
_SURVEY_S: Final = 0.3
_GROUPS_SHOWN_MAX: Final = 10


@dataclass(frozen=True, slots=True)
class _Check:
    at_s: float = -float("inf")
    has_findings: bool = False
    is_partial: bool = False
    watched: Evidence | None = None
    entries: int = 1


@dataclass
class Survey:
    """The groups with findings, and how many others have some, are unchecked, or were seen in part."""

    stuck: list[Diagnosis] = field(default_factory=list)
    more_stuck: int = 0
    unchecked: int = 0
    partial: int = 0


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
        check = _Check(time.monotonic(), bool(diagnosis.findings), bool(diagnosis.unseen))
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

    def survey(self, login: str, cluster: Cluster) -> Survey:
        """Check the groups that had findings, and then for a moment those whose last check is oldest."""
        collector, survey = Collector(cluster), Survey()
        listed = sorted(groups.list_groups(cluster), key=lambda group: group.state == groups.EMPTY)
        names = [*collector.sought_groups(), *(group.group_id for group in listed)]
        checks = {name: self._last(login, name) for name in names}
        known = [name for name, check in checks.items() if check.has_findings][:_GROUPS_SHOWN_MAX]
        others = sorted((name for name in checks if name not in known), key=lambda name: checks[name].at_s)
        for turn, budget_s in ((known, 10 * _SURVEY_S), (others, _SURVEY_S)):
            deadline_s = time.monotonic() + budget_s
            for name in turn:
                if time.monotonic() > deadline_s:
                    break
                try:
                    _, diagnosis = self.check(login, collector, name)
                except ClientError:
                    self._keep(login, name, _Check(time.monotonic(), is_partial=True))
                    continue
                if diagnosis.findings and len(survey.stuck) < _GROUPS_SHOWN_MAX:
                    survey.stuck.append(diagnosis)
        survey.stuck.sort(key=lambda diagnosis: diagnosis.group_id)
        shown = {diagnosis.group_id for diagnosis in survey.stuck}
        for check in (self._last(login, group.group_id) for group in listed if group.group_id not in shown):
            if time.monotonic() - check.at_s > _VALID_S:
                survey.unchecked += 1
            elif check.has_findings:
                survey.more_stuck += 1
            elif check.is_partial:
                survey.partial += 1
        return survey
