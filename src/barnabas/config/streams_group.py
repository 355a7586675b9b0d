"""The `streams.*` configs of one group, with the broker's `group.streams.*` as defaults and limits."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from barnabas.config.group_checks import within_limits
from barnabas.config.settings import IN_MEMORY_PLUGIN, Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsGroupConfig:
    """A streams group's effective configs, named after their `streams.*` or `group.streams.*` keys."""

    acceptable_recovery_lag: int = 10_000
    assignment_interval_ms: int = 1000
    assignor_name: str = "sticky"
    heartbeat_interval_ms: int = 5000
    initial_rebalance_delay_ms: int = 3000
    max_size: int = 2**31 - 1
    num_standby_replicas: int = 0
    rack_aware_assignment_tags: tuple[str, ...] = ()
    session_timeout_ms: int = 45_000
    task_offset_interval_ms: int = 60_000
    keeps_descriptions: bool = False
    """Whether `group.streams.topology.description.plugin.class` names the plugin that is built in."""


def streams_group_config(settings: Settings, overrides: Mapping[str, str]) -> StreamsGroupConfig:
    """Return a streams group's config: the broker's defaults, with its overrides clamped to the limits."""
    plugin = settings.value("group.streams.topology.description.plugin.class")
    values: dict[str, Any] = {"keeps_descriptions": plugin == IN_MEMORY_PLUGIN}
    # As in Apache Kafka, an assignor that this broker lacks falls back to the default, which is the only one.
    values["assignor_name"] = "sticky"
    for field in fields(StreamsGroupConfig):
        if field.name in values:
            continue
        key = field.name.replace("_", ".")
        if f"streams.{key}" in overrides:
            values[field.name] = within_limits(f"streams.{key}", overrides[f"streams.{key}"], settings)
        else:
            values[field.name] = settings.value(f"group.streams.{key}")
    return StreamsGroupConfig(**values)
