"""Finds the protections that a broker's data shows, where no file says how it last ran.

Apache Kafka and releases before 0.15.0 store no settings. But ACLs show an authorizer, the broker's
registration shows a SASL listener, and a segment shows a longer retention if the present one would have
deleted it long before the broker last ran.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from barnabas.config.definitions import BrokerConfigs, ConfigSource, topic_value
from barnabas.config.downgrades import open_listener_names
from barnabas.config.listeners import SecurityProtocol
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.metadata.topic_configs import LogConfigs
from barnabas.server.downtime import read_clock
from barnabas.storage.backup_marks import read_mark
from barnabas.storage.checkpoints.checkpoint_file import HIGH_WATERMARK_FILE, RECOVERY_POINT_FILE
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.loading.partition_listing import partitions_in
from barnabas.storage.log_config import DEFAULT_RETENTION_MS, LogConfig
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.segment_age import read_max_timestamp
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk

_OVERDUE_MS_MIN: Final = 2 * 3_600_000
"""Longer than the hold after a step of the clock, during which a broker runs and deletes nothing."""

_SASL: Final = (SecurityProtocol.SASL_PLAINTEXT, SecurityProtocol.SASL_SSL)


def lost_login(image: MetadataImage, node_id: int, static: dict[str, str]) -> str | None:
    """Return what shows that a listener is open now which the last run did not offer without SASL."""
    known = image.brokers.get(node_id)
    endpoints = known.endpoints if known else ()
    with_sasl = [one.name for one in endpoints if one.security_protocol in _SASL]
    without = {one.name for one in endpoints if one.security_protocol not in _SASL}
    opened = [name for name in open_listener_names(static) if name not in without]
    if not (with_sasl and opened):
        return None
    return f"this broker last ran with SASL on {with_sasl[0]}, but listener {opened[0]} has none"


def lost_retention(
    disk: Disk, roots: Sequence[str], image: MetadataImage, brokers: BrokerConfigs
) -> str | None:
    """Return what shows that the last run kept records longer than `brokers` would."""
    interval_ms = brokers.value("log.retention.check.interval.ms")[0]
    assert isinstance(interval_ms, int)
    log_configs = LogConfigs(lambda: brokers)
    for root in roots:
        expired_ms = _without_held_downtime(disk, roots, _last_ran_ms(disk, root))
        overdue_ms = expired_ms - max(_OVERDUE_MS_MIN, 2 * interval_ms)
        for key in partitions_in(disk, root) if overdue_ms > 0 else ():
            overrides = image.config(ConfigResourceType.TOPIC, key.topic)
            config = log_configs.of(overrides)
            if not config.delete or image.partition(*key) is None:
                continue
            with suppress(OSError):  # it is reported when the log is opened
                for limit in _exceeded_limits(disk, f"{root}/{key}", config, overdue_ms):
                    # A topic's own or a dynamic value was in force in the last run too.
                    sources = {topic_value(name, overrides, brokers)[1] for name in (limit, "cleanup.policy")}
                    if sources & {ConfigSource.STATIC_BROKER_CONFIG, ConfigSource.DEFAULT_CONFIG}:
                        value = topic_value(limit, overrides, brokers)[0]
                        return f"{root}/{key} has records that its last run kept beyond {limit}={value}"
    return None


def _last_ran_ms(disk: Disk, root: str) -> int:
    """Return a time at which a broker ran on a directory, as late as is known; 0 if none is."""
    with suppress(OSError):
        if (mark := read_mark(disk, root)) is not None:
            return 1000 * mark.time_s  # the files have the time of the restore
    times_ms = [0]
    for name in (HIGH_WATERMARK_FILE, RECOVERY_POINT_FILE, CLEAN_SHUTDOWN_FILE):
        with suppress(OSError):
            times_ms.append(disk.mtime_ms(f"{root}/{name}"))
    return max(times_ms)


def _without_held_downtime(disk: Disk, roots: Sequence[str], ran_ms: int) -> int:
    """Return the time that expiry went by at `ran_ms`. It is earlier in the hold after a long downtime."""
    for root in roots:
        with suppress(OSError, ValueError):
            if (reading := read_clock(disk, root)) and reading.is_held_at(ran_ms):
                return ran_ms - reading.lead_ms
    return ran_ms


def _exceeded_limits(disk: Disk, path: str, config: LogConfig, at_ms: int) -> Iterator[str]:
    """Yield the topic configs under which a log's oldest segment had expired at a time. Raises OSError."""
    stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(path) if name.endswith(LOG_SUFFIX))
    files = {int(stem): f"{path}/{stem}{LOG_SUFFIX}" for stem in sorted(filter(is_offset, stems))}
    base_offset = next((base for base, file in files.items() if disk.size(file)), None)
    if base_offset is None:
        return
    size, written_ms = disk.size(files[base_offset]), disk.mtime_ms(files[base_offset])
    spared_ms = min(config.retention_ms, DEFAULT_RETENTION_MS)  # old records may have been copied in
    if config.retention_ms >= 0 and written_ms + spared_ms < at_ms:
        largest_ms = read_max_timestamp(disk, path, base_offset, size).max_timestamp
        if (written_ms if largest_ms < 0 else largest_ms) + config.retention_ms < at_ms:
            yield "retention.ms"
    if config.retention_bytes >= 0:
        log_bytes = sum(disk.size(file) for file in files.values() if disk.mtime_ms(file) < at_ms)
        if log_bytes - size >= config.retention_bytes:
            yield "retention.bytes"
