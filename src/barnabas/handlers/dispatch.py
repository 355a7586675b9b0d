"""Decodes a request and calls its handler, within the limits of its route.

Produce, Fetch and OffsetCommit are first offered to the fast path. An ApiError becomes an error response, and
a ProtocolError closes the connection. Any other exception is logged. A handler's is returned as
UNKNOWN_SERVER_ERROR, and one that escapes from the fast path closes the connection.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ApiError, ErrorCode, ProtocolError, TooManyEntriesError
from barnabas.base.limits import INLINE_ENTRIES_MAX, KEPT_NAME_CHARS_MAX, REFUSED_ENTRIES_MAX
from barnabas.fetch.session_cache import closes_session
from barnabas.handlers import fast_path
from barnabas.handlers.api import api_18_api_versions
from barnabas.handlers.chunks import serve_in_chunks
from barnabas.handlers.pipeline import may_append_to
from barnabas.handlers.request import (
    DECODED_FACTOR,
    ENTRY_BYTES,
    UNCOUNTED_BYTES_MAX,
    NodeContext,
    RequestContext,
)
from barnabas.handlers.request_log import RequestLogEntry
from barnabas.handlers.request_times import RequestTimesStatistics
from barnabas.handlers.routes import ROUTES, Handle, Route
from barnabas.handlers.seats import Seats
from barnabas.handlers.served_version import ServedVersion
from barnabas.handlers.services import BrokerServices, NodeServices
from barnabas.protocol import frames, messages, schema
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.steps import StepRunner, Steps, in_thread

if TYPE_CHECKING:
    from barnabas.handlers.metering import Metering
    from barnabas.net.contracts import ClientConnection
    from barnabas.net.pipeline import Pipeline

_log = logging.getLogger(__name__)

_PRODUCE = int(ApiKey.PRODUCE)

_OUTLIVE_PEER = frozenset(
    int(key)
    for key in (
        *(ApiKey.PRODUCE, ApiKey.METADATA, ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH, ApiKey.LEAVE_GROUP),
        *(ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN, ApiKey.ADD_OFFSETS_TO_TXN),
        *(ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN, ApiKey.SHARE_ACKNOWLEDGE),
    )
)
"""The APIs whose requests are completed after the client has stopped sending, as are those queued after them.

