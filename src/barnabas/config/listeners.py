"""Parses `listeners` and `advertised.listeners`: the addresses to bind and those returned to clients.

Kafka's notation is a comma-separated list of NAME://host:port, with IPv6 addresses in brackets. NAME is a
security protocol, such as PLAINTEXT, or a name in `listener.security.protocol.map`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from barnabas.system.sockets import host_name

WEB_LISTENERS: Final = ("metrics.listener", "console.listener", "schema.registry.listener")

_WILDCARDS: Final = frozenset(("", "0.0.0.0", "::"))
_LOOPBACK: Final = frozenset(("localhost", "127.0.0.1", "::1"))
_PORT_MAX: Final = 65535
_PLACEHOLDER: Final = r"[${}<>`]|%\w+%"


class SecurityProtocol(IntEnum):
    """Security protocols, with the codes used in metadata records."""

    PLAINTEXT = 0
    SSL = 1
    SASL_PLAINTEXT = 2
    SASL_SSL = 3

    @property
    def has_tls(self) -> bool:
        return self.name.endswith("SSL")

    @property
    def has_sasl(self) -> bool:
        return self.name.startswith("SASL")


class ListenersError(ValueError):
    """An invalid listener. The message says which one and why."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerAddress:
    """One listener.

    Attributes:
        name: upper case.
        host: without brackets; empty for all interfaces.
        port: 0 lets the system choose.
    """

    name: str
    host: str
    port: int
    security_protocol: SecurityProtocol = SecurityProtocol.PLAINTEXT

    @property
    def is_wildcard(self) -> bool:
        """Whether it binds all interfaces, in which case its host cannot be advertised."""
        return self.host in _WILDCARDS

    @property
    def is_loopback(self) -> bool:
        return self.host.lower() in _LOOPBACK or self.host.startswith("127.")

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.name}://{host}:{self.port}"


def parse_protocol_map(entries: Sequence[str]) -> dict[str, SecurityProtocol]:
    """Parse NAME:PROTOCOL entries into name -> protocol. Each protocol's own name is included.

    Raises:
        ListenersError: an entry is not NAME:PROTOCOL, or there is no such protocol.
    """
    found = {protocol.name: protocol for protocol in SecurityProtocol}
    for entry in entries:
        name, colon, protocol = entry.partition(":")
        if not colon or protocol.strip().upper() not in SecurityProtocol.__members__:
            raise ListenersError(f"{entry!r} is not NAME:PROTOCOL with one of {_protocol_names()}")
        found[name.strip().upper()] = SecurityProtocol[protocol.strip().upper()]
    return found


def listener_names(text: str) -> list[str]:
    """Return the names in a comma-separated list of listeners, or of names."""
    return [entry.partition("://")[0].strip().upper() for entry in text.split(",") if entry.strip()]


def protocol_map(texts: Mapping[str, str]) -> dict[str, SecurityProtocol]:
    """Return listener name -> protocol; a controller listener defaults to plaintext."""
    controllers = listener_names(texts.get("controller.listener.names", ""))
    entries = [entry for entry in texts.get("listener.security.protocol.map", "").split(",") if entry.strip()]
    return dict.fromkeys(controllers, SecurityProtocol.PLAINTEXT) | parse_protocol_map(entries)


def client_protocols(texts: Mapping[str, str]) -> dict[str, SecurityProtocol | None]:
    """Return client listener name -> protocol, or None for a name that is not in the protocol map."""
    protocols, controllers = protocol_map(texts), listener_names(texts.get("controller.listener.names", ""))
    names = listener_names(texts.get("listeners", ""))
    return {name: protocols.get(name) for name in names if name not in controllers}


def parse_listeners(
    entries: Sequence[str], protocols: Mapping[str, SecurityProtocol], *, shared_ports: bool = False
) -> tuple[ListenerAddress, ...]:
    """Parse NAME://host:port entries.

    Args:
        shared_ports: allow an address twice, as advertised listeners behind a proxy may.
    Raises:
        ListenersError: malformed, a name without a protocol, or a name or address used twice.
    """
    found: list[ListenerAddress] = []
    for entry in entries:
        name, host, port = _split(entry)
        if port > _PORT_MAX:
            raise ListenersError(f"{entry!r}: port {port} is above {_PORT_MAX}")
        if name not in protocols:
            raise ListenersError(
                f"{entry!r}: {name} is not a security protocol ({_protocol_names()}) "
                "and listener.security.protocol.map does not name it"
            )
        if any(other.name == name for other in found):
            raise ListenersError(f"{name} is listed twice")
        if port and not shared_ports and any((other.host, other.port) == (host, port) for other in found):
            raise ListenersError(f"{host or '*'}:{port} is listed twice")
        found.append(ListenerAddress(name=name, host=host, port=port, security_protocol=protocols[name]))
    return tuple(found)


def _split(entry: str) -> tuple[str, str, int]:
    name, _, rest = entry.strip().partition("://")
    if re.search(_PLACEHOLDER, rest):
        raise ListenersError(f"{entry!r} has a placeholder that was not expanded; write the host and port")
    host, _, port = rest.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    host_fits = not any(character in host for character in "[]/")
    name_fits = name and not any(character in name for character in ":/")
    if not (name_fits and host_fits and port.isascii() and port.isdecimal() and len(port) < 10):
        raise ListenersError(f"{entry!r} is not NAME://host:port")
    return name.upper(), host, int(port)


def advertised_address(bound: ListenerAddress, advertised: Sequence[ListenerAddress]) -> ListenerAddress:
    """Return the address to advertise for a bound listener.

    This is its entry in `advertised.listeners`, or else the bound address. A wildcard host becomes this
    machine's name, and port 0 becomes the bound port.
    """
    given = next((address for address in advertised if address.name == bound.name), bound)
    host = host_name() if given.is_wildcard else given.host
    return replace(bound, host=host, port=given.port or bound.port)


def reach_warning(
    bound: ListenerAddress, told: ListenerAddress, *, is_loopback_intended: bool = False
) -> str | None:
    """Return a warning if clients may be unable to reach the advertised address `told`, or else None."""
    if bound.is_wildcard and told.is_loopback and not is_loopback_intended:
        return (
            f"{bound.name} listens on all interfaces but advertises {told.host}:{told.port}:"
            " clients on other machines cannot connect; set advertised.listeners"
        )
    if bound.is_loopback and (told.port != bound.port or not told.is_loopback):
        return (
            f"listening on {bound} but advertising {told}: "
            "unless a proxy forwards that address, clients cannot connect; set listeners"
        )
    return None


def check_advertised(addresses: Sequence[ListenerAddress], listeners: Sequence[ListenerAddress]) -> None:
    """Refuse advertised listeners that no client could use.

    Raises:
        ListenersError: the host is 0.0.0.0, or the name is not in `listeners`.
    """
    names = {listener.name for listener in listeners}
    for address in addresses:
        if address.host == "0.0.0.0":
            raise ListenersError(
                f"{address}: advertised.listeners needs a host that clients can reach, not all interfaces"
            )
        if address.name not in names:
            raise ListenersError(
                f"{address}: advertised.listeners names {address.name}, but listeners does not"
            )


def _protocol_names() -> str:
    return ", ".join(SecurityProtocol.__members__)
