"""Who sent a Fetch, as the history and the ACL checks see it. `context.py` extends it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from barnabas.net.contracts import ClientConnection
    from barnabas.security.authorizer import Authorizer
    from barnabas.security.resources import Operation, Resource


class _Services(Protocol):
    authorizer: Authorizer | None


class FetchSender(Protocol):
    api_version: int
    client_id: str
    connection: ClientConnection
    received_us: int

    @property
    def services(self) -> _Services: ...

    def allows(self, operation: Operation, resource: Resource, name: str = ...) -> bool: ...
