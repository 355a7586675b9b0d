"""All workloads, in the order in which they run and are reported."""

from benchmarks.compare.workloads import (
    clients,
    cold_reads,
    compaction,
    coordinators,
    lifecycle,
    lookups,
    raw,
    share,
    streams,
    sustained,
    synced,
    waiting,
)

WORKLOADS = {
    "headline": raw.APPLICATION_TRAFFIC,
    "requests": raw.VARIATIONS,
    "synced": synced.RAW,
    "slow-sync": synced.SLOW_DISK,
    "features": raw.FEATURES,
    "fetch-path": raw.FETCH_PATH,
    "waiting": waiting.WORKLOAD,
    # Its many small requests warm Apache Kafka up for the other client workloads.
    "latency": clients.LATENCY,
    "slow-latency": synced.LONE_PRODUCER,
    "quiet-sync": synced.QUIET_PRODUCER,
    "librdkafka": clients.LIBRDKAFKA,
    "java": clients.JAVA,
    "java-commits": clients.JAVA_COMMITS,
    "defaults": synced.DEFAULTS,
    "both-sync": synced.BOTH,
    "share": share.THROUGHPUT,
    "share-delay": share.LATENCY,
    "cold-reads": cold_reads.WORKLOAD,
    "coordinators": coordinators.WORKLOAD,
    "streams": streams.WORKLOAD,
    "compaction": compaction.WORKLOAD,
    # Last on the shared brokers, so that its thousands of partitions affect no other workload.
    "lookups": lookups.WORKLOAD,
    "sustained": sustained.WORKLOAD,
    "lifecycle": lifecycle.WORKLOAD,
}
