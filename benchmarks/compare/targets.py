"""The project's performance targets."""

from dataclasses import dataclass

from benchmarks.compare.results import OURS, Results
from benchmarks.compare.workloads import (
    cold_reads,
    compaction,
    coordinators,
    lifecycle,
    lookups,
    raw,
    share,
    streams,
    synced,
)
from benchmarks.tables import decisive, verdict
from benchmarks.traffic import HEADLINE


@dataclass(frozen=True)
class Target:
    """A bound on the ratio to Apache Kafka or, with a unit, on Barnabas's own figure."""

    bound: float
    at_least: bool = False
    unit: str = ""

    def verdict(self, results: Results, metric: str, **where: str) -> str:
        if self.unit:
            value = results.median(metric, server=OURS, **where)
        else:
            value = decisive(results.paired_ratio(metric, **where))
        is_warm = bool(self.unit) or results.is_warm(**where)
        return verdict(value, self.bound, at_least=self.at_least, unit=self.unit, is_warm=is_warm)


TARGETS = {
    **{
        ("headline", case, "requests_per_s"): Target(bound, at_least=True)
        for case, bound in zip(HEADLINE, (1.5, 1.5, 1.5, 1.5, 3.0, 1.3, 1.5), strict=True)
    },
    **{("headline", case, "request_cpu_us"): Target(1.0) for case in HEADLINE},
    **{
        (workload, case, metric): Target(bound if is_rate else 1.0, at_least=is_rate)
        for workload, case, bound in (
            ("requests", "Produce, 12 partitions of 10 records, idempotent", 1.5),
            ("requests", "Produce, 100 partitions of 10 records", 1.2),
            ("requests", "OffsetCommit, 12 partitions, 16 groups", 1.0),
            ("fetch-path", "500 idle partitions, no session", 3.0),
        )
        for metric, is_rate in (("requests_per_s", True), ("request_cpu_us", False))
    },
    **{
        ("features", case, "request_cpu_us"): Target(0.7 if case.startswith("Produce") else 1.0)
        for case in raw.FEATURES.cases
    },
    **{
        ("synced", case, "requests_per_s"): Target(bound, at_least=True)
        for case, bound in zip(synced.SHAPES, (1.5, 9, 2, 2.3, 6, 5), strict=True)
    },
    ("synced", synced.COMMITS, "requests_per_s"): Target(2, at_least=True),
    **{("slow-sync", case, "requests_per_s"): Target(1, at_least=True) for case in synced.SLOW_DISK.cases},
    **{("both-sync", case, "records_per_s"): Target(2, at_least=True) for case in synced.BOTH.cases},
    ("both-sync", synced.WAITING, "records_per_s"): Target(1.5, at_least=True),
    **{("quiet-sync", case, "p99_us"): Target(1.0) for case in synced.QUIET_PRODUCER.cases},
    **{
        ("defaults", f"{client}, {partitions}", "records_per_s"): Target(bound, at_least=True)
        for client in ("Java", "librdkafka")
        for partitions, bound in (("1 partition", 1), ("12 partitions", 1), ("100 partitions", 0.9))
    },
    **{
        ("requests", f"Produce, batches of 500, {codec}", "requests_per_s"): Target(1.5, at_least=True)
        for codec in ("gzip", "lz4")
    },
    ("fetch-path", "TLS, catching up: 12 partitions of 170 KB", "requests_per_s"): Target(1.3, at_least=True),
    ("features", raw.SMALL_BATCHES_CASE, "requests_per_s"): Target(1.0, at_least=True),
    **{("coordinators", case, "unit_cpu_ms"): Target(1.0) for case in coordinators.WORKLOAD.cases},
    ("requests", "OffsetCommit, 1 partition, one group", "requests_per_s"): Target(1.1, at_least=True),
    ("requests", "OffsetCommit, 12 partitions, one group", "requests_per_s"): Target(1.3, at_least=True),
    ("coordinators", coordinators.TRANSACTION_CASE, "unit_cpu_ms"): Target(1.2),
    ("coordinators", coordinators.RESTART_CASE, "unit_cpu_ms"): Target(1.5),
    **{("streams", case, "unit_cpu_ms"): Target(1.5) for case in streams.WORKLOAD.cases},
    **{("streams", case, "longest_ms"): Target(100, unit=" ms") for case in streams.WORKLOAD.cases},
    **{("share", case, "records_per_s"): Target(1.0, at_least=True) for case in share.THROUGHPUT.cases},
    **{
        ("share-delay", case, metric): Target(1.0)
        for case in share.WORKERS
        for metric in share.LATENCY.metrics
    },
    **{
        ("lookups", case, "unit_cpu_ms"): Target(bound)
        for case, bound in zip(lookups.SHAPES, (1.0, 1.5, 1.0, 3.0, 3.0), strict=True)
    },
    **{
        ("compaction", case, "unit_cpu_ms"): Target(bound)
        for case, bound in zip(compaction.WORKLOAD.cases, (1.2, 1.5, 2.0), strict=True)
    },
    **{
        ("cold-reads", case, "reader_mb_per_s"): Target(1.0, at_least=True)
        for case in (*cold_reads.REPLAYS, cold_reads.AGED_CASE)
    },
    **{("cold-reads", case, "p99_us"): Target(0.5) for case in cold_reads.REPLAYS},
    ("lifecycle", lifecycle.CASE, "idle_mb"): Target(35, unit=" MB"),
    ("lifecycle", lifecycle.CASE, "startup_s"): Target(0.1),
}
"""By workload, case and metric."""
