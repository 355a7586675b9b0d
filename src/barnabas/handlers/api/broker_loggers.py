"""Lists and changes the broker's log levels as configs (KIP-412).

Loggers are named after Python modules and use Kafka's level names; only the request and authorizer logs have
Kafka's logger names. Loggers belong to the process, so brokers in one process share them, as in a JVM. Levels
are not persisted.

The names are listed in a table because modules are imported lazily, and a level must be settable earlier.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.config_changes import ConfigAlteration, ConfigOperation
from barnabas.handlers.request_log import LOGGER_NAME

ROOT: Final = "root"
MODULES: Final = (
    "barnabas.admin_socket.local_commands",
    "barnabas.base.timeline",
    "barnabas.cluster.admission",
    "barnabas.cluster.isr_changes",
    "barnabas.cluster.loss_consent",
    "barnabas.cluster.membership",
    "barnabas.cluster.metadata_observer",
    "barnabas.cluster.orphaned_tokens",
    "barnabas.cluster.peers",
    "barnabas.cluster.remote_controller",
    "barnabas.cluster.replica_fetcher",
    "barnabas.cluster.replica_repair",
    "barnabas.cluster.voter_check",
    "barnabas.server.client_users",
    "barnabas.server.cluster_member",
    "barnabas.server.expiry_hold",
    "barnabas.coordinator.runtime.appender",
    "barnabas.coordinator.classic.groups",
    "barnabas.coordinator.classic.rebalance",
    "barnabas.coordinator.classic.requests",
    "barnabas.coordinator.consumer.classic",
    "barnabas.coordinator.consumer.core",
    "barnabas.coordinator.consumer.epoch_groups",
    "barnabas.coordinator.consumer.heartbeat",
    "barnabas.coordinator.consumer.migration",
    "barnabas.coordinator.consumer.resolution",
    "barnabas.coordinator.consumer.update",
    "barnabas.coordinator.groups.coordinator",
    "barnabas.coordinator.runtime.hosted_shard",
    "barnabas.coordinator.runtime.internal_topic",
    "barnabas.coordinator.runtime.log_loader",
    "barnabas.coordinator.offsets.cleanup",
    "barnabas.coordinator.runtime.runtime",
    "barnabas.coordinator.runtime.state_size",
    "barnabas.coordinator.share.lifecycle",
    "barnabas.coordinator.share.membership",
    "barnabas.fetch.share.dead_letters",
    "barnabas.fetch.share.delivery",
    "barnabas.server.peer_security",
    "barnabas.server.shares",
    "barnabas.coordinator.streams.groups",
    "barnabas.coordinator.transactions.coordinator",
    "barnabas.coordinator.transactions.markers",
    "barnabas.coordinator.transactions.shard",
    "barnabas.controller.membership",
    "barnabas.server.controller_node",
    "barnabas.fetch.link_limits",
    "barnabas.fetch.request",
    "barnabas.fetch.service",
    "barnabas.handlers.api.streams_topics",
    "barnabas.handlers.authentication",
    "barnabas.handlers.dispatch",
    "barnabas.handlers.request",
    "barnabas.handlers.request_log",
    "barnabas.metadata.metadata_log",
    "barnabas.metadata.topic_configs",
    "barnabas.net.acceptor",
    "barnabas.net.connection",
    "barnabas.net.handshakes",
    "barnabas.net.host_limits",
    "barnabas.net.listener",
    "barnabas.net.memory_limit",
    "barnabas.net.reactor",
    "barnabas.net.request_budget",
    "barnabas.net.stalled_readers",
    "barnabas.net.tls_context",
    "barnabas.config.derived",
    "barnabas.config.environment",
    "barnabas.config.image",
    "barnabas.config.image_volumes",
    "barnabas.config.ineffective",
    "barnabas.config.settings",
    "barnabas.config.sources",
    "barnabas.config.syncing",
    "barnabas.storage.loading.trust",
    "barnabas.storage.scrub",
    "barnabas.storage.producer_state.limit",
    "barnabas.quotas.clients",
    "barnabas.replica.appends",
    "barnabas.replica.hosted_partitions",
    "barnabas.replica.list_offsets",
    "barnabas.security.java_properties",
    "barnabas.security.rejected_keys",
    "barnabas.security.sasl.tickets",
    "barnabas.security.token_endpoint",
    "barnabas.security.tokens",
    "barnabas.server.broker",
    "barnabas.server.directory_failures",
    "barnabas.server.downtime",
    "barnabas.server.dynamic_configs",
    "barnabas.server.hidden_settings",
    "barnabas.server.log_moves",
    "barnabas.server.new_history",
    "barnabas.server.remembered_protections",
    "barnabas.server.sasl_settings",
    "barnabas.server.security",
    "barnabas.server.slice_errors",
    "barnabas.server.start_directories",
    "barnabas.server.sync_notice",
    "barnabas.server.tiering",
    "barnabas.storage.checkpoints.directory_checkpoints",
    "barnabas.storage.deletions",
    "barnabas.storage.flush.durable_logs",
    "barnabas.storage.flush.group_commit",
    "barnabas.storage.flush.scheduler",
    "barnabas.storage.hung_syncs",
    "barnabas.storage.loading.duplicate_partitions",
    "barnabas.storage.loading.directory_loading",
    "barnabas.storage.loading.full_disk",
    "barnabas.storage.loading.recovery",
    "barnabas.storage.log_cleaner.cleaner",
    "barnabas.storage.log_cleaner.selection",
    "barnabas.storage.log_cleaner.trouble",
    "barnabas.storage.log",
    "barnabas.storage.log_manager",
    "barnabas.storage.log_moves.future_logs",
    "barnabas.storage.log_registry",
    "barnabas.storage.optional_writes",
    "barnabas.storage.producer_state.states",
    "barnabas.storage.repair.damaged_logs",
    "barnabas.storage.repair.log_repair",
    "barnabas.storage.repair.quarantined",
    "barnabas.storage.repair.ranges",
    "barnabas.storage.retention",
    "barnabas.system.descriptors",
    "barnabas.system.file_calls",
    "barnabas.system.locks",
    "barnabas.tiered.objects",
    "barnabas.tiered.purges",
    "barnabas.tiered.task",
    "barnabas.tiered.topics",
    "barnabas.operations.redrive.jobs",
    "barnabas.operations.web.bounded_protocol",
    "barnabas.operations.web.console.download",
    "barnabas.operations.web.metrics_process",
)
"""The names of the broker's loggers."""

