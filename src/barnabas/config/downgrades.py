"""Finds secured listeners that other settings replace with open ones.

A listener is secured if it has TLS or SASL, and open if it admits clients without credentials.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from barnabas.config.definitions import LISTENER_PREFIX
from barnabas.config.image import IMAGE
from barnabas.config.listeners import (
    ListenerAddress,
    ListenersError,
    SecurityProtocol,
    client_protocols,
    listener_names,
)
from barnabas.config.sources import Values, texts_of

_PROTOCOL_MAP: Final = "listener.security.protocol.map"


class _Listener(NamedTuple):
    name: str
    port: str
    protocol: SecurityProtocol
    is_open: bool
    is_loopback: bool

    def __str__(self) -> str:
        if self.protocol is SecurityProtocol.SSL:
            return f"{self.name} (SSL {'without' if self.is_open else 'with'} client certificates)"
        return self.name if self.name == self.protocol.name else f"{self.name} ({self.protocol.name})"

    def is_weaker_than(self, other: _Listener) -> bool:
        return self.is_open and (not other.is_open or (other.protocol.has_tls and not self.protocol.has_tls))


def downgrade_warnings(sources: Iterable[Values], effective: Values) -> list[str]:
    """Return a warning for each replaced listener. `sources` are in order of rising precedence."""
    warnings: dict[str, str] = {}
    given: Values = {}
    for source in sources:
        given |= source
        before = _without_later_sources(given, effective)
        for old, new in _replacements(_listeners(before), _listeners(effective)):
            keys = (_addresses_key(effective), _PROTOCOL_MAP, *_client_auth_keys(new.name))
            culprits = {effective[key][1].text for key in keys if before.get(key) != effective.get(key)}
            culprit = " with ".join(sorted(culprits)) or "a later source"
            warnings[old.name] = (
                f"{culprit} replaces a secured listener with an open one: "
                f"{old} becomes {new}, which admits clients without credentials"
            )
    return list(warnings.values())


def has_login(texts: Mapping[str, str]) -> bool:
    """Whether a client listener asks for credentials."""
    return not all(listener.is_open for listener in _listeners_in(texts))


def open_listener_names(texts: Mapping[str, str]) -> list[str]:
    return [listener.name for listener in _listeners_in(texts) if listener.is_open]


def opens_listener(now: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Whether `other` has a login, and `now` admits clients without one where `other` does not."""
    before = _listeners_in(other)
    secured_ports = {old.port for old in before if not old.is_open} - {"0"}

    def was_open(new: _Listener) -> bool:
        same = [old for old in before if old.is_open and old.name == new.name]
        if any(new.is_loopback or not old.is_loopback for old in same):
            return new.port == same[0].port or new.port not in secured_ports
        return False

    return has_login(other) and any(new.is_open and not was_open(new) for new in _listeners_in(now))


def _without_later_sources(given: Values, effective: Values) -> Values:
    """Undo what later sources changed in `given`, and keep what they only completed."""
    before = effective | {
        key: value for key, value in given.items() if key in effective and effective[key][1] != value[1]
    }
    if "ssl.client.auth" in given:  # a later source may have overridden it for one listener
        before = {key: before[key] for key in before if key in given or not key.endswith(".client.auth")}
    names = listener_names(given["listeners"][0]) if "listeners" in given else []
    if names and _PROTOCOL_MAP not in given and set(names) <= {*SecurityProtocol.__members__, "CONTROLLER"}:
        before.pop(_PROTOCOL_MAP, None)  # a later map may redefine a protocol's own name
    return before


def _addresses_key(values: Values) -> str:
    is_derived = values["listeners"][1].text in (IMAGE.text, "KAFKA_ADVERTISED_LISTENERS")
    return "advertised.listeners" if is_derived and "advertised.listeners" in values else "listeners"


def _replacements(before: list[_Listener], after: list[_Listener]) -> Iterator[tuple[_Listener, _Listener]]:
    before, after = ([one._replace(is_loopback=False) for one in found] for found in (before, after))
    added = [new for new in after if new not in before]
    for old in before:
        if old not in after:
            successors = [new for new in added if new.name == old.name or new.port == old.port] or added
            yield from ((old, new) for new in successors if new.is_weaker_than(old))


def _client_auth_keys(listener: str) -> tuple[str, str]:
    return f"{LISTENER_PREFIX}{listener.lower()}.ssl.client.auth", "ssl.client.auth"


def _listeners(values: Values) -> list[_Listener]:
    texts = texts_of(values)
    return _listeners_in(texts | {"listeners": texts[_addresses_key(values)]})


def _listeners_in(texts: Mapping[str, str]) -> list[_Listener]:
    try:
        protocols = client_protocols(texts)
    except ListenersError:
        return []  # a value that was replaced need not be valid
    found = []
    for entry in filter(str.strip, texts.get("listeners", "").split(",")):
        (name,) = listener_names(entry)
        if (protocol := protocols.get(name)) is not None:
            client_auth = next((texts[key] for key in _client_auth_keys(name) if key in texts), "")
            needs_certificate = protocol.has_tls and client_auth.strip().lower() == "required"
            host, _, port = entry.partition("://")[2].strip().rpartition(":")
            is_loopback = ListenerAddress(name=name, host=host.strip("[]"), port=0).is_loopback
            is_open = not (protocol.has_sasl or needs_certificate)
            found.append(_Listener(name, port, protocol, is_open, is_loopback))
    return found
