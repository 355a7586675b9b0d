"""The one fact below all other rules: a record has waited for longer than its group's allowed delay.

It needs no pace, so it also holds before a first commit and after a restart. The only question is whether the
lag falls. Lag rises and falls with each commit, so it is compared at the moments of two commits.
"""

import math
import re
import shlex
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence, Set
from dataclasses import replace
from itertools import pairwise
from typing import Final

from barnabas.client.groups import GroupMember, TopicPartition
from barnabas.config.group_delays import SETTING
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, name_of
from barnabas.operations.diagnosis.evidence import PartitionEvidence, Trail
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration, some
from barnabas.operations.diagnosis.rules import fetch_rules
from barnabas.operations.diagnosis.rules.pace import runs

_WORSE_THAN_WAITING: Final = (Cause.HUNG_SYNC, Cause.UNKNOWN_TOPIC, Cause.REFUSED, Cause.EXPIRED)
_SLOW_BY_DESIGN: Final = (Cause.STALLED, Cause.NO_MEMBERS, Cause.OPEN_TRANSACTION, Cause.FALLING_BEHIND)


def overdue(case: Case, finished: Set[TopicPartition]) -> list[PartitionEvidence]:
    """Return the partitions in which a record has waited for too long, the oldest first."""
    if case.is_immediate:
        return []
    waited = [(_waited_ms(case, one), one) for one in case.partitions if one.key not in finished]
    waited.sort(key=lambda pair: pair[0], reverse=True)
    return [partition for waited_ms, partition in waited if waited_ms > case.max_delay_ms]


def _waited_ms(case: Case, partition: PartitionEvidence) -> int:
    """Return how long the first record has waited that the group has certainly not skipped."""
    if not case.waits(partition):
        return -1
    owner = case.owners.get(partition.key)
    if partition.committed is not None or owner is None:
        return case.waiting_ms(partition)
    if partition.sees_fetches:
        began = min((reader.first_offset for reader in case.readers(partition, owner)), default=0)
    else:
        began = next((end for _, end in partition.all_ends), partition.end)
    if began >= partition.end:
        return -1
    if began > partition.next_offset:
        partition = replace(partition, start=began, record=None)
    # It takes a moment longer to tell a consumer that keeps its offsets elsewhere.
    return case.waiting_ms(partition) - limits.EPISODE_MS


def judge(case: Case, late: Sequence[PartitionEvidence]) -> list[Finding]:
    """Return what follows for each member with `late` partitions, or else for the whole group."""
    if not late:
        return []
    if not case.members:
        return _without_members(case, late[0])
    owned: dict[str | None, list[PartitionEvidence]] = defaultdict(list)
    for partition in case.partitions:
        owned[_owner_id(case, partition)].append(partition)
    oldest = {_owner_id(case, partition): partition for partition in reversed(late)}
    found = (_of_reader(case, partition, owned[name]) for name, partition in reversed(oldest.items()))
    if problems := [finding for finding in found if finding and finding.severity is Severity.PROBLEM]:
        return problems
    whole = _by_lag(case, late[0], case.partitions)
    return [whole] if whole else []


def _owner(case: Case, partition: PartitionEvidence) -> GroupMember | None:
    return None if case.evidence.is_share else case.owners.get(partition.key)


def _owner_id(case: Case, partition: PartitionEvidence) -> str | None:
    owner = _owner(case, partition)
    return owner.member_id if owner else None


def _of_reader(case: Case, oldest: PartitionEvidence, owned: Sequence[PartitionEvidence]) -> Finding | None:
    idle_ms = min([_present_ms(case), *(_idle_ms(case, partition) for partition in owned)])
    if idle_ms <= case.max_delay_ms:
        return _by_lag(case, oldest, owned)
    owner = case.owners.get(oldest.key)
    finding = fetch_rules.why_stuck(case, oldest, owner) if owner else None
    if isinstance(finding, Finding):
        return replace(finding, evidence=[*finding.evidence, _too_long(case, oldest)])
    who = f"member {name_of(owner)}" if owner else "it"
    return Finding(
        cause=Cause.STALLED,
        summary=f"{case.name} is stuck: {who} has committed nothing in {duration(case.max_delay_ms)}.",
        evidence=[_too_long(case, oldest), case.progress(oldest)],
        next_step="Look in that consumer's log or thread dump for what it does.",
        **at(oldest),
        **about(owner),
    )


