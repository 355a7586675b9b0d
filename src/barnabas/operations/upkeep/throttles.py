"""Keeps the replication throttle (KIP-73) on exactly the partitions that are moving.

The rate is a default of all brokers, so it is set and removed in one step, even while a broker is down.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.client.reassignments import Ongoing, TopicPartition
from barnabas.config.definitions import THROTTLED_REPLICAS
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.upkeep.survey import topic_rules

_UNKNOWN: Final = "?"
_RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
_ALL_BROKERS: Final = configs.Resource(kind=ConfigResourceType.BROKER, name="")


class Throttles:
    """The throttles of some topics. A standing throttle stays as it is, and so does its rate.

    Args:
        topics: those whose throttles may be changed; empty for all.
        rate: in bytes per second; 0 for none.

    Attributes:
        keeps_rate: the brokers have a rate that no run on these topics has left, and it applies instead.
    """

    def __init__(self, cluster: Cluster, topics: Collection[str], rate: int) -> None:
        self._cluster = cluster
        self._rate = str(rate or "")
        rules = topic_rules(cluster, [one.name for one in cluster.topics()])  # they all share the rate
        listed = {topic: one for topic, one in rules.items() if one is not None and any(one.throttled)}
        self._foreign = {
            topic
            for topic, one in listed.items()
            if one.is_always_throttled or (topics and topic not in topics)
        }
        self._lists = {topic: one.throttled for topic, one in listed.items() if topic not in self._foreign}
        has_rate = any(one.name in _RATES for one in configs.describe(cluster, _ALL_BROKERS))
        self.keeps_rate = has_rate and bool(self._foreign or not listed)
        self._stored_rate = _UNKNOWN if has_rate and self._lists else ""

    def limit(self, moving: Mapping[TopicPartition, Ongoing]) -> None:
        """Throttle the copying of these partitions, and of no others.

        The rate is there only while a list is, so that the lists show all that an interrupted run has left.
        """
        self._store(_lists_of(moving if self._rate else {}, self._foreign), self._rate)

    def keep_only(self, moving: Mapping[TopicPartition, Ongoing]) -> None:
        """Remove the throttle of all other partitions. These keep the rate that they have, if any."""
        lists = _lists_of(moving, self._foreign)
        self._store({topic: lists[topic] for topic in lists if topic in self._lists}, self._stored_rate)

    def _store(self, wanted: Mapping[str, tuple[str, str]], rate: str) -> None:
        for topic, lists in wanted.items():
            self._store_lists(topic, lists)
        if not self.keeps_rate and (rate := rate * bool(wanted)) != self._stored_rate:
            self._stored_rate = _UNKNOWN
            _alter(self._cluster, _ALL_BROKERS, dict.fromkeys(_RATES, rate))
            self._stored_rate = rate
        for topic in sorted(self._lists.keys() - wanted.keys()):
            self._store_lists(topic, ("", ""))
            del self._lists[topic]

    def _store_lists(self, topic: str, lists: tuple[str, str]) -> None:
        if lists != self._lists.get(topic):
            self._lists[topic] = _UNKNOWN, _UNKNOWN
            resource = configs.Resource(kind=ConfigResourceType.TOPIC, name=topic)
            _alter(self._cluster, resource, dict(zip(THROTTLED_REPLICAS, lists, strict=True)))
            self._lists[topic] = lists


def _lists_of(
    moving: Mapping[TopicPartition, Ongoing], without: Collection[str]
) -> dict[str, tuple[str, str]]:
    lists: defaultdict[str, tuple[list[str], list[str]]] = defaultdict(lambda: ([], []))
    for (topic, partition), one in sorted(moving.items()):
        if one.adding and topic not in without:
            lists[topic][0].extend(f"{partition}:{broker}" for broker in sorted(one.original))
            lists[topic][1].extend(f"{partition}:{broker}" for broker in sorted(one.adding))
    return {topic: (",".join(leaders), ",".join(followers)) for topic, (leaders, followers) in lists.items()}


def _alter(cluster: Cluster, resource: configs.Resource, values: Mapping[str, str]) -> None:
    """Set the values, and delete the empty ones. A deleted topic is skipped."""
    changes = [
        configs.Alteration(
            operation=configs.Operation.SET if value else configs.Operation.DELETE,
            name=name,
            value=value or None,
        )
        for name, value in values.items()
    ]
    try:
        configs.alter(cluster, resource, changes)
    except BrokerError as error:
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
