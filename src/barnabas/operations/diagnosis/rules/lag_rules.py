"""The causes `falling_behind` and `hot_partition`.

Lag rises and falls with each commit, so it is compared only at the moments of commits. It must have grown
over the whole period and over its second half, which a burst that is being worked off does not do.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from itertools import pairwise
from typing import Final, NamedTuple

from barnabas.client.groups import TopicPartition
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about
from barnabas.operations.diagnosis.evidence import PartitionEvidence, Trail
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration
from barnabas.operations.diagnosis.rules import pace

_HOT_ADVICE: Final = (
    "One partition gets most records, and only one member can read it, so more members or partitions do not "
    "help. Spread the producer's keys, or make processing faster."
)


class _Rates(NamedTuple):
    """In offsets per second."""

    produced: float
    committed: float
    period_ms: int


def _end_at(ends: Trail, at_ms: int) -> float:
    for (before_ms, before), (after_ms, after) in pairwise(ends):
        if at_ms < after_ms:
            rise_ms = max(1, min(after_ms - before_ms, limits.SAMPLE_MS))
            return after - (after - before) * min(1, (after_ms - at_ms) / rise_ms)
    return ends[-1][1]


def _rates(case: Case, partitions: Sequence[PartitionEvidence], window_ms: int) -> _Rates:
    produced = committed = 0.0
    period_ms, now_ms = 0, case.evidence.now_ms
    for partition in partitions:
        # While watching, the first value is no commit, but what was found.
        commits = partition.commits if case.knows_commits else partition.commits[1:]
        commits = [point for point in commits if point[0] >= partition.ends[0][0]]
        recent = [point for point in commits if case.since(point[0]) <= window_ms]
        if recent:
            recent = commits[-max(2, len(recent)) :]
        else:
            recent = [(max(partition.ends[0][0], now_ms - window_ms), 0), (now_ms, 0)]
        (first_ms, first), (last_ms, last) = recent[0], recent[-1]
        if last_ms > first_ms and last >= first:
            seconds = (last_ms - first_ms) / 1000
            produced += (_end_at(partition.ends, last_ms) - _end_at(partition.ends, first_ms)) / seconds
            committed += (last - first) / seconds
            period_ms = max(period_ms, last_ms - first_ms)
    return _Rates(produced, committed, period_ms)


def falling_behind(
    case: Case, partitions: Sequence[PartitionEvidence], finished: Set[TopicPartition] = frozenset()
) -> Iterator[Finding]:
    """Yield a finding for each member that falls behind in a topic, over all its partitions there."""
    by_member = defaultdict(list)
    for partition in partitions:
        if partition.ends and not case.was_reset(partition):
            owner = None if case.evidence.is_share else case.owners.get(partition.key)
            by_member[partition.topic, owner and owner.member_id].append(partition)
    window_ms = case.trend_ms
    hot = {partition.key for partition, _ in _hot(case, finished)}
    for (topic, member_id), owned in by_member.items():
        waiting = [
            partition
            for partition in owned
            if case.waits(partition) and partition.key not in finished and partition.committed is not None
        ]
        if all(_has_steady_delay(case, partition) for partition in waiting):
            continue
        # How long the next record had already waited at the last commit.
        delay_ms = max(case.waiting_ms(partition) - case.idle_ms(partition) for partition in waiting)
        whole, half = _rates(case, owned, window_ms), _rates(case, owned, window_ms // 2)
        if case.knows_commits and all(partition.sees_fetches for partition in owned):
            period_ms, margin = window_ms, limits.GROWTH_FACTOR
        else:
            period_ms, margin = limits.WATCH_MS, limits.WATCHED_GROWTH_FACTOR
        if (
            whole.period_ms >= period_ms * limits.TREND_COVERAGE
            and delay_ms >= max(case.settle_ms, limits.SAME_MOMENT_MS)
            and whole.committed
            and all(rates.produced > margin * rates.committed for rates in (whole, half))
        ):
            worst = max(waiting, key=lambda partition: partition.lag)
            yield Finding(
                cause=Cause.FALLING_BEHIND,
                summary=f"{case.name} commits, but is falling behind in {topic}. The lag of {worst.name} is "
                f"{worst.lag:,}, or {duration(case.waiting_ms(worst))}.",
                evidence=[
                    f"Over {duration(whole.period_ms)}, {whole.produced:,.1f} offsets arrived each second, "
                    f"and it committed {whole.committed:,.1f}."
                ],
                next_step=_HOT_ADVICE
                if worst.key in hot
                else "Make processing faster, or add members and, if each has only one, partitions.",
                topic=topic,
                partition=worst.partition,
                offset=worst.next_offset,
                **about(case.owners[worst.key] if member_id else None),
            )


def _has_steady_delay(case: Case, partition: PartitionEvidence) -> bool:
    """Return whether records wait no longer than they did, as in a retry topic whose traffic grows."""
    commits = [commit for commit in partition.commits if commit[0] >= partition.ends[0][0]]
    if not case.knows_commits or not commits or commits[-1][0] - commits[0][0] < case.grace_ms:
        return False
    if not pace.saw_arrival(partition, commits[-1][1] - 1):
        return False
    first_ms, last_ms = (pace.delay_ms(case, partition, commit) for commit in (commits[0], commits[-1]))
    return last_ms - first_ms < min(case.settle_ms, first_ms)


def _hot(case: Case, finished: Set[TopicPartition]) -> Iterator[tuple[PartitionEvidence, float]]:
    """Yield each topic's hot partition if it has a backlog, with its share of the topic's new offsets."""
    if case.evidence.is_share:
        return
    by_topic = defaultdict(list)
    for partition in case.partitions:
        if partition.ends:
            arrived = partition.end - _end_at(partition.ends, case.evidence.now_ms - case.trend_ms)
            by_topic[partition.topic].append((arrived, partition))
    for arrivals in by_topic.values():
        most, partition = max(arrivals, key=lambda pair: pair[0])
        total = sum(arrived for arrived, _ in arrivals)
        if len(arrivals) == 1 or most <= limits.HOT_FACTOR * max(1, (total - most) / (len(arrivals) - 1)):
            continue
        waits = case.waits(partition) and partition.key not in finished
        if waits and case.waiting_ms(partition) - case.idle_ms(partition) >= case.settle_ms:
            yield partition, most / total


def hot_partitions(case: Case, finished: Set[TopicPartition] = frozenset()) -> Iterator[Finding]:
    for partition, share in _hot(case, finished):
        yield Finding(
            cause=Cause.HOT_PARTITION,
            severity=Severity.NOTE,
            summary=f"{partition.name} is a hot partition: it gets {share:.0%} of its topic's new records.",
            evidence=[case.progress(partition)],
            next_step=_HOT_ADVICE,
            topic=partition.topic,
            partition=partition.partition,
            **about(case.owners.get(partition.key)),
        )
