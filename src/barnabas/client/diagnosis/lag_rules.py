"""The cause `falling_behind`.

Lag rises and falls with each commit, so it is compared only at the moments of commits. It must have grown
over the whole period and over its second half, which a burst that is being worked off does not do.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from barnabas.client.diagnosis.case import WATCH_MS, Case, about
from barnabas.client.diagnosis.evidence import PartitionEvidence, Trail
from barnabas.client.diagnosis.findings import Cause, Finding, duration

_SAMPLE_INTERVAL_MS: Final = 5000


class _Rates(NamedTuple):
    """In offsets per second."""

    produced: float
    committed: float
    period_ms: int


def _end_at(ends: Trail, at_ms: int) -> float:
    for (before_ms, before), (after_ms, after) in pairwise(ends):
        if at_ms < after_ms:
            rise_ms = max(1, min(after_ms - before_ms, _SAMPLE_INTERVAL_MS))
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


def falling_behind(case: Case, partitions: Sequence[PartitionEvidence]) -> Iterator[Finding]:
    """Yield a finding for each member that falls behind in a topic, over all its partitions there."""
    by_member = defaultdict(list)
    for partition in partitions:
        if partition.ends:
            owner = None if case.evidence.is_share else case.owners.get(partition.key)
            by_member[partition.topic, owner and owner.member_id].append(partition)
    window_ms = max(WATCH_MS, case.min_duration_ms * 3 // 2)
    for (topic, member_id), owned in by_member.items():
        waiting = [
            partition
            for partition in owned
            if case.stuck_ms(partition) >= 0 and partition.committed is not None
        ]
        if not waiting:
            continue
        # How long the next record had already waited at the last commit.
        delay_ms = max(case.waiting_ms(partition) - case.idle_ms(partition) for partition in waiting)
        whole, half = _rates(case, owned, window_ms), _rates(case, owned, window_ms // 2)
        if case.knows_commits and all(partition.sees_fetches for partition in owned):
            is_lasting, margin = whole.period_ms >= window_ms * 0.4 and delay_ms >= window_ms / 10, 1.1
        else:
            is_lasting, margin = whole.period_ms >= WATCH_MS * 0.4 and delay_ms >= window_ms / 4, 1.25
        if (
            is_lasting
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
                next_step="Make processing faster, or add members and, if each has only one, partitions.",
                topic=topic,
                partition=worst.partition,
                offset=worst.next_offset,
                **about(case.owners[worst.key] if member_id else None),
            )
