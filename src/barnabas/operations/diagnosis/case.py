"""What all rules derive from the evidence: partition owners, their fetches, and durations."""

import math
import shlex
from typing import Any, Final

from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.client.groups import GroupMember, TopicPartition
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.evidence import (
    Change,
    Client,
    Evidence,
    PartitionEvidence,
    Reader,
    Requests,
)
from barnabas.operations.diagnosis.findings import duration

_REBALANCING_STATES: Final = ("PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling")


def client_of(sender: GroupMember | Change | Reader | Requests) -> Client:
    return sender.client_id[:KEPT_NAME_CHARS_MAX], sender.host


def name_of(member: GroupMember | Change) -> str:
    return member.client_id[:KEPT_NAME_CHARS_MAX] or member.member_id


def about(member: GroupMember | Change | None) -> dict[str, Any]:
    """Return the fields of a finding that name a member."""
    return {"member": member.member_id, "client_id": member.client_id} if member else {}


def at(partition: PartitionEvidence, offset: int | None = None) -> dict[str, Any]:
    """Return the fields of a finding that name a record, by default the next one."""
    if offset is None:
        offset = partition.next_offset
    known = (partition.record, partition.other_record)
    record = next((record for record in known if record and record.offset == offset), None)
    return {"topic": partition.topic, "partition": partition.partition, "offset": offset, "record": record}


