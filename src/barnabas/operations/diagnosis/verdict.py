"""Applies the rules to a group's evidence, and ranks their findings into one verdict."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from barnabas.base.quantities import counted
from barnabas.operations.diagnosis.case import Case
from barnabas.operations.diagnosis.evidence import Evidence, PartitionEvidence
from barnabas.operations.diagnosis.findings import (
    Cause,
    Diagnosis,
    Finding,
    Severity,
    Status,
    duration,
    some,
)
from barnabas.operations.diagnosis.rules import (
    commit_rules,
    delay_rules,
    disk_rules,
    error_rules,
    fetch_rules,
    lag_rules,
    member_rules,
    network_rules,
    progress_rules,
)
from barnabas.operations.diagnosis.rules.judgement import Judgement, joined
from barnabas.operations.diagnosis.thresholds import MIN_DURATION_MS
from barnabas.operations.redrive.progress import default_group

_UNDECIDED: Final = (Cause.STALLED, Cause.REREADING, Cause.NOT_FETCHING, Cause.NO_MEMBERS)
"""As notes, these say that it is too early to tell."""


def diagnose(evidence: Evidence, min_duration_ms: int = MIN_DURATION_MS) -> Diagnosis:
    """Return the verdict on what has lasted `min_duration_ms`. It reads no clock and changes nothing.

    With 0, every waiting record is explained as a problem, whatever is usual for the group.
    """
    case = Case(evidence, min_duration_ms)
    if evidence.hung_sync:
        return Diagnosis(
            group_id=case.name,
            findings=[disk_rules.hung_coordinator(case)],
            unseen=["Its members and offsets cannot be seen until the sync ends."],
            status=Status.STUCK,
            summary=f"{case.name} is {Status.STUCK} ({Cause.HUNG_SYNC}): its coordinator waits for a disk.",
        )
    if not case.members and (evidence.is_redrive or case.name in map(default_group, evidence.topics)):
        return Diagnosis(
            group_id=case.name,
            findings=[],
            unseen=evidence.unseen,
            status=Status.HEALTHY,
            summary=f"{case.name} records which letters of {some(sorted(evidence.topics))} a redrive has "
            "sent, and without it the next redrive would send them all again.",
        )
    judgement = judge(case)
    findings = sorted(
        judgement.findings,
        key=lambda finding: (
            finding.severity is Severity.NOTE,
            _only_delays(case, judgement, finding),
            list(Cause).index(finding.cause),
        ),
    )
    waiting = [
        partition
        for partition in case.partitions
        if case.waits(partition) and partition.key not in judgement.finished
    ]
    status, summary = _verdict(case, judgement, findings, waiting)
    doubts = defaultdict(list)
    for doubt in judgement.doubts:
        doubts[doubt.text].append(doubt.partition)
    return Diagnosis(
        group_id=case.name,
        findings=findings,
        unseen=[*evidence.unseen, *(f"{text}: {some(names)}." for text, names in doubts.items())],
        status=status,
        summary=summary,
        has_waiting_records=bool(waiting),
        lag_ms=max(map(case.waiting_ms, waiting), default=0),
        unread=tuple(partition.key for partition in waiting if partition.committed is None),
    )


def judge(case: Case) -> Judgement:
    """Apply all rules. One that depends on another's result gets that as an argument."""
    judgement = _causes(case)
    findings, late = judgement.findings, delay_rules.overdue(case, judgement.finished)
    judgement.overdue = {partition.key for partition in late}
    if not late and _has_set_delay(case):
        findings = [delay_rules.within_delay(case, finding, judgement.throttled) for finding in findings]
    for finding in delay_rules.judge(case, late):
        findings = _merged(case, judgement, findings, finding)
    findings = [network_rules.with_transfer(case, finding) for finding in findings]
    judgement.findings = [
        member_rules.with_silence(case, delay_rules.with_setting(case, finding)) for finding in findings
    ]
    return judgement


def _has_set_delay(case: Case) -> bool:
    return case.evidence.max_delay_ms is not None and not case.is_immediate


def _merged(case: Case, judgement: Judgement, findings: list[Finding], late: Finding) -> list[Finding]:
    """Add a finding of the allowed delay, unless a problem of its member or of the group says as much."""
    if late.severity is Severity.NOTE:
        in_doubt = any(one.severity is Severity.PROBLEM or one.cause is Cause.NO_MEMBERS for one in findings)
        return findings if in_doubt else [*findings, late]
    related = [
        finding
        for finding in findings
        if finding.member in (late.member, None) or finding.cause is Cause.REBALANCING
    ]
    for finding in related:
        is_as_bad = _only_delays(case, judgement, late) or not _only_delays(case, judgement, finding)
        if finding.severity is Severity.PROBLEM and is_as_bad:
            return findings
    undecided = [one for one in related if one.severity is Severity.NOTE and one.cause in _UNDECIDED]
    return [*(finding for finding in findings if finding not in undecided), late]


