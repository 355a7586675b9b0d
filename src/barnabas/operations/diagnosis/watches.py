"""Diagnoses groups for the console's pages, which cannot wait while a group is watched.

So each load continues the evidence of the last one. The lists begin with the results of the metric, and take
the other groups in turns. Only a verdict is shown from memory, never a finding: every load applies the user's
present ACLs.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from barnabas.base.limits import kept_key
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.groups import TopicPartition
from barnabas.client.visibility import Visibility
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.evidence import Evidence
from barnabas.operations.diagnosis.findings import Diagnosis, Status
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import PROBLEMS, RECORDS_WAITING, Verdict, rank, verdict_of
from barnabas.operations.diagnosis.statuses import GroupStatuses
from barnabas.operations.diagnosis.verdict import diagnose

_ENTRIES_MAX: Final = 30_000
"""Groups, and the members and partitions of those that are being watched, of all logins."""

_WATCH_GAP_S: Final = 120
_VALID_S: Final = 300
_SURVEY_S: Final = 0.3
_GROUPS_SHOWN_MAX: Final = 10
_METRIC_WAIT_S: Final = 2.0


class _Stop(NamedTuple):
    """The offset of the record at which a group was stuck, and the group's position at that time."""

    offset: int
    position: int


@dataclass(frozen=True, slots=True)
class _Check:
    at_s: float = -float("inf")
    verdict: Verdict | None = None
    watched: Evidence | None = None
    entries: int = 1
    stops: Mapping[TopicPartition, _Stop] = field(default_factory=dict)

    @property
    def status(self) -> Status | None:
        return self.verdict and self.verdict.status


def _stops(
    earlier: Mapping[TopicPartition, _Stop], evidence: Evidence, diagnosis: Diagnosis
) -> dict[TopicPartition, _Stop]:
    """Keep each stop until the group moves. Its finding ends sooner, when the consumer is stopped."""
    partitions = evidence.partitions
    stops = {
        key: stop
        for key, stop in earlier.items()
        if key in partitions and partitions[key].position == stop.position
    }
    if diagnosis.status is Status.STUCK:
        for record in filter(None, (finding.record for finding in diagnosis.problems)):
            stops[record[:2]] = _Stop(record.offset, partitions[record[:2]].position)
    return stops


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

    def __init__(self, statuses: GroupStatuses | None = None) -> None:
        self._statuses = statuses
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
        stops = _stops(last.stops, evidence, diagnosis)
        check = _Check(time.monotonic(), verdict_of(evidence, diagnosis), entries=1 + len(stops), stops=stops)
        if evidence.group and (evidence.is_share or evidence.unseen):
            partitions = {
                key: replace(partition, record=None, other_record=None, readers=[])
                for key, partition in evidence.partitions.items()
            }
            watched = replace(evidence, partitions=partitions, lookups=[], refusals=[])
            entries = check.entries + len(partitions) + len(evidence.group.members) + len(evidence.changes)
            check = replace(check, watched=watched, entries=entries)
        self._keep(login, group_id, check)
        return evidence, diagnosis

    def stuck_offsets(self, login: str, group_id: str) -> dict[TopicPartition, int]:
        """Return the records at which a group was found stuck, and had not moved by its last check."""
        return {key: stop.offset for key, stop in self._last(login, group_id).stops.items()}

    def verdict(self, login: str, group_id: str) -> Verdict | None:
        """Return the result of a group's last check, unless that is too old."""
        check = self._last(login, group_id)
        return check.verdict if time.monotonic() - check.at_s <= _VALID_S else None

    def status(self, login: str, group_id: str) -> Status | None:
        verdict = self.verdict(login, group_id)
        return verdict and verdict.status

    def adopt_metric(self, login: str, cluster: Cluster, names: Sequence[str]) -> None:
        """Take the metric's newer results. They ignore ACLs, so the user must be able to see everything."""
        if self._statuses is None or not names:
            return
        visibility = Visibility(cluster)
        if visibility.groups() or visibility.topics(with_names=False):
            return
        began_s, existing, sought = self._statuses.latest(len(names), _METRIC_WAIT_S)
        self._statuses.start_check()
        for name in names:
            verdict, last = existing.get(name) or sought.get(name), self._last(login, name)
            if verdict and began_s > last.at_s:
                self._keep(login, name, replace(last, at_s=began_s, verdict=verdict))

    def refresh(self, login: str, collector: Collector, names: Sequence[str]) -> list[Diagnosis]:
        """Check the most urgent groups, and then for a moment those whose last check is oldest."""
        checks = {name: self._last(login, name) for name in names}
        urgent = [name for name, check in checks.items() if check.status in PROBLEMS]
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
                    self._keep(login, name, _Check(time.monotonic(), Verdict(Status.UNKNOWN)))
        return diagnoses

    def survey(self, login: str, cluster: Cluster) -> Survey:
        """Check some more groups, and sum up all of them."""
        collector = Collector(LiveSource(cluster))
        listed = sorted(groups.list_groups(cluster), key=lambda group: group.state == groups.EMPTY)
        names = [*collector.sought_groups(), *(group.group_id for group in listed)]
        self.adopt_metric(login, cluster, names)
        checked = self.refresh(login, collector, names)
        stuck = [diagnosis for diagnosis in checked if diagnosis.problems]
        stuck.sort(key=lambda diagnosis: (rank(diagnosis.status), diagnosis.group_id))
        survey = Survey(stuck[:_GROUPS_SHOWN_MAX])
        shown = {diagnosis.group_id for diagnosis in survey.stuck}
        for verdict in (self.verdict(login, one.group_id) for one in listed if one.group_id not in shown):
            if verdict is None:
                survey.unchecked += 1
            elif verdict.status in PROBLEMS:
                survey.more_stuck += 1
            elif verdict.cause == RECORDS_WAITING:
                survey.undecided += 1
            elif verdict.is_partial:
                survey.partial += 1
        return survey