They are no long polls, and wait only for a sync, for replicas or for a busy loop. The client may have closed
only its sending half. A producer with acks=0 may even disconnect at once.
"""

# The entries of a large request can each be large (batches, names to hash), so its chunks are small.
_BULKY_BYTES_MIN = 1280 * 1024
_BULKY_CHUNK_SIZE = 16


class Dispatcher[Services: NodeServices = BrokerServices]:
    """Receives the requests of a node's listeners and passes each to its API's handler.

    Attributes:
        services: set before the first request. The listeners are bound earlier, because the broker registers
            their ports.
        fast_path: is offered Produce, Fetch and OffsetCommit requests first; None on a controller.
        metering: None until a client quota is set, and on a controller.
        listener_principals: by listener name, the principal that its connections have instead of the
            anonymous one. Only test brokers set any.
    """

    __slots__ = (
        "_complete_parked_fetches",
        "_guarded_handle",
        "_make_context",
        "_routes",
        "_seats",
        "_served",
        "_served_unlimited",
        "_steps",
        "fast_path",
        "listener_principals",
        "metering",
        "services",
    )

    services: Services

    def __init__(
        self,
        *,
        complete_parked_fetches: bool = True,
        steps: StepRunner | None = None,
        routes: Mapping[int, Route] = ROUTES,
    ) -> None:
        """Create a dispatcher.

        Args:
            complete_parked_fetches: a waiting fetch completes when its connection sends another request, and
                Produce requests are pipelined (F33). With False, each request waits for the previous one, as
                in Apache Kafka.
            steps: spreads long requests over loop iterations; without it they run at once.
        """
        self._routes = routes
        self._make_context: Callable[..., RequestContext[Any]] = RequestContext
        self._steps = steps
        self.listener_principals: Mapping[str, str] = {}
        self._complete_parked_fetches = complete_parked_fetches
        self._served: dict[tuple[int, int], ServedVersion] = {}
        # Versions beyond `services.release` stay out of `_served`, so a hit there needs no further check.
        self._served_unlimited: dict[tuple[int, int], ServedVersion] = {}
        self._seats: dict[int, Seats] = {}
        self._guarded_handle: Handle | None = None
        self.fast_path: fast_path.FastPath | None = None
        self.metering: Metering | None = None

    def guard(self, handle: Handle) -> None:
        """Call `handle` in place of every handler from now on, so that it can check ACLs and quotas first."""
        self._guarded_handle = handle
        for served in (self._served | self._served_unlimited).values():
            served.guard(handle)

    def connection_opened(self, connection: ClientConnection) -> None:
        """Give a connection its listener's principal, if any, and apply a new level of the request log."""
        connection.principal = self.listener_principals.get(connection.listener_name, connection.principal)
        self.services.request_log.refresh()

    def connection_closed(self, connection: ClientConnection) -> None:
        """Cancel a closed connection's waiting requests, and drop its quota and share session state (F31)."""
        self.services.connection_gone(connection)
        if self.metering is not None:
            self.metering.connection_gone(connection)

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        """Parse a request frame and pass it to the fast path or its handler, which may respond later.

        Raises:
            ProtocolError: the frame is malformed, or its API or version is not supported.
        """
        services = self.services
        received_us = services.clock.monotonic_us()
        header = frames.decode_request_header(frame)
        api_key, api_version, _, _, body_offset = header
        served = self._served.get((api_key, api_version)) or self._served_for(connection, header)
        context = self._make_context(services, connection, served, header, received_us)
        if served.decode is None:
            context.api_version = 0
            context.respond(api_18_api_versions.unsupported_version(context))
            return
        fast = self.fast_path
        if api_key != _PRODUCE and fast is not None and fast.produces.deferred:
            fast.produces.serve_deferred()  # they arrived earlier, so this request must see their records
        if self.metering is not None:
            if (metered := self.metering.admit(context, header, frame, fast)) is None:
                return
            context = metered
        if api_key in _OUTLIVE_PEER:
            connection.outlive_peer()
        if (
            api_key in fast_path.API_KEYS
            and fast is not None
            and len(frame) <= served.bytes_max
            and fast.serve(context, api_key, frame, body_offset)
        ):
            return
        decode_and_serve(context, frame, body_offset)

    def statistics(self, api_key: int | None = None) -> list[RequestTimesStatistics]:
        """Return the request duration histograms of each API version, or only of those of `api_key`."""
        return [
            replace(one.times.statistics(), from_followers=one is not served)
            for key, served in sorted((self._served | self._served_unlimited).items())
            for one in (served, served.followers)
            if one is not None and api_key in (None, key[0])
        ]

    def _served_for(self, connection: ClientConnection, header: frames.RequestHeader) -> ServedVersion:
        """As `_served_to`, but the ProtocolError names the client, which only sees its connection close."""
        try:
            return self._served_to(connection, header.api_key, header.api_version)
        except ProtocolError as error:
            client = f"client {header.client_id[:KEPT_NAME_CHARS_MAX]!r}"
            if software := connection.context:
                client += f" ({software.name} {software.version})"
            raise ProtocolError(f"{client}: {error}") from error

    def _served_to(self, connection: ClientConnection, api_key: int, api_version: int) -> ServedVersion:
        """As `_served_version`, but a version beyond the connection's Kafka release is not supported."""
        release = self.services.release_for(connection)
        if release is not None and not release.offers(api_key, api_version):
            if api_key == ApiKey.API_VERSIONS:
                api_version = -1
            elif route := self._routes.get(api_key):
                raise ProtocolError(f"Kafka {release.name} does not offer {route.spec.name} v{api_version}")
        return self._served_version(api_key, api_version)

    def _served_version(self, api_key: int, api_version: int) -> ServedVersion:
        """Return the route, decoder and counters of an API version, creating them on first use.

        Raises:
            ProtocolError: the API or the version is not supported, unless the API is ApiVersions.
        """
        route = self._routes.get(api_key)
        if route is None:
            raise ProtocolError(f"api key {api_key} is not served")
        if api_version not in route.versions:
            if api_key != ApiKey.API_VERSIONS:
                raise ProtocolError(_why_not_served(route, api_version))
            api_version = -1  # one entry for all 65,536 possible versions
        release = self.services.release
        is_limited = release is not None and api_version >= 0 and not release.offers(api_key, api_version)
        known = self._served_unlimited if is_limited else self._served
        served = known.get((api_key, api_version))
        if served is None:
            seats = self._seats.setdefault(api_key, Seats(self.services.clock.monotonic_us))
            served = known[api_key, api_version] = ServedVersion(route, api_version, self._steps, seats)
            served.guard(self._guarded_handle)
        return served

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        """React to a request queued behind another: complete a parked fetch, or start a Produce early (F33).

        Another fetch does not complete the parked one, unless it closes the session: a client that pipelines
        fetches would busy-loop. `pipeline` decides about Produce.
        """
        if not self._complete_parked_fetches:
            return
        header = frames.decode_request_header(frame)
        if header.api_key == _PRODUCE and (pipeline := connection.pipeline) is not None:
            if pipeline.admits(len(frame)) and not self._is_held_back(pipeline, header, frame):
                connection.deliver_ahead()
            return
        if header.api_key == ApiKey.FETCH:
            if header.api_version not in ROUTES[ApiKey.FETCH].versions:
                return
            try:
                request, _ = messages.FetchRequest.decode_from(
                    frame, header.api_version, header.body_offset, objects_max=INLINE_ENTRIES_MAX
                )
            except TooManyEntriesError:
                return
            if not closes_session(request):
                return
        if isinstance(self.services, BrokerServices):
            self.services.fetches.complete_parked_fetches(connection)

    def _is_held_back(self, pipeline: Pipeline, header: frames.RequestHeader, frame: memoryview) -> bool:
        """Return whether a Produce must wait for the response to an earlier one of a partition (ADR 15)."""
        if not pipeline.reserved:
            return False
        if header.api_version not in ROUTES[ApiKey.PRODUCE].versions:
            return True
        return may_append_to(pipeline.reserved, frame, header, self.services.image)


