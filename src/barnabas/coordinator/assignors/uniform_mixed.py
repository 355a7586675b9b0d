"""The `uniform` assignor for members that subscribe to different topics.

Members first keep their partitions of topics they still subscribe to. Unassigned partitions then go, topic by
topic, to the least loaded subscriber. Finally each topic is balanced by moving partitions from its most
loaded to its least loaded subscribers, until a whole round changes nothing. Topics with more partitions per
subscriber come first, since they offer the most freedom; ties are broken by fewer subscribers, then by id.
The result depends only on the input and the order of the members.

Minimizing moves exactly would be a flow problem. A bounded number of rounds balances to within one partition
wherever subscriptions allow it, and nearly always stops early. `_Loads` finds the least and the most loaded
member in constant time, since loads change by one partition at a time.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Final

from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions

_ROUNDS_MAX: Final = 16
"""Limit on balancing rounds over all topics; any remaining imbalance is small."""

_NO_OWNER: Final = -1


def assign_mixed(
    members: Mapping[str, MemberSpec], partition_counts: Mapping[bytes, int]
) -> dict[str, Partitions]:
    spread = _AssignmentBuilder(members, partition_counts)
    if spread.owners:
        spread.assign_unowned_partitions()
        spread.balance()
    return spread.assignment()


class _AssignmentBuilder:
    """An assignment under construction. Members are identified by their index in the input."""

    def __init__(self, members: Mapping[str, MemberSpec], partition_counts: Mapping[bytes, int]) -> None:
        self._members = members
        self._subscribers: dict[bytes, list[int]] = {}
        self._sizes = [0] * len(members)
        self._changed: set[int] = set()
        for index, spec in enumerate(members.values()):
            for topic_id in spec.topic_ids:
                self._subscribers.setdefault(topic_id, []).append(index)
        self.owners = {topic_id: [_NO_OWNER] * partition_counts[topic_id] for topic_id in self._subscribers}
        """Topic id -> member index by partition."""
        for index, spec in enumerate(members.values()):
            for topic_id, partitions in spec.target.items():
                if topic_id in spec.topic_ids:
                    self._sizes[index] += len(partitions)
                    for partition in partitions:
                        self.owners[topic_id][partition] = index
                else:
                    self._changed.add(index)
        self._ordered = sorted(self.owners, key=self._topic_order)

    def _topic_order(self, topic_id: bytes) -> tuple[float, int, tuple[int, ...]]:
        subscribers = len(self._subscribers[topic_id])
        # Java compares UUIDs as two signed 64-bit halves.
        return -len(self.owners[topic_id]) / subscribers, subscribers, struct.unpack(">qq", topic_id)

    def assign_unowned_partitions(self) -> None:
        for topic_id in self._ordered:
            owners = self.owners[topic_id]
            free = [partition for partition, owner in enumerate(owners) if owner == _NO_OWNER]
            if not free:
                continue
            loads = _Loads(self._subscribers[topic_id], self._sizes)
            for partition in free:
                self._set_owner(topic_id, partition, loads.next_least())

    def balance(self) -> None:
        shared = [topic_id for topic_id in self._ordered if len(self._subscribers[topic_id]) >= 2]
        last_moved = None
        for _ in range(_ROUNDS_MAX):
            for topic_id in shared:
                if topic_id == last_moved:
                    return
                if self._balance_topic(topic_id) or last_moved is None:
                    last_moved = topic_id

    def _balance_topic(self, topic_id: bytes) -> bool:
        """Move a topic's partitions from its most to least loaded subscribers; return whether any moved."""
        loads = _Loads(self._subscribers[topic_id], self._sizes)
        if loads.difference <= 1:
            return False
        offers: dict[int, list[int]] = {}
        for partition, owner in enumerate(self.owners[topic_id]):
            offers.setdefault(owner, []).append(partition)
        moved = False
        while not loads.is_even():
            giver = loads.next_most()
            while giver is not None and not offers.get(giver):
                loads.exclude_most()
                giver = loads.next_most()
            if giver is None:
                break
            partition = offers[giver].pop()
            taker = loads.next_least()
            if loads.is_even():
                break
            self._set_owner(topic_id, partition, taker)
            moved = True
        return moved

    def _set_owner(self, topic_id: bytes, partition: int, index: int) -> None:
        owners = self.owners[topic_id]
        before = owners[partition]
        if before != _NO_OWNER:
            self._sizes[before] -= 1
            self._changed.add(before)
        owners[partition] = index
        self._sizes[index] += 1
        self._changed.add(index)

    def assignment(self) -> dict[str, Partitions]:
        """Return each member's assignment. An unchanged member gets its original target object."""
        made: dict[str, Partitions] = {member_id: spec.target for member_id, spec in self._members.items()}
        if not self._changed:
            return made
        collected: list[dict[bytes, list[int]]] = [{} for _ in self._sizes]
        for topic_id, owners in self.owners.items():
            for partition, owner in enumerate(owners):
                if owner != _NO_OWNER:
                    collected[owner].setdefault(topic_id, []).append(partition)
        for index, member_id in enumerate(self._members):
            if index in self._changed:
                made[member_id] = {
                    topic_id: frozenset(partitions) for topic_id, partitions in collected[index].items()
                }
        return made


class _Loads:
    """Picks the members with the fewest and the most partitions, while partitions move between them.

    Members are sorted once by load. Those with the lowest load form a range at the front. After each of them
    has been returned once, the level rises by one and the range grows to include the members at that level.
    The most loaded members are handled symmetrically from the back. The caller must give one partition to, or
    take one from, each member returned.
    """

    def __init__(self, members: Sequence[int], sizes: Sequence[int]) -> None:
        """Sort the members by `sizes`, their partition counts, which the caller keeps up to date."""
        self._sizes = sizes
        self._sorted = sorted(members, key=lambda index: (sizes[index], index))
        fewest, most = sizes[self._sorted[0]], sizes[self._sorted[-1]]
        self.difference = most - fewest
        self._least_level = fewest - 1
        self._least_end = 0
        self._least_next = 0
        self._most_level = most + 1
        self._most_start = self._most_end = len(self._sorted)
        self._most_next = len(self._sorted) - 1

    def is_even(self) -> bool:
        return self._most_level - self._least_level <= 1

    def next_least(self) -> int:
        if self._least_next >= self._least_end:
            self._least_level += 1
            while (
                self._least_end < len(self._sorted)
                and self._sizes[self._sorted[self._least_end]] == self._least_level
            ):
                self._least_end += 1
            self._least_next = 0
        self._least_next += 1
        return self._sorted[self._least_next - 1]

    def next_most(self) -> int | None:
        """Return the most loaded member, to take a partition from; None when all have been excluded."""
        if self._most_next < self._most_start:
            if self._most_end <= self._most_start and self._most_start > 0:
                # The whole range was excluded: drop to the next member's load.
                self._most_level = self._sizes[self._sorted[self._most_start - 1]]
            else:
                self._most_level -= 1
            while (
                self._most_start > 0 and self._sizes[self._sorted[self._most_start - 1]] == self._most_level
            ):
                self._most_start -= 1
            self._most_next = self._most_end - 1
        if self._most_next < 0:
            return None
        self._most_next -= 1
        return self._sorted[self._most_next + 1]

    def exclude_most(self) -> None:
        """Exclude the member just returned by `next_most`, which has no partition to give up."""
        last = self._most_end - 1
        self._sorted[self._most_next + 1], self._sorted[last] = (
            self._sorted[last],
            self._sorted[self._most_next + 1],
        )
        self._most_end = last
