"""Inspects requests and responses, for the filters of fault rules and for failure reports."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any, Final, Literal

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages
from barnabas.protocol.record_batch import iter_batches
from barnabas.protocol.structures import Struct

if TYPE_CHECKING:
    from barnabas.net.contracts import ClientConnection


_KEPT_MAX: Final = 50
_TRACKED_MAX: Final = 10_000
"""The most topics, groups and consumer positions that a test broker remembers for its failure report.

A report shows far fewer entries than this. But its entries are chosen only when the report is built. So the
broker has to track every candidate from the start.
"""

_RANGES_MAX: Final = 5
_ROUTINE: Final = (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED)
_ERROR_FIELDS: Final = ("error_code", "partition_error_code", "acknowledge_error_code")
_TOPIC_FIELDS: Final = ("topic", "topic_name", "topic_names", "subscribed_topic_names")


def _entries(parent: Struct) -> Iterator[Struct]:
    for name in parent.__slots__:
        value = getattr(parent, name)
        if isinstance(value, list) and value and isinstance(value[0], Struct):
            yield from value


def structs(root: Struct) -> Iterator[Any]:
    """Yield a Kafka protocol struct, such as a request, and recursively all structs in its array fields."""
    yield root
    for entry in _entries(root):
        yield from structs(entry)


def _own_topics(one: Struct, image: MetadataImage) -> Iterator[str]:
    if topic := image.topics_by_id.get(bytes(getattr(one, "topic_id", b""))):
        yield topic.name
    is_topic = "Topic" in type(one).__name__ and "Config" not in type(one).__name__
    for name in (*_TOPIC_FIELDS, "name") if is_topic else _TOPIC_FIELDS:
        if value := getattr(one, name, None):
            yield from value if isinstance(value, list) else [value]


def topic_of(entry: Struct, image: MetadataImage) -> str:
    """Return the topic name of one entry of a request or response, or "" if its topic id is unknown."""
    return next(_own_topics(entry, image), "")


def topics_in(root: Struct, image: MetadataImage) -> set[str]:
    """Return the topics that a message, or a part of one, refers to by name or by id."""
    return {name for one in structs(root) for name in _own_topics(one, image)}


def groups_in(root: Struct) -> set[str]:
    return {one.group_id for one in structs(root) if hasattr(one, "group_id")}


def keep[Key, Value](recent: dict[Key, Value], key: Key, value: Value, limit: int = _KEPT_MAX) -> None:
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > limit:
        del recent[next(iter(recent))]


def errors_in(one: Any, image: MetadataImage, topic: str = "") -> Iterator[tuple[int, str]]:
    """Yield the code of each error in a response, with its topic if it has one."""
    topic = next(iter(_own_topics(one, image)), topic)
    yield from ((code, topic) for name in _ERROR_FIELDS if (code := getattr(one, name, 0)) not in _ROUTINE)
    for entry in _entries(one):
        yield from errors_in(entry, image, topic)


class Used:
    """Tracks which topics and groups the current test has used, and which ones earlier tests used."""

    def __init__(self) -> None:
        self.now: dict[str, bool] = {}
        """Maps keys such as "topic orders" to whether this test is their first user. Most recent last."""
        self._earlier: dict[str, None] = {}

    def note(self, kind: Literal["topic", "group"], name: str) -> str:
        key = f"{kind} {name}"
        keep(self.now, key, key not in self._earlier, _TRACKED_MAX)
        return name

    def clear(self) -> None:
        """Mark all topics and groups used so far as used by earlier tests. Call this between tests."""
        for key in list(self.now):
            keep(self._earlier, key, None, _TRACKED_MAX)
        self.now = {}


@dataclass(slots=True, kw_only=True)
class _Reader:
    """One connection's fetches of one partition.

    Fetches are tracked by connection because many consumers can share a client id.

    Attributes:
        query: the offset and parameters of the last fetch. A failure report repeats that fetch as a dry run,
            to explain why the consumer is at its offset.
        continues: whether this connection resumed where an earlier connection with the same client id
            stopped. That is so if its first fetch was at the offset that the earlier connection had reached.
        position: the offset that the consumer will fetch next, unless it seeks.
        received: the latest [start, end) ranges of offsets that the broker sent.
        problem: what was wrong with the last response: an error's name or "a corrupt batch".
    """

    client_id: str
    first_offset: int
    continues: bool
    position: int
    query: dict[str, Any] = field(default_factory=dict)
    received: list[list[int]] = field(default_factory=list)
    has_earlier_ranges: bool = False
    has_aborted: bool = False
    problem: str | None = None
    is_open: bool = True
    is_deleted: bool = False

    def receive(self, partition: Any) -> bool:
        """Record this partition's part of a Fetch response; return whether it had records or an error."""
        self.problem = ErrorCode(partition.error_code).name if partition.error_code else None
        start = end = self.query["offset"]
        try:
            for _, header in iter_batches(partition.records or b"", allow_partial_tail=True):
                end = header.next_offset
        except DecodeError:
            self.problem = "a corrupt batch"
        if end > start:
            self.position = end
            self.has_aborted |= bool(partition.aborted_transactions)
            if self.received and self.received[-1][0] <= start <= self.received[-1][1]:
                self.received[-1][1] = max(end, self.received[-1][1])
            else:
                self.has_earlier_ranges |= len(self.received) == _RANGES_MAX
                self.received = [*self.received, [start, end]][-_RANGES_MAX:]
        return end > start or self.problem is not None


