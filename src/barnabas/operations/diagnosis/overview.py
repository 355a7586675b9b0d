"""The verdicts on many groups, each short enough for a row of a list or the labels of a metric."""

import math
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.evidence import Evidence
from barnabas.operations.diagnosis.findings import Cause, Diagnosis, Status
from barnabas.operations.diagnosis.live import LiveSource

PROBLEMS: Final = (Status.STUCK, Status.BEHIND)
RECORDS_WAITING: Final = "records_waiting"
NO_CAUSE: Final = "none"

_RANKS: Final = (*PROBLEMS, Status.UNKNOWN, None, Status.HEALTHY)
_INTERVAL_S: Final = 0.5


class Verdict(NamedTuple):
    """One group's result.

    Attributes:
        cause: of its first problem, or else `catching_up`, RECORDS_WAITING or NO_CAUSE.
        lag_ms: how long its oldest record has waited.
        uncommitted: how many of its partitions have no committed offset.
        is_partial: something could not be seen or decided.
        unread: as in `Diagnosis`.
    """

    status: Status
    cause: str = NO_CAUSE
    lag_ms: int | None = None
    uncommitted: int | None = None
    is_partial: bool = True
    unread: tuple[tuple[str, int], ...] = ()


def verdict_of(evidence: Evidence, diagnosis: Diagnosis) -> Verdict:
    cause = NO_CAUSE
    if problems := diagnosis.problems:
        cause = problems[0].cause.value
    elif diagnosis.status is Status.UNKNOWN and diagnosis.has_waiting_records:
        cause = RECORDS_WAITING
    elif any(finding.cause is Cause.CATCHING_UP for finding in diagnosis.findings):
        cause = Cause.CATCHING_UP.value
    uncommitted = sum(partition.committed is None for partition in evidence.partitions.values())
    is_partial = bool(diagnosis.unseen)
    return Verdict(diagnosis.status, cause, diagnosis.lag_ms, uncommitted, is_partial, diagnosis.unread)


def topics_read_by(cluster: Cluster, group_id: str) -> set[str]:
    """Return the existing topics that a group reads or last read, also those where it has no commit."""
    return {topic for topic, _ in Collector(LiveSource(cluster)).collect(group_id).partitions}


def rank(status: Status | None) -> int:
    """Return a sort key that puts the most urgent first. None stands for a group that is not checked yet."""
    return _RANKS.index(status)


def needs_watching(evidence: Evidence) -> bool:
    """Whether only a watch can show how a group's offsets move."""
    if evidence.group is None:
        return False
    return not evidence.sees_coordinator or any(
        partition.lag and not partition.is_drained and (evidence.is_share or not partition.sees_fetches)
        for partition in evidence.partitions.values()
    )


def collect_all(
    collector: Collector, names: Sequence[str], *, watch_ms: int = 0, budget_s: float = math.inf
) -> dict[str, Evidence]:
    """Collect the evidence of each group, in order and for `budget_s`. Then watch those that need it.

    The result lacks the groups that were not reached, or that could not be described.
    """
    found: dict[str, Evidence] = {}
    deadline_s = time.monotonic() + budget_s
    for name in names:
        if time.monotonic() > deadline_s:
            break
        with suppress(ClientError):
            found[name] = collector.collect(name)
    watched = [name for name, evidence in found.items() if needs_watching(evidence)]
    while watched := [one for one in watched if found[one].now_ms - found[one].watched_since_ms < watch_ms]:
        time.sleep(_INTERVAL_S)
        for name in list(watched):
            try:
                found[name] = collector.collect(name, found[name])
            except ClientError:
                watched.remove(name)
    return found
