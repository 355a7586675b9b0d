"""Describes and alters the configs of topics, brokers, groups and other resources.

Only a broker knows its own static config, so requests about one broker go to that broker. Other resources are
described by any broker and altered through the controller.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import batched
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError, InvalidArgumentError, UnsupportedByBrokerError
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

SOURCES = (
    "unknown",
    "topic",
    "broker",
    "all brokers",
    "static",
    "default",
    "broker logger",
    "client metrics",
    "group",
)
"""Config source names, indexed by their protocol code (KIP-226)."""

TYPES = ("unknown", "boolean", "string", "int", "short", "long", "double", "list", "class", "password")
"""Config type names, indexed by their protocol code (KIP-569)."""

_SET_SOURCES = {
    ConfigResourceType.TOPIC: ("topic",),
    ConfigResourceType.BROKER: ("broker", "all brokers"),
    ConfigResourceType.BROKER_LOGGER: ("broker logger",),
    ConfigResourceType.CLIENT_METRICS: ("client metrics",),
    ConfigResourceType.GROUP: ("group",),
}
_EXTRA_WAIT_S = 5.0
_TOPICS_PER_REQUEST = 1000
_PER_BROKER_TYPES = (ConfigResourceType.BROKER, ConfigResourceType.BROKER_LOGGER)


class Operation(IntEnum):
    """The operation codes of IncrementalAlterConfigs (KIP-339)."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """A config resource. A broker's name is its id, or empty for the cluster-wide default."""

    kind: ConfigResourceType
    name: str

    @property
    def subject(self) -> str:
        """The resource's name in error messages."""
        if self.kind is ConfigResourceType.BROKER and not self.name:
            return "default of all brokers"
        return f"{self.kind.name.lower().replace('_', ' ')} {self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Synonym:
    name: str
    value: str | None
    source: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """One config in a DescribeConfigs response.

    Attributes:
        value: None when it is unset or sensitive.
        source: one of SOURCES.
        type: one of TYPES.
        synonyms: the value at each source, in order of precedence.
        documentation: None unless asked for.
    """

    name: str
    value: str | None
    source: str
    type: str
    read_only: bool
    is_sensitive: bool
    synonyms: tuple[Synonym, ...]
    documentation: str | None

    def is_altered(self, kind: ConfigResourceType) -> bool:
        """Return whether the value was set dynamically on this type of resource, rather than inherited."""
        return self.source in _SET_SOURCES[kind]


@dataclass(frozen=True, slots=True, kw_only=True)
class Alteration:
    """One key to change; the value of a deletion is None."""

    operation: Operation
    name: str
    value: str | None


def list_resources(cluster: Cluster, kinds: Sequence[ConfigResourceType]) -> list[Resource]:
    """Return the config resources of the given types (KIP-1142).

    Raises:
        BrokerError, ClientError: the broker cannot list resources of such a type.
    """
    try:
        return _listed(cluster, kinds)
    except UnsupportedByBrokerError:
        return [resource for kind in kinds for resource in _resources_from_metadata(cluster, kind)]
    except InvalidArgumentError:  # version 0, of Kafka 3.7 to 4.0, takes no types and lists client metrics
        found = [resource for kind in kinds for resource in _resources_from_metadata(cluster, kind)]
        return found + (_listed(cluster, ()) if ConfigResourceType.CLIENT_METRICS in kinds else [])


def _listed(cluster: Cluster, kinds: Sequence[ConfigResourceType]) -> list[Resource]:
    request = messages.ListConfigResourcesRequest(resource_types=[int(kind) for kind in kinds])
    response = cluster.request_any(ApiKey.LIST_CONFIG_RESOURCES, request)
    if response.error_code:
        raise BrokerError(response.error_code, "config resources")
    return sorted(
        (
            Resource(kind=ConfigResourceType(found.resource_type), name=found.resource_name)
            for found in response.config_resources
        ),
        key=lambda resource: (resource.kind, _numeric_order(resource.name)),
    )


def _resources_from_metadata(cluster: Cluster, kind: ConfigResourceType) -> list[Resource]:
    if kind is ConfigResourceType.TOPIC:
        return [Resource(kind=kind, name=topic.name) for topic in cluster.topics()]
    if kind in _PER_BROKER_TYPES:
        return [Resource(kind=kind, name=str(node_id)) for node_id in cluster.broker_ids()]
    return []  # a broker without this API has no such resources


def _numeric_order(name: str) -> tuple[int, str]:
    return (int(name) if name.isascii() and name.isdigit() else 0, name)


