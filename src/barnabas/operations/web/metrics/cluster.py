"""The verdict of `barnabas cluster health` as metrics, from one broker's metadata."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.base.uuids import NULL_UUID
from barnabas.client.cluster import PartitionInfo
from barnabas.client.reassignments import Ongoing
from barnabas.client.replication import BrokerStatus, Quorum
from barnabas.operations.upkeep.facts import Facts, TopicRules
from barnabas.operations.upkeep.health import Kind, Verdict, judge
from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo

CLUSTER_ROWS: Final = (
    MetricInfo(
        "barnabas_cluster_health",
        "gauge",
        "The verdict of `cluster health`: 0 is healthy, 1 at risk and 2 refusing work. Only in a cluster.",
    ),
    MetricInfo(
        "barnabas_cluster_health_reason", "gauge", "1 for each `kind` of reason that applies, else 0."
    ),
)
_METRICS: Final = Catalogue.of(CLUSTER_ROWS)


def cluster_families(found: Mapping[str, Any] | None) -> Iterator[Metric]:
    """Return the metrics for a result of the socket command `cluster_facts`; empty ones without it."""
    if found is None:
        yield from map(_METRICS.family, _METRICS)
        return
    health = judge(_facts(found))
    kinds = {one.kind for one in health.reasons}
    yield _METRICS.single("barnabas_cluster_health", list(Verdict).index(health.verdict))
    yield _METRICS.labelled(
        "barnabas_cluster_health_reason", {(kind.value,): int(kind in kinds) for kind in Kind}, "kind"
    )


def _facts(found: Mapping[str, Any]) -> Facts:
    partitions, ongoing = [], {}
    for topic, number, leader, replicas, isr, adding, removing in found["partitions"]:
        partitions.append(
            PartitionInfo(
                topic=topic, topic_id=NULL_UUID, partition=number, leader=leader, leader_epoch=-1,
                replicas=tuple(replicas), isr=tuple(isr), offline=(),
            )
        )  # fmt: skip
        if adding or removing:
            ongoing[topic, number] = Ongoing.of(replicas, adding, removing)
    return Facts(
        brokers=[
            BrokerStatus(id=broker, host="", port=0, rack=None, state="fenced" if is_fenced else "active")
            for broker, is_fenced in found["brokers"]
        ],
        partitions=partitions,
        topics={
            name: TopicRules(minimum, is_own, tuple(lists))
            for name, minimum, is_own, lists in found["topics"]
        },
        default_min_isr=found["default_min_isr"],
        ongoing=ongoing,
        quorum=found["quorum"] and Quorum(*found["quorum"]),
    )
