"""Validates config changes and plans their records, without side effects.

Each resource succeeds or fails independently and atomically.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import CONFIG_CHANGES_MAX
from barnabas.config.broker_checks import check_broker_configs
from barnabas.config.definitions import (
    BROKER,
    CLIENT_METRICS,
    GROUP,
    LISTENER_PREFIX,
    MIN_INSYNC_REPLICAS,
    TOPIC,
    BrokerConfigs,
    ConfigError,
    broker_definition,
    topic_value,
)
from barnabas.config.group_checks import DEAD_LETTER_TOPIC, validate_group_configs
from barnabas.config.policy import BrokerPolicy
from barnabas.config.status import Effect
from barnabas.config.tiered_checks import topic_problem
from barnabas.config.value_types import LIST, ConfigTable, value_text
from barnabas.metadata.image import ConfigResource, ConfigResourceType, MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.topic_names import DEAD_LETTER_PREFIX, dead_letter_name_problem, validate_topic_name
from barnabas.protocol import messages

ELR_FEATURE: Final = "eligible.leader.replicas.version"
INTERVAL_MS_MIN: Final = 100
INTERVAL_MS_MAX: Final = 3_600_000

_OF_TIERING: Final = "remote.", "local.retention.", "retention.", "cleanup.policy"
_MATCH_KEYS: Final = frozenset(
    {
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    }
)
_PER_LISTENER_OF_ALL_BROKERS: Final = frozenset(
    ("max.connection.creation.rate", "max.connections", "num.network.threads")
)
_PER_LISTENER_ONLY: Final = frozenset(
    (
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.keystore.type",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.type",
    )
)


class ConfigOperation(IntEnum):
    """The operation codes of IncrementalAlterConfigs (KIP-339)."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigAlteration:
    """A change to one config key. A `value` of None is valid only for DELETE."""

    name: str
    operation: int = ConfigOperation.SET
    value: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceAlteration:
    """The changes to one resource. `resource_type` is not validated yet."""

    resource_type: int
    resource_name: str
    alterations: Sequence[ConfigAlteration]


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceResult:
    resource_type: int
    resource_name: str
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigContext:
    """The state against which a config change is validated.

    Attributes:
        check_listeners: raises ApiError if the listeners would not work with the new broker configs.
    """

    image: MetadataImage
    node_id: int
    brokers: BrokerConfigs
    check_listeners: Callable[[BrokerConfigs], None] | None = None
    is_broker: bool = True


def plan_resources(
    resources: Sequence[ResourceAlteration], context: ConfigContext, *, replace_all: bool
) -> tuple[list[VersionedRecord], list[ResourceResult]]:
    """Return the metadata records for the valid config changes, and a result for each resource."""
    counts: dict[tuple[int, str], int] = {}
    for resource in resources:
        key = (resource.resource_type, resource.resource_name)
        counts[key] = counts.get(key, 0) + 1
    records: list[VersionedRecord] = []
    results = []
    for resource in resources:
        kind, name = resource.resource_type, resource.resource_name
        try:
            if counts[kind, name] > 1:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
            if len(resource.alterations) > CONFIG_CHANGES_MAX:
                raise ApiError(
                    ErrorCode.POLICY_VIOLATION, f"More than {CONFIG_CHANGES_MAX} configs of one resource."
                )
            records += plan_resource(resource, context, replace_all=replace_all)
        except ApiError as error:
            results.append(
                ResourceResult(
                    resource_type=kind, resource_name=name, error=error.code, message=error.message
                )
            )
        else:
            results.append(ResourceResult(resource_type=kind, resource_name=name))
    return records, results


