"""Builds each component's configuration object from the settings."""

from __future__ import annotations

from typing import Final

from barnabas.config.broker_checks import connections_per_ip
from barnabas.config.listeners import ListenerAddress
from barnabas.config.settings import Settings
from barnabas.handlers.services import HandlerSettings
from barnabas.metadata.image import Endpoint
from barnabas.metadata.metadata_log import MetadataLogConfig
from barnabas.net.listener_config import (
    OS_DEFAULT_BUFFER,
    UNLIMITED,
    ConnectionLimits,
    FetchMode,
    ListenerConfig,
)
from barnabas.server.tls_settings import listener_tls, own_or_shared
from barnabas.storage.log_manager_config import LogManagerConfig
from barnabas.system import descriptors, sockets

_CONTROLLER_PORT: Final = 9093
_SMALL_SEND_BUFFER_BYTES: Final = 1024 * 1024


def listener_config(settings: Settings, address: ListenerAddress) -> ListenerConfig:
    """Return a client listener's configuration. Raises TlsConfigError for invalid TLS settings."""
    tls_read_bytes = own_or_shared(settings, address.name, "fetch.tls.read.bytes")
    assert isinstance(tls_read_bytes, int)
    return ListenerConfig(
        name=address.name,
        host=address.host,
        port=address.port,
        fetch_mode=_fetch_mode(settings, address.name),
        socket_request_max_bytes=settings.integer("socket.request.max.bytes"),
        socket_send_buffer_bytes=_send_buffer_bytes(settings),
        socket_receive_buffer_bytes=socket_buffer_bytes(settings, "socket.receive.buffer.bytes"),
        socket_listen_backlog_size=settings.integer("socket.listen.backlog.size"),
        max_connections=listener_connections_max(settings, address.name),
        connection_creation_rate=listener_creation_rate(settings, address.name),
        tls=listener_tls(settings, address),
        tls_read_bytes=tls_read_bytes,
        is_dual_stack=_is_dual_stack(settings, address),
        silence_ms=settings.integer("connections.max.idle.ms"),
    )


def _is_dual_stack(settings: Settings, address: ListenerAddress) -> bool:
    if address.port and any(other.port == address.port and ":" in other.host for other in settings.listeners):
        return False  # that listener serves IPv6 on this port (KIP-797)
    if settings.system_properties.get("java.net.preferIPv4Stack", "").lower() == "true":
        return False
    return settings.boolean("socket.dual.stack.enable")


def socket_buffer_bytes(settings: Settings, name: str) -> int:
    """Return a socket buffer size if it is set, else the OS default, which keeps the kernel's autotuning."""
    size = settings.integer(name)
    return size if settings.is_set(name) else OS_DEFAULT_BUFFER


def _send_buffer_bytes(settings: Settings) -> int:
    size = socket_buffer_bytes(settings, "socket.send.buffer.bytes")
    return sockets.granted_send_buffer_bytes(size) if size > 0 else size


def send_buffer_advice(settings: Settings) -> str | None:
    """Return what a small fixed send buffer costs, which Apache Kafka's sample configuration sets."""
    size, granted = settings.integer("socket.send.buffer.bytes"), _send_buffer_bytes(settings)
    if not 0 < granted < _SMALL_SEND_BUFFER_BYTES:
        return None
    cap = f", which net.core.wmem_max limits to {granted}," if granted < size else ""
    return (
        f"socket.send.buffer.bytes={size}{cap} slows consumers and followers that catch up, most of all far "
        "ones; remove the setting, so that the system sizes each buffer"
    )


def _fetch_mode(settings: Settings, listener: str) -> FetchMode:
    """Return how fetched bytes are sent. Verifying CRCs requires reading them, which rules out sendfile."""
    if settings.boolean("fetch.verify.crc"):
        return FetchMode.HEAP
    return FetchMode(own_or_shared(settings, listener, "fetch.mode"))


def listener_connections_max(settings: Settings, listener: str) -> int:
    """Return a listener's `max.connections`, or else the broker's."""
    own = settings.for_listener(listener, "max.connections")
    return own if isinstance(own, int) else settings.integer("max.connections")


def listener_creation_rate(settings: Settings, listener: str) -> int:
    """Return a listener's own limit on new connections per second."""
    own = settings.for_listener(listener, "max.connection.creation.rate")
    return own if isinstance(own, int) else UNLIMITED


