"""Judges each member against its own pace. `fetch_rules` then says why one does not move."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from barnabas.base.quantities import counted
from barnabas.client.groups import GroupMember
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, name_of
from barnabas.operations.diagnosis.evidence import PartitionEvidence
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration, some
from barnabas.operations.diagnosis.rules import commit_rules, fetch_rules, network_rules
from barnabas.operations.diagnosis.rules.judgement import Doubt, Judgement, joined
from barnabas.operations.diagnosis.rules.pace import Pace, delay_ms, pace_of, seen_commits

_ONLY_IT_KNOWS: Final = (
    "One record can hold up all of a member's partitions, and only the consumer knows which it is."
)
_RECORDS_MAX: Final = 12


def of_members(case: Case, partitions: Sequence[PartitionEvidence], *, members_change: bool) -> Judgement:
    """Return at most one finding for each member."""
    parts = []
    by_member = defaultdict(list)
    for partition in partitions:
        owner = case.owners.get(partition.key)
        by_member[owner and owner.member_id].append(partition)
    for owned in by_member.values():
        owned.sort(key=lambda partition: _age(case, partition), reverse=True)
        loops = (fetch_rules.rereading(case, partition, members_change=members_change) for partition in owned)
        if undelivered := network_rules.undelivered(case, owned):
            parts.append(Judgement([undelivered]))
        elif loop := next(filter(None, loops), None):
            waiting = [partition for partition in owned if case.waits(partition)]
            parts.append(Judgement([_with_other_records(case, loop, waiting, is_singled_out=True)]))
        elif owner := case.owners.get(owned[0].key):
            skipped = {partition.key for partition in owned if _was_skipped(case, owner, partition)}
            waiting = [one for one in owned if case.waits(one) and one.key not in skipped]
            parts += Judgement(finished=skipped), _of_member(case, owner, owned, waiting)
    return joined(parts)


def _age(case: Case, partition: PartitionEvidence) -> int:
    """Return the next record's age. Its timestamp orders the records that arrived between two samples."""
    waiting_ms = case.waiting_ms(partition)
    if partition.record and 0 <= case.since(partition.record.timestamp_ms) - waiting_ms <= case.grace_ms:
        return case.since(partition.record.timestamp_ms)
    return waiting_ms


def _of_member(
    case: Case, member: GroupMember, owned: Sequence[PartitionEvidence], waiting: Sequence[PartitionEvidence]
) -> Judgement:
    judgement = Judgement()
    if not waiting:
        return judgement
    if note := commit_rules.kept_elsewhere(case, member, waiting) or commit_rules.one_short(
        case, member, waiting
    ):
        return note
    member_pace = pace_of(case, owned)
    idle_ms = min(map(case.idle_ms, owned))
    is_moving = any(map(case.is_moving, owned))
    caught_up_ms = _caught_up_ms(case, owned, waiting)
    found = []
    suspect = _suspect(case, owned, waiting)
    for partition in sorted(waiting, key=lambda partition: partition is not suspect):
        pace, silent_ms = member_pace, min(idle_ms, case.stuck_ms(partition))
        # A member with nothing else to do has left this partition behind, so its other commits are no excuse.
        is_left_behind = case.lasted(case.stuck_ms(partition) - caught_up_ms)
        if is_left_behind:
            pace, silent_ms = pace_of(case, [partition]), case.stuck_ms(partition)
        is_overdue = case.is_immediate or (pace is not None and pace.is_overdue(case, partition, silent_ms))
        is_on_time = not is_overdue and (pace is not None or (is_moving and not is_left_behind))
        finding = fetch_rules.why_stuck(case, partition, member, is_overdue=is_overdue)
        if isinstance(finding, Doubt):
            judgement.doubts.append(finding)
            finding = None
        if finding and finding.cause is Cause.OPEN_TRANSACTION and not finding.also_fits:
            found.append(finding)
        elif is_on_time:
            judgement.on_time.add(partition.key)
        elif finding and (is_overdue or _was_never_fetched(case, member, partition)):
            found.append(_with_pace(finding, pace))
        elif finding:
            found.append(_undecided(case, member, finding))
    if not found:
        return judgement
    first = min(
        found, key=lambda finding: (finding.severity is Severity.NOTE, finding.cause is not Cause.REREADING)
    )
    is_likely = waiting[0].key == (first.topic, first.partition) and _seems_alone(
        case, member, owned, waiting
    )
    if is_moving:
        waiting = [partition for partition in waiting if partition.key not in judgement.on_time]
    is_singled_out = suspect is not None and suspect.key == (first.topic, first.partition)
    judgement.findings.append(
        _with_other_records(case, first, waiting, is_singled_out=is_singled_out, is_likely=is_likely)
    )
    return judgement


