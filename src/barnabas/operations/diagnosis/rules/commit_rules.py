"""Notes about committed offsets that do not say how far a group has read."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from barnabas.client.groups import GroupMember
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, name_of
from barnabas.operations.diagnosis.evidence import PartitionEvidence
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, some
from barnabas.operations.diagnosis.rules.judgement import Judgement
from barnabas.operations.diagnosis.rules.pace import arrival_ms, lag_after


def beyond_end(case: Case) -> Iterator[Finding]:
    beyond = [
        partition
        for partition in case.partitions
        if (partition.committed or 0) > partition.end and case.lasted(case.idle_ms(partition))
    ]
    if beyond:
        yield Finding(
            cause=Cause.COMMIT_BEYOND_END,
            severity=Severity.NOTE,
            summary=f"{case.name} has committed beyond the end of "
            f"{some([partition.name for partition in beyond])}.",
            evidence=[
                case.progress(beyond[0]),
                "A member that starts now follows auto.offset.reset. One that starts after the log has "
                "reached that offset skips the records before it.",
            ],
            next_step="Check what it commits, and whether the log was truncated or restored.",
            **at(beyond[0]),
        )


def one_short(case: Case, member: GroupMember, waiting: Sequence[PartitionEvidence]) -> Judgement | None:
    """Report a member that left exactly one record whenever it stopped committing."""
    if not case.knows_commits:
        return None
    lags = []
    for partition in waiting:
        # The last record was there to be committed, and no later one has been kept waiting.
        if not (partition.record and partition.commits) or partition.next_offset != partition.committed:
            return None
        if partition.record.timestamp_ms > partition.commits[-1][0]:
            return None
        if partition.stable <= partition.next_offset:  # the record is in an open transaction
            readers = case.readers(partition, member)
            if not readers or any(reader.read_committed for reader in readers):
                return None
        second_ms = case.since(arrival_ms(case, partition, partition.next_offset + 1))
        if partition.lag > 1 and case.lasted(second_ms):
            return None
        for commit, (next_ms, _) in pairwise([*partition.commits, (case.evidence.now_ms, 0)]):
            if next_ms - commit[0] >= limits.WATCH_MS and (lag := lag_after(partition, commit)) is not None:
                lags.append(lag)
    if set(lags) != {1}:
        return None
    is_habit = len(lags) > 1
    evidence = [case.progress(waiting[0])]
    if not is_habit:
        evidence.append("It may also be blocked at that last record. The next record to arrive will tell.")
    note = Finding(
        cause=Cause.COMMIT_ONE_SHORT,
        severity=Severity.NOTE,
        summary=f"The commit of member {name_of(member)} of {case.name} is "
        f"{'always ' if is_habit else ''}one short of the end.",
        evidence=evidence,
        next_step="Commit the offset of the next record, which is the last processed one plus 1. Otherwise "
        "each restart repeats a record.",
        also_fits=[] if is_habit else [Cause.STALLED],
        **at(waiting[0]),
        **about(member),
    )
    return Judgement([note], finished={partition.key for partition in waiting} if is_habit else set())


def kept_elsewhere(case: Case, member: GroupMember, waiting: Sequence[PartitionEvidence]) -> Judgement | None:
    """Report a member that never commits, but has read on for longer than a blocked one stays in a group."""
    if case.has_commits:
        return None
    timeouts = [change.rebalance_timeout_ms for change in case.evidence.changes]
    read_ms = 0
    for partition in waiting:
        readers = [reader for reader in case.readers(partition, member) if reader.is_open]
        if not readers or (
            case.namesakes(partition.topic, member) >= len(readers) and not readers[0].is_of_group
        ):
            return None
        for reader in readers:
            unread_ms = case.since(arrival_ms(case, partition, reader.offset))
            if not case.is_fetching(reader) or unread_ms > limits.RECENT_MS:
                return None
        read_ms = max(read_ms, min(reader.sent_ms - reader.first_sent_ms for reader in readers))
    if read_ms <= max([limits.POLL_INTERVAL_MS, *timeouts]) + limits.RECENT_MS:
        return None
    note = Finding(
        cause=Cause.NO_COMMITS,
        severity=Severity.NOTE,
        summary=f"Member {name_of(member)} of {case.name} fetches records as they arrive, and never commits.",
        evidence=["It has done so for longer than its max.poll.interval.ms."],
        next_step="Unless it keeps its offsets elsewhere, make it commit, or a restart loses its place.",
        **about(member),
    )
    return Judgement([note], finished={partition.key for partition in waiting})
