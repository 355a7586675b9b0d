"""Share group metrics."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans

_QUEUE_ROWS: Final = (
    *beans(
        "kafka.server:type=ShareGroupMetrics,name=DeadLetterQueue",
        ("RecordCount", "counter", "Records written to a group's dead letter queue."),
        ("TotalProduceRequestsPerSec", "counter", "Batches sent to a group's dead letter queue."),
        ("FailedProduceRequestsPerSec", "counter", "Those that failed. They are sent again."),
    ),
    MetricInfo(
        "barnabas_share_dead_letters_waiting", "gauge", "Records that wait for the dead letter queue."
    ),
    MetricInfo(
        "barnabas_share_dead_letters_dropped",
        "counter",
        "Records archived without a dead letter, because the queue's name was cleared, or in strict mode.",
    ),
)
_QUEUE_COUNTS: Final = ("written", "requests", "failures", "waiting", "dropped")
SHARE_ROWS: Final = (
    MetricInfo(
        "barnabas_share_group_lag",
        "gauge",
        "Unfinished records, if the share coordinator has a replica of the partition.",
    ),
    MetricInfo(
        "barnabas_share_group_progress",
        "gauge",
        "Start offset plus finished records after it. The high watermark minus this is the lag.",
    ),
    MetricInfo(
        "barnabas_share_records",
        "counter",
        "Deliveries by the state they ended in: acknowledged, available again or archived.",
    ),
    MetricInfo("barnabas_share_expired_locks", "counter", "Records whose acquisition lock expired."),
    MetricInfo("barnabas_share_sessions", "gauge", "Open share sessions."),
    *_QUEUE_ROWS,
)
_METRICS: Final = Catalogue.of(SHARE_ROWS)


def share_families(shares: Mapping[str, Any] | None) -> Iterator[Metric]:
    """Yield the share group metrics, or none if no share group has been used yet."""
    if shares is None:
        return
    progress, lag = {}, {}
    for group, topic, partition, finished, high_watermark in shares["rows"]:
        progress[group, topic, str(partition)] = finished
        if high_watermark is not None:
            lag[group, topic, str(partition)] = max(0, high_watermark - finished)
    yield _METRICS.labelled("barnabas_share_group_lag", lag, "group", "topic", "partition")
    yield _METRICS.labelled("barnabas_share_group_progress", progress, "group", "topic", "partition")
    records = shares["records"]
    states = {(state.lower(),): records.get(state, 0) for state in ("ACKNOWLEDGED", "AVAILABLE", "ARCHIVED")}
    yield _METRICS.labelled("barnabas_share_records", states, "state")
    yield _METRICS.single("barnabas_share_expired_locks", records.get("expired", 0))
    yield _METRICS.single("barnabas_share_sessions", shares["sessions"])
    queues = shares.get("dead_letters") or {}
    for info, count in zip(_QUEUE_ROWS, _QUEUE_COUNTS, strict=True):
        yield _METRICS.labelled(
            info.name, {(name,): one.get(count, 0) for name, one in queues.items()}, "group"
        )
