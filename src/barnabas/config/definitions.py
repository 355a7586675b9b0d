"""The config tables, and the resolution of effective values from overrides, broker configs and defaults.

The precedence is Kafka's: the topic override; then the corresponding broker config, as set for this broker,
for the cluster or in the properties file; then the default. The same lookup gives DescribeConfigs and the log
their effective value, so the two cannot disagree.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from barnabas.config.broker_table import KAFKA_KEYS, OWN_KEYS
from barnabas.config.topic_table import (
    CLIENT_METRICS_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    TOPIC_SYNONYMS,
)
from barnabas.config.value_types import (
    ConfigDefinition,
    ConfigError,
    ConfigTable,
    ConfigValue,
    UnknownConfigError,
    value_text,
)

LISTENER_PREFIX: Final = "listener.name."
MIN_INSYNC_REPLICAS: Final = "min.insync.replicas"
THROTTLED_REPLICAS: Final = (
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
)

BROKER: Final = ConfigTable((*KAFKA_KEYS, *OWN_KEYS))
TOPIC: Final = ConfigTable(TOPIC_KEYS)
GROUP: Final = ConfigTable(GROUP_KEYS)
CLIENT_METRICS: Final = ConfigTable(CLIENT_METRICS_KEYS)

BROKER_SYNONYMS: Final[Mapping[str, tuple[tuple[str, int], ...]]] = {
    synonyms[0][0]: synonyms for synonyms in TOPIC_SYNONYMS.values() if len(synonyms) > 1
}
"""Broker config -> itself and its fallbacks, each with a unit conversion factor."""


class ConfigSource(IntEnum):
    """Config sources, with their protocol codes."""

    UNKNOWN = 0
    TOPIC_CONFIG = 1
    DYNAMIC_BROKER_CONFIG = 2
    DYNAMIC_DEFAULT_BROKER_CONFIG = 3
    STATIC_BROKER_CONFIG = 4
    DEFAULT_CONFIG = 5
    DYNAMIC_BROKER_LOGGER_CONFIG = 6
    CLIENT_METRICS_CONFIG = 7
    GROUP_CONFIG = 8


@dataclass(frozen=True, slots=True)
class ConfigSynonym:
    """The value of a config at one source. The first synonym in a list takes effect."""

    name: str
    value: str | None
    source: ConfigSource


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigEntry:
    """An effective config in a CreateTopics or DescribeConfigs response. Sensitive values are None."""

    name: str
    value: str | None
    source: ConfigSource
    read_only: bool = False
    is_sensitive: bool = False
    type: str = "STRING"
    synonyms: tuple[ConfigSynonym, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerConfigs:
    """A broker's raw configs in order of precedence: per-broker, cluster-wide, static.

    Attributes:
        provided: the static configs whose value came from a config provider.
    """

    broker: Mapping[str, str]
    cluster: Mapping[str, str]
    static: Mapping[str, str]
    provided: frozenset[str] = frozenset()

    def layers(self) -> tuple[tuple[ConfigSource, Mapping[str, str]], ...]:
        return (
            (ConfigSource.DYNAMIC_BROKER_CONFIG, self.broker),
            (ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG, self.cluster),
            (ConfigSource.STATIC_BROKER_CONFIG, self.static),
        )

    def synonyms(self, name: str) -> list[ConfigSynonym]:
        """Return a broker config's value at each source, in order of precedence.

        As in Kafka, the list begins with the config itself: `log.roll.ms` has none if only the hours are set.
        """
        found: list[ConfigSynonym] = []
        synonyms = BROKER_SYNONYMS.get(name, ((name, 1),))
        of_listener = broker_definition(name) if name.startswith(LISTENER_PREFIX) else None
        if of_listener is not None:
            synonyms = ((name, 1), (of_listener.name, 1))
        for source, values in self.layers():
            provided = self.provided if source is ConfigSource.STATIC_BROKER_CONFIG else ()
            for synonym, _ in synonyms:
                if synonym in values:
                    shown = _shown(synonym, values[synonym], provided)
                    found.append(ConfigSynonym(synonym, shown, source))
        for synonym, _ in synonyms:
            if synonym in BROKER and (definition := BROKER.definition(synonym)).default is not None:
                text = value_text(definition.default, definition.type)
                found.append(ConfigSynonym(synonym, text, ConfigSource.DEFAULT_CONFIG))
        while found and found[0].name != name:
            found.pop(0)
        return found

    def value(self, name: str) -> tuple[ConfigValue, ConfigSource]:
        """Return the effective value of a broker config and its source.

        Raises:
            UnknownConfigError, ConfigError: no such config, or a malformed static value.
        """
        definition = BROKER.definition(name)
        for synonym, factor in BROKER_SYNONYMS.get(name, ((name, 1),)):
            for source, values in self.layers():
                if synonym in values and source is ConfigSource.STATIC_BROKER_CONFIG:
                    return _scaled(BROKER.parse(synonym, values[synonym]), factor), source
                if synonym in values:
                    with suppress(ConfigError):  # `Settings.with_dynamic` warns of it
                        return _scaled(BROKER.definition(synonym).nearest(values[synonym]), factor), source
                    if name in KEEPS_RECORDS:
                        return KEEPS_RECORDS[name], source
        for synonym, factor in BROKER_SYNONYMS.get(name, ()):
            default = BROKER.definition(synonym).default
            if default is not None:
                return _scaled(default, factor), ConfigSource.DEFAULT_CONFIG
        return definition.default, ConfigSource.DEFAULT_CONFIG


def broker_definition(name: str) -> ConfigDefinition | None:
    """Return a broker config's definition, or None if it is unknown.

    A listener prefix is allowed, also with a mechanism: `listener.name.x.plain.sasl.jaas.config`.
    """
    if name in BROKER:
        return BROKER.definition(name)
    if name.startswith(LISTENER_PREFIX):
        for dots in range(3, 7):  # a listener name can contain dots
            base = name.split(".", dots)[dots:]
            if base and base[0] in BROKER:
                return BROKER.definition(base[0])
    return None


def documentation(table: ConfigTable, name: str) -> str | None:
    """Return the description of a config; None if the table does not define it."""
    if name not in table:
        return None
    if description := table.definition(name).description:
        return description
    for topic_name, synonyms in TOPIC_SYNONYMS.items():
        if factor := dict(synonyms).get(name):
            unit = {1: "", 60_000: ", in minutes", 3_600_000: ", in hours"}[factor]
            return f"Default of the topic config {topic_name}{unit}: {documentation(TOPIC, topic_name)}"
    inherited = GROUP.definition(name.removeprefix("group."))
    return f"Default of the group config {inherited.name}: {inherited.description}"


def is_secret(name: str, provided: Container[str] = ()) -> bool:
    """Whether a broker config's value must not be shown: a password, a provider's, or an unknown key's."""
    definition = broker_definition(name)
    return definition is None or definition.sensitive or name in provided


