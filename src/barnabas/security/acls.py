"""ACLs and the filters that select them."""

from collections.abc import Iterable
from enum import IntEnum
from typing import Any, Final, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.metadata.security_records import SecurityRecords
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps

ANY: Final = 1
"""In a filter, matches every resource type, pattern type, operation or permission."""
MATCH: Final = 2
"""As a filter's pattern type, selects every pattern that applies to the named resource."""
WILDCARD: Final = "*"


class Pattern(IntEnum):
    LITERAL = 3
    PREFIXED = 4


class Permission(IntEnum):
    DENY = 2
    ALLOW = 3


class Acl(NamedTuple):
    """One access control entry, with the field names of its metadata record."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

    @classmethod
    def of(cls, message: Any) -> Acl:
        """Return the ACL in a metadata record or a DeleteAcls result."""
        return cls(*[getattr(message, name) for name in cls._fields])

    def covers(self, name: str) -> bool:
        """Return whether this ACL's literal, wildcard or prefix pattern matches a resource name."""
        if self.pattern_type == Pattern.PREFIXED:
            return name.startswith(self.resource_name)
        return self.resource_name in (name, WILDCARD)


class AclFilter(NamedTuple):
    """An ACL filter with the field names of DescribeAcls and DeleteAcls. The defaults match all."""

    resource_type_filter: int = ANY
    resource_name_filter: str | None = None
    pattern_type_filter: int = ANY
    principal_filter: str | None = None
    host_filter: str | None = None
    operation: int = ANY
    permission_type: int = ANY

    @classmethod
    def of(cls, message: Any) -> AclFilter:
        """Return the filter of a request.

        Raises:
            ApiError: INVALID_REQUEST for an unknown enum value.
        """
        found = cls(*[getattr(message, name) for name in cls._fields])
        check_known("resource type", found.resource_type_filter, (ANY, *Resource))
        check_known("pattern type", found.pattern_type_filter, (ANY, MATCH, *Pattern))
        check_known("operation", found.operation, (ANY, *Operation))
        check_known("permission type", found.permission_type, (ANY, *Permission))
        return found

    def select(self, records: SecurityRecords) -> Steps[dict[bytes, Acl]]:
        """Return id -> ACL for the stored ACLs that match. Yields after each to let the event loop run."""
        kind, name, pattern = self[:3]
        if kind != ANY and name is not None and pattern not in (ANY, MATCH):
            by_principal = records.acls_by_pattern.get((kind, pattern, name), {})
            candidates = [record for own in by_principal.values() for record in own.values()]
        else:
            candidates = list(records.acls.values())
        found = {}
        for record in candidates:
            if self.selects(acl := Acl.of(record)):
                found[bytes(record.id)] = acl
            yield None
        return found

    def selects(self, acl: Acl) -> bool:
        name = self.resource_name_filter
        if self.pattern_type_filter == MATCH:
            name_fits = name is None or acl.covers(name)
        else:
            name_fits = name in (None, acl.resource_name) and self.pattern_type_filter in (
                ANY,
                acl.pattern_type,
            )
        return (
            name_fits
            and self.resource_type_filter in (ANY, acl.resource_type)
            and self.principal_filter in (None, acl.principal)
            and self.host_filter in (None, acl.host)
            and self.operation in (ANY, acl.operation)
            and self.permission_type in (ANY, acl.permission_type)
        )


def check_known(what: str, number: int, known: Iterable[int]) -> None:
    """Raise INVALID_REQUEST unless `number` is in `known`."""
    if number not in tuple(known):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Invalid {what} {number}")