def _was_skipped(case: Case, member: GroupMember, partition: PartitionEvidence) -> bool:
    """Return whether the member began after all of a partition's records."""
    if partition.committed is not None:
        return False
    readers = case.readers(partition, member)
    return bool(readers) and all(
        reader.first_offset >= partition.end and reader.first_sent_offset < 0 for reader in readers
    )


def _was_never_fetched(case: Case, member: GroupMember, partition: PartitionEvidence) -> bool:
    is_all_known = case.knows_commits and partition.sees_fetches and case.joined_ms(member) is not None
    return is_all_known and not case.readers(partition, member)


def _caught_up_ms(
    case: Case, owned: Sequence[PartitionEvidence], waiting: Sequence[PartitionEvidence]
) -> float:
    """Return how long ago the member committed new records, if its last two commits were of such."""
    commits = sorted(
        (commit[0], delay_ms(case, partition, commit))
        for partition in owned
        for commit in seen_commits(case, partition)[-2:]
    )[-2:]
    if not commits or any(waited_ms >= case.settle_ms for _, waited_ms in commits):
        return float("inf")
    # A sample may be much younger than the records of a backlog, whose next record then shows it.
    for partition in waiting:
        idle_ms = case.idle_ms(partition)
        has_backlog = case.waiting_ms(partition) - idle_ms >= case.settle_ms
        if has_backlog and idle_ms <= case.since(commits[0][0]):
            return float("inf")
    return case.since(commits[0][0])


def _suspect(
    case: Case, owned: Sequence[PartitionEvidence], waiting: Sequence[PartitionEvidence]
) -> PartitionEvidence | None:
    """Return the partition whose next record the member came to last, if the evidence singles one out.

    Args:
        waiting: the oldest record first.
    """
    if len(waiting) == 1:
        return waiting[0]
    latest, *others = sorted(owned, key=case.idle_ms)
    idle_ms = case.idle_ms(latest)
    if _age(case, waiting[1]) + limits.SAME_MOMENT_MS < _age(case, waiting[0]) <= idle_ms:
        return waiting[0]  # it had caught up, and this record arrived alone
    is_only_latest = seen_commits(case, latest) and idle_ms < case.idle_ms(others[0])
    # A member reads on in the partition that it has just committed, if a record is there.
    return latest if is_only_latest and latest in waiting and _age(case, latest) >= idle_ms else None


