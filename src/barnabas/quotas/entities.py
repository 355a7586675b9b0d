"""The entities that quotas are set for, their keys, and their precedence (KIP-546)."""

import math
from collections.abc import Collection, Iterator, Sequence
from ipaddress import IPv6Address, ip_address
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.metadata.security_records import QuotaEntity

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"
ENTITY_TYPES: Final = (USER, CLIENT_ID, IP)

PRODUCE: Final = "producer_byte_rate"
FETCH: Final = "consumer_byte_rate"
REQUEST: Final = "request_percentage"
MUTATION: Final = "controller_mutation_rate"
CONNECTION: Final = "connection_creation_rate"
CLIENT_KEYS: Final = (PRODUCE, FETCH, REQUEST, MUTATION)

_INTEGERS_MAX: Final = {PRODUCE: 2**63, FETCH: 2**63, CONNECTION: 2**31 - 1}


def candidates(user: str, client_id: str) -> Iterator[QuotaEntity]:
    """Yield the quota entities that match a user and client id, the most specific first."""
    for name in (user, None):
        yield (CLIENT_ID, client_id), (USER, name)
        yield (CLIENT_ID, None), (USER, name)
        yield ((USER, name),)
    yield ((CLIENT_ID, client_id),)
    yield ((CLIENT_ID, None),)


def entity_text(entity: QuotaEntity) -> str:
    """Return an entity for display, such as `user alice, default client-id`."""
    return ", ".join(
        f"default {kind}" if name is None else f"{kind} {name}" for kind, name in reversed(entity)
    )


def canonical_address(text: str) -> str | None:
    """Return an IP address as a listener reports it, so never IPv4-mapped; None for anything else."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(address)


def check_types(types: Sequence[str]) -> None:
    """Raise INVALID_REQUEST for an unknown or repeated entity type, or `ip` combined with another."""
    for one in types:
        if one not in ENTITY_TYPES:
            raise invalid(f"Quotas have no entity type {one}")
    if len(set(types)) < len(types):
        raise invalid("An entity type cannot appear more than once")
    if IP in types and len(types) > 1:
        raise invalid("An IP entity cannot be combined with a user or a client id")


def check_entity(entity: QuotaEntity) -> Collection[str]:
    """Return the quota keys that can be set for an entity, or raise INVALID_REQUEST."""
    if not entity:
        raise invalid("The entity needs a user, a client id or an IP address")
    check_types([kind for kind, _ in entity])
    for kind, name in entity:
        if name == "":
            raise invalid(f"The {kind} name is empty")
    return (CONNECTION,) if entity[0][0] == IP else CLIENT_KEYS


def check_quota(entity: QuotaEntity, key: str, value: float) -> None:
    """Raise INVALID_REQUEST unless this quota can be set."""
    keys = check_entity(entity)
    kind, name = entity[0]
    if kind == IP and name is not None and canonical_address(name) is None:
        raise invalid(f"{name} is not an IP address")
    if key not in keys:
        raise invalid(f"Invalid configuration key {key}; this entity takes {', '.join(keys)}")
    if not 0 < value < math.inf:
        raise invalid(f"Quota {key} must be a finite number greater than 0")
    if key in _INTEGERS_MAX and (value % 1 or value > _INTEGERS_MAX[key]):
        raise invalid(f"Quota {key} must be a whole number up to {_INTEGERS_MAX[key]}")


def invalid(why: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, why)
