"""The ACLs, SCRAM credentials, delegation tokens and quotas in the metadata image.

The records are kept in full, so that a snapshot never drops what another release wrote. The security layer
interprets them.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

QuotaEntity = tuple[tuple[str, str | None], ...]
"""(entity type, entity name or None for the default) pairs, sorted by type."""

HostKey = str | tuple[int, int, int]
"""An ACL's host as written, or (address bits, host bits, network number) of a range or an IPv6 address."""

_PREFIXED = 4
_SCRAM_MECHANISMS = (1, 2)


def quota_entity(components: list[Any]) -> QuotaEntity:
    """Return a quota entity as the sorted (type, name) pairs of a request's or record's components."""
    return tuple(sorted(((one.entity_type, one.entity_name) for one in components), key=str))


def has_expired(token: Any, now_ms: int) -> bool:
    """Return whether a DelegationTokenRecord is past its expiry or its maximum lifetime."""
    return bool(min(token.expiration_timestamp, token.max_timestamp) < now_ms)


def _host_key(host: str) -> HostKey:
    if "/" not in host and ":" not in host:
        return host
    from ipaddress import ip_network  # noqa: PLC0415 - not needed at most startups

    try:
        network = ip_network(host, strict=False)
    except ValueError:
        return host
    host_bits = network.max_prefixlen - network.prefixlen
    first = network.network_address
    first = getattr(first, "ipv4_mapped", None) or first  # listeners report such clients as IPv4
    return first.max_prefixlen, host_bits, int(first) >> host_bits


def _count(counts: Counter[Any], key: object, step: int) -> None:
    counts[key] += step
    if not counts[key]:
        del counts[key]


