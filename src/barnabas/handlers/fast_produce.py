"""Produce on the fast path: the extension checks, appends and encodes; waking and waiting stay in Python."""

from __future__ import annotations

from types import ModuleType

from barnabas.handlers.pipeline import survive_failover
from barnabas.handlers.request import RequestContext
from barnabas.replica.grants import Grants
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult

# What a request keeps while it waits, besides its frame.
_PARTITION_BYTES = 600
_UNCOUNTED_PARTITIONS_MAX = 4

_Waiting = list[tuple[int, Partition, int]]
"""The position of a partition's error code in the response, the partition, and the offset it must reach."""


def serve(
    native: ModuleType, grants: Grants, context: RequestContext, frame: memoryview, offset: int
) -> str | None:
    """Serve a request whose body starts at `offset`, or change nothing and return a `Decline`."""
    services, connection = context.services, context.connection
    writable = None
    if services.authorizer is not None:
        writable = services.authorizer.access(connection.principal, connection.peer_host).writable
    served = native.produce(
        grants, frame, offset, context.api_version, context.correlation_id, services.clock.wall_ms(), writable
    )
    if isinstance(served, str):
        return served
    response, acks, timeout_ms, waiting, idempotent, watched = served
    for partition in watched:
        services.replicas.appended(partition)
    if waiting:
        _respond_when_replicated(context, response, timeout_ms, waiting, idempotent)
    elif acks:
        context.respond_parts((response,))
    else:
        context.respond_nothing()
    if connection.requests_in_flight:
        connection.outlives_peer = not acks
    return None


def _respond_when_replicated(
    context: RequestContext, response: bytes, timeout_ms: int, waiting: _Waiting, idempotent: list[Partition]
) -> None:
    def respond(outcome: AppendOutcome) -> None:
        encoded = response
        for (at, _, _), result in zip(waiting, outcome.results, strict=True):
            if result.error_code:
                encoded = encoded[:at] + result.error_code.to_bytes(2, "big", signed=True) + encoded[at + 2 :]
        context.respond_parts((encoded,))

    undecided = [(AppendPartitionResult(), partition, offset) for _, partition, offset in waiting]
    is_complete = context.services.replicas.when_replicated(
        undecided, timeout_ms, respond, context.connection
    )
    if not is_complete and len(waiting) > _UNCOUNTED_PARTITIONS_MAX:
        context.hold(_PARTITION_BYTES * len(waiting))
    if not is_complete and survive_failover(context, idempotent):
        context.allow_pipelining(is_idempotent=bool(idempotent))
