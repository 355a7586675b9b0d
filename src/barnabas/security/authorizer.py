"""Authorizes by the ACLs in the metadata image, as Kafka's StandardAuthorizer does (KIP-801).

A decision costs one lookup per distinct length of name prefixes and of network masks, however many ACLs there
are. It is cached per principal and host until an ACL changes.
"""

import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from barnabas.base.clock import Clock
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.security_records import HostKey, SecurityRecords
from barnabas.security.acls import WILDCARD, Pattern, Permission
from barnabas.security.resources import Operation, Resource

_log = logging.getLogger("kafka.authorizer.logger")

_EVERYONE: Final = "User:*"
_CACHED_MAX: Final = 120_000
"""The most cached decisions and clients together. Clients choose the names, so the cache must be bounded."""
_CACHED_NAME_CHARS_MAX: Final = 255
_LINES_PER_SECOND_MAX: Final = 100
_IMPLIED_BY: Final = {
    Operation.DESCRIBE: (Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER),
    Operation.DESCRIBE_CONFIGS: (Operation.ALTER_CONFIGS,),
}


class Authorizer:
    """Decides and caches what clients may do under the ACLs. `denials` counts denied operations."""

    def __init__(
        self,
        image: MetadataImage,
        clock: Clock,
        *,
        super_users: Iterable[str] = (),
        allow_without_acls: bool = False,
    ) -> None:
        self.super_users = frozenset(super_users)
        self.allow_without_acls = allow_without_acls
        self.denials = 0
        self._image = image
        self._clock = clock
        self._revision: object = None
        self._clients: dict[tuple[str, str], Access] = {}
        self._cached = 0
        self._log_second = self._lines = 0

    def access(self, principal: str, host: str) -> Access:
        """Return a client's cached `Access`; an ACL change or a full cache replaces it with a new object."""
        records = self._image.security
        if records.acls_revision is not self._revision:
            self._revision = records.acls_revision
            self._clear()
        access = self._clients.get((principal, host))
        if access is None:
            self.make_room()
            access = self._clients[principal, host] = Access(self, records, principal, host)
        return access

    def make_room(self) -> None:
        """Count one more cache entry, first emptying the cache if it is full."""
        if self._cached >= _CACHED_MAX:
            self._clear()
        self._cached += 1

    def _clear(self) -> None:
        for access in self._clients.values():
            access.readable.clear()
            access.writable.clear()
            access.decisions.clear()  # fetch sessions keep the objects alive
        self._clients, self._cached = {}, 0

    def log_denial(
        self, access: Access, operation: Operation, resource: Resource, name: str, api: str
    ) -> None:
        """Count a denial and log it in Kafka's format, up to a limit per second."""
        self.denials += 1
        second = self._clock.monotonic_ms() // 1000
        self._lines = self._lines + 1 if second == self._log_second else 1
        self._log_second = second
        if self._lines <= _LINES_PER_SECOND_MAX:
            _log.info(
                "Principal = %s is Denied operation = %s from host = %s on resource = %s:LITERAL:%s "
                "for request = %s%s",
                _printable(access.principal), operation.name, access.host,
                resource.name.title().replace("_", ""), _printable(name), api,
                " (further denials in this second are not logged)" * (self._lines == _LINES_PER_SECOND_MAX),
            )  # fmt: skip


