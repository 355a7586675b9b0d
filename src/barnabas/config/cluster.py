"""The settings of a broker that joins a cluster (`process.roles=broker`)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from barnabas.config.sources import SettingsError

if TYPE_CHECKING:
    from barnabas.config.listeners import ListenerAddress
    from barnabas.config.settings import Settings

RACK_AWARE_SELECTOR: Final = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

_VOTERS: Final = "controller.quorum.voters"
_BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"


def static_voters(settings: Settings) -> dict[int, tuple[str, int]]:
    """Return `controller.quorum.voters` as node id -> (host, port)."""
    entries = (entry.partition("@") for entry in settings.strings(_VOTERS))
    return {int(node_id): _address(_VOTERS, address) for node_id, _, address in entries}


def controller_addresses(settings: Settings) -> list[tuple[str, int]]:
    """Return the controllers' addresses: the bootstrap servers, then the static voters."""
    return [
        *(_address(_BOOTSTRAP, one) for one in settings.strings(_BOOTSTRAP)),
        *static_voters(settings).values(),
    ]


def _address(key: str, text: str) -> tuple[str, int]:
    found = re.fullmatch(r"(?:\w+://)?\[?([\w.:%-]+)]?:([0-9]{1,5})", text)
    if found is None or not 0 < int(found[2]) < 2**16:
        raise SettingsError(f"{key}: {text!r} is not HOST:PORT")
    return found[1], int(found[2])


def inter_broker_listener(settings: Settings) -> ListenerAddress:
    """Return the inter-broker listener: the configured one, else the only one, else PLAINTEXT."""
    name, has_protocol = (
        settings.text("inter.broker.listener.name"),
        settings.is_set("security.inter.broker.protocol"),
    )
    if name and has_protocol:
        raise SettingsError("set only one of inter.broker.listener.name and security.inter.broker.protocol")
    listeners = {listener.name: listener for listener in settings.listeners}
    if not name and not has_protocol and len(listeners) == 1:
        return settings.listeners[0]
    name = (name or settings.text("security.inter.broker.protocol") or "").upper()
    if name not in listeners:
        raise SettingsError(f"inter.broker.listener.name must be one of {', '.join(listeners)}, not {name}")
    return listeners[name]


def check_cluster(settings: Settings) -> None:
    """Raise SettingsError for settings with which a broker cannot join a cluster."""
    if not controller_addresses(settings):
        raise SettingsError(f"process.roles=broker needs {_BOOTSTRAP} or {_VOTERS}")
    if not settings.strings("controller.listener.names"):
        raise SettingsError("process.roles=broker needs controller.listener.names")
    if settings.node_id in static_voters(settings):
        raise SettingsError(f"duplicate node id: {settings.node_id} is a controller; set another node.id")
    if settings.controller_listener is not None:
        raise SettingsError(
            f"listeners: a broker-only node has no {settings.controller_listener.name} listener"
        )
    if settings.text("replica.selector.class") not in (None, "", RACK_AWARE_SELECTOR):
        raise SettingsError(f"replica.selector.class: only {RACK_AWARE_SELECTOR} is supported")
    for less, more in (
        ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
        ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ):
        if settings.integer(less) > settings.integer(more):
            raise SettingsError(f"{more} must be greater than or equal to {less}")
    inter_broker_listener(settings)
