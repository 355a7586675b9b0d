"""Request, network, fetch, log and controller metrics, and `families`, which yields every area."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from prometheus_client.metrics_core import Metric

from barnabas.base.durations import bucket_end_us
from barnabas.operations.web.metrics.cleaner import CLEANER_ROWS, cleaner_families
from barnabas.operations.web.metrics.cluster import CLUSTER_ROWS, cluster_families
from barnabas.operations.web.metrics.definition import Catalogue, MetricInfo, beans
from barnabas.operations.web.metrics.groups import GROUP_ROWS, group_families, lag_time_families
from barnabas.operations.web.metrics.partitions import PARTITION_ROWS, partition_families
from barnabas.operations.web.metrics.replication import REPLICATION_ROWS, replication_families
from barnabas.operations.web.metrics.security import SECURITY_ROWS, security_families
from barnabas.operations.web.metrics.shares import SHARE_ROWS, share_families
from barnabas.operations.web.metrics.tiered import TIERED_ROWS, tiered_families
from barnabas.operations.web.metrics.transactions import TRANSACTION_ROWS, transaction_families
from barnabas.operations.web.recent import FETCH_FOLLOWER, FLUSHES, PHASES, PhaseTimes, Times, by_request_name
from barnabas.protocol.messages import BY_KEY

QUANTILES: Final = (
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
)

DURATION_BUCKETS_US: Final = tuple(2**exponent for exponent in range(6, 27))
"""Upper bounds of barnabas_request_duration_seconds, 64 us to 67 s, aligned with the broker's buckets."""

_FETCH: Final = 1
_PHASE_NAMES: Final = {
    "total": "totaltimems",
    "local": "localtimems",
    "remote": "remotetimems",
    "send": "responsesendtimems",
}
_NEVER_QUEUED: Final = ("requestqueuetimems", "responsequeuetimems")
_STATES: Final = {"RUNNING": 3, "STOPPING": 6, "STOPPED": 7}

