"""Builds the LogConfig for a topic's effective configs.

Most topics have no overrides or the same few, so LogConfigs shares one value among them. Otherwise parsing
would dominate a startup with ten thousand logs. The cache is keyed by content, so callers need not invalidate
it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any, Final

from barnabas.config.definitions import BrokerConfigs, topic_value
from barnabas.storage.log_config import LogConfig, TimestampType

LOG_CONFIGS_MAX: Final = 1024
"""The cache's size limit. An entry takes a few hundred bytes and is cheap to rebuild."""


def topic_log_config(overrides: Mapping[str, str], brokers: BrokerConfigs) -> LogConfig:
    """Return the LogConfig of a topic: its overrides, else the broker's, else the defaults.

    Raises:
        ConfigError: a value is malformed. Stored values are validated, so this should not happen.
    """
    values: dict[str, Any] = {}
    for item in fields(LogConfig):
        value: Any = topic_value(item.name.replace("_", "."), overrides, brokers)[0]
        if item.name == "cleanup_policy":
            value = frozenset(value)
        elif item.name == "message_timestamp_type":
            value = TimestampType(value)
        values[item.name] = value
    # An internal config for Apache Kafka's tests, which may be below the minimum segment size.
    if "internal.segment.bytes" in overrides:
        values["segment_bytes"], _ = topic_value("internal.segment.bytes", overrides, brokers)
    return LogConfig(**values)


class LogConfigs:
    """Caches one LogConfig per distinct set of topic overrides, until the broker configs change."""

    __slots__ = ("_brokers", "_cached_for", "_known")

    def __init__(self, brokers: Callable[[], BrokerConfigs]) -> None:
        self._brokers = brokers
        self._known: dict[frozenset[tuple[str, str]], LogConfig] = {}
        self._cached_for: tuple[dict[str, str], dict[str, str]] = ({}, {})

    def of(self, overrides: Mapping[str, str]) -> LogConfig:
        """Return the LogConfig of a topic with these overrides; raises as topic_log_config()."""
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
            known = self._known[key] = topic_log_config(overrides, brokers)
        return known
