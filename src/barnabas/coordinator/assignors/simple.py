"""The assignor of share groups. Members share partitions only when they outnumber them (KIP-932)."""

from collections.abc import Mapping, Sequence
from heapq import heapify, heappop, heappush

from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions


def assign_simple(members: Mapping[str, MemberSpec], assignable: Partitions) -> dict[str, Partitions]:
    """Return member id -> partitions for a share group: evenly spread, moving few from their owners.

    Topics with the same set of subscribers are balanced together.
    """
    by_subscribers: dict[tuple[str, ...], list[tuple[bytes, int]]] = {}
    for topic_id, numbers in assignable.items():
        subscribers = tuple(name for name, member in members.items() if topic_id in member.topic_ids)
        by_subscribers.setdefault(subscribers, []).extend((topic_id, number) for number in sorted(numbers))
    targets: dict[str, dict[bytes, set[int]]] = {name: {} for name in members}
    for subscribers, partitions in by_subscribers.items():
        if subscribers and partitions:
            owners = _spread({name: members[name].target for name in subscribers}, partitions)
            for (topic_id, number), names in owners.items():
                for name in names:
                    targets[name].setdefault(topic_id, set()).add(number)
    return {
        name: {key: frozenset(numbers) for key, numbers in target.items()} for name, target in targets.items()
    }


def _spread(
    before: Mapping[str, Partitions], partitions: Sequence[tuple[bytes, int]]
) -> dict[tuple[bytes, int], set[str]]:
    sharing = -(-len(before) // len(partitions))
    quota, extra = divmod(sharing * len(partitions), len(before))
    owners: dict[tuple[bytes, int], set[str]] = {partition: set() for partition in partitions}
    topic_ids = {topic_id for topic_id, _ in partitions}
    loads = []
    for name, target in before.items():
        held = sorted(
            (topic_id, number) for topic_id in target.keys() & topic_ids for number in target[topic_id]
        )
        kept = [key for key in held if key in owners and len(owners[key]) < sharing][: quota + (extra > 0)]
        extra -= len(kept) > quota
        for key in kept:
            owners[key].add(name)
        loads.append((len(kept), name))
    heapify(loads)
    for names in owners.values():
        visited = []
        while len(names) < sharing:
            load, name = heappop(loads)
            visited.append((load + (name not in names), name))
            names.add(name)
        for entry in visited:
            heappush(loads, entry)
    return owners