def connection_limits(settings: Settings) -> ConnectionLimits:
    overrides = connections_per_ip(settings.text("max.connections.per.ip.overrides") or "")
    return ConnectionLimits(
        max_connections=settings.integer("max.connections"),
        max_connections_per_ip=settings.integer("max.connections.per.ip"),
        max_connections_per_ip_overrides=overrides,
        connections_max_idle_ms=settings.integer("connections.max.idle.ms"),
        connection_creation_rate=settings.integer("max.connection.creation.rate"),
        queued_max_request_bytes=settings.integer("queued.max.request.bytes"),
        memory_bytes_max=max(
            settings.integer("connections.max.memory.bytes"),
            2 * settings.integer("socket.request.max.bytes") + settings.integer("queued.max.request.bytes"),
        ),
        # Kafka's quota windows, minus the current one.
        creation_window_ms=1000
        * max(1, settings.integer("quota.window.num") - 1)
        * settings.integer("quota.window.size.seconds"),
    )


def log_manager_config(settings: Settings) -> LogManagerConfig:
    return LogManagerConfig(
        flush_offset_checkpoint_interval_ms=settings.integer("log.flush.offset.checkpoint.interval.ms"),
        flush_start_offset_checkpoint_interval_ms=settings.integer(
            "log.flush.start.offset.checkpoint.interval.ms"
        ),
        flush_scheduler_interval_ms=settings.integer("log.flush.scheduler.interval.ms"),
        retention_check_interval_ms=settings.integer("log.retention.check.interval.ms"),
        producer_id_expiration_ms=settings.integer("producer.id.expiration.ms"),
        producer_id_expiration_check_interval_ms=settings.integer("producer.id.expiration.check.interval.ms"),
        producer_id_max_count=settings.integer("producer.id.max.count"),
        flush_threads_per_data_dir=settings.integer("log.flush.threads"),
        recovery_threads_per_data_dir=settings.integer("num.recovery.threads.per.data.dir"),
        initial_task_delay_ms=settings.integer("log.initial.task.delay.ms"),
        scrub_bytes_per_second=settings.integer("log.scrub.bytes.per.second"),
        repairs=settings.boolean("log.repair.enable"),
        scrub_interval_ms=settings.integer("log.scrub.interval.ms"),
        sealed_files_max=max(512, descriptors.limit() * 3 // 4),  # connections can displace them
        trusts_future_timestamps=settings.text("log.retention.future.timestamps") == "keep",
    )


def metadata_log_config(settings: Settings) -> MetadataLogConfig:
    return MetadataLogConfig(
        segment_bytes=settings.integer("metadata.log.segment.bytes"),
        segment_ms=settings.integer("metadata.log.segment.ms"),
        max_record_bytes_between_snapshots=settings.integer(
            "metadata.log.max.record.bytes.between.snapshots"
        ),
        max_snapshot_interval_ms=settings.integer("metadata.log.max.snapshot.interval.ms"),
        max_retention_bytes=settings.integer("metadata.max.retention.bytes"),
        max_retention_ms=settings.integer("metadata.max.retention.ms"),
    )


def handler_settings(settings: Settings) -> HandlerSettings:
    return HandlerSettings(
        fetch_max_bytes=settings.integer("fetch.max.bytes"),
        auto_create_topics_enable=settings.boolean("auto.create.topics.enable"),
        delete_topic_enable=settings.boolean("delete.topic.enable"),
        max_request_partition_size_limit=settings.integer("max.request.partition.size.limit"),
        consumer_groups_enable="consumer" in settings.strings("group.coordinator.rebalance.protocols"),
        streams_groups_enable="streams" in settings.strings("group.coordinator.rebalance.protocols"),
        transaction_partition_verification_enable=settings.boolean(
            "transaction.partition.verification.enable"
        ),
        transaction_max_timeout_ms=settings.integer("transaction.max.timeout.ms"),
        compatibility_strict=settings.is_strict,
        delegation_token_secret_key=settings.text("delegation.token.secret.key") or "",
        delegation_token_expiry_time_ms=settings.integer("delegation.token.expiry.time.ms"),
        delegation_token_max_lifetime_ms=settings.integer("delegation.token.max.lifetime.ms"),
    )


def controller_endpoint(settings: Settings) -> Endpoint:
    """Return this node's voter address: its controller listener, which a standalone broker never opens."""
    listener = settings.controller_listener
    if listener is None:
        name = settings.strings("controller.listener.names")[0].upper()
        return Endpoint(name=name, host="localhost", port=_CONTROLLER_PORT)
    return Endpoint(name=listener.name, host=listener.host or "localhost", port=listener.port)