BROKER_ROWS: Final = (
    *beans(
        "kafka.network:type=RequestMetrics,name=",
        ("RequestsPerSec", "counter", "Requests completed, by API and version."),
        ("TotalTimeMs", "summary", "Time from receiving a request to sending its response."),
        ("LocalTimeMs", "summary", "Time spent processing a request."),
        ("RemoteTimeMs", "summary", "Time a request waited in a purgatory."),
        ("ResponseSendTimeMs", "summary", "Time spent writing the response to the socket."),
        ("RequestQueueTimeMs", "summary", "Always 0: there is no request queue."),
        ("ResponseQueueTimeMs", "summary", "Always 0: there is no response queue."),
    ),
    *beans(
        "kafka.server:type=DelayedOperationPurgatory,name=",
        ("NumDelayedOperations", "gauge", "Requests waiting in the purgatory."),
        ("PurgatorySize", "gauge", "Watch entries, one per waiting request and partition (exact)."),
    ),
    *beans(
        "kafka.server:type=DelayedFetchMetrics,name=",
        ("ExpiresPerSec,fetcherType=consumer", "counter", "Fetches that reached fetch.max.wait.ms."),
    ),
    *beans(
        "kafka.server:type=FetchSessionCache,name=",
        ("NumIncrementalFetchSessions", "gauge", "Fetch sessions."),
        ("NumIncrementalFetchPartitionsCached", "gauge", "Partitions in fetch sessions."),
        ("IncrementalFetchSessionEvictionsPerSec", "counter", "Fetch sessions evicted."),
    ),
    *beans(
        "kafka.server:type=socket-server-metrics,",
        ("connection-count", "gauge", "Open connections of a listener."),
        ("connection-creation-total", "counter", "Connections accepted."),
        ("incoming-byte-total", "counter", "Bytes received."),
        ("outgoing-byte-total", "counter", "Bytes sent."),
        ("request-total", "counter", "Requests received."),
        ("failed-authentication-total", "counter", "TLS handshakes and SASL logins that failed."),
    ),
    *beans(
        "kafka.log:type=LogFlushStats,name=",
        ("LogFlushRateAndTimeMs", "summary", "Time taken to flush a log."),
    ),
    *beans(
        "kafka.log:type=LogManager,name=",
        ("OfflineLogDirectoryCount", "gauge", "Offline log directories."),
        ("LogDirectoryOffline", "gauge", "1 if the log directory is offline."),
    ),
    *beans("kafka.server:type=KafkaServer,name=", ("BrokerState", "gauge", "3: running; 6: shutting down.")),
    *beans(
        "kafka.controller:type=KafkaController,name=",
        ("ActiveControllerCount", "gauge", "1: this node is the controller."),
        ("ActiveBrokerCount", "gauge", "Registered brokers that are not fenced."),
        ("FencedBrokerCount", "gauge", "Fenced brokers."),
        ("GlobalTopicCount", "gauge", "Topics of the cluster."),
        ("GlobalPartitionCount", "gauge", "Partitions of the cluster."),
        ("OfflinePartitionsCount", "gauge", "Partitions without a leader."),
        ("PreferredReplicaImbalanceCount", "gauge", "Partitions not led by their preferred replica."),
        ("LastAppliedRecordOffset", "gauge", "Offset of the last metadata record."),
    ),
    *beans(
        "kafka.server:type=raft-metrics,",
        ("current-state", "gauge", "1 for the state of this voter."),
        ("current-epoch", "gauge", "Current quorum epoch."),
        ("log-end-offset", "gauge", "End of the metadata log."),
        ("high-watermark", "gauge", "High watermark of the metadata log."),
        ("current-leader", "gauge", "Node id of the quorum leader."),
    ),
    *beans(
        "kafka.server:type=broker-metadata-metrics,",
        ("last-applied-record-offset", "gauge", "Offset of the last metadata record applied."),
    ),
    MetricInfo("barnabas_build_info", "gauge", "1; version, cluster and node as labels."),
    MetricInfo("barnabas_request_duration_seconds", "histogram", "Request time by API and phase."),
    MetricInfo(
        "barnabas_request_paths",
        "counter",
        "Produce, Fetch and OffsetCommit requests by path (fast or python) and the reason for python.",
    ),
    MetricInfo(
        "barnabas_produce_requests_postponed", "counter", "Produce requests decompressed by a worker thread."
    ),
    MetricInfo("barnabas_fetch_answers", "counter", "Fetch responses by completion reason."),
    MetricInfo("barnabas_delayed_operations_completed", "counter", "Delayed requests that were satisfied."),
    MetricInfo("barnabas_delayed_operations_expired", "counter", "Delayed requests that timed out."),
    MetricInfo("barnabas_delayed_operations_cancelled", "counter", "Delayed requests whose client left."),
    MetricInfo("barnabas_fetch_link_limits", "counter", "Times that a slow link limited a client's fetches."),
    MetricInfo("barnabas_fetch_sessions_created", "counter", "Fetch sessions created."),
    MetricInfo("barnabas_fetch_sessions_refused", "counter", "Sessions refused by a full cache."),
    MetricInfo("barnabas_slice_bytes", "counter", "Fetched bytes by mode: zero_copy (sendfile) or heap."),
    MetricInfo("barnabas_sends", "counter", "Send system calls by kind: memory or sendfile."),
    MetricInfo("barnabas_partial_sends", "counter", "Send system calls that wrote only part of the data."),
    MetricInfo("barnabas_reads", "counter", "Receive system calls."),
    MetricInfo("barnabas_connections_refused_per_ip", "counter", "Closed for max.connections.per.ip."),
    MetricInfo("barnabas_connections_closed_idle", "counter", "Closed for connections.max.idle.ms."),
    MetricInfo("barnabas_accept_failures", "counter", "Accepts that failed for lack of file descriptors."),
    MetricInfo("barnabas_loop_turns", "counter", "Event loop iterations."),
    MetricInfo("barnabas_loop_events", "counter", "Socket readiness events handled."),
    MetricInfo("barnabas_timers_waiting", "gauge", "Pending timers."),
    MetricInfo("barnabas_cold_read_hits", "counter", "File ranges sent from the page cache."),
    MetricInfo("barnabas_cold_read_misses", "counter", "File ranges that had to be loaded or verified."),
    MetricInfo("barnabas_cold_read_waits", "counter", "Disk reads that a response waited for."),
    MetricInfo("barnabas_cold_read_waiting", "gauge", "Responses currently waiting for a disk read."),
    MetricInfo("barnabas_cold_read_wait_seconds", "counter", "Time responses waited for disk reads."),
    MetricInfo("barnabas_cold_read_failures", "counter", "Disk reads that failed."),
    MetricInfo("barnabas_cold_read_bytes", "counter", "Bytes read from disk for waiting responses."),
    MetricInfo("barnabas_cold_read_ahead_bytes", "counter", "Bytes read ahead of a sequential reader."),
    MetricInfo("barnabas_fetch_verify_bytes", "counter", "Bytes checked before they were served."),
    MetricInfo("barnabas_fetch_verify_helper_bytes", "counter", "Bytes checked on a worker thread."),
    MetricInfo("barnabas_fetch_verify_damaged", "counter", "Corrupt positions that reads found."),
    MetricInfo("barnabas_fetch_verify_refused", "counter", "Partition responses with CORRUPT_MESSAGE."),
    MetricInfo("barnabas_group_commit_appends", "counter", "Appends that waited for flush.messages."),
    MetricInfo("barnabas_group_commit_rounds", "counter", "Flush rounds started for flush.messages."),
    MetricInfo("barnabas_group_commit_syncs", "counter", "Log flushes; several appends share one."),
    MetricInfo("barnabas_group_commit_files", "counter", "Files and directories synced by those flushes."),
    MetricInfo("barnabas_group_commit_waiting", "gauge", "Logs with a flush running or due."),
    MetricInfo("barnabas_logs", "gauge", "Log manager statistics: logs, open files, deletions, moves."),
    MetricInfo("barnabas_damaged_logs", "gauge", "Logs that are corrupt or could not be opened."),
    MetricInfo("barnabas_repairs", "counter", "Repairs of a corrupt range, or of a log that was offline."),
    MetricInfo("barnabas_quarantined_bytes", "gauge", "Size of the files that recovery removed from logs."),
    MetricInfo("barnabas_disk_free_bytes", "gauge", "Usable space on a log directory's volume."),
    MetricInfo("barnabas_disk_total_bytes", "gauge", "Size of a log directory's volume."),
    MetricInfo("barnabas_disk_full", "gauge", "1 if a log directory refuses records for lack of space."),
    MetricInfo(
        "barnabas_last_backup_timestamp_seconds",
        "gauge",
        "Unix time of the moment in a standalone broker's last good `barnabas backup`; 0 without one.",
    ),
    MetricInfo("barnabas_metadata_log", "gauge", "Metadata log statistics."),
    MetricInfo("barnabas_request_log_lines", "counter", "Lines written to the request log."),
    MetricInfo("barnabas_request_log_dropped", "counter", "Request log lines that could not be written."),
)

