"""Derives the properties files of a cluster's nodes from those of a standalone broker. No I/O.

A broker's file keeps all the node's settings, so nothing that protected its data is left behind. If the node
has a login, TLS or ACLs, the nodes get listeners and a login of their own. That works whatever clients log in
with, and no change of users can lock the nodes out. The mechanism is PLAIN, because a controller can check
SCRAM only once the quorum has a leader.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from barnabas.client.address import address_text, parse_address
from barnabas.config.definitions import LISTENER_PREFIX
from barnabas.config.listeners import WEB_LISTENERS, ListenerAddress, SecurityProtocol, advertised_address
from barnabas.config.policy import STANDARD_AUTHORIZER
from barnabas.config.settings import Settings
from barnabas.config.topic_table import TOPIC_SYNONYMS
from barnabas.metadata.records import MetadataError

REPLICATION: Final = "REPLICATION"
CONTROLLER: Final = "CONTROLLER"
NODE_LOGIN_KEY: Final = f"{LISTENER_PREFIX}controller.plain.sasl.jaas.config"

_REPLICAS: Final = 3
_OF_ONE_NODE: Final = (
    "broker.id",
    "log.dir",
    "controller.quorum.voters",
    "security.inter.broker.protocol",
)
_ON_CONTROLLERS: Final = (
    "allow.everyone.if.no.acl.found",
    "config.providers",
    "delegation.token.",
    "delete.topic.enable",
    "num.partitions",
    "remote.log.storage.system.enable",
    *(name for synonyms in TOPIC_SYNONYMS.values() for name, _ in synonyms),
)
"""The beginnings of the settings that a controller applies, or reports for new topics."""

Properties = dict[str, str]


class NodeLogin(NamedTuple):
    user: str
    password: str

    @property
    def jaas(self) -> str:
        """Its `sasl.jaas.config`, both to log in and to accept that login."""
        return (
            f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{self.user}" '
            f'password="{self.password}" user_{self.user}="{self.password}";'
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """Where the nodes run.

    Attributes:
        hosts: those of the further brokers. The first two also get a controller, if there are two.
    """

    cluster_id: str
    controller_id: int
    controller_host: str
    controller_port: int
    controller_dir: str
    replication_port: int
    hosts: Sequence[str]

    @property
    def controllers(self) -> dict[int, str]:
        others = self.hosts[:2] if len(self.hosts) >= 2 else ()
        return dict(enumerate([self.controller_host, *others], self.controller_id))


def is_secured(settings: Settings) -> bool:
    protocols = {one.security_protocol for one in settings.listeners}
    return bool(settings.text("authorizer.class.name")) or protocols != {SecurityProtocol.PLAINTEXT}


def own_host(settings: Settings) -> str:
    """Return the name under which other machines reach the node, or its loopback name if it has no other."""
    advertised = [advertised_address(one, settings.advertised_listeners) for one in settings.listeners]
    return min(advertised, key=lambda one: one.is_loopback).host


def cluster_files(
    given: Mapping[str, str], settings: Settings, layout: Layout, login: NodeLogin, tls: Mapping[str, str]
) -> dict[str, Properties]:
    """Return each node's settings by file name, the first controller's and the first broker's first.

    Args:
        given: the node's file as it is written, with its placeholders.
        tls: the `ssl.*` settings between nodes; empty without TLS.
    Raises:
        MetadataError: the layout cannot work.
    """
    brokers = dict(enumerate([own_host(settings), *layout.hosts], settings.node_id))
    _check(settings, layout, brokers)
    protocol = SecurityProtocol.PLAINTEXT
    shared = {
        "controller.listener.names": CONTROLLER,
        "controller.quorum.bootstrap.servers": ",".join(
            address_text(host, layout.controller_port) for host in layout.controllers.values()
        ),
    }
    if is_secured(settings):
        protocol = SecurityProtocol.SASL_SSL if tls else SecurityProtocol.SASL_PLAINTEXT
        shared |= {"sasl.mechanism.controller.protocol": "PLAIN", NODE_LOGIN_KEY: login.jaas}
    if settings.text("authorizer.class.name"):
        shared["authorizer.class.name"] = STANDARD_AUTHORIZER
        shared["super.users"] = ";".join(filter(None, [given.get("super.users"), f"User:{login.user}"]))
    replicas = min(len(brokers), _REPLICAS)
    controller = {name: text for name, text in given.items() if name.startswith(_ON_CONTROLLERS)}
    controller |= shared | _controller_security(protocol, login, tls)
    controller |= {"default.replication.factor": str(replicas), "log.dirs": layout.controller_dir}
    broker = {name: text for name, text in given.items() if name not in _OF_ONE_NODE}
    broker["log.dirs"] = ",".join(map(os.path.abspath, settings.log_dirs))
    broker |= shared | _replicas(replicas) | _broker_security(settings, protocol, login, tls)
    files = [
        [
            (f"controller-{node_id}.properties", _controller(controller, node_id, host, layout))
            for node_id, host in layout.controllers.items()
        ],
        [
            (
                f"broker-{node_id}.properties",
                _broker(broker, node_id, host, settings, layout, protocol=protocol),
            )
            for node_id, host in brokers.items()
        ],
    ]
    return dict([files[0][0], *files[1], *files[0][1:]])


def _check(settings: Settings, layout: Layout, brokers: Mapping[int, str]) -> None:
    if shared_ids := brokers.keys() & layout.controllers.keys():
        raise MetadataError(f"node id {min(shared_ids)} would be a broker's too; set another --controller-id")
    if len(set(brokers.values())) < len(brokers):
        raise MetadataError(f"each --broker needs a host of its own, and this node's is {own_host(settings)}")
    if {CONTROLLER, *[REPLICATION] * is_secured(settings)} & {one.name for one in settings.listeners}:
        raise MetadataError(f"the nodes need the listener names {REPLICATION} and {CONTROLLER}; rename yours")
    ports = {one.port: f"listener {one.name}" for one in settings.listeners}
    for port, option in (
        (layout.controller_port, "--controller-address"),
        *[(layout.replication_port, "--replication-port")] * is_secured(settings),
    ):
        if port in ports:
            raise MetadataError(f"port {port} is that of {ports[port]}; choose another with {option}")
        ports[port] = option
    for host, cure in (
        (own_host(settings), "set advertised.listeners to this machine's name"),
        (layout.controller_host, "put this machine's name in --controller-address"),
    ):
        others = (ListenerAddress(name="", host=one, port=0) for one in layout.hosts)
        if ListenerAddress(name="", host=host, port=0).is_loopback and not all(
            one.is_loopback for one in others
        ):
            raise MetadataError(f"other machines cannot reach {host}; {cure}")


def _replicas(replicas: int) -> Properties:
    """Return the settings of the internal topics that do not exist yet."""
    minimum, found = str((replicas + 1) // 2), {"offsets.topic.replication.factor": str(replicas)}
    for topic in ("transaction.state.log", "share.coordinator.state.topic"):
        found |= {f"{topic}.replication.factor": str(replicas), f"{topic}.min.isr": minimum}
    return found | {"default.replication.factor": str(replicas)}


def _controller_security(protocol: SecurityProtocol, login: NodeLogin, tls: Mapping[str, str]) -> Properties:
    if not protocol.has_sasl:
        return {}
    return {
        "listener.security.protocol.map": f"{CONTROLLER}:{protocol.name}",
        "sasl.enabled.mechanisms": "PLAIN",
        **tls,
        # Kafka's tools read these from the same file, as `add-controller` demands.
        "security.protocol": protocol.name,
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": login.jaas,
    }


def _broker_security(
    settings: Settings, protocol: SecurityProtocol, login: NodeLogin, tls: Mapping[str, str]
) -> Properties:
    if not protocol.has_sasl:
        advertised = (advertised_address(one, settings.advertised_listeners) for one in settings.listeners)
        reachable = next(one.name for one in advertised if one.host == own_host(settings))
        return {"inter.broker.listener.name": settings.text("inter.broker.listener.name") or reachable}
    own = f"{LISTENER_PREFIX}{REPLICATION.lower()}."
    found = {
        "inter.broker.listener.name": REPLICATION,
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        f"{own}sasl.enabled.mechanisms": "PLAIN",
        f"{own}plain.sasl.jaas.config": login.jaas,
    }
    for name, text in tls.items():
        # The console and the registry reach other brokers too, so they share a trust store that is new.
        if not settings.is_set(name):
            found[name] = text
        elif name not in settings.provided and text != settings.static_values[name]:
            found |= {f"{own}{name}": text, f"{LISTENER_PREFIX}{CONTROLLER.lower()}.{name}": text}
    return found


def _controller(shared: Properties, node_id: int, host: str, layout: Layout) -> Properties:
    listener = ListenerAddress(name=CONTROLLER, host=host, port=layout.controller_port)
    return {"process.roles": "controller", "node.id": str(node_id), "listeners": str(listener)} | shared


def _broker(
    shared: Properties,
    node_id: int,
    host: str,
    settings: Settings,
    layout: Layout,
    *,
    protocol: SecurityProtocol,
) -> Properties:
    bound = list(settings.listeners)
    advertised = [advertised_address(one, settings.advertised_listeners) for one in bound]
    if protocol.has_sasl:
        own = ListenerAddress(
            name=REPLICATION,
            host=own_host(settings),
            port=layout.replication_port,
            security_protocol=protocol,
        )
        bound.append(own if own.is_loopback else replace(own, host=""))
        advertised.append(own)
    if node_id != settings.node_id:
        # An address of the first machine becomes this one's. Its loopback listeners stay what they are.
        def is_moved(one: ListenerAddress) -> bool:
            return not one.is_wildcard and (not one.is_loopback or one.host == own_host(settings))

        bound, advertised = (
            [replace(one, host=host) if is_moved(one) else one for one in some]
            for some in (bound, advertised)
        )
        for name in WEB_LISTENERS:
            with suppress(ValueError):  # it is not set, or is a port alone
                first, port = parse_address(settings.text(name) or "", default_port=None)
                if is_moved(ListenerAddress(name=name, host=first, port=port)):
                    shared = shared | {name: address_text(host, port)}
    protocols = [
        *(f"{one.name}:{one.security_protocol.name}" for one in bound),
        f"{CONTROLLER}:{protocol.name}",
    ]
    own_settings = {
        "process.roles": "broker",
        "node.id": str(node_id),
        "listeners": ",".join(map(str, bound)),
        "advertised.listeners": ",".join(map(str, advertised)),
        "listener.security.protocol.map": ",".join(protocols),
    }
    return own_settings | shared | own_settings
