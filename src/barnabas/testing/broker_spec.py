"""Validates the options of a test broker or cluster, and derives the settings of each node from them."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal, TypedDict

from barnabas.client.address import PORT_MAX, parse_container_address
from barnabas.protocol.releases import find_release
from barnabas.testing import arguments
from barnabas.testing.node_settings import (
    DEFAULTS,
    HOST,
    INTERNAL_LISTENER,
    INTERNAL_USER,
    MECHANISMS,
    PASSWORD,
    RESERVED,
    RESERVED_PER_NODE,
    SERVICE_LISTENER,
    USERNAME,
    Security,
    broker_settings,
)
from barnabas.testing.seed import Seed, Topics, Users, load_seed

_CONTROLLER_ID: Final = 1000
_LOG_DIRS_MAX: Final = 32
_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class Options(TypedDict, total=False):
    """The arguments of `KafkaBroker` and `KafkaCluster`.

    Attributes:
        topics: created at startup; names, or name -> partition count, or name -> a dict with
            `partitions`, `replication_factor`, `config` and `records`.
        users: name -> password, or name -> a dict with `password` and `acls`.
        seed: a TOML file with topics and users.
        config: broker settings by Kafka's names. `node.id` is the id of the first broker.
        broker_config: node id -> settings of that broker alone, such as `broker.rack`.
        controller_config: settings of a cluster's controller alone.
        log_dirs: how many log directories each broker has; 1 by default.
        port: of the first broker; the others count up. By default each gets a free one.
        ipv6: also listen on ::1, for clients that are given `localhost`. Kerberos turns it on.
        container_listener: HOST[:PORT] by which containers reach this machine. Adds a listener on all
            interfaces, which is open to the network.
        security: the protocol of the client listener; PLAINTEXT, or SASL_PLAINTEXT if there are users.
        sasl_mechanism: PLAIN by default.
        mutual_tls: require a client certificate, which the client settings then include. It makes
            `security` default to SSL, or to SASL_SSL if there are users.
        kerberos: start a Kerberos realm, and have clients log in with GSSAPI. It needs the `kerberos` extra
            and MIT's KDC. While the broker is open, this process has the default user's KRB5 variables.
        oauth: start an identity provider, and have clients log in with OAUTHBEARER. It needs the `oauth`
            extra.
        strict: use Apache Kafka's defaults, waits and errors where test brokers are more lenient.
        kafka_version: offer only the APIs, versions and features of this Kafka release, such as "3.6".
        console: serve the web console at `console_url`; needs the `web` extra.
        schema_registry: serve a schema registry at `schema_registry_url`; needs the `registry` extra.
    """

    topics: Topics
    users: Users
    seed: str | os.PathLike[str]
    config: Mapping[str, object]
    broker_config: Mapping[int, Mapping[str, object]]
    controller_config: Mapping[str, object]
    log_dirs: int
    port: int
    ipv6: bool
    container_listener: str
    security: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
    sasl_mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
    mutual_tls: bool
    kerberos: bool
    oauth: bool
    strict: bool
    kafka_version: str
    console: bool
    schema_registry: bool


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class BrokerSpec:
    """Validated `Options`: what to start, and what to seed it with.

    Attributes:
        size: the number of brokers. Their ids count up from `first_id`.
        config: the user's settings for all nodes, and those that the other options imply.
        own_configs: by node id, the user's settings for that broker alone.
        port: of the first broker; 0 gives each a free one.
        container: the host and first port by which containers reach the brokers.
        passwords: of the default user and the seed's users.
    """

    size: int
    first_id: int
    seed: Seed
    config: Mapping[str, Any]
    own_configs: Mapping[int, Mapping[str, Any]]
    controller_config: Mapping[str, Any]
    log_dirs: int
    port: int
    has_ipv6: bool
    container: tuple[str, int] | None
    security: Security
    passwords: Mapping[str, str]
    has_console: bool
    has_registry: bool

    def __post_init__(self) -> None:
        security = self.security
        if security.mutual_tls and self.has_console:
            raise ValueError("console cannot be combined with mutual_tls, since it has no client certificate")
        if security.mutual_tls and self.has_registry and security.mechanism:
            raise ValueError("schema_registry cannot be combined with both mutual_tls and SASL")
        if security.kerberos and (self.has_console or self.has_registry or self.container):
            raise ValueError(
                "kerberos cannot be combined with console, schema_registry or container_listener"
            )

    @property
    def node_ids(self) -> range:
        return range(self.first_id, self.first_id + self.size)

    @property
    def controller_id(self) -> int:
        return max(_CONTROLLER_ID, self.node_ids.stop)

    @property
    def defaults(self) -> Mapping[str, object]:
        """The settings in which a test broker is more lenient than Apache Kafka."""
        return {} if is_set(self.config, "compatibility.strict", "true") else DEFAULTS

    @property
    def cluster_config(self) -> dict[str, Any]:
        """The user's settings as the controller has them."""
        return {**self.config, **self.controller_config}

    @property
    def given_keys(self) -> set[str]:
        return set(self.cluster_config).union(*self.own_configs.values())

    @property
    def kept_topics(self) -> list[str]:
        """The topics that a reset does not delete."""
        return ["_schemas"] if self.has_registry else []

    def config_of(self, node_id: int) -> dict[str, Any]:
        """Return the user's settings as this broker has them."""
        return {**self.config, **self.own_configs.get(node_id, {})}

    def controller_settings(self, port: int) -> dict[str, object]:
        role = {"process.roles": "controller", "listeners": f"CONTROLLER://{HOST}:{port}"}
        return {**self.defaults, **self._replication_settings(), **self.cluster_config, **role}

    def member_settings(self, controller_port: int) -> dict[str, object]:
        """Return the settings that make a broker a member of the test cluster."""
        return self._replication_settings() | {
            "process.roles": "broker",
            "controller.quorum.bootstrap.servers": f"{HOST}:{controller_port}",
            "inter.broker.listener.name": INTERNAL_LISTENER,
            "broker.heartbeat.interval.ms": 100,
            "replica.fetch.backoff.ms": 50,
            "controlled.shutdown.timeout.ms": self.config.get("broker.session.timeout.ms", 9000),
        }

    def _replication_settings(self) -> dict[str, object]:
        topics = ("default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        settings: dict[str, object] = {f"{name}.replication.factor": min(3, self.size) for name in topics}
        settings |= {f"{name}.min.isr": 1 if self.defaults else min(2, self.size) for name in topics[2:]}
        return settings

    def node_settings(
        self, node_id: int, shared: Mapping[str, object], *, port: int, internal_port: int, service_port: int
    ) -> dict[str, object]:
        """Return all settings of one broker. `shared` overrides the test defaults, but not the user."""
        protocol = self.security.protocol
        for_clients = f"{protocol}://{HOST}:{port}"
        internal = f"{INTERNAL_LISTENER}://{HOST}:{internal_port}"
        for_services = f"{SERVICE_LISTENER}://{HOST}:{service_port}"
        settings = {
            **self.defaults,
            **shared,
            **self.config,
            "listener.security.protocol.map": f"{INTERNAL_LISTENER}:PLAINTEXT,{SERVICE_LISTENER}:{protocol}",
            **self.own_configs.get(node_id, {}),
            "listeners": f"{for_clients},{internal},{for_services}",
        }
        if self.security.kerberos:
            named = (one.replace(HOST, self.security.host) for one in (for_clients, for_services))
            settings["advertised.listeners"] = ",".join([internal, *named])
        return settings


def read_options(options: Options, *, size: int, is_cluster: bool) -> BrokerSpec:
    """Validate the arguments of `KafkaBroker` or `KafkaCluster`. Raises TypeError or ValueError."""
    if unknown := options.keys() - Options.__annotations__:
        raise TypeError(f"unknown argument {min(unknown)!r}; use {', '.join(Options.__annotations__)}")
    kerberos = arguments.flag("kerberos", options.get("kerberos"))
    oauth = arguments.flag("oauth", options.get("oauth"))
    seed = load_seed(
        options.get("seed"),
        options.get("topics", ()),
        options.get("users"),
        PASSWORD if kerberos or oauth else None,
    )
    config = broker_settings("config", options.get("config"), RESERVED)
    if arguments.flag("strict", options.get("strict")):
        config.setdefault("compatibility.strict", True)
    if (release := options.get("kafka_version")) is not None:
        config.setdefault("compatibility.kafka.version", _release_name(release))
    first_id = _take_node_id(config)
    own_configs = _read_own_configs(options.get("broker_config"), range(first_id, first_id + size))
    controller_config = broker_settings(
        "controller_config", options.get("controller_config"), RESERVED_PER_NODE
    )
    if controller_config and not is_cluster:
        raise ValueError("controller_config needs a cluster; a standalone broker takes it all in config")
    log_dirs = arguments.integer("log_dirs", options.get("log_dirs", 1), 1, _LOG_DIRS_MAX)
    port = arguments.integer("port", options.get("port") or 0, 0, PORT_MAX + 1 - size)
    has_ipv6 = arguments.flag("ipv6", options.get("ipv6")) or kerberos
    container = _read_container(options.get("container_listener"))
    mutual_tls = arguments.flag("mutual_tls", options.get("mutual_tls"))
    transport = "SSL" if mutual_tls else "PLAINTEXT"
    protocol = options.get(
        "security", f"SASL_{transport}" if seed.passwords or kerberos or oauth else transport
    )
    security = Security(
        protocol, options.get("sasl_mechanism"), mutual_tls=mutual_tls, kerberos=kerberos, oauth=oauth
    )
    # The manual's password would admit the whole network. OAuth uses it only on loopback.
    is_exposed = container is not None and security.mechanism in MECHANISMS
    passwords = {USERNAME: os.urandom(16).hex() if is_exposed else PASSWORD} | seed.passwords
    _configure_access(config, seed, security.mechanism, passwords)
    return BrokerSpec(
        size=size,
        first_id=first_id,
        seed=seed,
        config=config,
        own_configs=own_configs,
        controller_config=controller_config,
        log_dirs=log_dirs,
        port=port,
        has_ipv6=has_ipv6,
        container=container,
        security=security,
        passwords=passwords,
        has_console=arguments.flag("console", options.get("console")),
        has_registry=arguments.flag("schema_registry", options.get("schema_registry")),
    )


def _release_name(given: object) -> str:
    text = arguments.text("kafka_version", given)
    try:
        return find_release(text).name
    except ValueError as error:
        raise ValueError(f"kafka_version: {error}") from None


def is_set(config: Mapping[str, object], key: str, text: str) -> bool:
    return str(config.get(key)).strip().lower() == text


def _read_container(given: object) -> tuple[str, int] | None:
    if given is None:
        return None
    try:
        return parse_container_address(arguments.text("HOST[:PORT]", given))
    except ValueError as error:
        raise type(error)(f"container_listener: {error}") from None


def _take_node_id(config: dict[str, Any]) -> int:
    given = str(config.pop("node.id", config.pop("broker.id", 1)))
    return arguments.integer("node.id", int(given) if given.isdecimal() else given)


def _read_own_configs(given: object, node_ids: range) -> dict[int, dict[str, Any]]:
    """Validate the `broker_config` argument, and return each broker's own settings by node id.

    A node id may be given as a string, because keys in JSON and TOML are always strings.
    """
    if not isinstance(given, Mapping | None):
        arguments.wrong_type("broker_config", "a dict of node ids and settings", given)
    ids = {str(one): one for one in node_ids}
    found = {}
    for key, config in (given or {}).items():
        if str(key) not in ids:
            raise ValueError(f"broker_config has the unknown node id {key!r}; use {', '.join(ids)}")
        found[ids[str(key)]] = broker_settings(f"broker_config[{key}]", config, RESERVED_PER_NODE)
    return found


def _configure_access(
    config: dict[str, Any], seed: Seed, mechanism: str | None, passwords: Mapping[str, str]
) -> None:
    """Check that the users can log in, and add the settings that their ACLs need to `config`."""
    if seed.passwords and not mechanism:
        raise ValueError("users need security='SASL_PLAINTEXT' or 'SASL_SSL'")
    for name in passwords if mechanism == "PLAIN" else ():
        if not re.fullmatch(r"[\w.-]+", name):
            raise ValueError(f"users: JAAS cannot declare {name!r} for PLAIN; use a SCRAM sasl_mechanism")
    if seed.acls and not config.get("authorizer.class.name"):
        config["authorizer.class.name"] = _AUTHORIZER
        if USERNAME not in seed.passwords:
            config.setdefault("super.users", f"User:{USERNAME}")
    if config.get("authorizer.class.name"):  # for the internal listener
        given = config.get("super.users", "")
        users = given if isinstance(given, list | tuple) else [given]
        config["super.users"] = ";".join(map(str, [*users, INTERNAL_USER])).lstrip(";")