class Access:
    """What one principal may do from one host."""

    __slots__ = (
        "_authorizer",
        "_hosts",
        "_is_super",
        "_records",
        "decisions",
        "host",
        "principal",
        "readable",
        "writable",
    )

    def __init__(self, authorizer: Authorizer, records: SecurityRecords, principal: str, host: str) -> None:
        self.principal = principal
        self.host = host
        self.decisions: dict[tuple[Operation, Resource, str | None], bool] = {}
        self.readable = _Topics(self, Operation.READ)
        self.writable = _Topics(self, Operation.WRITE)
        self._authorizer = authorizer
        self._records = records
        self._hosts = _host_keys(host, records)
        self._is_super = principal in authorizer.super_users

    def allows(self, operation: Operation, resource: Resource, name: str | None) -> bool:
        """Return whether the operation is allowed on a resource; for name None, on any one of that type."""
        allowed = self._is_super or self.decisions.get((operation, resource, name))
        if allowed is None:
            allowed = (
                self._decide_any(operation, resource)
                if name is None
                else self._decide(operation, resource, name)
            )
            if name is None or len(name) <= _CACHED_NAME_CHARS_MAX:
                self._authorizer.make_room()
                self.decisions[operation, resource, name] = allowed
        return allowed

    def _decide(self, operation: Operation, resource: Resource, name: str) -> bool:
        literal = [(resource, Pattern.LITERAL, name), (resource, Pattern.LITERAL, WILDCARD)]
        return self._verdict(operation, literal + self._prefixes(resource, name))

    def _prefixes(self, resource: Resource, name: str) -> list[tuple[Resource, Pattern, str]]:
        lengths = self._records.acl_prefix_lengths
        return [(resource, Pattern.PREFIXED, name[:length]) for length in lengths if length <= len(name)]

    def _verdict(self, operation: Operation, patterns: Iterable[tuple[int, int, str]]) -> bool:
        index = self._records.acls_by_pattern
        found = [pattern for pattern in patterns if pattern in index]
        allowed = not found and self._authorizer.allow_without_acls
        for pattern in found:
            for named, permission in self._rules(pattern):
                is_named = named in (operation, Operation.ALL)
                if permission == Permission.ALLOW:
                    allowed = allowed or is_named or named in _IMPLIED_BY.get(operation, ())
                elif is_named:
                    return False
        return allowed

    def _rules(self, pattern: tuple[int, int, str]) -> Iterator[tuple[int, int]]:
        """Yield the operation and permission of a pattern's ACLs for this principal and host."""
        for principal in (self.principal, _EVERYONE):
            if by_host := self._records.acl_rules.get((pattern, principal)):
                for host in self._hosts & by_host.keys():
                    yield from by_host[host]

    def _decide_any(self, operation: Operation, resource: Resource) -> bool:
        """Return whether the operation is allowed on at least one resource of this type (KIP-679).

        That needs an allowed pattern that no denial covers entirely.
        """
        wildcard = (resource, Pattern.LITERAL, WILDCARD)
        return self._verdict(operation, [wildcard]) or any(
            self._verdict(operation, [pattern, wildcard, *self._prefixes(resource, pattern[2])])
            for pattern, by_principal in self._records.acls_by_pattern.items()
            if pattern[0] == resource and (self.principal in by_principal or _EVERYONE in by_principal)
        )


class _Topics(dict[str, bool]):
    """A cache of topic -> whether one operation is allowed. A hit runs no Python code."""

    def __init__(self, access: Access, operation: Operation) -> None:
        self._access = access
        self._operation = operation

    def __missing__(self, topic: str) -> bool:
        allowed = self._access.allows(self._operation, Resource.TOPIC, topic)
        if len(topic) <= _CACHED_NAME_CHARS_MAX and len(self) < _CACHED_MAX:
            self[topic] = allowed
        return allowed


def _host_keys(host: str, records: SecurityRecords) -> set[HostKey]:
    """Return the ACL index keys that match a host: the wildcard, its address, and its CIDR networks."""
    keys: set[HostKey] = {WILDCARD, host}
    with suppress(ValueError):
        address = ip_address(host)
        keys.update(
            (bits, host_bits, int(address) >> host_bits)
            for bits, host_bits in records.acl_network_sizes
            if bits == address.max_prefixlen
        )
    return keys


def _printable(text: str) -> str:
    text = text[:_CACHED_NAME_CHARS_MAX]
    return text if text.isprintable() else repr(text)