def _without_members(case: Case, oldest: PartitionEvidence) -> list[Finding]:
    """Consumers that assign partitions themselves show only by their commits."""
    idle_ms = min(_idle_ms(case, partition) for partition in case.partitions)
    if case.has_other_committer and idle_ms <= case.max_delay_ms:
        finding = _by_lag(case, oldest, case.partitions)
        return [finding] if finding else []
    if case.evidence.max_delay_ms is None:
        return []  # it may be a scheduled job, or abandoned
    return [
        Finding(
            cause=Cause.NO_MEMBERS,
            summary=f"{case.name} has no members, and its records have waited for too long.",
            evidence=[_too_long(case, oldest), case.progress(oldest)],
            next_step="Start a consumer with this group.id, or find out why its scheduled run is missing. "
            f"If it is never to read {oldest.topic} again, remove that topic's offsets with `barnabas groups "
            "delete-offsets`.",
            **at(oldest),
        )
    ]


def _idle_ms(case: Case, partition: PartitionEvidence) -> float:
    """Return for how long the committed offset is known not to have moved."""
    return case.idle_ms(partition) if case.knows_commits else min(case.idle_ms(partition), case.watched_ms)


def _present_ms(case: Case) -> float:
    """Return for how long the group has had members, apart from their restarts."""
    joins = [case.joined_ms(member) for member in case.members]
    if not joins or None in joins:
        return math.inf
    since_ms = min(filter(None, joins))
    for began_ms, ended_ms in reversed(runs(case)):
        if ended_ms >= since_ms - limits.EPISODE_MS:
            since_ms = min(since_ms, began_ms)
    return case.since(since_ms)


def _by_lag(case: Case, oldest: PartitionEvidence, read: Sequence[PartitionEvidence]) -> Finding | None:
    """Return whether the reader of some partitions is behind or catching up; None if it is too early."""
    read = [partition for partition in read if partition.lag]
    first_ms = _sampled_since_ms(case, read)
    if case.since(first_ms) < limits.FALL_PERIOD_MS_MIN - limits.SAME_MOMENT_MS:
        return None
    lag = sum(partition.end - (partition.committed or partition.start) for partition in read)
    growth, falls = _trend(case, read, first_ms) or (None, False)
    fields = at(oldest) | about(_owner(case, oldest))
    if growth and falls:
        summary = f"{case.name} is catching up, and will be done in about {duration(lag / -growth)}"
        evidence = [_too_long(case, oldest), f"Its lag of {lag:,} falls by {-growth * 60_000:,.1f} a minute."]
        next_step = "Wait, or add members to finish sooner."
        if resting := [one.name for one in read if case.stuck_ms(one) > case.max_delay_ms]:
            summary += f", if it also gets to {some(resting)}"
            evidence.append(
                f"It has committed nothing in {some(resting)} for all of that delay. Many clients work off "
                "one partition after the other, but a paused partition looks the same until the rest is done."
            )
            next_step = f"Check that the consumer has not paused or lost {resting[0]}. Otherwise wait."
        return Finding(
            cause=Cause.CATCHING_UP,
            severity=Severity.NOTE,
            summary=f"{summary}.",
            evidence=evidence,
            next_step=next_step,
            **fields,
        )
    trend = "has not been seen to fall"
    if growth is not None and abs(growth) * 60_000 >= 1:
        trend = f"{'grows by' if growth > 0 else 'falls by only'} {abs(growth) * 60_000:,.0f} a minute"
    return Finding(
        cause=Cause.FALLING_BEHIND,
        summary=f"{case.name} is too far behind in {oldest.topic}: its lag of {lag:,} {trend}.",
        evidence=[_too_long(case, oldest), case.progress(oldest)],
        next_step="Make processing faster, or add members and, if each has only one, partitions.",
        **fields,
    )


