"""The diagnosis of groups as 0.9.0 offered it: rules that yield findings, and a collector of a cluster."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from barnabas.client.cluster import Cluster
from barnabas.client.groups import GroupMember
from barnabas.diagnosis import case as cases
from barnabas.diagnosis import collect
from barnabas.diagnosis.evidence import PartitionEvidence
from barnabas.diagnosis.findings import Finding, Severity
from barnabas.diagnosis.live import LiveSource
from barnabas.diagnosis.rules import delay_rules, error_rules, fetch_rules, member_rules
from barnabas.diagnosis.verdict import judge


class Collector(collect.Collector):
    def __init__(self, cluster: Cluster, sockets: Mapping[int, str] | None = None) -> None:
        super().__init__(LiveSource(cluster, sockets))


def _judged(name: str) -> property:
    return property(lambda case: getattr(judge(case), name))


class Case:
    """What the rules used to note in a case."""

    finished, on_time, throttled = map(_judged, ("finished", "on_time", "throttled"))

    @property
    def doubts(self: Any) -> dict[str, list[str]]:
        doubts = defaultdict(list)
        for text, partition in judge(self).doubts:
            doubts[text].append(partition)
        return doubts


def refused(case: cases.Case) -> Iterator[tuple[Finding, Sequence[PartitionEvidence]]]:
    for error in error_rules.lasting_errors(case):
        yield error.findings[0], [one for one in case.partitions if one.key in error.explained]


def expired(case: cases.Case) -> Iterator[Finding]:
    yield from error_rules.expired_records(case).findings


def started_at_end(case: cases.Case) -> Iterator[Finding]:
    yield from fetch_rules.skipped_at_start(case).findings


def no_members(case: cases.Case) -> Iterator[Finding]:
    yield from member_rules.absent_members(case, fetch_rules.skipped_at_start(case).finished).findings


def stuck_partition(
    case: cases.Case, partition: PartitionEvidence, owner: GroupMember, *, is_overdue: bool = True
) -> Finding | None:
    found = fetch_rules.why_stuck(case, partition, owner, is_overdue=is_overdue)
    return found if isinstance(found, Finding) else None


def may_be_growing(case: cases.Case, waiting: Sequence[PartitionEvidence]) -> bool:
    late = [partition for partition in delay_rules.overdue(case, frozenset()) if partition in waiting]
    return any(finding.severity is Severity.PROBLEM for finding in delay_rules.judge(case, late))
