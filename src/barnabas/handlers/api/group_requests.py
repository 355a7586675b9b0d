"""Shared code of the group handlers: client identity and running operations on a shard."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.model.group import GroupClient
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.handlers.request import RequestContext
from barnabas.net.contracts import has_socket
from barnabas.protocol.messages import Message
from barnabas.security.resources import Operation, Resource

_IPV6_GROUPS = 8


def group_client(context: RequestContext) -> GroupClient:
    """Return the client's id, its host, and a function that tells which topics it may describe."""
    may_describe = None
    if context.services.authorizer is not None:
        may_describe = partial(context.allows, Operation.DESCRIBE, Resource.TOPIC, quiet=True)
    return GroupClient(
        client_id=context.client_id,
        host=f"/{java_host(context.connection.peer_host)}",
        may_describe=may_describe,
        transfer=context.connection.transfer if has_socket(context.connection) else None,
    )


def java_host(host: str) -> str:
    """Format an address as Java does: IPv6 with all eight groups, and IPv4-mapped IPv6 as IPv4.

    Member hosts are stored in the log and shown by tools.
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
    context: RequestContext, group_id: str, error_response: Callable[[ApiError], Message]
) -> Callable[[Message], None]:
    """Return a callback that sends its first response and ignores later ones, as after a commit timeout.

    A client that lost Read on the group while waiting gets GROUP_AUTHORIZATION_FAILED instead.
    """
    context.client_id = context.client_id[:KEPT_NAME_CHARS_MAX]
    pending = [context]

    def respond(response: Message) -> None:
        if pending:
            waiting = pending.pop()
            if not waiting.allows(Operation.READ, Resource.GROUP, group_id):
                response = error_response(ApiError(ErrorCode.GROUP_AUTHORIZATION_FAILED))
            waiting.respond(response)

    return respond


def write[Response: Message](
    context: RequestContext,
    group_id: str,
    operation: Callable[[GroupShard, int], Outcome[Response]],
    error_response: Callable[[ApiError], Message],
) -> None:
    """Run an operation on a group's shard; respond when its records are committed.

    `operation` receives the shard and the wall time in ms.
    """
    context.services.groups.write(
        group_id, operation, context.respond, lambda error: context.respond(error_response(error))
    )
