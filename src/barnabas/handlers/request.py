"""One request in flight, and the way to respond to it.

A handler returns its response, or keeps the context and calls `respond` later. Every response passes through
here to be encoded, timed and logged.
"""

import logging
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, ErrorCode, ProtocolError
from barnabas.base.limits import INLINE_ENTRIES_MAX
from barnabas.controller.topic_changes import Requester
from barnabas.handlers import request_times
from barnabas.handlers.abortable import Abortable, EvictedError
from barnabas.handlers.brokers import broker_endpoint
from barnabas.handlers.refusals import PER_REQUEST_MAX
from barnabas.net.pipeline import Pipeline
from barnabas.protocol import frames, messages
from barnabas.protocol.structures import Struct
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource
from barnabas.system.region import FileSlice
from barnabas.timing.steps import Steps, in_thread

if TYPE_CHECKING:
    from barnabas.fetch.context import FetchQuota
    from barnabas.handlers.request_log import RequestLogEntry
    from barnabas.handlers.served_version import ServedVersion
    from barnabas.handlers.services import BrokerServices, NodeServices
    from barnabas.net.contracts import ClientConnection, Part
    from barnabas.protocol.messages import ApiSpec, Message
    from barnabas.replica.fetch import FetchPartition

_log = logging.getLogger(__name__)

# Estimates of what a request in flight keeps besides its frame. A fetched partition is the worst case.
UNCOUNTED_BYTES_MAX = 2048
ENTRY_BYTES = 600
DECODED_FACTOR = 32


def _release_slices(response: Struct) -> None:
    left: list[object] = [response]
    while left:
        found = left.pop()
        if isinstance(found, FileSlice):
            found.release()
        elif isinstance(found, Struct):
            left += [getattr(found, name, None) for name in found.__slots__]
        elif isinstance(found, list):
            left += found