class Case:
    """Evidence with the threshold by which it is judged. No rule changes it.

    Attributes:
        is_immediate: the caller has already waited for too long, so what is usual does not matter.
        grace_ms: the time that a client gets to react to a record or an error.
        settle_ms: the time that it gets after a change of members.
        trend_ms: the period over which a lag must grow.
    """

    def __init__(self, evidence: Evidence, min_duration_ms: int) -> None:
        self.evidence = evidence
        self.min_duration_ms = min_duration_ms
        self.name = evidence.group_id
        self.members = evidence.group.members if evidence.group else ()
        self.owners: dict[TopicPartition, GroupMember] = {
            key: member for member in self.members for key in member.partitions or ()
        }
        self.is_rebalancing = evidence.group is not None and evidence.group.state in _REBALANCING_STATES
        self.partitions = list(evidence.partitions.values())
        self.watched_ms = evidence.now_ms - evidence.watched_since_ms
        self.knows_commits = evidence.sees_coordinator and not evidence.is_share
        self.has_commits = any(partition.committed is not None for partition in self.partitions)
        self.max_delay_ms = limits.MAX_DELAY_MS if evidence.max_delay_ms is None else evidence.max_delay_ms
        self.is_immediate = min_duration_ms == 0
        self.grace_ms = min_duration_ms // 2
        self.settle_ms = min_duration_ms // 4
        self.trend_ms = max(limits.WATCH_MS, min_duration_ms + self.grace_ms)

    def since(self, at_ms: int) -> int:
        return max(0, self.evidence.now_ms - at_ms)

    def ago(self, at_ms: int) -> str:
        return f"{duration(self.since(at_ms))} ago"

    def lasted(self, duration_ms: float) -> bool:
        return duration_ms >= self.min_duration_ms

    @property
    def unchanged_ms(self) -> float:
        """How long something counts as unchanged if it stayed the same while it was watched."""
        return math.inf if self.watched_ms >= min(limits.WATCH_MS, self.min_duration_ms) else 0

    @property
    def settled_ms(self) -> float:
        """The time since the last change of members."""
        if self.evidence.changes:
            return self.since(self.evidence.changes[-1].at_ms)
        return math.inf if self.evidence.sees_coordinator else self.unchanged_ms

    @property
    def has_other_committer(self) -> bool:
        """Whether commits were seen to move without any member, as with assign()."""
        has_moved = any(len(partition.commits) > 1 for partition in self.partitions)
        return has_moved and not (self.members or self.evidence.changes)

    def joined_ms(self, member: GroupMember | Change) -> int | None:
        member_id = member.member_id[:KEPT_NAME_CHARS_MAX]
        for change in self.evidence.changes:
            if change.member_id == member_id and change.kind == "joined":
                return change.at_ms
        return None

    def idle_ms(self, partition: PartitionEvidence) -> float:
        """Return the time since the committed offset first had its present value."""
        commits = partition.commits
        if not commits:
            return math.inf if self.knows_commits else self.unchanged_ms
        since_ms = next(at_ms for at_ms, offset in commits if offset == commits[-1][1])
        if not self.knows_commits and since_ms <= self.evidence.watched_since_ms:
            return self.unchanged_ms
        return self.since(since_ms)

    def waiting_ms(self, partition: PartitionEvidence) -> int:
        """Return how long the next record has waited. Its timestamp counts only where samples allow it."""
        offset = partition.next_offset
        seen_ms = next((at_ms for at_ms, end in partition.ends if end > offset), self.evidence.now_ms)
        if partition.ends and partition.ends[0][1] <= offset:
            return self.since(seen_ms)
        absent_ms = 0
        for at_ms, end in partition.long_ends:
            if end > offset:
                seen_ms = min(seen_ms, at_ms)
                break
            absent_ms = at_ms
        if partition.record and partition.record.timestamp_ms >= absent_ms - limits.SEND_MS:
            seen_ms = min(seen_ms, max(absent_ms, partition.record.timestamp_ms))
        return self.since(seen_ms)

    def may_have_waited_longer(self, partition: PartitionEvidence) -> bool:
        """Return whether the next record is from before its leader's startup, and has no usable timestamp."""
        began_ms = partition.sampled_since_ms
        if began_ms is None or self.waiting_ms(partition) > self.since(began_ms):
            return False
        return any(at_ms <= began_ms and end > partition.next_offset for at_ms, end in partition.long_ends)

    def stuck_ms(self, partition: PartitionEvidence) -> float:
        """Return how long a record has waited without a commit, or -1 if none is known to wait."""
        if not partition.lag or partition.is_drained or partition.may_be_marker:
            return -1
        return min(self.idle_ms(partition), self.waiting_ms(partition))

    def waits(self, partition: PartitionEvidence) -> bool:
        return self.stuck_ms(partition) >= 0

    def is_stuck(self, partition: PartitionEvidence) -> bool:
        return self.lasted(self.stuck_ms(partition))

    def is_moving(self, partition: PartitionEvidence) -> bool:
        has_moved = len(partition.commits) > (0 if self.knows_commits else 1)
        return has_moved and not self.lasted(self.idle_ms(partition)) and not self.was_reset(partition)

    def was_reset(self, partition: PartitionEvidence) -> bool:
        """Return whether the last commit came from a tool, while no member or other consumer was reading."""
        if self.members or not partition.commits or self.evidence.is_share:
            return False
        commit_ms, changes = partition.commits[-1][0], self.evidence.changes
        left_ms = changes[-1].at_ms if changes else 0
        if commit_ms <= left_ms:
            return False
        if not (partition.sees_fetches and self.knows_commits):
            return bool(changes) and sum(at_ms > left_ms for at_ms, _ in partition.commits) == 1
        # A consumer that assigns partitions itself commits without being a member, but it fetches.
        since_ms = max(left_ms, commit_ms - limits.MIN_DURATION_MS)
        return not any(reader.is_open or reader.last_ms > since_ms for reader in partition.readers)

    def readers(self, partition: PartitionEvidence, member: GroupMember | Change) -> list[Reader]:
        """Return the connections that may be a member's, since a Fetch names no group."""
        joined_ms = self.joined_ms(member) or 0
        readers = [
            reader
            for reader in partition.readers
            if client_of(reader) == client_of(member) and (reader.is_open or reader.last_ms >= joined_ms)
        ]
        if certain := [reader for reader in readers if reader.is_of_group and reader.is_open]:
            return certain
        if self.namesakes(partition.topic, member):
            readers = [reader for reader in readers if reader.is_of_group is not False]
        # Prefer the connections that began to fetch after the group's first join.
        first_join_ms = self.evidence.changes[0].at_ms if joined_ms else 0
        later = [reader for reader in readers if reader.first_ms >= first_join_ms]
        return later if any(reader.is_open for reader in later) else readers

    def namesakes(self, topic: str, sender: GroupMember | Change | Requests) -> int:
        return self.evidence.namesakes.get((*client_of(sender), topic), 0)

    def is_fetching(self, reader: Reader) -> bool:
        pause_ms = max(limits.SAME_MOMENT_MS, min(limits.RECENT_MS, self.min_duration_ms))
        return reader.is_open and self.since(reader.last_ms) <= reader.max_wait_ms + pause_ms

    def progress(self, partition: PartitionEvidence) -> str:
        what = "start offset" if self.evidence.is_share else "committed offset"
        text = f"It has no {what}" if partition.committed is None else f"Its {what} is {partition.committed}"
        text += f", and {partition.name} ends at {partition.end}."
        if not self.knows_commits and self.watched_ms >= 1000 and len(partition.commits) <= 1:
            text += f" That {what} did not change during the {duration(self.watched_ms)} that it was watched."
        return text

    def reset_command(self, place: str, target: str) -> str:
        return f"`barnabas groups reset-offsets {shlex.quote(self.name)} --topic {place} {target} --execute`"

    def asked_together(self, requests: Requests) -> bool:
        """Return whether a client with this id and host asked for the group at about that time."""
        return any(
            client_of(lookup) == client_of(requests)
            and (lookup.is_open or abs(lookup.last_ms - requests.first_ms) <= limits.SAMPLE_MS)
            for lookup in self.evidence.lookups
        )