AREAS: Final = {
    "Broker": BROKER_ROWS,
    "Topics and partitions": PARTITION_ROWS,
    "Replication": (*CLUSTER_ROWS, *REPLICATION_ROWS),
    "Groups": GROUP_ROWS,
    "Share groups": SHARE_ROWS,
    "Transactions": TRANSACTION_ROWS,
    "ACLs and quotas": SECURITY_ROWS,
    "Tiered storage": TIERED_ROWS,
    "Log cleaner": CLEANER_ROWS,
}
METRICS: Final = Catalogue.of(info for rows in AREAS.values() for info in rows)
family, single, labelled = METRICS.family, METRICS.single, METRICS.labelled


def families(
    statistics: Mapping[str, Any], times: Times, recent: Times, flushes: tuple[Times, Times]
) -> Iterator[Metric]:
    """Yield all metrics of a broker.

    Args:
        statistics: the result of the broker's `statistics` command.
        times, recent: request durations since startup and in the last few minutes.
        flushes: the same pair for log flushes.
    """
    yield single(
        "barnabas_build_info",
        1,
        {
            "version": statistics["version"],
            "cluster_id": statistics["cluster_id"],
            "node_id": str(statistics["node_id"]),
        },
    )
    yield from _requests(statistics["requests"], times, recent)
    yield from partition_families(statistics)
    yield from cluster_families(statistics.get("cluster_facts"))
    yield from replication_families(statistics)
    yield _paths(statistics.get("request_paths", {}))
    yield single("barnabas_produce_requests_postponed", statistics.get("postponed_produces", 0))
    yield from _waiting(statistics["waiting"])
    yield from _sessions(statistics["fetch_sessions"])
    yield from _sockets(statistics["reactor"])
    yield from _cold_reads(statistics["cold_reads"])
    yield single("barnabas_fetch_link_limits", statistics.get("fetch_link_limits", 0))
    yield from _fetch_verification(statistics["fetch_verification"])
    yield from _logs(statistics)
    yield from _flushes(statistics["flushes"]["group_commit"], *flushes)
    yield from _controller(statistics)
    yield from group_families(statistics["groups"])
    yield from lag_time_families(statistics.get("lag_times", ()))
    yield from share_families(statistics.get("shares"))
    yield from transaction_families(statistics["transactions"])
    yield from security_families(statistics)
    yield from tiered_families(statistics.get("tiered"))
    yield from cleaner_families(statistics["log_cleaner"], statistics["log_directories"])
    yield single("barnabas_timers_waiting", statistics["timers"]["waiting"])
    yield single("barnabas_request_log_lines", statistics["request_log"]["lines"])
    yield single("barnabas_request_log_dropped", statistics["request_log"]["dropped"])