def _why_not_served(route: Route, api_version: int) -> str:
    from barnabas.protocol.releases import find_release  # noqa: PLC0415 - rarely needed

    why, oldest = f"{route.spec.name} v{api_version} is not served", route.versions.start
    if api_version < oldest and find_release("3.9").offers(route.spec.key, api_version):
        why += f": Kafka 4.0 removed this version, and Barnabas lacks it too; send v{oldest} or later"
    return why


def decode_and_serve(context: NodeContext, frame: memoryview, body_offset: int) -> None:
    """Decode a request and call its handler in Python, without the C fast path.

    Raises:
        ProtocolError: the frame is malformed.
    """
    services, connection, served = context.services, context.connection, context.served
    assert served.decode is not None
    try:
        if len(frame) > served.bytes_max:
            raise TooManyEntriesError
        request, _ = served.decode(frame, body_offset, served.inline_entries_max)
    except TooManyEntriesError:
        request = None
    if request is None:
        context.run(None, _serve_large(context, frame, body_offset))
    elif served.chunking is None and not services.request_log.on:
        context.serve(request)
    else:
        _serve(context, request, len(frame))
    if connection.requests_in_flight:
        context.parked_us = services.clock.monotonic_us()
        if len(frame) > UNCOUNTED_BYTES_MAX:
            context.hold(len(frame) + _decoded_bytes(request, len(frame), served.inline_entries_max))


def _decoded_bytes(request: Any, frame_bytes: int, entries_max: int) -> int:
    if request is None:
        return 0
    if request.api_key == _PRODUCE:  # its records are views of the frame
        return ENTRY_BYTES * sum([1 + len(topic.partition_data) for topic in request.topic_data])
    if request.api_key == ApiKey.JOIN_GROUP:  # mostly opaque bytes, and a whole group waits at once
        return frame_bytes + ENTRY_BYTES * len(request.protocols)
    return min(DECODED_FACTOR * frame_bytes, frame_bytes + ENTRY_BYTES * entries_max)


def _serve(context: NodeContext, request: messages.Message, size_bytes: int) -> None:
    request_log = context.services.request_log
    if request_log.on:
        context.log_entry = RequestLogEntry(request_log, request, context.api_version)
    chunking = context.served.chunking
    if size_bytes > _BULKY_BYTES_MIN and chunking is not None:
        chunking = replace(chunking, size=min(chunking.size, _BULKY_CHUNK_SIZE))
    if chunking is not None and chunking.divides(request):
        context.run(request, serve_in_chunks(context, request, chunking))
    else:
        context.serve(request)


def _serve_large(context: NodeContext, frame: memoryview, body_offset: int) -> Steps[None]:
    """Decode a request on a worker thread and serve it, or reject it if it exceeds its API's size limits."""
    route = context.served.route
    bound, version = route.bound, context.api_version

    def decode(entries_max: int) -> messages.Message | None:
        try:
            return route.request.decode_from(frame, version, body_offset, objects_max=entries_max)[0]
        except TooManyEntriesError:
            return None

    if len(frame) > bound.bytes_max:
        why = f"The request is larger than {bound.bytes_max} bytes."
    elif (request := (yield from in_thread(partial(decode, bound.entries_max)))) is None:
        why = f"The request has more than {bound.entries_max} entries."
    else:
        context.hold(_decoded_bytes(request, len(frame), bound.entries_max))
        yield None
        # Nothing would cancel a fetch that parks after its connection has closed.
        if route.spec.key != ApiKey.FETCH or context.connection.is_open:
            _serve(context, request, len(frame))
        return
    request = yield from in_thread(partial(decode, REFUSED_ENTRIES_MAX))
    if request is None:
        fields = schema.load(route.spec.response.__name__).root.fields
        if not any(one.attribute == "error_code" and context.api_version in one.versions for one in fields):
            raise ProtocolError(why)
        request = route.request()
    else:
        context.hold(_decoded_bytes(request, len(frame), REFUSED_ENTRIES_MAX))
    _log.warning("Refusing %s: %s", context, why)
    yield from context.refuse(request, ApiError(ErrorCode.INVALID_REQUEST, why))
