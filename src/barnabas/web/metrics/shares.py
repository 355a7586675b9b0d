"""Share group metrics."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.web.metrics.definition import Catalogue, MetricInfo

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