def describe(
    cluster: Cluster,
    resource: Resource,
    *,
    keys: Iterable[str] | None = None,
    documentation: bool = False,
) -> list[Config]:
    """Return the effective configs of a resource, sorted by name.

    Args:
        keys: None for all; names that do not exist are left out.

    Raises:
        BrokerError: UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST ...
        UnsupportedByBrokerError: the broker does not support DescribeConfigs.
    """
    request = messages.DescribeConfigsRequest(
        resources=[
            messages.DescribeConfigsRequestDescribeConfigsResource(
                resource_type=resource.kind,
                resource_name=resource.name,
                configuration_keys=None if keys is None else list(keys),
            )
        ],
        include_synonyms=True,
        include_documentation=documentation,
    )

    def check(response: Any) -> None:
        for result in response.results:
            if result.error_code:
                raise BrokerError(result.error_code, resource.subject, result.error_message)

    if _belongs_to_one_broker(resource):
        response = _request_from_broker(cluster, resource, ApiKey.DESCRIBE_CONFIGS, request)
    else:
        response = cluster.request_any(ApiKey.DESCRIBE_CONFIGS, request)
    check(response)
    found = [_config(entry) for result in response.results for entry in result.configs]
    return sorted(found, key=lambda config: config.name)


def describe_topics(
    cluster: Cluster, topics: Sequence[str], keys: Sequence[str]
) -> dict[str, dict[str, Config] | None]:
    """Return some configs of many topics; None where the user may not see them. Deleted ones are left out."""
    found: dict[str, dict[str, Config] | None] = {}
    for names in batched(topics, _TOPICS_PER_REQUEST, strict=False):
        resources = [
            messages.DescribeConfigsRequestDescribeConfigsResource(
                resource_type=ConfigResourceType.TOPIC, resource_name=name, configuration_keys=list(keys)
            )
            for name in names
        ]
        request = messages.DescribeConfigsRequest(resources=resources)
        for one in cluster.request_any(ApiKey.DESCRIBE_CONFIGS, request).results:
            if one.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                found[one.resource_name] = None
            elif not one.error_code:
                found[one.resource_name] = {entry.name: _config(entry) for entry in one.configs}
            elif one.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise BrokerError(one.error_code, f"topic {one.resource_name}", one.error_message)
    return found


def describe_if_possible(cluster: Cluster, resource: Resource) -> list[Config] | None:
    """Like `describe`, but return None if the broker does not support DescribeConfigs."""
    try:
        return describe(cluster, resource)
    except UnsupportedByBrokerError:
        return None
    except BrokerError as error:
        if error.code == ErrorCode.UNSUPPORTED_VERSION:
            return None
        raise


def topic_values(cluster: Cluster, topic: str) -> dict[str, str]:
    """Return a topic's effective configs, or none if the user or the broker cannot describe them."""
    try:
        found = describe_if_possible(cluster, Resource(kind=ConfigResourceType.TOPIC, name=topic))
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        return {}
    return {one.name: one.value or "" for one in found or ()}


def alter(
    cluster: Cluster, resource: Resource, alterations: Sequence[Alteration], *, validate_only: bool = False
) -> None:
    """Change some keys of a resource and leave the others (KIP-339).

    Raises:
        BrokerError: INVALID_CONFIG, UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST ...; nothing was changed.
    """
    request = messages.IncrementalAlterConfigsRequest(
        resources=[
            messages.IncrementalAlterConfigsRequestAlterConfigsResource(
                resource_type=resource.kind,
                resource_name=resource.name,
                configs=[
                    messages.IncrementalAlterConfigsRequestAlterableConfig(
                        name=alteration.name,
                        config_operation=alteration.operation,
                        value=alteration.value,
                    )
                    for alteration in alterations
                ],
            )
        ],
        validate_only=validate_only,
    )

    def check(response: Any) -> None:
        for result in response.responses:
            if result.error_code:
                raise BrokerError(result.error_code, resource.subject, result.error_message)

    if _belongs_to_one_broker(resource):
        check(_request_from_broker(cluster, resource, ApiKey.INCREMENTAL_ALTER_CONFIGS, request))
    else:
        cluster.request_controller(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, check, _EXTRA_WAIT_S)


def _belongs_to_one_broker(resource: Resource) -> bool:
    return resource.kind in _PER_BROKER_TYPES and resource.name != ""


def _request_from_broker(cluster: Cluster, resource: Resource, api_key: int, request: Any) -> Any:
    ids = cluster.broker_ids()
    if resource.name not in map(str, ids):
        raise ClientError(f"there is no broker {resource.name}, only {', '.join(map(str, ids))}")
    node_id = int(resource.name)
    return cluster.retry.run(
        lambda: cluster.request_broker(node_id, api_key, request), lambda: cluster.drop(node_id)
    )


def _config(entry: Any) -> Config:
    return Config(
        name=entry.name,
        value=entry.value,
        source=_name_of(SOURCES, entry.config_source),
        type=_name_of(TYPES, entry.config_type),
        read_only=entry.read_only,
        is_sensitive=entry.is_sensitive,
        synonyms=tuple(
            Synonym(name=synonym.name, value=synonym.value, source=_name_of(SOURCES, synonym.source))
            for synonym in entry.synonyms
        ),
        documentation=entry.documentation,
    )


def _name_of(names: Sequence[str], number: int) -> str:
    return names[number] if 0 <= number < len(names) else names[0]