class SecurityRecords:
    __slots__ = (
        "acl_copies",
        "acl_network_sizes",
        "acl_prefix_lengths",
        "acl_rules",
        "acls",
        "acls_by_pattern",
        "acls_revision",
        "delegation_tokens",
        "orphaned_tokens",
        "quotas",
        "quotas_revision",
        "scram_credentials",
        "tokens_by_owner",
    )

    def __init__(self) -> None:
        self.acls: dict[bytes, Any] = {}
        """Id -> AccessControlEntryRecord."""
        self.acls_by_pattern: dict[tuple[int, int, str], dict[str, dict[bytes, Any]]] = {}
        """(resource type, pattern type, name) -> principal -> the part of `acls` that has them."""
        self.acl_prefix_lengths: Counter[int] = Counter()
        self.acl_rules: dict[tuple[object, str], dict[HostKey, Counter[tuple[int, int]]]] = {}
        """(pattern, principal) -> host -> how many ACLs have each (operation, permission type)."""
        self.acl_network_sizes: Counter[tuple[int, int]] = Counter()
        """How many ACLs have a network of each (address bits, host bits)."""
        self.acl_copies: Counter[tuple[object, ...]] = Counter()
        """How many ids each ACL has, by its fields in the order of its record."""
        self.acls_revision = self.quotas_revision = object()
        """Replaced by every change, which invalidates what was derived from the ACLs or the quotas."""
        self.scram_credentials: dict[tuple[int, str], Any] = {}
        """(mechanism, user) -> UserScramCredentialRecord."""
        self.delegation_tokens: dict[str, Any] = {}
        """Token id -> DelegationTokenRecord."""
        self.tokens_by_owner: dict[str, set[str]] = {}
        """Principal -> the ids of its tokens."""
        self.orphaned_tokens: set[str] = set()
        """The tokens that were still there when their owner was deleted. They admit nobody."""
        self.quotas: dict[QuotaEntity, dict[str, float]] = {}

    def mechanisms_of(self, user: str) -> list[int]:
        """Return the SCRAM mechanisms for which a user has a credential."""
        return [number for number in _SCRAM_MECHANISMS if (number, user) in self.scram_credentials]

    def tokens_of(self, user: str) -> set[str]:
        """Return the ids of the delegation tokens that a user owns."""
        return self.tokens_by_owner.get(f"User:{user}", set())

    def replace_with(self, loaded: SecurityRecords) -> set[str]:
        """Take over the content of a later snapshot; return the users that were deleted meanwhile."""
        deleted = {user for _, user in self.scram_credentials if not loaded.mechanisms_of(user)}
        orphaned = self.orphaned_tokens.union(*map(loaded.tokens_of, deleted))
        loaded.orphaned_tokens |= orphaned & loaded.delegation_tokens.keys()
        for name in self.__slots__:
            setattr(self, name, getattr(loaded, name))
        return deleted

    def replay(self, message: Any, users_deleted: set[str]) -> None:
        """Apply an ACL, SCRAM credential, delegation token or client quota record.

        Args:
            users_deleted: receives the user whose last credential the record removes.
        """
        match type(message).__name__:
            case "AccessControlEntryRecord":
                self._add_acl(bytes(message.id), message)
            case "RemoveAccessControlEntryRecord":
                self._remove_acl(bytes(message.id))
            case "UserScramCredentialRecord":
                self.scram_credentials[message.mechanism, message.name] = message
            case "RemoveUserScramCredentialRecord":
                removed = self.scram_credentials.pop((message.mechanism, message.name), None)
                if removed is not None and not self.mechanisms_of(message.name):
                    users_deleted.add(message.name)
                    self.orphaned_tokens |= self.tokens_of(message.name)
            case "DelegationTokenRecord":
                self.delegation_tokens[message.token_id] = message
                self.tokens_by_owner.setdefault(message.owner, set()).add(message.token_id)
            case "RemoveDelegationTokenRecord":
                self._remove_token(message.token_id)
            case "ClientQuotaRecord":
                self._replay_quota(message)
            case other:
                raise AssertionError(f"{other} is not a security record")

    def _remove_token(self, token_id: str) -> None:
        token = self.delegation_tokens.pop(token_id, None)
        if token is None:
            return
        self.orphaned_tokens.discard(token_id)
        self.tokens_by_owner[token.owner].discard(token_id)
        if not self.tokens_by_owner[token.owner]:
            del self.tokens_by_owner[token.owner]

    def _add_acl(self, acl_id: bytes, acl: Any) -> None:
        self._remove_acl(acl_id)
        self.acls[acl_id] = acl
        pattern = acl.resource_type, acl.pattern_type, acl.resource_name
        self.acls_by_pattern.setdefault(pattern, {}).setdefault(acl.principal, {})[acl_id] = acl
        self._count_acl(acl, 1)

    def _remove_acl(self, acl_id: bytes) -> None:
        self.acls_revision = object()
        acl = self.acls.pop(acl_id, None)
        if acl is None:
            return
        pattern = acl.resource_type, acl.pattern_type, acl.resource_name
        by_principal = self.acls_by_pattern[pattern]
        del by_principal[acl.principal][acl_id]
        if not by_principal[acl.principal]:
            del by_principal[acl.principal]
        if not by_principal:
            del self.acls_by_pattern[pattern]
        self._count_acl(acl, -1)

    def _count_acl(self, acl: Any, step: int) -> None:
        kind, name, host = acl.resource_type, acl.resource_name, _host_key(acl.host)
        rule = acl.operation, acl.permission_type
        _count(self.acl_copies, (kind, name, acl.pattern_type, acl.principal, acl.host, *rule), step)
        if acl.pattern_type == _PREFIXED:
            _count(self.acl_prefix_lengths, len(name), step)
        if isinstance(host, tuple):
            _count(self.acl_network_sizes, host[:2], step)
        owner = (kind, acl.pattern_type, name), acl.principal
        by_host = self.acl_rules.setdefault(owner, {})
        _count(by_host.setdefault(host, Counter()), rule, step)
        if not by_host[host]:
            del by_host[host]
        if not by_host:
            del self.acl_rules[owner]

    def _replay_quota(self, message: Any) -> None:
        self.quotas_revision = object()
        entity = quota_entity(message.entity)
        values = self.quotas.get(entity, {}) | {message.key: message.value}
        if message.remove:
            del values[message.key]
        if values:
            self.quotas[entity] = values
        else:
            self.quotas.pop(entity, None)
