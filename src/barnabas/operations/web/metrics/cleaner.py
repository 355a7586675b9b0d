"""Log cleaner metrics. A cleaner process counts as one of Kafka's cleaner threads."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans

CLEANER_ROWS: Final = (
    *beans(
        "kafka.log:type=LogCleaner,name=",
        ("cleaner-recopy-percent", "gauge", "Bytes rewritten per 100 read in the latest cleanings."),
        ("max-buffer-utilization-percent", "gauge", "Peak offset map usage in the latest cleanings."),
        ("max-clean-time-secs", "gauge", "Longest duration among the latest cleanings."),
        ("max-compaction-delay-secs", "gauge", "Longest delay beyond max.compaction.lag.ms."),
        ("DeadThreadCount", "gauge", "Cleaner processes that failed and await a restart."),
    ),
    *beans(
        "kafka.log:type=LogCleanerManager,name=",
        ("max-dirty-percent", "gauge", "Highest dirty ratio at the last check."),
        ("time-since-last-run-ms", "gauge", "Time since an idle cleaner last checked for dirty logs."),
        ("uncleanable-partitions-count", "gauge", "Logs that compaction has given up on, by directory."),
        ("uncleanable-bytes", "gauge", "Dirty bytes in uncleanable logs."),
    ),
    MetricInfo("barnabas_log_cleanings", "counter", "Log cleanings completed."),
    MetricInfo("barnabas_log_cleaning_progress_ratio", "gauge", "Progress of a running cleaning, 0 to 1."),
    MetricInfo(
        "barnabas_log_cleaner_held_partitions",
        "gauge",
        "Partitions that keep tombstones or transaction markers until the broker `replica` is in their ISR.",
    ),
)
_METRICS: Final = Catalogue.of(CLEANER_ROWS)

_STATISTIC_KEYS: Final = (
    ("kafka_log_logcleaner_cleaner_recopy_percent", "recopy_percent"),
    ("kafka_log_logcleaner_max_buffer_utilization_percent", "max_buffer_utilization_percent"),
    ("kafka_log_logcleaner_max_clean_time_secs", "max_clean_time_secs"),
    ("kafka_log_logcleaner_max_compaction_delay_secs", "max_compaction_delay_secs"),
    ("kafka_log_logcleaner_deadthreadcount", "dead_thread_count"),
    ("kafka_log_logcleanermanager_max_dirty_percent", "max_dirty_percent"),
    ("kafka_log_logcleanermanager_time_since_last_run_ms", "time_since_last_run_ms"),
    ("barnabas_log_cleanings", "cleaned"),
)


def cleaner_families(
    cleaner: Mapping[str, Any] | None, directories: Sequence[tuple[str, bool]]
) -> Iterator[Metric]:
    """Yield the cleaner's metrics, which are zero until the cleaner has been created.

    Args:
        directories: each log directory's path, and whether it is online.
    """
    statistics: Mapping[str, Any] = cleaner or {"uncleanable": [[path, 0, 0] for path, _ in directories]}
    for name, key in _STATISTIC_KEYS:
        yield _METRICS.single(name, statistics.get(key, 0))
    counts = _METRICS.family("kafka_log_logcleanermanager_uncleanable_partitions_count")
    sizes = _METRICS.family("kafka_log_logcleanermanager_uncleanable_bytes")
    for path, count, size in statistics["uncleanable"]:
        counts.add_sample(counts.name, {"logDirectory": path}, count)
        sizes.add_sample(sizes.name, {"logDirectory": path}, size)
    yield counts
    yield sizes
    progress = _METRICS.family("barnabas_log_cleaning_progress_ratio")
    for one in statistics.get("running", ()):
        share = one["bytes_done"] / one["bytes_expected"] if one["bytes_expected"] else 1.0
        topic, _, partition = one["log"].rpartition("-")
        progress.add_sample(progress.name, {"topic": topic, "partition": partition}, min(1.0, share))
    yield progress
    held = _METRICS.family("barnabas_log_cleaner_held_partitions")
    for replica, count in statistics.get("held", ()):
        held.add_sample(held.name, {"replica": str(replica)}, count)
    yield held
