"""Applies the rules to a group's evidence, and reports each problem by its most specific cause."""

from collections.abc import Iterator, Sequence

from barnabas.client.diagnosis import error_rules, fetch_rules, lag_rules, member_rules
from barnabas.client.diagnosis.case import MIN_DURATION_MS, Case
from barnabas.client.diagnosis.evidence import Evidence, PartitionEvidence
from barnabas.client.diagnosis.findings import Cause, Diagnosis, Finding, duration, some


def diagnose(evidence: Evidence, min_duration_ms: int = MIN_DURATION_MS) -> Diagnosis:
    """Return the problems that have lasted `min_duration_ms`. It reads no clock and changes nothing."""
    case = Case(evidence, min_duration_ms)
    findings = [
        *member_rules.unknown_topics(case),
        *member_rules.unassigned(case),
        *error_rules.leaderless(case),
        *error_rules.expired(case),
        *fetch_rules.started_at_end(case),
    ]
    explained = {
        (finding.topic, finding.partition) for finding in findings if finding.cause is Cause.STARTED_AT_END
    }
    for finding, partitions in error_rules.refused(case):
        findings.append(finding)
        explained.update(partition.key for partition in partitions)
    rebalancing = member_rules.unfinished_rebalance(case) or member_rules.repeated_rebalances(case)
    left = [partition for partition in case.partitions if partition.key not in explained]
    findings += _of_partitions(case, left, members_change=rebalancing is not None)
    findings += [rebalancing] if rebalancing else member_rules.no_members(case)
    if not findings:
        findings += member_rules.never_joined(case)
    if case.is_rebalancing and not findings and any(map(case.is_stuck, left)):
        case.doubts["Records wait, and a rebalance has just begun, so try again"] = [
            partition.name for partition in left if case.is_stuck(partition)
        ]
    doubts = [f"{text}: {some(names)}." for text, names in case.doubts.items()]
    if not (case.knows_commits or case.unchanged_ms) and any(
        case.lasted(case.waiting_ms(partition)) for partition in left
    ):
        doubts.append(
            f"Records wait, but {duration(case.watched_ms)} of watching is too short to tell whether "
            "the group moves."
        )
    findings.sort(key=lambda finding: list(Cause).index(finding.cause))
    return Diagnosis(group_id=evidence.group_id, findings=findings, unseen=[*evidence.unseen, *doubts])


def _of_partitions(
    case: Case, partitions: Sequence[PartitionEvidence], *, members_change: bool
) -> Iterator[Finding]:
    # A member with a backlog may work through one partition for minutes before it turns to the next.
    busy = {
        case.owners[partition.key].member_id
        for partition in partitions
        if partition.key in case.owners
        and case.is_moving(partition)
        and case.stuck_ms(partition) >= 0
        and case.waiting_ms(partition) - case.idle_ms(partition) >= case.min_duration_ms / 4
    }
    others = []
    for partition in partitions:
        owner = case.owners.get(partition.key)
        finding = fetch_rules.rereading(case, partition, members_change=members_change)
        if finding is None and owner is not None:
            finding = fetch_rules.stuck_partition(case, partition, owner)
            if finding and owner.member_id in busy and Cause.STALLED in (finding.cause, *finding.also_fits):
                case.doubts[
                    "The commit does not move, but the member is working off a backlog in other partitions"
                ].append(partition.name)
                finding = None
        if finding is None:
            others.append(partition)
        else:
            yield finding
    if not members_change:
        yield from lag_rules.falling_behind(case, others)