def _requests(requests: list[Mapping[str, Any]], times: Times, recent: Times) -> Iterator[Metric]:
    counts: Counter[tuple[str, str]] = Counter()
    for entry in requests:
        version = str(entry["api_version"])
        counts[BY_KEY[entry["api_key"]].name, version] += entry["requests"]
        if entry["api_key"] == _FETCH:
            kind = "FetchFollower" if entry.get("from_followers") else "FetchConsumer"
            counts[kind, version] += entry["requests"]
    yield labelled("kafka_network_requestmetrics_requests", counts, "request", "version")
    for phase in PHASES:
        made = family(f"kafka_network_requestmetrics_{_PHASE_NAMES[phase]}")
        lately = by_request_name(recent, phase)
        for name, found in by_request_name(times, phase).items():
            _add_summary(made, {"request": name}, found, lately[name])
        yield made
    zero = {name: PhaseTimes(zeros=found.count) for name, found in by_request_name(times, "total").items()}
    for queue in _NEVER_QUEUED:
        made = family(f"kafka_network_requestmetrics_{queue}")
        for name, found in zero.items():
            _add_summary(made, {"request": name}, found, found)
        yield made
    histogram = family("barnabas_request_duration_seconds")
    for (api_key, phase), found in times.items():
        if api_key != FETCH_FOLLOWER:
            _add_histogram(histogram, {"request": BY_KEY[api_key].name, "phase": phase}, found)
    yield histogram


def _add_summary(made: Metric, labels: Mapping[str, str], times: PhaseTimes, recent: PhaseTimes) -> None:
    for text, quantile in QUANTILES:
        made.add_sample(made.name, {**labels, "quantile": text}, recent.quantile_us(quantile) / 1000)
    made.add_sample(f"{made.name}_count", dict(labels), times.count)
    made.add_sample(f"{made.name}_sum", dict(labels), times.sum_us / 1000)


def _add_histogram(made: Metric, labels: Mapping[str, str], times: PhaseTimes) -> None:
    count = times.zeros
    left = sorted(times.buckets.items(), reverse=True)
    for limit_us in DURATION_BUCKETS_US:
        while left and bucket_end_us(left[-1][0]) <= limit_us:
            count += left.pop()[1]
        made.add_sample(f"{made.name}_bucket", {**labels, "le": repr(limit_us / 1e6)}, count)
    made.add_sample(f"{made.name}_bucket", {**labels, "le": "+Inf"}, times.count)
    made.add_sample(f"{made.name}_count", dict(labels), times.count)
    made.add_sample(f"{made.name}_sum", dict(labels), times.sum_us / 1e6)