def _seems_alone(
    case: Case, member: GroupMember, owned: Sequence[PartitionEvidence], waiting: Sequence[PartitionEvidence]
) -> bool:
    """Return whether the member would have committed the oldest record before the next came, if it could.

    Two records may travel together while their producer lingers, or while a fetch waits for more bytes. The
    member then needs a round of polling and committing, which is at most the shortest time between its
    commits. This is only a hint, because a timestamp need not be the time at which a record became visible.
    """
    rebalanced_ms = max((change.at_ms for change in case.evidence.changes), default=0)
    last_ms = {trail[-1][0] for one in owned if (trail := seen_commits(case, one))}
    commits_ms = sorted(at_ms for at_ms in last_ms if at_ms > rebalanced_ms)
    readers = [reader for one in owned for reader in case.readers(one, member)]
    if len(waiting) < 2 or len(commits_ms) < 2 or not readers or not case.knows_commits:
        return False
    round_ms = min(later - earlier for earlier, later in pairwise(commits_ms))
    fetch_ms = max(reader.max_wait_ms if reader.min_bytes > 1 else 0 for reader in readers)
    lead_ms = limits.LINGER_MS + fetch_ms + round_ms
    return _age(case, waiting[1]) + lead_ms < _age(case, waiting[0]) <= case.since(commits_ms[-1])


def _with_pace(finding: Finding, pace: Pace | None) -> Finding:
    if pace is None:
        return finding
    usual = f"While records waited, it used to commit within {duration(pace.gap_ms + 1000)}."
    return replace(finding, evidence=[*finding.evidence, usual])


def _undecided(case: Case, member: GroupMember, finding: Finding) -> Finding:
    what_tells = "Two commits will show its pace, so ask again later."
    if not case.knows_commits:
        what_tells = "Use --watch SECONDS to observe two of its commits."
    return replace(
        finding,
        severity=Severity.NOTE,
        summary=f"It cannot be told yet whether member {name_of(member)} of {case.name} is blocked or "
        f"commits rarely. {finding.topic}-{finding.partition} offset {finding.offset} waits.",
        next_step=f"{what_tells} If it should have committed by now: {finding.next_step}",
    )


def _with_other_records(
    case: Case,
    finding: Finding,
    waiting: Sequence[PartitionEvidence],
    *,
    is_singled_out: bool,
    is_likely: bool = False,
) -> Finding:
    """Add the member's other waiting records. Of a stalled member, blame one only if it `is_singled_out`.

    A record that only `is_likely` the cause is named beside the list of all, without the advice to skip it.
    """
    others = [
        f"{partition.name} offset {partition.next_offset}"
        for partition in waiting
        if partition.key != (finding.topic, finding.partition)
    ]
    if not others:
        return finding
    text = f"Records also wait at {some(others)}, the oldest first."
    if finding.cause is Cause.OPEN_TRANSACTION:
        return replace(finding, evidence=[*finding.evidence, text])
    if finding.cause is not Cause.STALLED or finding.severity is not Severity.PROBLEM:
        return replace(finding, evidence=[*finding.evidence, f"{text} {_ONLY_IT_KNOWS}"])
    summary = (
        f"{case.name} is stuck: member {finding.client_id or finding.member} commits nothing in "
        f"{counted(len(others) + 1, 'partition')}, where records have waited for up to "
        f"{duration(case.waiting_ms(waiting[0]))}."
    )
    if is_singled_out:
        summary += f" Look first at {finding.topic}-{finding.partition} offset {finding.offset}."
        return replace(finding, summary=summary, evidence=[*finding.evidence, f"{text} {_ONLY_IT_KNOWS}"])
    alike = sorted(waiting, key=lambda partition: partition.key)
    places = some([f"{partition.name} offset {partition.next_offset}" for partition in alike])
    listed = replace(
        finding,
        summary=summary,
        # The first line is about the finding's own partition.
        evidence=[f"Its next records are at {places}. {_ONLY_IT_KNOWS}", *finding.evidence[1:]],
        next_step="Look in that consumer's log or thread dump for the record that it is working on.",
        next_records=[partition.record for partition in alike if partition.record][:_RECORDS_MAX],
    )
    if is_likely:
        place = f"{finding.topic}-{finding.partition} offset {finding.offset}"
        return replace(listed, summary=f"{summary} By its timestamp, {place} came first and alone.")
    topic = finding.topic if len({partition.topic for partition in alike}) == 1 else None
    return replace(listed, topic=topic, partition=None, offset=None, record=None)
