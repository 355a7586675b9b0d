"""Builds the LogConfig for a topic's effective configs.

Most topics have no overrides or the same few, so LogConfigs shares one value among them. Otherwise parsing
would dominate a startup with ten thousand logs. The cache is keyed by content, so callers need not invalidate
it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from typing import Any, Final

from barnabas.config.broker_checks import usable_configs
from barnabas.config.definitions import TOPIC, BrokerConfigs, ConfigError, topic_value
from barnabas.config.value_types import value_text
from barnabas.metadata.image import ConfigResource, ConfigResourceType, MetadataImage
from barnabas.storage.log_config import LogConfig, TimestampType

_log = logging.getLogger(__name__)

LOG_CONFIGS_MAX: Final = 1024
"""The cache's size limit. An entry takes a few hundred bytes and is cheap to rebuild."""


def topic_log_config(
    overrides: Mapping[str, str], brokers: BrokerConfigs, *, counts_writes: bool = False
) -> LogConfig:
    """Return the LogConfig of a topic: its overrides, else the broker's, else the defaults.

    Args:
        counts_writes: see `LogConfig.retention_counts_writes`.
    """
    brokers = usable_configs(brokers)[0]
    values: dict[str, Any] = {"retention_counts_writes": counts_writes}
    for item in fields(LogConfig):
        if item.name in values:
            continue
        value: Any = topic_value(item.name.replace("_", "."), overrides, brokers)[0]
        if item.name == "cleanup_policy":
            value = frozenset(value)
        elif item.name == "message_timestamp_type":
            value = TimestampType(value)
        values[item.name] = value
    # An internal config for Apache Kafka's tests, which may be below the minimum segment size.
    if (internal := topic_value("internal.segment.bytes", overrides, brokers)[0]) is not None:
        values["segment_bytes"] = internal
    return LogConfig(**values)


def warn_of_invalid(
    image: MetadataImage, resources: Iterable[ConfigResource], brokers: BrokerConfigs
) -> None:
    """Log the stored values of these topics that an older controller allowed, and that are invalid now."""
    for kind, topic in resources:
        overrides = image.config(kind, topic) if kind is ConfigResourceType.TOPIC else {}
        for name in (name for name in overrides if name in TOPIC):
            try:
                TOPIC.parse(name, overrides[name])
            except ConfigError as error:
                used = value_text(topic_value(name, overrides, brokers)[0], TOPIC.definition(name).type)
                _log.warning(
                    "topic %s: %s; using %r instead. Change or delete that config, because Apache Kafka 4 "
                    "does not start with it",
                    topic, error, used,
                )  # fmt: skip


class LogConfigs:
    """Caches one LogConfig per distinct set of topic overrides, until the broker configs change."""

    __slots__ = ("_brokers", "_cached_for", "_counts_writes", "_known")

    def __init__(self, brokers: Callable[[], BrokerConfigs], *, counts_writes: bool = True) -> None:
        self._brokers = brokers
        self._counts_writes = counts_writes
        self._known: dict[frozenset[tuple[str, str]], LogConfig] = {}
        self._cached_for: tuple[dict[str, str], dict[str, str]] = ({}, {})

    def of(self, overrides: Mapping[str, str]) -> LogConfig:
        """Return the LogConfig of a topic with these overrides."""
        brokers = self._brokers()
        if self._cached_for != (brokers.broker, brokers.cluster):
            # Copy them, because the image modifies its dicts in place.
            self._cached_for = (dict(brokers.broker), dict(brokers.cluster))
            self._known.clear()
        key = frozenset(overrides.items())
        known = self._known.get(key)
        if known is None:
            if len(self._known) >= LOG_CONFIGS_MAX:
                self._known.clear()
            known = self._known[key] = topic_log_config(overrides, brokers, counts_writes=self._counts_writes)
        return known
