"""Topic, partition and replication metrics."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from operator import itemgetter
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans

PARTITION_ROWS: Final = (
    *beans(
        "kafka.server:type=BrokerTopicMetrics,name=",
        ("MessagesInPerSec", "counter", "Records produced, in total and by topic."),
        ("BytesInPerSec", "counter", "Bytes of batches appended by producers."),
        ("BytesOutPerSec", "counter", "Bytes of batches returned to consumers."),
        ("TotalFetchRequestsPerSec", "counter", "Partition reads; a delayed fetch reads twice."),
        ("TotalProduceRequestsPerSec", "counter", "Partition appends requested."),
        ("FailedProduceRequestsPerSec", "counter", "Appends that failed validation."),
    ),
    *beans(
        "kafka.server:type=ReplicaManager,name=",
        ("PartitionCount", "gauge", "Partitions on this broker."),
        ("LeaderCount", "gauge", "Partitions this broker leads."),
        ("OfflineReplicaCount", "gauge", "Replicas with a corrupt log or an offline log directory."),
        ("UnderReplicatedPartitions", "gauge", "Leader partitions with out-of-sync replicas."),
        ("UnderMinIsrPartitionCount", "gauge", "Leader partitions below min.insync.replicas."),
        ("PartitionsWithLateTransactionsCount", "gauge", "Partitions with an overdue transaction."),
        ("AtMinIsrPartitionCount", "gauge", "Leader partitions exactly at min.insync.replicas."),
    ),
    *beans(
        "kafka.log:type=Log,name=",
        ("Size", "gauge", "Bytes of a partition's log."),
        ("LogStartOffset", "gauge", "First offset of a log."),
        ("LogEndOffset", "gauge", "Offset of the next record to be appended."),
        ("NumLogSegments", "gauge", "Segments of a log."),
    ),
    *beans(
        "kafka.cluster:type=Partition,name=",
        ("ReplicasCount", "gauge", "Replicas."),
        ("InSyncReplicasCount", "gauge", "Replicas in sync."),
        ("UnderReplicated", "gauge", "1 when replicas are out of sync."),
        ("UnderMinIsr", "gauge", "1 if the ISR is smaller than min.insync.replicas."),
        ("AtMinIsr", "gauge", "1 if the ISR size equals min.insync.replicas."),
    ),
    MetricInfo("barnabas_log_high_watermark", "gauge", "Offset up to which consumers read."),
)
_METRICS: Final = Catalogue.of(PARTITION_ROWS)

_TRAFFIC: Final = {
    "messages_in": "messagesin",
    "bytes_in": "bytesin",
    "bytes_out": "bytesout",
    "fetches": "totalfetchrequests",
    "produces": "totalproducerequests",
    "failed_produces": "failedproducerequests",
}
_PARTITION_COLUMNS: Final = {
    "kafka_log_log_size": "size_bytes",
    "kafka_log_log_logstartoffset": "log_start_offset",
    "kafka_log_log_logendoffset": "log_end_offset",
    "kafka_log_log_numlogsegments": "segments",
    "barnabas_log_high_watermark": "high_watermark",
    "kafka_cluster_partition_replicascount": "replicas",
    "kafka_cluster_partition_insyncreplicascount": "in_sync_replicas",
}


def partition_families(statistics: Mapping[str, Any]) -> Iterator[Metric]:
    columns = {name: position for position, name in enumerate(statistics["partition_columns"])}
    rows = statistics["partitions"]
    yield from _traffic(columns, rows, statistics["retired_traffic"])
    labels = [{"topic": row[columns["topic"]], "partition": str(row[columns["partition"]])} for row in rows]
    for name, column in _PARTITION_COLUMNS.items():
        yield _by_partition(name, labels, map(itemgetter(columns[column]), rows))
    yield from _replication(columns, rows, labels, statistics.get("unopened_partitions", 0))


def _traffic(
    columns: Mapping[str, int], rows: list[list[Any]], retired: Mapping[str, int]
) -> Iterator[Metric]:
    for column, name in _TRAFFIC.items():
        topics: Counter[str] = Counter()
        for row in rows:
            topics[row[columns["topic"]]] += row[columns[column]]
        made = _METRICS.family(f"kafka_server_brokertopicmetrics_{name}")
        shown = _METRICS[made.name].shown_name
        made.add_sample(shown, {}, sum(topics.values()) + retired[column])
        for topic, value in topics.items():
            made.add_sample(shown, {"topic": topic}, value)
        yield made


def _replication(
    columns: Mapping[str, int], rows: list[list[Any]], labels: list[dict[str, str]], unopened: int
) -> Iterator[Metric]:
    leading = [bool(row[columns["is_leader"]]) for row in rows]
    in_sync = [row[columns["in_sync_replicas"]] for row in rows]
    replicas = [row[columns["replicas"]] for row in rows]
    minimum = [row[columns["min_in_sync_replicas"]] for row in rows]
    under = [
        int(led and count < wanted) for led, count, wanted in zip(leading, in_sync, replicas, strict=True)
    ]
    under_min = [
        int(led and count < wanted) for led, count, wanted in zip(leading, in_sync, minimum, strict=True)
    ]
    at_min = [
        int(led and count == wanted) for led, count, wanted in zip(leading, in_sync, minimum, strict=True)
    ]
    for name, values in (
        ("kafka_cluster_partition_underreplicated", under),
        ("kafka_cluster_partition_underminisr", under_min),
        ("kafka_cluster_partition_atminisr", at_min),
    ):
        yield _by_partition(name, labels, values)
    for name, value in (
        ("partitioncount", len(rows)),
        ("leadercount", sum(leading)),
        ("offlinereplicacount", unopened + sum(bool(row[columns["is_offline"]]) for row in rows)),
        ("underreplicatedpartitions", sum(under)),
        ("underminisrpartitioncount", sum(under_min)),
        ("atminisrpartitioncount", sum(at_min)),
        (
            "partitionswithlatetransactionscount",
            sum(bool(row[columns["has_late_transaction"]]) for row in rows),
        ),
    ):
        yield _METRICS.single(f"kafka_server_replicamanager_{name}", value)


def _by_partition(name: str, labels: list[dict[str, str]], values: Iterable[float]) -> Metric:
    made = _METRICS.family(name)
    for its_labels, value in zip(labels, values, strict=True):
        made.add_sample(name, its_labels, value)
    return made
