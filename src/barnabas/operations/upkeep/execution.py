"""Carries out a `Plan` in steps. All state that matters is in the cluster, so a new plan can resume it."""

from collections import deque
from typing import NamedTuple

from barnabas.client import configs
from barnabas.client.cluster import Cluster, metadata_request
from barnabas.client.reassignments import Ongoing, TopicPartition, elect_leaders, list_reassignments, reassign
from barnabas.config.definitions import MIN_INSYNC_REPLICAS
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.upkeep.facts import Facts
from barnabas.operations.upkeep.plans import Plan
from barnabas.operations.upkeep.throttles import Throttles
from barnabas.protocol.api_keys import ApiKey


class Progress(NamedTuple):
    """How far the moves are. `awaited` are the brokers that a copy needs, and that are down."""

    done: int
    total: int
    copying: list[TopicPartition]
    awaited: list[int]


class Execution:
    """Call `move` until nothing is left, and then `settle` until it has no complaint. Both raise ClientError.

    Args:
        at_once: how many partitions are copied at the same time.
    """

    def __init__(self, cluster: Cluster, plan: Plan, throttles: Throttles, at_once: int) -> None:
        self._cluster = cluster
        self._plan = plan
        self._throttles = throttles
        self._at_once = at_once
        self._waiting = deque(sorted(plan.moves, key=lambda one: one.copies > 0))
        self._begun = set(plan.ongoing)
        self._total = len(plan.moves) + len(plan.ongoing)

    def move(self) -> Progress:
        """Start the moves for which there is room."""
        ongoing = self._ongoing()
        starting, later = dict[TopicPartition, Ongoing](), []
        room = self._at_once - len(ongoing)
        while self._waiting and (room > 0 or not self._waiting[0].copies):
            if (one := self._waiting.popleft()).key in ongoing:
                later.append(one)
            else:
                starting[one.key] = Ongoing(one.before, one.after)
                room -= bool(one.copies)
        self._waiting += later
        starting = self._still_as_planned(starting)
        moving = ongoing | starting
        self._throttles.limit(moving)
        self._begun |= starting.keys()
        reassign(self._cluster, {key: one.target for key, one in starting.items()})
        needed = {broker for one in ongoing.values() for broker in one.adding}
        awaited = sorted(needed.difference(self._cluster.broker_ids()))
        copying = sorted(key for key, one in moving.items() if one.adding)
        return Progress(self._total - len(self._waiting) - len(moving), self._total, copying, awaited)

    def _still_as_planned(self, moves: dict[TopicPartition, Ongoing]) -> dict[TopicPartition, Ongoing]:
        """Leave out a partition whose replicas somebody else has changed since the plan was made."""
        if not moves:
            return moves
        request = metadata_request(sorted({topic for topic, _ in moves}), create=False)
        replicas = {
            (topic.name, one.partition_index): set(one.replica_nodes)
            for topic in self._cluster.request_any(ApiKey.METADATA, request).topics
            for one in topic.partitions
        }
        return {
            key: one
            for key, one in moves.items()
            # A broker may not know yet that an earlier move has ended.
            if key in self._plan.ongoing or replicas.get(key) == set(one.original)
        }

    def settle(self, facts: Facts) -> str | None:
        """Elect leaders and raise minimums. Return the first way in which `facts` differ from the plan."""
        partitions = {(one.topic, one.partition): one for one in facts.partitions}
        wanted = {key: one.target for key, one in self._plan.ongoing.items() if not self._plan.cancels}
        for key, after in (wanted | {one.key: one.after for one in self._plan.moves}).items():
            if key in partitions and partitions[key].replicas != after:
                return (
                    f"{key[0]}-{key[1]} has the replicas {list(partitions[key].replicas)}, not {list(after)}"
                )
        named = filter(None, map(partitions.get, self._plan.elections))
        if unelected := [one for one in named if one.leader != one.replicas[0]]:
            elect_leaders(self._cluster, unelected)
            first = unelected[0]
            return f"broker {first.replicas[0]} does not lead {first.topic}-{first.partition}"
        return self._raise_minimums(facts) or self._leftover(facts)

    def _raise_minimums(self, facts: Facts) -> str | None:
        missing = {
            name: minimum
            for name, minimum in self._plan.minimums.items()
            if (name in facts.topics or not name) and facts.rules(name).min_isr < minimum
        }
        for one in facts.partitions if missing else ():
            minimum = missing.get(one.topic, 0 if facts.rules(one.topic).sets_min_isr else missing.get("", 0))
            if len(facts.in_sync(one)) < minimum:  # its writes would be refused
                return f"{one.topic}-{one.partition} has fewer than {minimum} replicas in sync"
        for name, minimum in missing.items():
            kind = ConfigResourceType.TOPIC if name else ConfigResourceType.BROKER
            change = configs.Alteration(
                operation=configs.Operation.SET, name=MIN_INSYNC_REPLICAS, value=str(minimum)
            )
            configs.alter(self._cluster, configs.Resource(kind=kind, name=name), [change])
        return (
            f"{next(iter(missing)) or 'the cluster'} has its old {MIN_INSYNC_REPLICAS}" if missing else None
        )

    def _leftover(self, facts: Facts) -> str | None:
        if unfinished := self._begun.intersection(facts.ongoing):
            return "{}-{} is still being moved".format(*min(unfinished))
        touched = {*self._plan.throttled, *(topic for topic, _ in self._begun)}
        return next((f"{topic} is still throttled" for topic in facts.throttled if topic in touched), None)

    def cancel(self, *, only_own: bool = False) -> int:
        """Cancel the unfinished moves, and then remove their throttle. Return how many moves go on.

        Args:
            only_own: leave those that had begun before this run.
        """
        self._waiting.clear()
        ongoing = self._ongoing()
        left = {key: one for key, one in ongoing.items() if only_own and self._plan.ongoing.get(key) == one}
        reassign(self._cluster, dict.fromkeys(ongoing.keys() - left.keys()))
        self._throttles.keep_only(left)
        return len(left)

    def _ongoing(self) -> dict[TopicPartition, Ongoing]:
        return {key: one for key, one in list_reassignments(self._cluster).items() if key in self._begun}