class RequestContext[Services: NodeServices = BrokerServices]:
    """One request in flight: its header, connection and timing, and the methods that respond to it.

    Its services are a broker's, unless the type says otherwise: see `NodeContext`. Times are monotonic.

    Attributes:
        client_id: empty if the client sent none.
        group_id: set by `serve`, and only for the requests of group members.
        parked_us: when its handler returned without a response; -1 if it did not.
        responded_us: when its response was ready; unset until then.
        log_entry: its future line in the request log; None while that is off.
    """

    __slots__ = (
        "api_version",
        "client_id",
        "connection",
        "correlation_id",
        "group_id",
        "log_entry",
        "parked_us",
        "received_us",
        "responded_us",
        "served",
        "services",
    )

    is_whole = True
    """False if the response is not sent as it is: for one chunk of a request, or if a check amends it."""
    fetch_quota: FetchQuota | None = None
    has_request_quota = False
    """Whether the time that the request takes is charged to its client."""

    def __init__(
        self,
        services: Services,
        connection: ClientConnection,
        served: ServedVersion,
        header: frames.RequestHeader,
        received_us: int,
    ) -> None:
        self.services: Final = services
        self.connection = connection
        self.served = served
        _, self.api_version, self.correlation_id, self.client_id, _ = header
        self.received_us = received_us
        self.parked_us = -1
        self.log_entry: RequestLogEntry | None = None

    @property
    def spec(self) -> ApiSpec:
        return self.served.route.spec

    @property
    def principal(self) -> str:
        """Who sent the request, such as `User:alice`."""
        return self.connection.principal

    @property
    def requester(self) -> Requester:
        connection = self.connection
        return Requester(
            principal=connection.principal,
            host=connection.peer_host,
            client_id=self.client_id,
            is_token_authenticated=connection.is_token_authenticated,
        )

    def allows(
        self, operation: Operation, resource: Resource, name: str = CLUSTER_NAME, *, quiet: bool = False
    ) -> bool:
        """Return whether the ACLs allow the client an operation. A denial is logged unless `quiet`."""
        authorizer, connection = self.services.authorizer, self.connection
        if authorizer is None:
            return True
        access = authorizer.access(connection.principal, connection.peer_host)
        if access.allows(operation, resource, name):
            return True
        if not quiet:
            authorizer.log_denial(access, operation, resource, name, self.spec.name)
            if self.log_entry is not None:
                self.log_entry.denied(operation.name, resource.name, name)
        return False

    def may_transact(self, transactional_id: str) -> bool:
        """Return whether the client has Write on this transactional id. A denial is not logged."""
        return self.allows(Operation.WRITE, Resource.TRANSACTIONAL_ID, transactional_id, quiet=True)

    def admit_follower(self: RequestContext) -> bool:
        """Count this request as a follower's Fetch; return whether the fast path may serve it.

        False if the client lacks ClusterAction or a replication throttle is set.
        """
        replication = self.services.replication
        if not self.allows(Operation.CLUSTER_ACTION, Resource.CLUSTER, quiet=True):
            return False
        if replication is None:
            return True
        self.served = self.served.for_followers()
        return not replication.leader_throttle.is_set

    def note_fetch_errors(self, failed: Iterable[tuple[FetchPartition, int]]) -> None:
        for asked, code in islice(failed, PER_REQUEST_MAX):
            self.services.refusals.note(
                self, code, topic=asked.topic, partition=asked.partition, offset=asked.fetch_offset
            )

    def wait_within_login(self, wait_ms: int) -> int:
        """Return `wait_ms`, shortened so that a long poll ends when the connection's SASL session expires."""
        sasl = self.connection.sasl
        return wait_ms if sasl is None or sasl.is_permanent else min(wait_ms, sasl.remaining_ms())

    def authorized_operations(self, supported: int, resource: Resource, name: str = CLUSTER_NAME) -> int:
        """Return those bits of `supported` whose operations the client may perform (KIP-430)."""
        if self.services.authorizer is None:
            return supported
        return sum(
            1 << one
            for one in Operation
            if supported >> one & 1 and self.allows(one, resource, name, quiet=True)
        )

    def serve(self, request: Message) -> None:
        """Call the handler and send the response that it returns, or an error response if it raises.

        Raises:
            ProtocolError: from the handler.
        """
        route = self.served.route
        if self.served.is_of_members:
            self.group_id: str | None = request.group_id  # type: ignore[attr-defined]
        try:
            response = (self.served.guarded_handle or route.handle)(self, request)
        except ProtocolError:
            raise
        except Exception as raised:
            error = self._api_error(raised)
            response = route.error_response(request, error, self.api_version)
            if response is None:
                self.hang_up(f"{self} failed: {error}")
        if response is not None:
            self.respond(response)

    def run(self, request: Message | None, steps: Steps[None]) -> None:
        """Finish a request with a generator that must respond; other clients are served at each yield.

        The steps run to their end even if the client disconnects, unless the memory limit evicts its
        connection. An exception becomes an error response, or closes the connection if `request` is None.
        """
        steps = self._guarded(request, steps)
        if (memory := self.connection.memory) is not None:
            steps = Abortable(steps, memory, self.served.seats)
        self.served.steps.run(steps)

    def hold(self, size_bytes: int) -> None:
        """Charge memory to the connection until the response; over the memory limit it may be closed."""
        if (memory := self.connection.memory) is not None:
            memory.hold(size_bytes)

    def _guarded(self, request: Message | None, steps: Steps[None]) -> Steps[None]:
        try:
            try:
                yield from steps
            except Exception as raised:
                if request is None or isinstance(raised, ProtocolError):
                    raise
                yield from self.refuse(request, self._api_error(raised))
        except EvictedError:
            return
        except Exception as raised:
            is_ours = not isinstance(raised, ProtocolError)
            _log.warning("Closing the connection of %s: %s", self, raised, exc_info=is_ours)
            self.hang_up(str(raised))
        self.drop_if_disconnected()

    def drop_if_disconnected(self) -> None:
        """Cancel this request's waiting operations if its connection has closed, since nothing else would."""
        if self.is_whole and not self.connection.is_open:
            self.services.connection_gone(self.connection)

    def refuse(self, request: Message, error: ApiError) -> Steps[None]:
        """Send an error response, built on a worker thread because the request may be huge."""
        make = partial(self.served.route.error_response, request, error, self.api_version)
        response = yield from in_thread(make)
        if response is None:
            self.hang_up(f"{self} failed: {error}")
        else:
            yield from self.respond_large(response)

    def _api_error(self, raised: Exception) -> ApiError:
        if isinstance(raised, ApiError):
            return raised
        _log.error("internal error while handling %s; please report this", self, exc_info=raised)
        return ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)

    def hang_up(self, reason: str) -> None:
        """Close the request's connection without responding."""
        self.connection.close(reason)

    def respond_large(self, response: Message, entries: int | None = None) -> Steps[None]:
        """Send a response, encoded on a worker thread unless it is known to have few entries."""
        if entries is not None and entries <= INLINE_ENTRIES_MAX:
            self.respond(response)
            return
        header = self.served.pack_header(self.correlation_id)
        try:
            if self.log_entry is not None:
                self.log_entry.answered(response)
            parts = yield from in_thread(partial(response.encode_parts, self.api_version, header))
        except Exception:
            _release_slices(response)
            raise
        self.respond_parts(parts)

    def respond(self, response: Message) -> None:
        """Encode and send a response. The connection takes ownership of its file slices.

        An encoding error closes this connection and is not raised, because the caller may be completing many
        requests.
        """
        try:
            if self.log_entry is not None:
                self.log_entry.answered(response)
            if self.served.is_of_members:
                self.services.refusals.note_response(self, response)
            parts = response.encode_parts(self.api_version, self.served.pack_header(self.correlation_id))
        except Exception:
            _release_slices(response)
            _log.exception("internal error while encoding the response to %s; please report this", self)
            self.connection.close("the response could not be encoded")
            return
        self.respond_parts(parts)

    def respond_parts(self, parts: Sequence[Part]) -> None:
        """Send a whole response that the handler has encoded itself, header first."""
        if (pipeline := self.connection.pipeline) is None:
            self._send(parts)
        else:
            pipeline.complete(self, partial(self._send, parts))

    def _send(self, parts: Sequence[Part]) -> None:
        self.responded_us = self.services.clock.monotonic_us()
        self.connection.respond(parts, self._is_sent)

    def respond_encoded(self, body: bytes | bytearray, *more: bytes | bytearray) -> None:
        """Send a response whose body the handler has encoded in this request's version."""
        if self.log_entry is not None:
            self.log_entry.answered_encoded(self.spec.response, b"".join((body, *more)))
        self.respond_parts([self.served.pack_header(self.correlation_id), body, *more])

    def respond_nothing(self) -> None:
        """Complete a request that has no response (acks=0)."""
        if (pipeline := self.connection.pipeline) is None:
            self._send_nothing()
        else:
            pipeline.complete(self, self._send_nothing)

    def _send_nothing(self) -> None:
        self.responded_us = self.services.clock.monotonic_us()
        self.connection.complete_without_response()
        self._is_sent()

    def allow_pipelining(
        self: RequestContext, *, is_idempotent: bool = False, reserved: Sequence[tuple[str, int]] = ()
    ) -> None:
        """Let the connection's next Produce start while this one, already appended, waits to respond.

        Args:
            reserved: a Produce for any of these partitions starts only after this one's response.
        """
        connection = self.connection
        if self.is_whole:
            if connection.pipeline is None:
                connection.pipeline = Pipeline(connection, is_clustered=self.services.replication is not None)
            connection.pipeline.add(self, is_idempotent=is_idempotent, reserved=reserved)
            connection.show_waiting()

    def leader_endpoints(
        self: RequestContext, node_ids: Sequence[int]
    ) -> list[messages.FetchResponseNodeEndpoint]:
        """Return these brokers' addresses on the client's listener, for a Fetch response (KIP-951)."""
        return [
            messages.FetchResponseNodeEndpoint(node_id=node_id, host=at.host, port=at.port, rack=at.rack)
            for node_id in node_ids
            if (at := broker_endpoint(self, node_id)) is not None
        ]

    def _is_sent(self) -> None:
        sent_us = self.services.clock.monotonic_us()
        request_times.count(self.served.times, self.received_us, self.parked_us, self.responded_us, sent_us)
        if self.log_entry is not None:
            self.log_entry.write(self, self.responded_us, sent_us)

    def __str__(self) -> str:
        return (
            f"{self.spec.name} v{self.api_version} correlation {self.correlation_id} "
            f"client {self.client_id!r} on {self.connection.id}"
        )


type NodeContext = RequestContext[NodeServices]
"""The context of a request that a dedicated controller may serve too."""
