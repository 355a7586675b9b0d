"""What is usual for a member or a group, from the samples of its commits and of its partitions' ends."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from statistics import median_high
from typing import NamedTuple

from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case
from barnabas.operations.diagnosis.evidence import PartitionEvidence, Trail


class Pace(NamedTuple):
    """How a member commits.

    Attributes:
        gap_ms: the usual time without a commit while records wait.
        delay_ms: the usual age of the newest record that a commit covers. It is high for a member that
            reads a retry topic or a backlog.
    """

    gap_ms: int
    delay_ms: int

    def is_overdue(self, case: Case, partition: PartitionEvidence, silent_ms: float) -> bool:
        return (
            case.lasted(silent_ms)
            and silent_ms >= limits.OVERDUE_FACTOR * self.gap_ms
            and case.waiting_ms(partition) >= self.delay_ms + case.grace_ms
        )


class _Gap(NamedTuple):
    """The bounds differ if the record arrived before the oldest sample, so that some may be idle time."""

    ended_ms: int
    least_ms: int
    most_ms: int


def arrival_ms(case: Case, partition: PartitionEvidence, offset: int) -> int:
    """Return when a record was first seen. It may have arrived earlier."""
    return next((at_ms for at_ms, end in partition.ends if end > offset), case.evidence.now_ms)


def saw_arrival(partition: PartitionEvidence, offset: int) -> bool:
    return bool(partition.ends) and partition.ends[0][1] <= offset


def lag_after(partition: PartitionEvidence, commit: tuple[int, int]) -> int | None:
    """Return the lag that a commit left, if the samples reach back to it."""
    ends = [end for at_ms, end in partition.ends if at_ms <= commit[0] + limits.SAMPLE_MS]
    return ends[-1] - commit[1] if ends else None


def seen_commits(case: Case, partition: PartitionEvidence) -> Trail:
    """Return the commits whose times are known."""
    commits, first_ms = partition.commits, partition.first_commit_ms
    if not case.knows_commits:
        return [commit for commit in commits if commit[0] > case.evidence.watched_since_ms]
    if commits and first_ms is not None and 0 < commits[0][0] - first_ms <= limits.SAMPLE_MS_MAX:
        return [(first_ms, partition.start), *commits]  # it was replaced before the first sample
    return commits


def delay_ms(case: Case, partition: PartitionEvidence, commit: tuple[int, int]) -> int:
    """Return how long the newest record of a commit had waited, at least."""
    return max(0, commit[0] - arrival_ms(case, partition, commit[1] - 1))


def pace_of(case: Case, partitions: Sequence[PartitionEvidence]) -> Pace | None:
    """Return the pace of whoever reads these partitions, or None before a second commit."""
    trails = [(partition, trail) for partition in partitions if (trail := seen_commits(case, partition))]
    times = [at_ms for _, trail in trails for at_ms, _ in trail]
    if not times:
        return None
    if all(len(trail) == 1 for _, trail in trails) and max(times) - min(times) <= limits.SAME_MOMENT_MS:
        return None
    # No gap begins before a join, so the time without members is none.
    times += [change.at_ms for change in case.evidence.changes if change.kind == "joined"]
    times.sort()
    gaps = [gap for partition, trail in trails for gap in _gaps(case, partition, trail, times)]
    if not gaps:
        return None
    delays = sorted(
        (commit[0], 0 if _worked_off_burst(case, partition, trail) else delay_ms(case, partition, commit))
        for partition, trail in trails
        for commit in trail[-2:]
    )
    # The shorter of the last two, because one late commit may be the end of an incident.
    last_delays = list(dict(delays).values())[-2:]
    recent = [gap.least_ms for gap in gaps if case.since(gap.ended_ms) <= limits.REMEMBERED_MS]
    return Pace(max([median_high(gap.most_ms for gap in gaps), *recent]), min(last_delays))


def _worked_off_burst(case: Case, partition: PartitionEvidence, trail: Trail) -> bool:
    """Return whether the last records waited for their turn. Delayed ones would have been due together."""
    last_ms, last = trail[-1]
    earlier = [offset for at_ms, offset in trail if case.lasted(last_ms - at_ms)]
    if not earlier or not saw_arrival(partition, earlier[-1] - 1):
        return False
    return arrival_ms(case, partition, earlier[-1] - 1) == arrival_ms(case, partition, last - 1)


def _gaps(case: Case, partition: PartitionEvidence, trail: Trail, times: Sequence[int]) -> Iterator[_Gap]:
    """Yield the gap before each of a partition's commits. `times` has those of all the member's commits."""
    for index, (at_ms, committed) in enumerate(trail):
        earlier = bisect_left(times, at_ms - limits.SAME_MOMENT_MS)
        began_ms = times[earlier - 1] if earlier else 0
        if index:
            before_ms, offset = trail[index - 1]
            began_ms = max(began_ms, before_ms)
            if lag_after(partition, trail[index - 1]) == 1 and committed > offset + 1:
                offset += 1  # it may be a transaction marker, which does not wait
        elif earlier and at_ms == partition.first_commit_ms:
            offset = partition.start
        else:
            continue
        least_ms = max(0, at_ms - max(began_ms, arrival_ms(case, partition, offset)))
        yield _Gap(at_ms, least_ms, least_ms if saw_arrival(partition, offset) else at_ms - began_ms)


def runs(case: Case) -> list[tuple[int, int]]:
    """Return the finished periods in which the group had members. One older than the history begins at 0."""
    periods: list[tuple[int, int]] = []
    joined: dict[str, int] = {}
    for change in case.evidence.changes:
        if change.kind == "joined":
            joined.setdefault(change.member_id, change.at_ms)
        elif change.kind != "rejoined":
            began_ms = joined.pop(change.member_id, 0)
            while periods and periods[-1][1] >= began_ms:
                began_ms = min(began_ms, periods.pop()[0])
            periods.append((began_ms, change.at_ms))
    return periods