def _sampled_since_ms(case: Case, read: Sequence[PartitionEvidence]) -> int:
    """Return since when the group has had members, and the partitions' lags are known."""
    now_ms = case.evidence.now_ms
    times = [one.sampled_since_ms or next((at_ms for at_ms, _ in one.all_ends), now_ms) for one in read]
    if not case.knows_commits:  # then the first value is no commit, but what the watch found
        times.append(case.evidence.watched_since_ms + 1)
    return max([*times, now_ms - int(min(_present_ms(case), now_ms))])


def _trend(case: Case, read: Sequence[PartitionEvidence], first_ms: int) -> tuple[float, bool] | None:
    """Return by how many offsets per ms the lag grew in about the last five minutes, and whether it falls.

    That is None after only one commit, which finished work that may have begun at any earlier time.
    """
    trails = [(partition.all_ends, partition.all_commits, partition.start) for partition in read]

    def written_at(moment_ms: int) -> float:
        return sum(_end_at(ends, moment_ms) for ends, _, _ in trails)

    def lag_at(moment_ms: int) -> float:
        return written_at(moment_ms) - sum(
            next((one for at_ms, one in commits[::-1] if at_ms <= moment_ms), start)
            for _, commits, start in trails
        )

    last_ms = case.evidence.now_ms
    then_ms = max(first_ms, last_ms - limits.FALL_PERIOD_MS)
    moments = sorted({at_ms for _, commits, _ in trails for at_ms, _ in commits if at_ms >= first_ms})
    if moments and moments[-1] > then_ms:
        last_ms, then_ms = moments[-1], max((one for one in moments if one <= then_ms), default=moments[0])
        if last_ms - then_ms < limits.FALL_PERIOD_MS_MIN // 2:
            return None
    lag, written = lag_at(last_ms), max(0, written_at(last_ms) - written_at(then_ms))
    fall = lag_at(then_ms) - lag
    growth = -fall / (last_ms - then_ms)
    if fall <= limits.FALL_MIN * written + limits.FALL_DEVIATIONS * math.sqrt(written):
        return growth, False
    if -growth * limits.FALL_PERIOD_MS >= limits.FALL_MIN * lag:
        return growth, True
    # A large backlog falls by a small share, as a growing one does between two bursts.
    earlier = range(then_ms, last_ms, limits.FALL_PERIOD_MS // 20)
    commits_ms = {
        moments[bisect_left(moments, at_ms)] for at_ms in earlier if moments and at_ms <= moments[-1]
    }
    return growth, all(lag <= lag_at(at_ms) for at_ms in commits_ms)


def _end_at(ends: Trail, at_ms: float) -> float:
    for (before_ms, before), (after_ms, after) in pairwise(ends):
        if at_ms < after_ms:
            return before + (after - before) * max(0, at_ms - before_ms) / max(1, after_ms - before_ms)
    return ends[-1][1] if ends else 0


def _too_long(case: Case, partition: PartitionEvidence) -> str:
    waited, allowed = duration(case.waiting_ms(partition)), duration(case.max_delay_ms)
    return f"{partition.name} offset {partition.next_offset} has waited for {waited}; {allowed} are allowed."


def within_delay(case: Case, finding: Finding, throttled: Set[TopicPartition]) -> Finding:
    """Turn a finding into a note if it only makes records wait, and none for longer than was allowed."""
    is_worse = finding.cause in _WORSE_THAN_WAITING and (finding.topic, finding.partition) not in throttled
    if finding.severity is Severity.NOTE or is_worse:
        return finding
    allowed = "any time" if case.max_delay_ms == math.inf else duration(case.max_delay_ms)
    text = f"That is no problem, because its records may wait for {allowed}."
    return replace(finding, severity=Severity.NOTE, evidence=[*finding.evidence, text])


def with_setting(case: Case, finding: Finding) -> Finding:
    """Name the setting in a finding that a group which is slow by design would get too."""
    if finding.cause not in _SLOW_BY_DESIGN or case.is_immediate or case.evidence.max_delay_ms is not None:
        return finding
    pattern = re.sub(r"[,\[*]", "?", case.name)
    advice = (
        f"If its records may wait longer, add {shlex.quote(f'{pattern}=DELAY')} to the broker's {SETTING}."
    )
    return replace(finding, next_step=f"{finding.next_step} {advice}")