def plan_resource(
    resource: ResourceAlteration, context: ConfigContext, *, replace_all: bool
) -> list[VersionedRecord]:
    """Return the records that change a resource's configs.

    Args:
        replace_all: delete the keys that are not given, as AlterConfigs does.
    Raises:
        ApiError: the change is invalid.
    """
    kind = _check_request(resource, context)
    key = (kind, resource.resource_name)
    before = dict(context.image.config(*key))
    after = {} if replace_all else dict(before)
    for alteration in resource.alterations:
        _apply(alteration, key, after, context)
    given = {a.name for a in resource.alterations if a.name in after}
    _check_resource(key, before, after, given, context)
    names = list(dict.fromkeys([*(a.name for a in resource.alterations), *before]))
    # Write a broker config even if it is unchanged, so that the broker reloads the files it names.
    records = [
        VersionedRecord(
            messages.ConfigRecord(
                resource_type=kind, resource_name=resource.resource_name, name=name, value=after.get(name)
            )
        )
        for name in names
        if before.get(name) != after.get(name) or (kind is ConfigResourceType.BROKER and name in given)
    ]
    has_elr = not context.is_broker and context.image.features.get(ELR_FEATURE)
    if has_elr and before.get(MIN_INSYNC_REPLICAS) != after.get(MIN_INSYNC_REPLICAS):
        # With a different minimum, the high watermark may advance past the eligible replicas.
        records.append(VersionedRecord(messages.ClearElrRecord(topic_name=resource.resource_name)))
    return records


def _check_request(resource: ResourceAlteration, context: ConfigContext) -> ConfigResourceType:
    names = [alteration.name for alteration in resource.alterations]
    if len(set(names)) != len(names):
        raise ApiError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
    nulls = [
        a.name for a in resource.alterations if a.value is None and a.operation != ConfigOperation.DELETE
    ]
    if nulls:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {', '.join(nulls)}")
    name = resource.resource_name
    match resource.resource_type:
        case ConfigResourceType.TOPIC:
            if not name:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Default topic resources are not allowed.")
            validate_topic_name(name)
            if name not in context.image.topics:
                raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
        case ConfigResourceType.BROKER:
            _check_node(name, context)
        case ConfigResourceType.CLIENT_METRICS:
            if not name:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Subscription name can't be empty")
        case ConfigResourceType.GROUP:
            if not name:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Default group resources are not allowed.")
        case other:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown resource type {int(other)}")
    return ConfigResourceType(resource.resource_type)


def _check_node(name: str, context: ConfigContext) -> None:
    if not name:
        return
    try:
        node_id = int(name)
    except ValueError:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Node id must be an integer, but it is: {name}") from None
    if not context.is_broker:
        if node_id != context.node_id and node_id not in context.image.brokers:
            raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"There is no node {node_id}.")
    elif node_id != context.node_id:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Unexpected broker id, expected {context.node_id}, but received {name}",
        )


def _apply(
    alteration: ConfigAlteration, resource: ConfigResource, values: dict[str, str], context: ConfigContext
) -> None:
    name, value = alteration.name, alteration.value
    if alteration.operation == ConfigOperation.DELETE:
        values.pop(name, None)
        return
    assert value is not None
    if alteration.operation == ConfigOperation.SET:
        values[name] = value
        return
    if alteration.operation not in (ConfigOperation.APPEND, ConfigOperation.SUBTRACT):
        # Apache Kafka also returns this error without a message.
        raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
    operation = ConfigOperation(alteration.operation).name
    if _type_of(resource[0], name) != LIST:
        raise ApiError(
            ErrorCode.INVALID_CONFIG, f"Can't {operation} to key {name} because its type is not LIST."
        )
    current = values.get(name)
    if current is None:
        current = _fallback(resource, name, context)
    items = [item.strip() for item in current.split(",")] if current else []
    given = dict.fromkeys(part.strip() for part in value.split(","))
    if alteration.operation == ConfigOperation.SUBTRACT:
        items = [item for item in items if item not in given]
    else:
        present = set(items)
        items += [item for item in given if item not in present]
    values[name] = ",".join(items)


CONFIG_TABLES: Final[Mapping[int, ConfigTable]] = {
    ConfigResourceType.TOPIC: TOPIC,
    ConfigResourceType.BROKER: BROKER,
    ConfigResourceType.GROUP: GROUP,
    ConfigResourceType.CLIENT_METRICS: CLIENT_METRICS,
}


