"""What the handlers of group requests share: who asks, and the way to the group's shard and back."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.model.group import GroupClient
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.handlers.request import RequestContext
from barnabas.protocol.messages import Message
from barnabas.security.resources import Operation, Resource

Response = TypeVar("Response", bound=Message)

_IPV6_GROUPS = 8


def group_client(context: RequestContext) -> GroupClient:
    """Return who sent a request, as groups remember it."""
    may_describe = None
    if context.services.authorizer is not None:
        may_describe = partial(context.allows, Operation.DESCRIBE, Resource.TOPIC, quiet=True)
    return GroupClient(
        client_id=context.client_id,
        host=f"/{java_host(context.connection.peer_host)}",
        may_describe=may_describe,
    )


def java_host(host: str) -> str:
    """Return an address as Java writes it: all eight groups of IPv6, IPv4 that came by way of IPv6 as such.

    Groups keep their members' hosts in the log, and tools show them.
    """
    if ":" not in host:
        return host
    if "." in host:
        return host.rpartition(":")[2]
    address, percent, scope = host.partition("%")
    before, gap, after = address.partition("::")
    head, tail = before.split(":"), after.split(":")
    if gap:
        head, tail = [one for one in head if one], [one for one in tail if one]
        groups = [*head, *["0"] * (_IPV6_GROUPS - len(head) - len(tail)), *tail]
    else:
        groups = head
    return ":".join(groups) + percent + scope


def respond_once(
    context: RequestContext, group_id: str = "", error_response: Callable[[ApiError], Message] | None = None
) -> Callable[[Message], None]:
    """Return a reply for an operation that keeps it: a commit timeout may have answered the request first.

    A client that lost its permission during the wait learns nothing of the group.
    """
    context.client_id = context.client_id[:KEPT_NAME_CHARS_MAX]
    pending = [context]

    def respond(response: Message) -> None:
        if pending:
            waiting = pending.pop()
            if error_response and not waiting.allows(Operation.READ, Resource.GROUP, group_id):
                response = error_response(ApiError(ErrorCode.GROUP_AUTHORIZATION_FAILED))
            waiting.respond(response)

    return respond


def write(
    context: RequestContext,
    group_id: str,
    operation: Callable[[GroupShard, int], Outcome[Response]],
    error_response: Callable[[ApiError], Message],
) -> None:
    """Run an operation on a group's shard; respond when its records are committed.

    Args:
        operation: given (shard, wall time in ms).
        error_response: makes the response to a request that failed as a whole.
    """
    context.services.groups.write(
        group_id, operation, context.respond, lambda error: context.respond(error_response(error))
    )