def without_url_logins(text: str) -> str:
    """Return a value with the user and password of each of its URLs hidden."""
    return re.sub(r"(?<=://)[^/\s]+@", "[hidden]@", text)


def _shown(name: str, text: str, provided: Container[str] = ()) -> str | None:
    """Return a broker config's value for DescribeConfigs; None if it is secret."""
    if is_secret(name, provided):
        return None
    return without_url_logins(text).encode(errors="replace").decode()  # a path need not be UTF-8


def _normalized(definition: ConfigDefinition, text: str) -> str | None:
    """Return a stored value as DescribeConfigs reports it, `true` for ` TRUE`, unless it is internal."""
    try:
        return text if definition.internal else value_text(definition.parse(text), definition.type)
    except ConfigError:
        return text


def _scaled(value: ConfigValue, factor: int) -> ConfigValue:
    if factor == 1 or not isinstance(value, int):
        return value
    # log.retention.hours=-1 means unbounded, whatever the unit.
    return value if value < 0 else value * factor


KEEPS_RECORDS: Final[Mapping[str, ConfigValue]] = {
    "log.cleanup.policy": (),
    "log.retention.bytes": -1,
    "log.retention.ms": -1,
}
"""What a malformed stored value of these configs, or of their topic configs, counts as."""


def topic_value(
    name: str, overrides: Mapping[str, str], brokers: BrokerConfigs
) -> tuple[ConfigValue, ConfigSource]:
    """Return the effective value of a topic config and its source.

    An invalid override is a fact that an older controller has stored. A number counts as the nearest valid
    one. Any other is ignored, unless the default could then delete records.

    Raises:
        UnknownConfigError: no such config.
    """
    definition = TOPIC.definition(name)
    if name in overrides:
        with suppress(ConfigError):
            return definition.nearest(overrides[name]), ConfigSource.TOPIC_CONFIG
        if f"log.{name}" in KEEPS_RECORDS:
            return KEEPS_RECORDS[f"log.{name}"], ConfigSource.TOPIC_CONFIG
    synonyms = TOPIC_SYNONYMS.get(name)
    if synonyms is None:
        return definition.default, ConfigSource.DEFAULT_CONFIG
    return brokers.value(synonyms[0][0])


