"""Asks a cluster for its `Facts`. What the user may not see becomes a gap, and no broker can stall it."""

import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ConnectionLostError, UnsupportedByBrokerError
from barnabas.client.reassignments import Ongoing, TopicPartition, list_reassignments
from barnabas.client.replication import BrokerStatus, Quorum, broker_statuses, describe_quorum
from barnabas.client.visibility import Visibility
from barnabas.config.definitions import MIN_INSYNC_REPLICAS, THROTTLED_REPLICAS
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.upkeep.facts import Facts, TopicRules
from barnabas.protocol.api_keys import ApiKey

_VOTER_WATCH_S: Final = 2.5


def survey(
    cluster: Cluster,
    topics: Collection[str] = (),
    *,
    brokers: Sequence[BrokerStatus] | None = None,
    stopping: int | None = None,
) -> Facts:
    """Return the facts about these topics, or about all.

    Args:
        brokers: their states, if the caller has just asked for them.
        stopping: a node that is about to be stopped. If it is a voter, the others are watched for a moment,
            since one that has just stopped still looks alive.
    """
    brokers = broker_statuses(cluster)[1] if brokers is None else brokers
    gaps: list[str] = []
    quorum = _quorum(cluster, brokers)
    if quorum is not None and stopping in quorum.voters and quorum.spare > 0:
        time.sleep(_VOTER_WATCH_S)
        quorum = _quorum(cluster, brokers)
    ongoing: dict[TopicPartition, Ongoing] = {}
    if quorum is None:
        gaps.append("this user may not describe the controllers")
    elif quorum.leader >= 0:
        ongoing = list_reassignments(cluster)
    infos = cluster.topics(sorted(topics) or None)
    described = topic_rules(cluster, [one.name for one in infos])
    if denied := [name for name, found in described.items() if found is None]:
        gaps.append(f"this user may not describe the configs of {denied[0]}")
    rules = {name: found for name, found in described.items() if found is not None}
    if not topics:
        with cluster.impatient() as quick:
            gaps += Visibility(quick).topics(with_names=False)
    return Facts(
        brokers=brokers,
        partitions=[one for topic in infos for one in topic.partitions],
        topics=rules,
        default_min_isr=_default_min_isr(cluster, rules),
        ongoing=ongoing,
        quorum=quorum,
        gaps=gaps,
    )


def _quorum(cluster: Cluster, brokers: Sequence[BrokerStatus]) -> Quorum | None:
    """Ask through a broker that has contact with the controllers, and through one more if it is silent.

    If the client's own broker is cut off, it has old metadata and cannot forward requests. Later requests
    then go to the broker that responded.
    """
    for broker in [one.id for one in brokers if one.state == "active"][:2]:
        with suppress(ConnectionLostError), cluster.impatient() as quick:
            try:
                quorum = Quorum.of(quick.request_broker(broker, ApiKey.DESCRIBE_QUORUM, describe_quorum()))
            except UnsupportedByBrokerError:
                return None
            if quorum is not None and quorum.leader >= 0 and len(brokers) > 1 and _is_cut_off(quick):
                cluster.switch_to(broker)
            return quorum
    return Quorum()


def _is_cut_off(quick: Cluster) -> bool:
    try:
        return Quorum.of(quick.request_any(ApiKey.DESCRIBE_QUORUM, describe_quorum())) == Quorum()
    except ConnectionLostError:
        return True


def topic_rules(cluster: Cluster, topics: Sequence[str]) -> dict[str, TopicRules | None]:
    """Return the rules of the topics that exist; None where the user may not describe the configs."""
    described = configs.describe_topics(cluster, topics, [MIN_INSYNC_REPLICAS, *THROTTLED_REPLICAS])
    return {name: None if found is None else _rules(found) for name, found in described.items()}


def _rules(found: dict[str, configs.Config]) -> TopicRules:
    minimum = found[MIN_INSYNC_REPLICAS]
    leaders, followers = ((found[name].value or "") if name in found else "" for name in THROTTLED_REPLICAS)
    return TopicRules(int(minimum.value or 1), minimum.source == "topic", (leaders, followers))


def _default_min_isr(cluster: Cluster, rules: dict[str, TopicRules]) -> int:
    if inherited := [one.min_isr for one in rules.values() if not one.sets_min_isr]:
        return inherited[0]
    with suppress(BrokerError):  # it needs DescribeConfigs on the cluster
        all_brokers = configs.Resource(kind=ConfigResourceType.BROKER, name="")
        for one in configs.describe(cluster, all_brokers):
            if one.name == MIN_INSYNC_REPLICAS and one.value:
                return int(one.value)
    return 1