def _paths(paths: Mapping[str, Mapping[str, int]]) -> Metric:
    counts = {
        (request, "python" if reason else "fast", reason): count
        for request, reasons in paths.items()
        for reason, count in reasons.items()
    }
    return labelled("barnabas_request_paths", counts, "request", "path", "reason")


def _waiting(waiting: Mapping[str, Any]) -> Iterator[Metric]:
    purgatories = {
        ("Fetch",): waiting["fetch_purgatory"],
        ("Produce",): waiting["produce_purgatory"],
        ("DeleteRecords",): waiting["delete_records_purgatory"],
    }
    for name, field in (
        ("kafka_server_delayedoperationpurgatory_numdelayedoperations", "num_delayed_operations"),
        ("kafka_server_delayedoperationpurgatory_purgatorysize", "purgatory_size"),
        ("barnabas_delayed_operations_completed", "completed"),
        ("barnabas_delayed_operations_expired", "expired"),
        ("barnabas_delayed_operations_cancelled", "cancelled"),
    ):
        values = {labels: stats[field] for labels, stats in purgatories.items()}
        yield labelled(name, values, "delayedOperation")
    yield single(
        "kafka_server_delayedfetchmetrics_expires",
        waiting["fetch_purgatory"]["expired"],
        {"fetcherType": "consumer"},
    )
    reasons = {(reason,): count for reason, count in waiting["fetches_by_reason"].items()}
    yield labelled("barnabas_fetch_answers", reasons, "reason")


def _sessions(sessions: Mapping[str, int]) -> Iterator[Metric]:
    prefix = "kafka_server_fetchsessioncache_"
    yield single(f"{prefix}numincrementalfetchsessions", sessions["session_count"])
    yield single(f"{prefix}numincrementalfetchpartitionscached", sessions["partition_count"])
    yield single(f"{prefix}incrementalfetchsessionevictions", sessions["evictions"])
    yield single("barnabas_fetch_sessions_created", sessions["created"])
    yield single("barnabas_fetch_sessions_refused", sessions["refused"])


def _sockets(reactor: Mapping[str, Any]) -> Iterator[Metric]:
    listeners = reactor["listeners"]
    for name, field in (
        ("kafka_server_socket_server_metrics_connection_count", "connections"),
        ("kafka_server_socket_server_metrics_connection_creation", "accepted"),
        ("kafka_server_socket_server_metrics_incoming_byte", "bytes_received"),
        ("kafka_server_socket_server_metrics_outgoing_byte", "bytes_sent"),
        ("kafka_server_socket_server_metrics_request", "requests_received"),
        ("kafka_server_socket_server_metrics_failed_authentication", "handshakes_failed"),
    ):
        values = {(stats["name"], "0"): stats[field] for stats in listeners}
        yield labelled(name, values, "listener", "networkProcessor")
    for name, label, fields in (
        ("barnabas_slice_bytes", "mode", {"zero_copy": "zero_copy_bytes", "heap": "staged_bytes"}),
        ("barnabas_sends", "kind", {"memory": "sends", "sendfile": "send_files"}),
    ):
        pairs = {(stats["name"], key): stats[field] for stats in listeners for key, field in fields.items()}
        yield labelled(name, pairs, "listener", label)
    for name, field in (("barnabas_partial_sends", "partial_sends"), ("barnabas_reads", "reads")):
        yield labelled(name, {(stats["name"],): stats[field] for stats in listeners}, "listener")
    yield single("barnabas_connections_refused_per_ip", reactor["refused_per_ip"])
    yield single("barnabas_connections_closed_idle", reactor["closed_idle"])
    yield single("barnabas_accept_failures", reactor["accept_failures"])
    yield single("barnabas_loop_turns", reactor["turns"])
    yield single("barnabas_loop_events", reactor["events"])
    yield single("kafka_server_kafkaserver_brokerstate", _STATES[reactor["state"]])


def _cold_reads(cold: Mapping[str, int] | None) -> Iterator[Metric]:
    if cold is None:
        return  # switched off
    for name, field in (
        ("hits", "hits"),
        ("misses", "misses"),
        ("waits", "waits"),
        ("waiting", "waiting"),
        ("failures", "failures"),
        ("bytes", "read_bytes"),
        ("ahead_bytes", "ahead_bytes"),
    ):
        yield single(f"barnabas_cold_read_{name}", cold[field])
    yield single("barnabas_cold_read_wait_seconds", cold["wait_us"] / 1e6)