class RecentTraffic:
    """The topics and groups that clients used, and the errors and offsets that they received."""

    def __init__(self) -> None:
        self.errors: dict[str, int] = {}
        self.leniencies: dict[str, None] = {}
        self.logins: dict[str, None] = {}
        self.used = Used()
        self._readers: dict[tuple[object, str, int], _Reader] = {}
        """The fetch state by connection, topic and partition, with the most recently changed last."""
        self._topic_ids: dict[str, bytes] = {}
        self._positions: dict[tuple[str, str, int], int] = {}
        """The offset after the last record sent, by client id, topic and partition."""

    @property
    def fetches(self) -> dict[tuple[object, str, int], dict[str, Any]]:
        """The fetch progress of the most recently active consumers.

        Each key is (connection, topic, partition). Each value is a `_Reader` converted to a dict, with fields
        such as `client_id` and `position`.
        """
        return {key: asdict(self._readers[key]) for key in list(self._readers)[-_KEPT_MAX:]}

    def state(self, image: MetadataImage) -> dict[str, Any]:
        """Return the clients' recent activity as JSON values, for a failure report.

        It consists of their logins, errors and fetches, the topics and groups that they used, and the cases
        in which this broker was more lenient than Apache Kafka.
        """
        for name in list(self._topic_ids):
            self._check_topic(name, image)
        return {
            "errors": self.errors,
            "fetches": list(self.fetches.values()),
            "used": self.used.now,
            "leniencies": list(self.leniencies),
            "logins": list(self.logins),
        }

    def restore(self, state: Mapping[str, Any]) -> None:
        """After a broker restart, load the clients' activity from before the restart.

        The argument is the result of the `state` method in the broker's previous process.
        """
        self.errors, self.used.now = state["errors"], state["used"]
        self.leniencies = dict.fromkeys(state.get("leniencies", ()))
        self.logins = dict.fromkeys(state.get("logins", ()))
        for number, fields in enumerate(state["fetches"]):
            reader = _Reader(**fields)
            partition = reader.query["topic"], reader.query["partition"]
            self._readers[number, *partition] = reader
            if reader.received:
                self._positions[reader.client_id, *partition] = reader.received[-1][1]

    def clear(self) -> None:
        """Forget the errors and the closed connections of earlier tests, before the next test starts.

        The recorded fetches of open connections are kept.
        """
        self.errors, self.leniencies, self.logins, self._positions = {}, {}, {}, {}
        self.used.clear()
        self._forget_closed()

    def _forget_closed(self) -> None:
        self._readers = {key: one for key, one in self._readers.items() if one.is_open and not one.is_deleted}
        self._topic_ids = {
            name: self._topic_ids[name] for _, name, _ in self._readers if name in self._topic_ids
        }

    def _check_topic(self, name: str, image: MetadataImage) -> None:
        """Check whether a topic was deleted or recreated since the last check.

        If so, set `is_deleted` on the tracked fetches of that topic. Also discard the offsets that each
        client id had reached in the topic.
        """
        topic, known = image.topics.get(name), self._topic_ids.pop(name, None)
        if topic is not None:
            self._topic_ids[name] = topic.topic_id
        if known not in (None, self._topic_ids.get(name)):
            self._positions = {key: end for key, end in self._positions.items() if key[1] != name}
            for key, reader in self._readers.items():
                reader.is_deleted |= key[1] == name

    def note_login(self, client_id: str, principal: str) -> None:
        if principal != "User:ANONYMOUS":
            keep(self.logins, f"{client_id!r} as {principal}", None)

    def note_request(self, request: Struct, image: MetadataImage) -> None:
        for name in topics_in(request, image):
            self.used.note("topic", name)
        for name in groups_in(request):
            self.used.note("group", name)

    def note_fetch(
        self,
        client_id: str,
        request: messages.FetchRequest,
        image: MetadataImage,
        connection: ClientConnection,
    ) -> None:
        """Record each partition's fetch offset and parameters, for the report on a failed test."""
        if len(self._readers) >= _TRACKED_MAX:
            self._forget_closed()
        for topic in request.topics:
            for name in topics_in(topic, image):
                self._check_topic(name, image)
                for one in topic.partitions:
                    key, offset = (connection, name, one.partition), one.fetch_offset
                    reader = self._readers.get(key)
                    if reader is None or reader.is_deleted:
                        if len(self._readers) >= _TRACKED_MAX:
                            continue
                        continues = self._positions.get((client_id, name, one.partition)) == offset
                        reader = _Reader(
                            client_id=client_id, first_offset=offset, continues=continues, position=offset
                        )
                    if reader.query.get("offset") != offset:
                        keep(self._readers, key, reader, _TRACKED_MAX)
                        reader.problem = None
                    reader.position = offset
                    reader.query = {
                        "topic": name,
                        "partition": one.partition,
                        "offset": offset,
                        "read_committed": bool(request.isolation_level),
                        "min_bytes": request.min_bytes,
                        "max_wait_ms": request.max_wait_ms,
                    }

    def note_response(
        self,
        client_id: str,
        api: str,
        response: Struct,
        image: MetadataImage,
        connection: ClientConnection | None = None,
    ) -> None:
        """Count a response's errors, and record the offsets that a Fetch response delivers."""
        topics_by_code: dict[int, set[str]] = {}
        for code, topic in errors_in(response, image):
            topics_by_code.setdefault(code, set()).add(topic)
        for code, topics in topics_by_code.items():
            self.note_error(client_id, api, ErrorCode(code).name, topics)
        for entry in response.responses if isinstance(response, messages.FetchResponse) else ():
            for name in set(_own_topics(entry, image)):
                for one in entry.partitions:
                    key = (connection, name, one.partition_index)
                    if (reader := self._readers.get(key)) and reader.receive(one):
                        keep(self._readers, key, reader, _TRACKED_MAX)
                        if reader.received:
                            end = reader.received[-1][1]
                            keep(self._positions, (client_id, *key[1:]), end, _TRACKED_MAX)

    def last_fetch(self, connection: ClientConnection, topic: str, partition: int) -> dict[str, Any]:
        """Return the offset and parameters of a connection's last fetch of a partition, if they are known."""
        reader = self._readers.get((connection, topic, partition))
        return reader.query if reader else {}

    def note_error(self, client_id: str, api: str, what: str, topics: Collection[str] = ()) -> None:
        """Count an error that a client got; `what` is its name, or describes a missing response."""
        names = sorted(filter(None, topics))
        more = f" and {len(names) - 5} more" if len(names) > 5 else ""
        line = f"{api} {', '.join(names[:5])}{more}".strip() + f" from {client_id!r}: {what}"
        keep(self.errors, line, self.errors.get(line, 0) + 1)

    def note_close(self, connection: ClientConnection) -> None:
        for key, reader in self._readers.items():
            if key[0] is connection:
                reader.is_open = False