def describe_topic(
    overrides: Mapping[str, str], brokers: BrokerConfigs, *, is_new: bool = False
) -> list[ConfigEntry]:
    """Return a topic's effective configs for DescribeConfigs; internal ones only if they are set.

    Args:
        is_new: for CreateTopics, which also reports the source of a value that is set in another unit.
    """
    entries = []
    for name in TOPIC.names():
        definition = TOPIC.definition(name)
        if definition.internal and name not in overrides:
            continue
        value, source = topic_value(name, overrides, brokers)
        shown = value_text(value, definition.type)
        synonyms: list[ConfigSynonym] = []
        if name in overrides:
            shown = _normalized(definition, overrides[name])
            synonyms.append(ConfigSynonym(name, shown, ConfigSource.TOPIC_CONFIG))
        if name in TOPIC_SYNONYMS:
            synonyms += brokers.synonyms(TOPIC_SYNONYMS[name][0][0])
        entries.append(
            ConfigEntry(
                name=name,
                value=shown,
                source=source if synonyms or is_new else ConfigSource.DEFAULT_CONFIG,
                type=definition.type,
                synonyms=tuple(synonyms),
            )
        )
    return entries


def describe_broker(brokers: BrokerConfigs, *, own: bool = False) -> list[ConfigEntry]:
    """Return a broker's configs for DescribeConfigs; unknown and internal keys only if they are set.

    Args:
        own: include the configs that Apache Kafka does not have.
    """
    set_names = [name for _, values in brokers.layers() for name in values]
    names = list(dict.fromkeys((*set_names, *BROKER.names())))
    entries = []
    for name in names:
        definition = broker_definition(name)
        if definition is None:
            synonyms = tuple(brokers.synonyms(name))
            entries.append(
                ConfigEntry(
                    name=name,
                    value=None,
                    source=synonyms[0].source,
                    read_only=True,
                    is_sensitive=True,
                    type="UNKNOWN",
                    synonyms=synonyms,
                )
            )
            continue
        if (definition.internal and name not in set_names) or ("own" in definition.flags and not own):
            continue
        synonyms = tuple(brokers.synonyms(name))
        entries.append(
            ConfigEntry(
                name=name,
                value=synonyms[0].value if synonyms else None,
                source=synonyms[0].source if synonyms else ConfigSource.DEFAULT_CONFIG,
                read_only=name not in BROKER or not definition.dynamic,
                is_sensitive=definition.sensitive or bool(synonyms and synonyms[0].value is None),
                type=definition.type,
                synonyms=synonyms,
            )
        )
    return entries


