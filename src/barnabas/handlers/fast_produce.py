"""Produce on the fast path: the extension checks, appends and encodes; waking and waiting stay in Python.

Requests that arrive together on different connections are served together, with one write per partition. The
write is most of what a small batch costs.

A request that begins a transaction in a partition visits the extension twice. The first time it only yields
the headers of those batches. The Python path's `Admission` asks the coordinator and checks them, and then the
extension appends. After a decline, the Python path continues with that admission and does not ask again.

On a busy broker, a request with large compressed batches visits it twice too. In between, a worker thread
decompresses them while the connection waits.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from itertools import starmap
from typing import TYPE_CHECKING

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import POSTPONED_BATCH_BYTES_MIN
from barnabas.handlers.decompression import Decompression, Summaries
from barnabas.handlers.pipeline import pipeline_produce
from barnabas.handlers.request import ENTRY_BYTES, UNCOUNTED_BYTES_MAX, RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages
from barnabas.replica.fast_results import Appended, FirstBatches, Postponed
from barnabas.replica.grants import Decline
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult

if TYPE_CHECKING:
    from barnabas.handlers.api.transactional_produce import Admission
    from barnabas.native._speedups import Extension
    from barnabas.replica.delayed_produce import Undecided
    from barnabas.system.worker import RunBlocking

_UNCOUNTED_PARTITIONS_MAX = 4
_FIRST_WITH_LOG_START = 5
_NO_ERROR = ErrorCode.NONE

PythonPath = Callable[[RequestContext, memoryview, int], None]

DeferredProduce = tuple[RequestContext, memoryview, int, Mapping[str, bool] | None, Summaries | bool]
"""Context, frame, body offset, the cached Write permissions by topic (None without an authorizer), and either
what a worker thread has found in the compressed batches, or whether they may be left to one."""


class FastProduces:
    """Serves Produce requests with the C extension, and passes those that it declines to the Python path.

    Attributes:
        deferred: requests queued to be served in one batch with others that arrive together.
        paths: counts requests by their `Decline`; None is the fast path.
        postponed: counts those that were left to a worker thread.
    """

    def __init__(
        self,
        native: Extension,
        services: BrokerServices,
        python_path: PythonPath,
        run_decompression: RunBlocking,
    ) -> None:
        self.decompression = Decompression(run_decompression, services.clock)
        self.large_bytes = min(POSTPONED_BATCH_BYTES_MIN)
        self.deferred: list[DeferredProduce] = []
        self.paths: defaultdict[str | None, int] = defaultdict(int)
        self.postponed = 0
        self._native = native
        self._services = services
        self._python_path = python_path

    def serve(self, context: RequestContext, frame: memoryview, offset: int) -> None:
        """Serve a Produce, whose body starts at `offset`: now, or batched with others that arrived too."""
        services, connection = self._services, context.connection
        writable = None
        if services.authorizer is not None:
            writable = services.authorizer.access(connection.principal, connection.peer_host).writable
        may_postpone = (
            len(frame) > self.large_bytes
            and not context.has_request_quota  # a request quota counts only the event loop's time
            and self.decompression.is_worthwhile(context)
        )
        self.deferred.append((context, frame, offset, writable, may_postpone))
        # A request quota would charge the time of other clients' requests to this one.
        if context.has_request_quota or not connection.defer(self.serve_deferred):
            self.serve_deferred()

    def serve_deferred(self) -> None:
        """Serve the queued Produce requests in order. An exception fails only those it may have affected."""
        requests, self.deferred = tuple(self.deferred), []
        self._serve(requests)

    def _serve(self, requests: tuple[DeferredProduce, ...]) -> None:
        services = self._services
        while requests:
            try:
                results = self._native.produce(services.replicas.grants, requests, services.clock.wall_ms())
            except Exception as error:
                for request in requests:
                    request[0].connection.request_failed(error)
                return
            for request, result in zip(requests, results, strict=False):
                context, frame, offset, _, summaries = request
                try:
                    if isinstance(result, str):
                        self.paths[result] += 1
                        self._python_path(context, frame, offset)
                    elif isinstance(result, Appended):
                        self.paths[None] += 1
                        _complete(context, result)
                        is_counted = isinstance(summaries, dict)
                        _note_waiting(context, 0 if is_counted else len(frame))
                    elif isinstance(result, Postponed):
                        self._postpone(request, result)
                    else:
                        self._admit(request, result)
                except Exception as error:
                    context.connection.request_failed(error)
            requests = requests[len(results) :]

    def _postpone(self, request: DeferredProduce, postponed: Postponed) -> None:
        context, frame, offset, writable, _ = request

        def summarized(summaries: Summaries | Decline) -> None:
            if isinstance(summaries, dict):
                self._serve(((context, frame, offset, writable, summaries),))
            else:
                self.paths[summaries] += 1
                try:
                    self._python_path(context, frame, offset)
                except Exception as error:
                    context.connection.request_failed(error)
            context.drop_if_disconnected()

        self.postponed += 1
        _note_waiting(context, len(frame))
        self.decompression.summarize(frame, postponed.batches, summarized)

    def _admit(self, request: DeferredProduce, first: FirstBatches) -> None:
        # Imported on first use, because most brokers never see a transaction.
        from barnabas.handlers.api.transactional_produce import Admission  # noqa: PLC0415

        context, frame = request[:2]
        producer = next(iter(first.heads.values()))
        admission = Admission(context, producer.producer_id, producer.producer_epoch)
        for partition, head in first.heads.items():
            admission.add((partition.topic, partition.partition), head.base_sequence)

        def verified() -> None:
            try:
                self._append_admitted(request, first, admission)
            except Exception as error:
                context.connection.request_failed(error)

        admission.verify(first.transactional_id, verified)
        _note_waiting(context, len(frame) + ENTRY_BYTES * len(first.heads))

    def _append_admitted(self, request: DeferredProduce, first: FirstBatches, admission: Admission) -> None:
        services, (context, frame, offset, writable, _) = self._services, request
        request = context, frame, offset, writable, False  # it cannot wait again
        result: Appended | FirstBatches | Postponed | str = Decline.TRANSACTION
        if all(starmap(admission.allows, first.heads.items())):
            now_ms = services.clock.wall_ms()
            (result,) = self._native.produce(services.replicas.grants, (request,), now_ms, first.heads)
        if isinstance(result, Appended):
            self.paths[None] += 1
            _complete(context, result)
            context.drop_if_disconnected()
            return
        from barnabas.handlers.api.api_00_produce import resume  # noqa: PLC0415

        assert isinstance(result, str)
        self.paths[result] += 1
        resume(context, messages.ProduceRequest.decode_from(frame, context.api_version, offset)[0], admission)


def _complete(context: RequestContext, appended: Appended) -> None:
    for partition in appended.watched:
        context.services.replicas.appended(partition)
    if appended.waiting:
        _respond_when_durable(context, appended)
    elif appended.acks:
        context.respond_parts((appended.response,))
    else:
        context.respond_nothing()


def _note_waiting(context: RequestContext, kept_bytes: int) -> None:
    if context.connection.requests_in_flight:
        context.parked_us = context.services.clock.monotonic_us()
        if kept_bytes > UNCOUNTED_BYTES_MAX:
            context.hold(kept_bytes)


def _respond_when_durable(context: RequestContext, appended: Appended) -> None:
    waiting: list[Undecided] = []
    results = []
    for _, partition, offset in appended.waiting:
        results.append(result := AppendPartitionResult(_NO_ERROR, 0))
        waiting.append((result, partition, offset))
    is_complete = False

    def respond(outcome: AppendOutcome) -> None:
        nonlocal is_complete
        is_complete, encoded = True, appended.response
        for (at, _, _), result in zip(appended.waiting, outcome.results, strict=True):
            if result.error_code:
                failure = result.error_code.to_bytes(2, "big", signed=True)
                if result.base_offset < 0:  # so are the append time and the log start offset
                    failure += b"\xff" * (24 if context.api_version >= _FIRST_WITH_LOG_START else 16)
                encoded = encoded[:at] + failure + encoded[at + len(failure) :]
        if appended.acks:
            context.respond_parts((encoded,))
        elif outcome.has_error:
            context.hang_up("produce with acks=0 failed: its records were not synced")
        else:
            context.respond_nothing()

    context.services.replicas.appends.respond_when_durable(
        appended.acks, appended.timeout_ms, waiting, results, respond, context.connection
    )
    if not is_complete:
        if len(waiting) > _UNCOUNTED_PARTITIONS_MAX:
            context.hold(ENTRY_BYTES * len(waiting))
        pipeline_produce(context, appended.idempotent)