_LEVELS: Final = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}
"""Kafka's level names mapped to `logging` levels, which lack TRACE."""
_NOT_SET: Final = 0


def logger_levels() -> dict[str, str]:
    """Return logger name -> effective level, with the root logger first."""
    found = {ROOT: _level_name(_logger(ROOT).getEffectiveLevel())}
    for name in sorted(_known()):
        found[name] = _level_name(_logger(name).getEffectiveLevel())
    return found


def alter_loggers(
    resource_name: str, node_id: int, alterations: Sequence[ConfigAlteration], *, validate_only: bool
) -> None:
    """Set or reset log levels. If one change is invalid, none is applied.

    Args:
        resource_name: the broker id, which must be `node_id`.
    Raises:
        ApiError: INVALID_REQUEST, INVALID_CONFIG.
    """
    _check_node(resource_name, node_id)
    known = _known()
    for alteration in alterations:
        _check(alteration, known)
    if validate_only:
        return
    for alteration in alterations:
        is_set = alteration.operation == ConfigOperation.SET
        _logger(alteration.name).setLevel(_LEVELS[str(alteration.value)] if is_set else _NOT_SET)


def _logger(name: str) -> logging.Logger:

    return logging.getLogger(None if name == ROOT else name)


def _known() -> set[str]:
    found = {LOGGER_NAME, "kafka.authorizer.logger"}
    for name in MODULES:
        parts = name.split(".")
        found.update(".".join(parts[:end]) for end in range(1, len(parts) + 1))
    return found


def _level_name(level: int) -> str:
    return next((name for name, number in _LEVELS.items() if level <= number), "FATAL")


def _check_node(resource_name: str, node_id: int) -> None:
    try:
        given = int(resource_name)
    except ValueError:
        why = f"Node id must be an integer, but it is: {resource_name}"
        raise ApiError(ErrorCode.INVALID_REQUEST, why) from None
    if given != node_id:
        why = f"Unexpected node id. Expected {node_id}, but received {given}"
        raise ApiError(ErrorCode.INVALID_REQUEST, why)


def _check(alteration: ConfigAlteration, known: set[str]) -> None:
    name, operation = alteration.name, alteration.operation
    if operation not in (ConfigOperation.SET, ConfigOperation.DELETE):
        try:
            operation_name = ConfigOperation(operation).name
        except ValueError:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"Log levels can only be set or deleted; operation {operation} is unknown",
            ) from None
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"{operation_name} operation is not allowed for the BROKER_LOGGER resource",
        )
    if name != ROOT and name not in known:
        raise ApiError(ErrorCode.INVALID_CONFIG, f"Logger {name} does not exist!")
    if operation == ConfigOperation.DELETE:
        if name == ROOT:
            why = f"The {ROOT} logger must keep a level"
            raise ApiError(ErrorCode.INVALID_REQUEST, why)
    elif alteration.value not in _LEVELS:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            f"Logger {name} cannot have level {alteration.value}; use one of {', '.join(sorted(_LEVELS))}",
        )