def describe_cluster_default(cluster: Mapping[str, str]) -> list[ConfigEntry]:
    """Return the cluster-wide dynamic broker configs."""
    entries = []
    source = ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG
    for name, text in cluster.items():
        definition = broker_definition(name)
        shown = _shown(name, text)
        entries.append(
            ConfigEntry(
                name=name,
                value=shown,
                source=source,
                read_only=definition is None or name not in BROKER or not definition.dynamic,
                is_sensitive=shown is None,
                type=definition.type if definition else "UNKNOWN",
                synonyms=(ConfigSynonym(name, shown, source),),
            )
        )
    return entries


def describe_group(overrides: Mapping[str, str], brokers: BrokerConfigs) -> list[ConfigEntry]:
    """Return a group's configs, which fall back to `group.*` broker configs; internal ones only if set."""
    entries = []
    for name in GROUP.names():
        definition = GROUP.definition(name)
        if definition.internal and name not in overrides:
            continue
        fallback, fallback_text = group_fallback(name, brokers)
        value = fallback_text
        if fallback == name:
            synonyms = [ConfigSynonym(name, value, ConfigSource.DEFAULT_CONFIG)]
        else:
            synonyms = brokers.synonyms(fallback)
        if name in overrides:
            value = _normalized(definition, overrides[name])
            synonyms.insert(0, ConfigSynonym(name, value, ConfigSource.GROUP_CONFIG))
        source = synonyms[0].source if synonyms else ConfigSource.DEFAULT_CONFIG
        entries.append(
            ConfigEntry(name=name, value=value, source=source, type=definition.type, synonyms=tuple(synonyms))
        )
    return entries


def group_limit_names(name: str) -> tuple[str, str]:
    """Return the broker configs that would hold a group config's limits. Either may not be defined."""
    kind, _, rest = name.partition(".")
    rest = rest.removeprefix("num.") if kind == "streams" else rest
    return f"group.{kind}.min.{rest}", f"group.{kind}.max.{rest}"


def group_fallback(name: str, brokers: BrokerConfigs) -> tuple[str, str | None]:
    """Return the name and value that a group config falls back to: a broker config, or its own default."""
    broker_name = "group.streams.assignors" if name == "streams.assignor.name" else f"group.{name}"
    if broker_name not in BROKER:
        definition = GROUP.definition(name)
        return name, value_text(definition.default, definition.type)
    value, _ = brokers.value(broker_name)
    if name == "streams.assignor.name" and isinstance(value, tuple):
        value = value[0] if value else None  # the first assignor is the default one
    return broker_name, value_text(value, BROKER.definition(broker_name).type)


def describe_client_metrics(overrides: Mapping[str, str]) -> list[ConfigEntry]:
    entries = []
    for name in CLIENT_METRICS.names():
        definition = CLIENT_METRICS.definition(name)
        text = overrides.get(name)
        source = ConfigSource.DEFAULT_CONFIG if text is None else ConfigSource.CLIENT_METRICS_CONFIG
        shown = (
            value_text(definition.default, definition.type) if text is None else _normalized(definition, text)
        )
        synonyms = () if text is None else (ConfigSynonym(name, shown, source),)
        entries.append(
            ConfigEntry(name=name, value=shown, source=source, type=definition.type, synonyms=synonyms)
        )
    return entries


__all__ = [
    "BROKER",
    "BROKER_SYNONYMS",
    "CLIENT_METRICS",
    "GROUP",
    "MIN_INSYNC_REPLICAS",
    "THROTTLED_REPLICAS",
    "TOPIC",
    "BrokerConfigs",
    "ConfigDefinition",
    "ConfigEntry",
    "ConfigError",
    "ConfigSource",
    "ConfigSynonym",
    "ConfigTable",
    "ConfigValue",
    "UnknownConfigError",
    "describe_broker",
    "describe_client_metrics",
    "describe_cluster_default",
    "describe_group",
    "describe_topic",
    "documentation",
    "group_fallback",
    "is_secret",
    "topic_value",
    "without_url_logins",
]
