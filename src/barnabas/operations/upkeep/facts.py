"""What is known about a cluster at one moment. The verdict and every plan rest on this alone."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from barnabas.client.cluster import PartitionInfo
from barnabas.client.reassignments import Ongoing, TopicPartition
from barnabas.client.replication import BrokerStatus, Quorum


class TopicRules(NamedTuple):
    """The configs of a topic that concern its replicas.

    Attributes:
        sets_min_isr: the topic has its own `min.insync.replicas`.
        throttled: its lists of throttled replicas, for leaders and for followers.
    """

    min_isr: int = 1
    sets_min_isr: bool = False
    throttled: tuple[str, str] = ("", "")

    @property
    def is_always_throttled(self) -> bool:
        """Whether it has a standing throttle, which is somebody's choice and belongs to no move."""
        return "*" in self.throttled


@dataclass(frozen=True, kw_only=True)
class Facts:
    """A cluster, or some of its topics.

    Attributes:
        quorum: None if the user may not describe it.
        default_min_isr: that of a topic without its own.
        gaps: a sentence for each thing that could not be seen.
    """

    brokers: Sequence[BrokerStatus]
    partitions: Sequence[PartitionInfo]
    topics: Mapping[str, TopicRules] = field(default_factory=dict)
    default_min_isr: int = 1
    ongoing: Mapping[TopicPartition, Ongoing] = field(default_factory=dict)
    quorum: Quorum | None = None
    gaps: Sequence[str] = ()

    @cached_property
    def up(self) -> frozenset[int]:
        """The brokers that serve clients."""
        return frozenset(one.id for one in self.brokers if one.state in ("active", "cut off"))

    @cached_property
    def down(self) -> frozenset[int]:
        """The other brokers, also those that have replicas but are not listed."""
        assigned = {broker for one in self.partitions for broker in one.replicas}
        return frozenset({one.id for one in self.brokers} | assigned) - self.up

    @property
    def is_standalone(self) -> bool:
        """Whether this is one node that is its own controller, of which nobody expects a spare."""
        nodes = self.up | self.down
        return len(nodes) == 1 and (self.quorum is None or set(self.quorum.voters) == nodes)

    @property
    def throttled(self) -> list[str]:
        """The topics whose throttle is that of a move."""
        return sorted(
            name for name, one in self.topics.items() if any(one.throttled) and not one.is_always_throttled
        )

    def rules(self, topic: str) -> TopicRules:
        return self.topics.get(topic) or TopicRules(self.default_min_isr)

    def in_sync(self, partition: PartitionInfo) -> set[int]:
        """Return the members of the ISR that work. The controller notices a failure only later."""
        return set(self.up.intersection(partition.isr)).difference(partition.offline)

    def minimum(self, partition: PartitionInfo) -> int:
        """Return how many replicas must be in sync for a write with acks=all."""
        return min(self.rules(partition.topic).min_isr, len(partition.replicas))

    def target(self, partition: PartitionInfo) -> tuple[int, ...]:
        """Return the replicas that a partition has once its ongoing move has ended."""
        ongoing = self.ongoing.get((partition.topic, partition.partition))
        return partition.replicas if ongoing is None else ongoing.target