def _type_of(kind: ConfigResourceType, name: str) -> str | None:
    """Return a config's type. Kafka's controller knows only those of topics and brokers."""
    table = CONFIG_TABLES[kind]
    return table.definition(name).type if table in (TOPIC, BROKER) and name in table else None


def _fallback(resource: ConfigResource, name: str, context: ConfigContext) -> str | None:
    """Return the inherited value of a list config that the resource does not override."""
    kind = resource[0]
    definition = CONFIG_TABLES[kind].definition(name)
    if kind is ConfigResourceType.TOPIC:
        return value_text(topic_value(name, {}, context.brokers)[0], definition.type)
    static = context.brokers.static
    return static[name] if name in static else value_text(definition.default, definition.type)


def _check_resource(
    resource: ConfigResource,
    before: Mapping[str, str],
    after: Mapping[str, str],
    given: Collection[str],
    context: ConfigContext,
) -> None:
    match resource[0]:
        case ConfigResourceType.TOPIC:
            validate_topic_configs(after, context.brokers, before)
        case ConfigResourceType.BROKER:
            changed = [n for n in dict.fromkeys((*before, *after)) if before.get(n) != after.get(n)]
            new_values = {name: after[name] for name in changed if name in after}
            validate_broker_configs(new_values, per_broker=bool(resource[1]))
            _check_elr(resource[1], before, after, context)
            brokers_after = _brokers_after(resource[1], after, context)
            check_broker_configs(changed, context.brokers, brokers_after)
            _check_enforceable(new_values, context)
            # Setting a key store to the same path reloads it, and the file may have changed.
            if context.check_listeners and any("ssl." in name for name in (*changed, *given)):
                context.check_listeners(brokers_after)
        case ConfigResourceType.GROUP:
            validate_group_configs(after, context.brokers, before)
            _check_dead_letter_name(before, after, context)
        case _:
            validate_client_metrics(after)


def _check_dead_letter_name(
    before: Mapping[str, str], after: Mapping[str, str], context: ConfigContext
) -> None:
    """Refuse a new name of a queue that would get no letters. Only a broker knows the prefix that it uses."""
    name = after.get(DEAD_LETTER_TOPIC, "").strip()
    is_new = name != before.get(DEAD_LETTER_TOPIC, "").strip()
    if not (name and is_new and context.is_broker) or context.brokers.value("compatibility.strict")[0]:
        return
    prefix = str(context.brokers.value(DEAD_LETTER_PREFIX)[0] or "")
    if problem := dead_letter_name_problem(name, prefix):
        raise ApiError(ErrorCode.INVALID_CONFIG, f"{DEAD_LETTER_TOPIC}: {problem}")


def _check_enforceable(values: Mapping[str, str], context: ConfigContext) -> None:
    policy = BrokerPolicy(context.brokers.static)
    for name, text in values.items():
        status = policy.dynamic_status(name, text)
        if status.effect is Effect.REFUSED:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{name}: {status.reason}")


def _brokers_after(name: str, after: Mapping[str, str], context: ConfigContext) -> BrokerConfigs:
    """Return the configs with `after` as this broker's overrides, or as cluster defaults without `name`."""
    now = context.brokers
    return BrokerConfigs(
        broker=after if name else now.broker, cluster=now.cluster if name else after, static=now.static
    )


def _check_elr(
    name: str, before: Mapping[str, str], after: Mapping[str, str], context: ConfigContext
) -> None:
    """Refuse changes that break ELR, which needs one min.insync.replicas on all brokers (KIP-966)."""
    if not context.image.features.get(ELR_FEATURE):
        return
    if name and before.get(MIN_INSYNC_REPLICAS) != after.get(MIN_INSYNC_REPLICAS):
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
        )
    if not name and MIN_INSYNC_REPLICAS in before and MIN_INSYNC_REPLICAS not in after:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
        )


