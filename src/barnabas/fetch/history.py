"""What each consumer connection has fetched, as evidence for `explain group`.

Work for each partition of each response would slow every fetch. So a response only leaves a reference to what
was computed anyway, and `sample` turns a connection's last few responses into positions, about once a second.
Counts are therefore lower bounds, but a connection's last fetch is never missed.

Records count as sent when they have arrived: at the connection's next fetch, or when someone asks.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from struct import Struct
from typing import TYPE_CHECKING, Final

from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.net.contracts import has_socket
from barnabas.net.transfer import Transfer
from barnabas.replica.fetch import FetchIsolation, FetchOutcome, FetchParams, FetchPartition
from barnabas.timing.steps import Steps

if TYPE_CHECKING:
    from barnabas.fetch.sender import FetchSender
    from barnabas.fetch.session import FetchSession
    from barnabas.fetch.session_cache import FetchSessionCache
    from barnabas.metadata.image import MetadataImage

PARTITIONS_MAX: Final = 50_000
"""Of all connections together. Each takes about 300 bytes, and up to 1 KiB more until it is sampled."""

_CONNECTION_PARTITIONS: Final = 2
"""What a connection itself counts as."""

_CLOSED_MAX: Final = 2000
_DELIVERIES_MAX: Final = 4

OFFSETS: Final = Struct("=qq")
"""A partition's fetch offset, and its high watermark if the response had records for it, or else -1."""

Response = tuple[int, FetchParams, Sequence[FetchPartition] | bytes, bytes, int, int]
"""When its request arrived in µs, its parameters, partitions, their OFFSETS, API version and session id."""


@dataclass(slots=True)
class Position:
    """One connection's fetches of one partition. Times are monotonic.

    Attributes:
        first_sent_offset: the lowest fetch offset that got records; -1 if none did.
        sent_offset, sent_high_watermark: of the last response with records.
        repeats: how often it got records without having advanced, since it last went back to a higher offset
            than `repeated_offset`.
    """

    topic_id: bytes
    first_offset: int
    first_ms: int
    offset: int = -1
    last_ms: int = -1
    first_sent_offset: int = -1
    first_sent_ms: int = -1
    sent_offset: int = -1
    sent_high_watermark: int = -1
    sent_ms: int = -1
    repeats: int = 0
    repeated_offset: int = -1
    repeated_ms: int = -1

    def note_records(self, high_watermark: int) -> None:
        offset = self.offset
        if offset <= self.sent_offset:
            self.repeats = self.repeats + 1 if offset <= self.repeated_offset else 1
            self.repeated_offset, self.repeated_ms = offset, self.last_ms
        if self.first_sent_offset < 0:
            self.first_sent_ms = self.last_ms
        if not 0 <= self.first_sent_offset <= offset:
            self.first_sent_offset = offset
        self.sent_offset, self.sent_high_watermark, self.sent_ms = offset, high_watermark, self.last_ms


class Fetcher:
    """One consumer connection.

    Attributes:
        deliveries, empty: its responses with records, and the last one without, since the last sample.
        room_bytes: the size of OFFSETS for as many partitions as are reserved for it.
        has_records: whether it was ever sent a record. This is exact.
        unconfirmed: the positions and high watermarks of the last sampled response, until it has arrived.
    """

    __slots__ = (
        "_connection", "_lost", "client_id", "deliveries", "empty", "has_records", "host", "is_open",
        "last_ms", "max_wait_ms", "min_bytes", "positions", "read_committed", "room_bytes", "software",
        "unconfirmed",
    )  # fmt: skip

    def __init__(self, context: FetchSender) -> None:
        connection = context.connection
        self.client_id = context.client_id[:KEPT_NAME_CHARS_MAX]
        self.host = connection.peer_host
        self.software = connection.context.name[:KEPT_NAME_CHARS_MAX] if connection.context else ""
        self.deliveries: deque[Response] = deque(maxlen=_DELIVERIES_MAX)
        self.empty: Response | None = None
        self.positions: dict[tuple[str, int], Position] = {}
        self.is_open = True
        self.has_records = self.read_committed = False
        self.room_bytes = self.last_ms = self.max_wait_ms = self.min_bytes = 0
        self.unconfirmed: list[tuple[Position, int]] = []
        self._connection = connection if has_socket(connection) else None
        self._lost: Transfer | None = None

    def transfer(self) -> Transfer | None:
        """Return the response that has not arrived, if any. Call this before reading `positions`."""
        transfer = self._connection.transfer() if self._connection else self._lost
        if transfer is None:
            self.confirm()
        return transfer

    def unanswered_retransmissions(self) -> int:
        """Return how often in a row any response was sent again, if that shows a silent host; else 0."""
        tcp = self._connection.tcp_state() if self._connection else None
        return tcp.timeouts if tcp is not None and tcp.is_peer_silent else 0

    def note_records(self, position: Position, high_watermark: int) -> None:
        if self._connection or self._lost:
            self.unconfirmed.append((position, high_watermark))
        else:
            position.note_records(high_watermark)

    def confirm(self) -> None:
        for position, high_watermark in self.unconfirmed:
            position.note_records(high_watermark)
        self.unconfirmed.clear()

    def close(self) -> None:
        self._lost, self._connection, self.is_open = self.transfer(), None, False