def _causes(case: Case) -> Judgement:
    skipped, errors = fetch_rules.skipped_at_start(case), error_rules.lasting_errors(case)
    plain = [
        *disk_rules.hung_leaders(case),
        *member_rules.unknown_topics(case),
        *member_rules.unassigned(case),
        *error_rules.refused_commits(case),
        *error_rules.leaderless(case),
        *commit_rules.beyond_end(case),
    ]
    whole = joined([Judgement(plain), error_rules.expired_records(case), skipped, *errors])
    left = [partition for partition in case.partitions if partition.key not in whole.explained]
    rebalancing = member_rules.unfinished_rebalance(case) or member_rules.repeated_rebalances(case)
    stalls = progress_rules.of_members(case, left, members_change=rebalancing is not None)
    if rebalancing:
        return joined([whole, stalls, Judgement([rebalancing])])
    stalls = joined([stalls, member_rules.absent_members(case, skipped.finished)])
    whole = joined([whole, stalls])
    stopped = {finding.member for finding in stalls.findings}
    behind = lag_rules.falling_behind(case, left, whole.finished)
    whole.findings += [finding for finding in behind if finding.member not in stopped]
    whole.findings += lag_rules.hot_partitions(case, whole.finished)
    whole.findings = whole.findings or list(member_rules.never_joined(case))
    return whole


def _only_delays(case: Case, judgement: Judgement, finding: Finding) -> bool:
    if finding.cause is Cause.REFUSED and (finding.topic, finding.partition) in judgement.throttled:
        return True
    is_refused = case.evidence.leaderless or case.evidence.outage
    if finding.cause in (Cause.REFUSED, Cause.REBALANCING) and not is_refused:
        return any(map(case.is_moving, case.partitions)) and not any(map(case.is_stuck, case.partitions))
    return finding.cause in (Cause.FALLING_BEHIND, Cause.EXPIRED)


def _verdict(
    case: Case, judgement: Judgement, findings: Sequence[Finding], waiting: Sequence[PartitionEvidence]
) -> tuple[Status, str]:
    if findings and findings[0].severity is Severity.PROBLEM:
        status = Status.BEHIND if _only_delays(case, judgement, findings[0]) else Status.STUCK
        return status, f"{case.name} is {status} ({findings[0].cause}): it {_position(case, waiting)}."
    if case.evidence.group is None:
        return Status.UNKNOWN, f"Nobody has joined {case.name} or committed for it."
    position = f"{case.name} {_position(case, waiting)}"
    if case.evidence.is_partial:
        return Status.UNKNOWN, f"{position}, but some of its partitions could not be seen."
    if not (case.members or case.evidence.topics or case.evidence.sees_coordinator):
        return Status.UNKNOWN, f"{case.name} has no members, and no offsets that this user can see."
    return _without_problem(case, judgement, findings, waiting)


def _without_problem(
    case: Case, judgement: Judgement, findings: Sequence[Finding], waiting: Sequence[PartitionEvidence]
) -> tuple[Status, str]:
    position = f"{case.name} {_position(case, waiting)}"
    for finding in findings:
        if finding.cause is Cause.CATCHING_UP:
            return Status.HEALTHY, f"{finding.summary} It {_position(case, waiting)}."
    if judgement.overdue:
        position += f". That is more than the allowed {duration(case.max_delay_ms)}"
    elif any(case.may_have_waited_longer(one) and not case.is_moving(one) for one in waiting):
        position += " since its leader started"
    elif _has_set_delay(case) and waiting and max(map(case.waiting_ms, waiting)) <= case.max_delay_ms:
        return Status.HEALTHY, f"{position}, which is within its allowed delay."
    elif all(_is_in_order(case, judgement, partition) for partition in waiting):
        if unread := [
            partition.name
            for partition in case.partitions
            if partition.may_be_marker
            and partition.key not in judgement.finished
            and not case.is_moving(partition)
        ]:
            text = f"{case.name} has one offset left in {some(unread)}, a record or a transaction marker."
            return Status.UNKNOWN, text
        return Status.HEALTHY, f"{position}."
    if not case.knows_commits:
        what_tells = "watching for longer, with --watch SECONDS, may tell"
    else:
        what_tells = f"its next {'commits' if case.members else 'run'} will tell"
    if judgement.overdue:
        return Status.UNKNOWN, f"{position}, and whether it catches up is not known yet: {what_tells}."
    return Status.UNKNOWN, f"{position}, which cannot be judged yet: {what_tells}."


def _is_in_order(case: Case, judgement: Judgement, partition: PartitionEvidence) -> bool:
    """Return whether commits are on time, and a growing lag would have been noticed."""
    sees_trend = case.knows_commits or case.watched_ms >= case.trend_ms
    return partition.key in judgement.on_time and (sees_trend or case.waiting_ms(partition) < case.settle_ms)


def _position(case: Case, waiting: Sequence[PartitionEvidence]) -> str:
    """Return which topics the group reads and how far it is, as the predicate of a sentence."""
    members = counted(len(case.members), "member")
    if not case.evidence.topics:
        return f"has {members} and reads no topic"
    empty = {partition.topic for partition in case.partitions}
    empty -= {partition.topic for partition in case.partitions if partition.end}
    names = [
        f"{topic} (never written to)" if topic in empty else topic for topic in sorted(case.evidence.topics)
    ]
    text = f"reads {some(names)} with {members}"
    if case.evidence.leaderless:
        return f"{text}, and has an unknown lag"
    if waiting:
        unread = {partition.key for partition in waiting}
        lag = sum(one.lag for one in case.partitions if one.committed is not None or one.key in unread)
        return f"{text}, and has a lag of {lag:,}, or {duration(max(map(case.waiting_ms, waiting)))}"
    ends = [f"{partition.name} at offset {partition.end}" for partition in case.partitions if partition.end]
    return f"{text}, and has nothing left to read up to the end of {some(ends)}" if ends else text
