"""Tiered storage metrics."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans


def _bean(name: str, kind: str, text: str) -> MetricInfo:
    return next(beans("kafka.server:type=BrokerTopicMetrics,name=", (name, kind, text)))


def _own(name: str, kind: str, text: str) -> MetricInfo:
    return MetricInfo(f"barnabas_remote_{name}", kind, text)


_OF_BROKER: Final = {
    "copied_bytes": _bean("RemoteCopyBytesPerSec", "counter", "Bytes of segments uploaded."),
    "copied_segments": _bean("RemoteCopyRequestsPerSec", "counter", "Segments uploaded."),
    "task_errors": _bean(
        "RemoteCopyErrorsPerSec", "counter", "Failed uploads, deletions and manifest reads."
    ),
    "deleted_segments": _bean("RemoteDeleteRequestsPerSec", "counter", "Remote segments deleted."),
    "served_bytes": _bean("RemoteFetchBytesPerSec", "counter", "Bytes of remote records read by fetches."),
    "downloads": _bean("RemoteFetchRequestsPerSec", "counter", "Downloads, including read-ahead."),
    "download_errors": _bean("RemoteFetchErrorsPerSec", "counter", "Failed downloads."),
    "downloaded_bytes": _own("downloaded_bytes", "counter", "Bytes downloaded into the cache."),
    "cache_bytes": _own("cache_bytes", "gauge", "Bytes of the disk cache in use or reserved."),
    "queued_downloads": _own("queued_downloads", "gauge", "Downloads waiting for a thread, space or quota."),
}
_OF_TOPIC: Final = {
    "remote_bytes": _bean("RemoteLogSizeBytes", "gauge", "Remote bytes of the partitions led, by topic."),
    "remote_segments": _bean("RemoteLogMetadataCount", "gauge", "Remote segments, by topic."),
    "lag_bytes": _bean("RemoteCopyLagBytes", "gauge", "Bytes of closed segments not yet uploaded, by topic."),
    "lag_segments": _bean("RemoteCopyLagSegments", "gauge", "Closed segments not yet uploaded, by topic."),
}
_LOCAL_START: Final = MetricInfo(
    "barnabas_log_local_start_offset", "gauge", "First offset on the local disk."
)
_FAILING: Final = _own("failing_tasks", "gauge", "Tiered storage tasks whose last attempt failed.")

TIERED_ROWS: Final = (*_OF_BROKER.values(), *_OF_TOPIC.values(), _LOCAL_START, _FAILING)
_METRICS: Final = Catalogue.of(TIERED_ROWS)


def tiered_families(tiered: Mapping[str, Any] | None) -> Iterator[Metric]:
    """Yield the tiered storage metrics, or none if it is disabled."""
    if tiered is None:
        return
    rows = tiered["partitions"]
    for key, info in _OF_BROKER.items():
        yield _METRICS.single(info.name, tiered[key])
    for key, info in _OF_TOPIC.items():
        topics: Counter[tuple[str]] = Counter()
        for row in rows:
            topics[row["topic"],] += row[key] if row["is_leader"] else 0
        yield _METRICS.labelled(info.name, topics, "topic")
    starts = {(row["topic"], str(row["partition"])): row["local_start_offset"] for row in rows}
    yield _METRICS.labelled(_LOCAL_START.name, starts, "topic", "partition")
    yield _METRICS.single(_FAILING.name, sum(task["error"] is not None for task in (tiered, *rows)))
