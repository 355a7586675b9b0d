"""ISR and replica fetcher metrics; all zero on a standalone broker."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, beans

_BY_STATISTIC: Final = {
    "isr_shrinks": (
        "ReplicaManager,name=IsrShrinksPerSec",
        "counter",
        "Times that an ISR led here lost a replica.",
    ),
    "isr_expands": (
        "ReplicaManager,name=IsrExpandsPerSec",
        "counter",
        "Times that an ISR led here gained one.",
    ),
    "failed_isr_updates": ("ReplicaManager,name=FailedIsrUpdatesPerSec", "counter", "Failed ISR proposals."),
    "reassigning": (
        "ReplicaManager,name=ReassigningPartitions",
        "gauge",
        "Leader partitions being reassigned.",
    ),
    "bytes_in": ("BrokerTopicMetrics,name=ReplicationBytesInPerSec", "counter", "Bytes copied from leaders."),
    "bytes_out": ("BrokerTopicMetrics,name=ReplicationBytesOutPerSec", "counter", "Bytes sent to followers."),
    "max_lag": (
        "ReplicaFetcherManager,name=MaxLag",
        "gauge",
        "Largest lag of a followed partition, in records.",
    ),
    "failed_partitions": (
        "ReplicaFetcherManager,name=FailedPartitionsCount",
        "gauge",
        "Followed partitions that cannot be copied.",
    ),
}
REPLICATION_ROWS: Final = tuple(beans("kafka.server:type=", *_BY_STATISTIC.values()))
_METRICS: Final = Catalogue.of(REPLICATION_ROWS)


def replication_families(statistics: Mapping[str, Any]) -> Iterator[Metric]:
    replication = statistics.get("replication") or dict.fromkeys(_BY_STATISTIC, 0)
    for key, info in zip(_BY_STATISTIC, REPLICATION_ROWS, strict=True):
        yield _METRICS.single(
            info.name, replication[key], {"clientId": "Replica"} if "Fetcher" in info.bean else None
        )
