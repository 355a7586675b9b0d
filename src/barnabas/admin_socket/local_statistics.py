"""The admin socket command `statistics`: all of a broker's metrics as one JSON object.

Partition rows are yielded in chunks, to let the event loop run. They are lists in the order of
PARTITION_COLUMNS, which halves their size and encoding time.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from enum import Enum
from typing import TYPE_CHECKING, Any, Final

from barnabas import __version__
from barnabas.admin_socket.group_statistics import encode_json, group_statistics, json_rows, share_statistics
from barnabas.admin_socket.lag_times import lag_time_rows
from barnabas.admin_socket.transaction_statistics import transaction_statistics
from barnabas.base.timeline import Timeline
from barnabas.replica.partition_state import PartitionState
from barnabas.storage.backup_marks import last_backup_s

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices
    from barnabas.metadata.image import MetadataImage
    from barnabas.replica.partition import Partition

PARTITION_COLUMNS: Final = (
    "topic",
    "partition",
    "is_leader",
    "is_offline",
    "replicas",
    "in_sync_replicas",
    "min_in_sync_replicas",
    "log_start_offset",
    "high_watermark",
    "log_end_offset",
    "size_bytes",
    "segments",
    "messages_in",
    "bytes_in",
    "bytes_out",
    "fetches",
    "produces",
    "failed_produces",
    "has_late_transaction",
)

LATE_TRANSACTION_MS: Final = 300_000
"""As in Kafka, a transaction is late when it has had no write for the maximum timeout plus this margin."""


def statistics(local: LocalServices, arguments: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield all broker metrics as chunks of JSON. `"partitions": false` omits partition and group rows."""
    services = local.services
    yield encode_json(_overall(local))[:-1]
    yield b',"cluster":' + encode_json(_count_image(services.image))
    yield b',"groups":'
    yield from group_statistics(services, with_rows=arguments.get("partitions", True))
    yield b',"lag_times":['
    if services.made_groups is not None and arguments.get("partitions", True):
        yield from lag_time_rows(local)
    yield b'],"shares":'
    yield from share_statistics(services, with_rows=arguments.get("partitions", True))
    yield b',"transactions":'
    yield from transaction_statistics(services)
    yield b',"partition_columns":' + encode_json(PARTITION_COLUMNS) + b',"partitions":['
    if arguments.get("partitions", True):
        longest_ms = services.settings.transaction_max_timeout_ms + LATE_TRANSACTION_MS
        rows = (
            _row(partition, services.timeline, longest_ms) for partition in list(services.replicas.partitions)
        )
        yield from json_rows(filter(None, rows))
    yield b"]}"


def _overall(local: LocalServices) -> dict[str, object]:
    services = local.services
    metadata_log = None if services.replication else services.own_controller.log
    fast_path, metering = local.dispatcher.fast_path, local.dispatcher.metering
    cleaner = services.logs.cleaner
    return {
        "version": __version__,
        "pid": os.getpid(),
        "cluster_id": services.cluster_id,
        "node_id": services.node_id,
        "now_us": services.clock.monotonic_us(),
        "requests": plain_value(local.dispatcher.statistics()),
        "request_log": plain_value(services.request_log.statistics()),
        "reactor": plain_value(local.reactor.statistics()),
        "timers": plain_value(local.timers.statistics()),
        "cold_reads": None if local.cold_reads is None else plain_value(local.cold_reads.statistics()),
        "fetch_link_limits": services.link_limits.applied,
        "fetch_verification": plain_value(services.logs.registry.cache.check_counts),
        "unopened_partitions": services.replicas.partitions.unopened_count,
        "retired_traffic": plain_value(services.replicas.partitions.retired_traffic),
        "waiting": plain_value(services.replicas.waiting_statistics()),
        "request_paths": fast_path.statistics() if fast_path else {},
        "postponed_produces": fast_path.produces.postponed if fast_path else 0,
        "fetch_sessions": plain_value(services.fetch_sessions.statistics()),
        "logs": plain_value(services.logs.statistics()),
        "log_cleaner": None if cleaner is None else cleaner.statistics().figures(),
        "denials": services.authorizer.denials if services.authorizer else 0,
        "delegation_tokens": len(services.image.security.delegation_tokens),
        "throttled": metering.throttled if metering else {},
        "throttled_ms": metering.throttled_ms if metering else {},
        "tiered": services.tiered_statistics() if services.tiered_statistics else None,
        "flushes": {
            "times": plain_value(services.logs.registry.flush_times.statistics()),
            "group_commit": plain_value(services.logs.registry.group_commit.statistics()),
        },
        "log_directories": [[directory.path, directory.online] for directory in services.logs.directories],
        "disk_space": local.disk_space(),
        "last_backup_s": None if metadata_log is None else last_backup_s(metadata_log.log.directory),
        "certificate_expiry_s": {
            name: min(certificate.not_after for certificate in tls.chain).timestamp()
            for name, tls in local.tls.items()
            if tls.chain
        },
        "metadata_log": {} if metadata_log is None else plain_value(metadata_log.statistics()),
        "replication": services.replication.statistics() if services.replication else None,
        "brokers": {
            "active": sum(not broker.fenced for broker in services.image.brokers.values()),
            "fenced": sum(broker.fenced for broker in services.image.brokers.values()),
        },
    }


def _count_image(image: MetadataImage) -> dict[str, int]:
    """Return cluster-wide topic and partition counts."""
    offline = imbalanced = 0
    for topic in image.topics.values():
        for partition in topic.partitions.values():
            offline += partition.leader < 0
            imbalanced += partition.leader != partition.replicas[0]
    return {
        "topics": len(image.topics),
        "partitions": image.partition_count,
        "offline_partitions": offline,
        "imbalanced_partitions": imbalanced,
    }


def _row(partition: Partition, timeline: Timeline, transaction_ms_max: int) -> list[object] | None:
    if partition.state in (PartitionState.DELETED, PartitionState.REMOVED):
        return None
    log, traffic = partition.log, partition.traffic
    wrote_ms = log.producers.oldest_open_timestamp()
    statistics = log.statistics()
    return [
        partition.topic,
        partition.partition,
        partition.is_leader,
        partition.state is PartitionState.OFFLINE,
        len(partition.replica_set.replicas),
        len(partition.replica_set.isr),
        partition.min_insync_replicas,
        statistics["log_start_offset"],
        partition.high_watermark,
        statistics["log_end_offset"],
        statistics["size_bytes"],
        statistics["segments"],
        traffic.messages_in,
        traffic.bytes_in,
        traffic.bytes_out,
        partition.fetches,
        traffic.produces,
        traffic.failed_produces,
        wrote_ms is not None and timeline.since_ms(wrote_ms) > transaction_ms_max,
    ]


def plain_value(value: object) -> object:
    if value is None or isinstance(value, str | int | float):
        return value.name if isinstance(value, Enum) else value
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, Mapping):
        return {str(plain_value(key)): plain_value(content) for key, content in value.items()}
    if isinstance(value, list | tuple):
        return [plain_value(element) for element in value]
    return {name: plain_value(getattr(value, name)) for name in type(value).__slots__}  # type: ignore[attr-defined]
