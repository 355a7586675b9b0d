"""All workloads, in the order in which they run and are reported."""

from benchmarks.compare.workloads import (
    clients,
    cold_reads,
    coordinators,
    lifecycle,
    raw,
    share,
    streams,
    sustained,
    waiting,
)

WORKLOADS = {
    "headline": raw.APPLICATION_TRAFFIC,
    "requests": raw.VARIATIONS,
    "synced": raw.SYNCED,
    "features": raw.FEATURES,
    "librdkafka": clients.LIBRDKAFKA,
    "java": clients.JAVA,
    "latency": clients.LATENCY,
    "share": share.THROUGHPUT,
    "share-delay": share.LATENCY,
    "fetch-path": raw.FETCH_PATH,
    "waiting": waiting.WORKLOAD,
    "cold-reads": cold_reads.WORKLOAD,
    "coordinators": coordinators.WORKLOAD,
    "streams": streams.WORKLOAD,
    "sustained": sustained.WORKLOAD,
    "lifecycle": lifecycle.WORKLOAD,
}