def validate_topic_configs(
    values: Mapping[str, str], brokers: BrokerConfigs, before: Mapping[str, str] | None = None
) -> None:
    """Validate what changes in a topic's config overrides, individually and in combination.

    An older controller may have stored names and values that are invalid now, which must block nothing.

    Args:
        before: None for a new topic.

    Raises:
        ApiError: INVALID_CONFIG.
    """
    stored = before or {}
    changed = [name for name in {**values, **stored} if values.get(name) != stored.get(name)]
    for name in changed:
        if name in values and name not in TOPIC:
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Unknown topic config name: {name}")
    shortest = longest = tiering_problem = None
    try:
        for name in changed:
            if name in values:
                TOPIC.parse(name, values[name])
        if before is None or any(name.endswith(".compaction.lag.ms") for name in changed):
            shortest = topic_value("min.compaction.lag.ms", values, brokers)[0]
            longest = topic_value("max.compaction.lag.ms", values, brokers)[0]
        if before is None or any(name.startswith(_OF_TIERING) for name in changed):
            tiering_problem = topic_problem(values, stored, brokers)
    except ConfigError as error:
        raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from error
    if isinstance(shortest, int) and isinstance(longest, int) and shortest > longest:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            f"conflict topic config setting min.compaction.lag.ms ({shortest}) > "
            f"max.compaction.lag.ms ({longest})",
        )
    if tiering_problem:
        raise ApiError(ErrorCode.INVALID_CONFIG, tiering_problem)


def validate_broker_configs(values: Mapping[str, str], *, per_broker: bool) -> None:
    """Validate dynamic broker configs. Unknown names are allowed, as Kafka allows them for plugins.

    Raises:
        ApiError: INVALID_REQUEST.
    """

    def refuse(names: list[str], why: str) -> None:
        if names:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{why}: [{', '.join(sorted(names))}]")

    refuse(
        [name for name in values if name in BROKER and not BROKER.definition(name).dynamic],
        "Cannot update these configs dynamically",
    )
    refuse(
        [name for name in values if name in _PER_LISTENER_ONLY],
        "These security configs can be dynamically updated only per-listener using the listener prefix",
    )
    try:
        for name, text in values.items():
            definition = broker_definition(name)
            if definition is not None:
                definition.parse(text)
    except ConfigError as error:
        raise ApiError(ErrorCode.INVALID_REQUEST, str(error)) from error
    if not per_broker:
        refuse(
            [name for name in values if _is_per_broker(name)],
            "Cannot update these configs at default cluster level, broker id must be specified",
        )


def _is_per_broker(name: str) -> bool:
    if name.startswith(LISTENER_PREFIX):
        definition = broker_definition(name)
        return definition is None or definition.name not in _PER_LISTENER_OF_ALL_BROKERS
    return name in BROKER and BROKER.definition(name).per_broker_only


def validate_client_metrics(values: Mapping[str, str]) -> None:
    """Check a client metrics subscription (KIP-714).

    Raises:
        ApiError: INVALID_CONFIG for a malformed value, else INVALID_REQUEST.
    """
    from barnabas.config.java_regex import syntax_error  # noqa: PLC0415 - not needed at startup

    for name in values:
        if name not in CLIENT_METRICS:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown client metrics configuration: {name}")
    try:
        parsed = {name: CLIENT_METRICS.parse(name, text) for name, text in values.items()}
    except ConfigError as error:
        raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from error
    interval = parsed.get("interval.ms")
    if isinstance(interval, int) and not INTERVAL_MS_MIN <= interval <= INTERVAL_MS_MAX:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Invalid value {interval} for interval.ms, interval must be between {INTERVAL_MS_MIN} and "
            f"{INTERVAL_MS_MAX} (1 hour)",
        )
    match = parsed.get("match")
    for pattern in match if isinstance(match, tuple) else ():
        key, *expressions = pattern.rstrip("=").split("=")
        if len(expressions) != 1 or key.strip() not in _MATCH_KEYS or syntax_error(expressions[0].strip()):
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Illegal client matching pattern: {pattern}")
