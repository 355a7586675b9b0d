"""Serves a request with many independent entries as a series of small requests.

Each chunk goes through the API's ordinary handler, and other clients are served between chunks. Responses
are encoded as they arrive and joined as bytes, so their objects never pile up. Once the response has reached
its size limit, the remaining entries fail without being processed.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from barnabas.base import limits
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import NodeContext, RequestContext
from barnabas.handlers.services import NodeServices
from barnabas.net.pipeline import REQUESTS_MAX
from barnabas.protocol.frames import RequestHeader
from barnabas.protocol.structures import Message
from barnabas.protocol.varint import encode_uvarint
from barnabas.timing.steps import Steps, in_thread, wait_for


@dataclass(frozen=True, slots=True, kw_only=True)
class Chunking:
    """How a large request of one API is split into smaller ones (chunks).

    Attributes:
        size: entries per chunk.
        request_path: the nested arrays that hold the entries, outermost first.
        response_path: the corresponding arrays of the response.
        key: outermost entries with equal keys stay in one chunk, so that the handler sees the duplicate.
        first_version: the oldest API version that this chunking applies to.
        response_bytes_max: a response limit to use instead of RESPONSE_BYTES_MAX.
        is_quick: returns True for a request that is cheap enough to serve whole, despite its entry count.
    """

    size: int
    request_path: tuple[str, ...]
    response_path: tuple[str, ...]
    key: Callable[[Any], Hashable] | None = None
    first_version: int = 0
    response_bytes_max: int | None = None
    is_quick: Callable[[Any], bool] | None = None

    def divides(self, request: Message) -> bool:
        """Return whether the request has so many entries that it must be split into chunks."""
        if self.is_quick is not None and self.is_quick(request):
            return False
        path = self.request_path
        entries = getattr(request, path[0]) or []
        if len(entries) == 1 and len(path) == 2:  # most Produce requests
            return len(getattr(entries[0], path[-1])) > self.size
        return len(entries) > self.size or self._weight(request, path) > self.size

    def chunks(self, parent: Any, path: Sequence[str]) -> Iterator[tuple[Any, int]]:
        """Split a request; yield (chunk, levels of its first entry that began in the previous chunk)."""
        name, below = path[0], path[1:]
        taken: list[Any] = []
        room = self.size
        for together in self._inseparable(getattr(parent, name)):
            weight = self._weight(together[0], below) if below else 1
            if taken and weight > room:
                yield _replaced(parent, name, taken), 0
                taken, room = [], self.size
            if weight > self.size:
                for number, (part, depth) in enumerate(self.chunks(together[0], below)):
                    yield _replaced(parent, name, [part]), depth + 1 if number else 0
            else:
                taken += together
                room -= weight
        if taken:
            yield _replaced(parent, name, taken), 0

    def _inseparable(self, entries: list[Any]) -> Iterator[Sequence[Any]]:
        if self.key is None:
            return zip(entries)
        first: dict[Hashable, Any] = {}
        repeated: dict[Hashable, Any] = {}  # one repetition is enough for the handler to notice
        for key, entry in zip(map(self.key, entries), entries, strict=True):
            (repeated if key in first else first)[key] = entry
        return ((entry, repeated[key]) if key in repeated else (entry,) for key, entry in first.items())

    def _weight(self, parent: Any, path: Sequence[str]) -> int:
        entries = getattr(parent, path[0])
        if entries is None:  # null stands for everything the broker has
            return self.size
        if len(path) == 1 or len(entries) > self.size:
            return len(entries) or 1
        return sum(self._weight(entry, path[1:]) for entry in entries) or 1


def _replaced(struct: Any, name: str, entries: list[Any]) -> Any:
    copy = object.__new__(type(struct))
    for slot in struct.__slots__:
        setattr(copy, slot, getattr(struct, slot))
    setattr(copy, name, entries)
    return copy


class _ChunkContext(RequestContext[NodeServices]):
    """The request context of one chunk, which keeps the response instead of sending it.

    Attributes:
        result: once complete, the response, if any, and whether that is too large to encode on the loop.
    """

    __slots__ = ("_resume", "result")

    is_whole = False

    def __init__(self, whole: NodeContext) -> None:
        header = RequestHeader(whole.spec.key, whole.api_version, whole.correlation_id, whole.client_id, 0)
        super().__init__(whole.services, whole.connection, whole.served, header, whole.received_us)
        self._resume: list[Callable[[None], None]] = []
        self.result: tuple[Message | None, bool] | None = None

    def start(self, chunk: Message, resume: Callable[[None], None]) -> None:
        """Handle the chunk, and call `resume` when the next one may start."""
        self._resume.append(resume)
        self.serve(chunk)

    def add_to(self, joined: _JoinedResponse, depth: int) -> Steps[None]:
        while self.result is None:
            yield from wait_for(self._resume.append)
        response, is_large = self.result
        if response is not None:
            before = joined.size_bytes
            yield from joined.add(response, depth, is_large)
            self.hold(joined.size_bytes - before)
        yield None

    def allow_pipelining(self, **_: object) -> None:
        if self._resume:
            self._resume.pop()(None)

    def _complete(self, response: Message | None, is_large: bool = False) -> None:
        self.result = response, is_large
        self.allow_pipelining()

    def respond(self, response: Message | None) -> None:
        self._complete(response)

    def respond_large(self, response: Message, entries: int | None = None) -> Steps[None]:
        yield None
        self._complete(response, entries is None or entries > limits.INLINE_ENTRIES_MAX)

    def respond_nothing(self) -> None:
        self._complete(None)

    def hang_up(self, reason: str) -> None:
        super().hang_up(reason)
        self._complete(None)


def serve_in_chunks(context: NodeContext, request: Message, chunking: Chunking) -> Steps[None]:
    route, version = context.served.route, context.api_version
    if route.check_whole is not None:
        route.check_whole(context, request)
    bytes_max = chunking.response_bytes_max or limits.RESPONSE_BYTES_MAX
    joined = _JoinedResponse(chunking.response_path, version)
    # Produce chunks wait for replication or a sync together, like pipelined requests.
    waiting: list[tuple[_ChunkContext, int]] = []
    for chunk, depth in chunking.chunks(request, chunking.request_path):
        part = _ChunkContext(context)
        if joined.size_bytes > bytes_max:
            why = f"The response exceeds {bytes_max} bytes; request less at a time."
            part.respond(route.error_response(chunk, ApiError(ErrorCode.INVALID_REQUEST, why), version))
        else:
            yield from wait_for(partial(part.start, chunk))
        waiting.append((part, depth))
        while waiting and (waiting[0][0].result is not None or len(waiting) >= REQUESTS_MAX):
            oldest, oldest_depth = waiting.pop(0)
            yield from oldest.add_to(joined, oldest_depth)
    for part, depth in waiting:
        yield from part.add_to(joined, depth)
    if joined.size_bytes:
        context.respond_encoded(*(yield from joined.finish()))
    else:
        context.respond_nothing()


def respond_in_parts(context: NodeContext, parts: Iterable[Message], array: str) -> Steps[None]:
    """Send one response with the entries in the `array` of all `parts`, which must be small and at least one.

    For a list of the broker's state: only its bytes are kept, and they count as the connection's memory.
    """
    joined = _JoinedResponse((array,), context.api_version)
    for part in parts:
        before = joined.size_bytes
        yield from joined.add(part, 0, False)
        context.hold(joined.size_bytes - before)
        yield None
    context.respond_encoded(*(yield from joined.finish()))


class _JoinedResponse:
    """Concatenates the entries of all chunks' responses; the other fields come from the first response."""

    def __init__(self, path: Sequence[str], version: int) -> None:
        self.size_bytes = 0
        self._path = path
        self._version = version
        self._first: Any = None
        self._around: tuple[bytes, bytes] | None = None
        self._parts = [bytearray()]
        self._count = 0
        self._open: Any = None  # the next chunk may continue its last entry
        self._open_encoded: bytes | None = None

    def add(self, response: Any, depth: int, is_large: bool) -> Steps[None]:
        name = self._path[0]
        if self._first is None:
            self._first = response
        response = _replaced(self._first, name, getattr(response, name))
        encode = partial(response.encode, self._version)
        encoded = (yield from in_thread(encode)) if is_large else encode()
        self.size_bytes += len(encoded)
        if depth:
            _continue(self._open, response, self._path, depth)
            self._open_encoded = None
        else:
            yield from self._close()
            self._open, self._open_encoded = response, encoded

    def finish(self) -> Steps[list[bytes | bytearray]]:
        yield from self._close()
        if self._around is None:
            return [self._first.encode(self._version)]
        head, tail = self._around
        parts: list[bytes | bytearray] = [head + self._length(self._count), *self._parts, tail]
        return [part for part in parts if part]

    def _close(self) -> Steps[None]:
        count = 0 if self._open is None else len(getattr(self._open, self._path[0]))
        if not count:
            return
        encode = partial(self._open.encode, self._version)
        encoded = self._open_encoded or (
            encode()
            if self.size_bytes <= limits.INLINE_RESPONSE_BYTES_MAX
            else (yield from in_thread(encode))
        )
        length = self._length(count)
        if self._around is None:
            # With and without entries, a response first differs within the length of the array.
            empty, zero = _replaced(self._first, self._path[0], []).encode(self._version), self._length(0)
            start = _first_difference(empty, encoded) - _first_difference(zero, length)
            self._around = empty[:start], empty[start + len(zero) :]
        head, tail = self._around
        if len(self._parts[-1]) > limits.INLINE_RESPONSE_BYTES_MAX:
            self._parts.append(bytearray())
        self._parts[-1] += memoryview(encoded)[len(head) + len(length) : len(encoded) - len(tail)]
        self._count += count

    def _length(self, count: int) -> bytes:
        flexible_from = self._first.flexible_from
        if flexible_from is not None and self._version >= flexible_from:
            return encode_uvarint(count + 1)
        return count.to_bytes(4, "big")


def _first_difference(one: bytes, other: bytes) -> int:
    return next(position for position, byte in enumerate(one) if byte != other[position])


def _continue(into: Any, more: Any, path: Sequence[str], depth: int) -> None:
    """Append one chunk's response entries to the joined response `into`.

    For `depth` nesting levels, the first entry of `more` is merged into the last one of `into`.
    """
    if getattr(more, "error_code", 0):
        into.error_code = more.error_code
    entries, added = getattr(into, path[0]), getattr(more, path[0])
    if depth and entries and added:
        _continue(entries[-1], added[0], path[1:], depth - 1)
        added = added[1:]
    entries += added