def _fetch_verification(stats: Mapping[str, int]) -> Iterator[Metric]:
    for name, field in (
        ("bytes", "checked_bytes"),
        ("helper_bytes", "on_helper_bytes"),
        ("damaged", "damaged"),
        ("refused", "refused"),
    ):
        yield single(f"barnabas_fetch_verify_{name}", stats[field])


def _logs(statistics: Mapping[str, Any]) -> Iterator[Metric]:
    directories = {(path,): int(not online) for path, online in statistics["log_directories"]}
    yield single("kafka_log_logmanager_offlinelogdirectorycount", sum(directories.values()))
    yield labelled("kafka_log_logmanager_logdirectoryoffline", directories, "logDirectory")
    for key in ("free_bytes", "total_bytes", "full"):
        by_directory = {(path,): space[key] for path, space in statistics.get("disk_space", {}).items()}
        yield labelled(f"barnabas_disk_{key}", by_directory, "logDirectory")
    if statistics.get("last_backup_s") is not None:
        yield single("barnabas_last_backup_timestamp_seconds", statistics["last_backup_s"])
    yield single("barnabas_damaged_logs", statistics["logs"].get("damaged_logs", 0))
    yield single("barnabas_repairs", statistics["logs"].get("repairs", 0))
    kept = (statistics[of].get("quarantined_bytes", 0) for of in ("logs", "metadata_log"))
    yield single("barnabas_quarantined_bytes", sum(kept))
    for name, stats in (
        ("barnabas_logs", statistics["logs"]),
        ("barnabas_metadata_log", statistics["metadata_log"]),
    ):
        values = {(field,): value for field, value in stats.items() if isinstance(value, int)}
        yield labelled(name, values, "figure")


def _flushes(group_commit: Mapping[str, int], times: Times, recent: Times) -> Iterator[Metric]:
    made = family("kafka_log_logflushstats_logflushrateandtimems")
    _add_summary(made, {}, times[FLUSHES], recent[FLUSHES])
    yield made
    for field in ("appends", "rounds", "syncs", "files"):
        yield single(f"barnabas_group_commit_{field}", group_commit[field])
    yield single("barnabas_group_commit_waiting", group_commit["syncing"] + group_commit["due"])


def _controller(statistics: Mapping[str, Any]) -> Iterator[Metric]:
    if replication := statistics.get("replication"):  # the controllers export the rest
        yield single("kafka_server_raft_metrics_current_state_info", 1, {"state": "observer"})
        yield single(
            "kafka_server_broker_metadata_metrics_last_applied_record_offset", replication["metadata_offset"]
        )
        return
    prefix = "kafka_controller_kafkacontroller_"
    cluster, brokers, log = statistics["cluster"], statistics["brokers"], statistics["metadata_log"]
    yield single(f"{prefix}activecontrollercount", 1)
    yield single(f"{prefix}activebrokercount", brokers["active"])
    yield single(f"{prefix}fencedbrokercount", brokers["fenced"])
    yield single(f"{prefix}globaltopiccount", cluster["topics"])
    yield single(f"{prefix}globalpartitioncount", cluster["partitions"])
    yield single(f"{prefix}offlinepartitionscount", cluster["offline_partitions"])
    yield single(f"{prefix}preferredreplicaimbalancecount", cluster["imbalanced_partitions"])
    yield single(f"{prefix}lastappliedrecordoffset", log["end_offset"] - 1)
    yield single("kafka_server_raft_metrics_current_state_info", 1, {"state": "leader"})
    yield single("kafka_server_raft_metrics_current_epoch", log["epoch"])
    yield single("kafka_server_raft_metrics_log_end_offset", log["end_offset"])
    yield single("kafka_server_raft_metrics_high_watermark", log["end_offset"])
    yield single("kafka_server_raft_metrics_current_leader", statistics["node_id"])
    yield single("kafka_server_broker_metadata_metrics_last_applied_record_offset", log["end_offset"] - 1)
