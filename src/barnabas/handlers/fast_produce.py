"""Produce on the fast path: the extension checks, appends and encodes; waking and waiting stay in Python.

Requests that arrive together on different connections are served together, with one write per partition. The
write is most of what a small batch costs.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from barnabas.handlers.pipeline import survive_failover
from barnabas.handlers.request import ENTRY_BYTES, UNCOUNTED_BYTES_MAX, RequestContext
from barnabas.handlers.services import Services
from barnabas.replica.fast_results import Appended
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult

if TYPE_CHECKING:
    from barnabas.native._speedups import Extension

_UNCOUNTED_PARTITIONS_MAX = 4

PythonPath = Callable[[RequestContext, memoryview, int], None]

DeferredProduce = tuple[RequestContext, memoryview, int, Mapping[str, bool] | None]
"""The arguments of the Python path, and the topics that the client may write to; None for all."""


class FastProduces:
    """Serves Produce requests with the extension, and passes those that it declines to the Python path.

    Attributes:
        deferred: requests that wait for the others that arrived with them.
        paths: counts requests by their `Decline`; None is the fast path.
    """

    def __init__(self, native: Extension, services: Services, python_path: PythonPath) -> None:
        self.deferred: list[DeferredProduce] = []
        self.paths: defaultdict[str | None, int] = defaultdict(int)
        self._native = native
        self._services = services
        self._python_path = python_path

    def serve(self, context: RequestContext, frame: memoryview, offset: int) -> None:
        """Serve a request whose body starts at `offset`, now or with those that arrived with it."""
        services, connection = self._services, context.connection
        writable = None
        if services.authorizer is not None:
            writable = services.authorizer.access(connection.principal, connection.peer_host).writable
        self.deferred.append((context, frame, offset, writable))
        # A request quota would charge the time of other clients' requests to this one.
        if services.metering is not None or not connection.defer(self.serve_deferred):
            self.serve_deferred()

    def serve_deferred(self) -> None:
        """Serve the deferred requests in order. An exception fails only those that it may have affected."""
        services = self._services
        requests, self.deferred = tuple(self.deferred), []
        while requests:
            try:
                results = self._native.produce(services.replicas.grants, requests, services.clock.wall_ms())
            except Exception as error:
                for request in requests:
                    request[0].connection.request_failed(error)
                return
            for (context, frame, offset, _), result in zip(requests, results, strict=False):
                try:
                    if isinstance(result, str):
                        self.paths[result] += 1
                        self._python_path(context, frame, offset)
                    else:
                        self.paths[None] += 1
                        _complete(context, len(frame), result)
                except Exception as error:
                    context.connection.request_failed(error)
            requests = requests[len(results) :]


def _complete(context: RequestContext, frame_bytes: int, appended: Appended) -> None:
    for partition in appended.watched:
        context.services.replicas.appended(partition)
    if appended.waiting:
        _respond_when_replicated(context, appended)
    elif appended.acks:
        context.respond_parts((appended.response,))
    else:
        context.respond_nothing()
    if context.connection.requests_in_flight:
        if not appended.acks:
            context.connection.outlive_peer()
        context.parked_us = context.services.clock.monotonic_us()
        if frame_bytes > UNCOUNTED_BYTES_MAX:
            context.hold(frame_bytes)


def _respond_when_replicated(context: RequestContext, appended: Appended) -> None:
    waiting, idempotent = appended.waiting, appended.idempotent

    def respond(outcome: AppendOutcome) -> None:
        encoded = appended.response
        for (at, _, _), result in zip(waiting, outcome.results, strict=True):
            if result.error_code:
                encoded = encoded[:at] + result.error_code.to_bytes(2, "big", signed=True) + encoded[at + 2 :]
        context.respond_parts((encoded,))

    undecided = [(AppendPartitionResult(), partition, offset) for _, partition, offset in waiting]
    is_complete = context.services.replicas.when_replicated(
        undecided, appended.timeout_ms, respond, context.connection
    )
    if not is_complete and len(waiting) > _UNCOUNTED_PARTITIONS_MAX:
        context.hold(ENTRY_BYTES * len(waiting))
    if not is_complete and survive_failover(context, idempotent):
        context.allow_pipelining(is_idempotent=bool(idempotent))