class FetchHistory:
    """The consumer connections of one broker. Closed ones are kept until their room is needed.

    Attributes:
        fetchers: by connection id.
        decode: returns the partitions that the fast path left encoded, given the API version.
        overflow_ms: when a fetch was last left out for lack of room.
    """

    def __init__(self) -> None:
        self.fetchers: dict[str, Fetcher] = {}
        self.decode: Callable[[int, bytes], Sequence[FetchPartition]] = lambda *_: ()
        self.overflow_ms: int | None = None
        self.reserved = 0
        self._closed: deque[str] = deque()
        self._topics_version = -1

    def note(  # noqa: PLR0917 - keyword arguments are slower, and this runs for every fetch
        self,
        context: FetchSender,
        params: FetchParams,
        partitions: Sequence[FetchPartition] | bytes,
        offsets: bytes,
        session: FetchSession | None,
        records_bytes: int,
    ) -> None:
        """Note a response to a consumer. `offsets` has OFFSETS for each of the partitions."""
        fetcher = self.fetchers.get(context.connection.id)
        if fetcher is None or len(offsets) > fetcher.room_bytes:
            fetcher = self._admit(context, params, len(offsets) // OFFSETS.size)
            if fetcher is None:
                return
        session_id = 0 if session is None else session.id
        response = context.received_us, params, partitions, offsets, context.api_version, session_id
        if records_bytes:
            fetcher.deliveries.append(response)
        else:
            fetcher.empty = response

    def note_outcome(
        self, context: FetchSender, params: FetchParams, outcome: FetchOutcome, session: FetchSession | None
    ) -> list[tuple[FetchPartition, int]]:
        """As `note`, for a response of the Python path. Return the partitions that failed."""
        failed: list[tuple[FetchPartition, int]] = []
        partitions, offsets, pack = [], [], OFFSETS.pack
        for partition, result in zip(outcome.partitions, outcome.results, strict=True):
            if result.error_code:
                failed.append((partition, result.error_code))
            else:
                partitions.append(partition)
                offsets.append(
                    pack(partition.fetch_offset, -1 if result.records is None else result.high_watermark)
                )
        self.note(context, params, partitions, b"".join(offsets), session, outcome.records_bytes)
        return failed

    def connection_gone(self, connection_id: str) -> None:
        fetcher = self.fetchers.get(connection_id)
        if fetcher is not None and fetcher.is_open:
            fetcher.close()
            self._closed.append(connection_id)
            if len(self._closed) > _CLOSED_MAX:
                self._forget_oldest()

    def _admit(self, context: FetchSender, params: FetchParams, partition_count: int) -> Fetcher | None:
        # The diagnosis reads records with these two limits, and must not find its own fetches.
        if params.min_bytes == params.max_wait_ms == 0 or not context.connection.is_open:
            return None
        now_ms = context.received_us // 1000
        fetcher = self.fetchers.get(context.connection.id)
        if fetcher is None:
            if not self._reserve(_CONNECTION_PARTITIONS, now_ms):
                return None
            fetcher = self.fetchers[context.connection.id] = Fetcher(context)
        return fetcher if self._grow(fetcher, partition_count, now_ms) else None

    def _grow(self, fetcher: Fetcher, partition_count: int, now_ms: int) -> bool:
        missing = partition_count - fetcher.room_bytes // OFFSETS.size
        if missing <= 0:
            return True
        if fetcher.room_bytes < 0 or not self._reserve(missing, now_ms, may_evict=fetcher.is_open):
            return False
        fetcher.room_bytes += missing * OFFSETS.size
        return True

    def _reserve(self, count: int, now_ms: int, *, may_evict: bool = True) -> bool:
        while may_evict and self._closed and self.reserved + count > PARTITIONS_MAX:
            self._forget_oldest()
        if self.reserved + count > PARTITIONS_MAX:
            if may_evict:
                self.overflow_ms = now_ms
            return False
        self.reserved += count
        return True

    def _forget_oldest(self) -> None:
        fetcher = self.fetchers.pop(self._closed.popleft())
        self.reserved -= _CONNECTION_PARTITIONS + fetcher.room_bytes // OFFSETS.size
        fetcher.room_bytes = -1  # a paused sample may still have it

    def sample(self, image: MetadataImage, sessions: FetchSessionCache) -> Steps[int]:
        """Turn the noted responses into positions; return how many connections and partitions that took."""
        has_other_topics = self._topics_version != image.topics_version
        self._topics_version = image.topics_version
        work = 0
        for fetcher in list(self.fetchers.values()):
            if has_other_topics:
                _forget_deleted(fetcher, image)
            session_id = 0
            for _ in range(_DELIVERIES_MAX + 1):  # a busy consumer adds more at each yield
                if (response := _take_oldest(fetcher)) is None:
                    break
                work += _CONNECTION_PARTITIONS + self._apply(fetcher, response, image)
                session_id = response[-1]
                yield None
            if session_id and (session := sessions.get(session_id)):
                work += len(session.partitions)
                for partition in session.partitions.values():  # also those that were skipped as unchanged
                    self._move(fetcher, partition, partition.fetch_offset, image)
            yield None
        return work

    def _apply(self, fetcher: Fetcher, response: Response, image: MetadataImage) -> int:
        received_us, params, partitions, offsets, version, _ = response
        fetcher.confirm()
        fetcher.last_ms = received_us // 1000
        fetcher.max_wait_ms, fetcher.min_bytes = params.max_wait_ms, params.min_bytes
        fetcher.read_committed = params.isolation is FetchIsolation.TXN_COMMITTED
        if isinstance(partitions, bytes):
            partitions = self.decode(version, partitions)
        for partition, (offset, high_watermark) in zip(
            partitions, OFFSETS.iter_unpack(offsets), strict=False
        ):
            position = self._move(fetcher, partition, offset, image)
            if position is not None and high_watermark >= 0:
                fetcher.note_records(position, high_watermark)
        return len(partitions)

    def _move(
        self, fetcher: Fetcher, partition: FetchPartition, offset: int, image: MetadataImage
    ) -> Position | None:
        position = fetcher.positions.get((partition.topic, partition.partition))
        if position is None:
            topic = image.topics.get(partition.topic)
            if topic is None or not self._grow(fetcher, len(fetcher.positions) + 1, fetcher.last_ms):
                return None
            position = Position(topic.topic_id, offset, fetcher.last_ms)
            fetcher.positions[topic.name, partition.partition] = position
        elif offset != position.offset:  # a session can be ahead of the sampled responses
            fetcher.confirm()
        position.offset, position.last_ms = offset, fetcher.last_ms
        return position


def _take_oldest(fetcher: Fetcher) -> Response | None:
    empty = fetcher.empty
    if fetcher.deliveries and (empty is None or fetcher.deliveries[0][0] <= empty[0]):
        fetcher.has_records = True
        return fetcher.deliveries.popleft()
    fetcher.empty = None
    return empty


def _forget_deleted(fetcher: Fetcher, image: MetadataImage) -> None:
    fetcher.positions = {
        key: position
        for key, position in fetcher.positions.items()
        if position.topic_id in image.topics_by_id
    }
