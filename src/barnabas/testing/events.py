"""The lines of a test broker's history, which `recording` writes and `exploration` reads."""

import json
from dataclasses import dataclass
from typing import Final, Literal

Kind = Literal[
    "request", "fault", "seeded", "inserted", "held", "stored", "refused", "delivered", "sought", "assigned",
    "committed", "commit refused", "transaction", "joined", "left", "truncated", "ended", "software",
    "call held", "called", "call failed", "call unanswered", "unreachable",
    "declared", "exited", "test ended", "backlog", "settled", "stalled", "still working",
    "started", "lifted", "reading", "observed", "unobserved", "traced", "quoted",
    "probed", "no replica", "no input",
]  # fmt: skip

Moment = Literal["", "before", "working", "held", "released", "after"]
"""When an outcome is read: before the input, during the test, at the end of a hold, soon after, or last."""

Source = Literal["", "tables", "requests", "function"]
"""What reads an outcome: a proxy from its database or its HTTP traffic, or a function of the test."""

POLLING: Final = (
    "Fetch",
    "ShareFetch",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "FindCoordinator",
)
"""How many of these a test sends depends on timing, so only the first is recorded and gets faults."""

HEARTBEATS: Final = ("Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")

STREAMS_ASSIGNOR: Final = "stream"
"""The assignor of a join by Kafka Streams. That of any other member is `consumer`."""

OLD_TIMESTAMPS: Final = "old timestamps"
"""The detail of a stored batch whose producer's state may expire at any time."""


_OF_REQUEST: Final = {"api": "detail", "broker": "partition", "sequence": "offset"}
_OF_CALL: Final = {"digest": "detail", "size_bytes": "count", "sequence": "offset"}
_RELEASED_NAMES: Final[dict[str, dict[str, str]]] = {
    **dict.fromkeys(("request", "fault"), _OF_REQUEST),
    **dict.fromkeys(("call held", "called", "call failed", "call unanswered"), _OF_CALL),
    "refused": {"error": "detail"},
    "commit refused": {"error": "detail"},
    "delivered": {"isolation": "detail"},
    "joined": {"assignor": "detail"},
    "software": {"library": "detail"},
    "transaction": {"ending": "detail"},
}
"""By kind, the fields that a history's file and programs for earlier releases know by another name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One line of a history. A field's value is also given under its released name, which is not read here.

    Attributes:
        topic: its topics, separated by spaces. Only a request, and a fault in one, can have several.
        topic_id: a hash, which changes when the topic is recreated.
        offset: a position in the partition, or -1 if unknown.
        end: the offset after the last delivered record.
        count: of records, or of rows in their place.
        transaction: the transactional id.
        detail: a remark for reports.
        records: each key and its `value_hash`. A key is empty if it is null, and a hash unless it is
            short text.
        producer: what a batch's producer guarantees.
        target: the name of a proxy, a data source or an observer.
        is_service: the request came through the listener of a declared service.
        number: its position in a `History`.
        broker: its position in its cluster.
        sequence: a request's number within its API, or a work call's within its target.
        digest, size_bytes: of a call's request.
        ending: how a transaction ended.
        added, removed: each table and row by which a reading differs from the one before.
        offsets: of the marked copies that show in a topic or table, once for each of its rows.
    """

    kind: Kind
    time_ms: int = 0
    client: str = ""
    connection: int = 0
    group: str = ""
    topic: str = ""
    topic_id: int = 0
    partition: int = 0
    offset: int = 0
    end: int = 0
    count: int = 0
    transaction: str = ""
    detail: str = ""
    records: tuple[tuple[str, str], ...] = ()
    producer: Literal["", "idempotent", "acks=0"] = ""
    target: str = ""
    is_service: bool = False
    number: int = 0
    api: str = ""
    broker: int = 0
    sequence: int = 0
    digest: str = ""
    size_bytes: int = 0
    error: str = ""
    isolation: str = ""
    assignor: str = ""
    library: str = ""
    ending: str = ""
    moment: Moment = ""
    source: Source = ""
    table: str = ""
    added: tuple[tuple[str, str], ...] = ()
    removed: tuple[tuple[str, str], ...] = ()
    offsets: tuple[int, ...] = ()

    def __post_init__(self) -> None:
        for name, released in _RELEASED_NAMES.get(self.kind, {}).items():
            if value := getattr(self, released):
                object.__setattr__(self, name, value)
            else:
                object.__setattr__(self, released, getattr(self, name))

    @property
    def place(self) -> tuple[str, int]:
        return self.topic, self.partition

    def stored_fields(self) -> dict[str, object]:
        """Return the fields of its line in a history."""
        renamed = _RELEASED_NAMES.get(self.kind, {})
        return {
            name: value for name in Event.__slots__ if (value := getattr(self, name)) and name not in renamed
        }


def parse_event(line: str | bytes) -> Event:
    """Read one line of a history. A line that is torn, or has an unknown field, gives `truncated`."""
    try:
        fields = {**json.loads(line)}
        for name in fields.keys() & {"records", "added", "removed"}:
            fields[name] = tuple((first, second) for first, second in fields[name])
        fields["offsets"] = tuple(fields.get("offsets", ()))
        return Event(**fields)
    except (ValueError, TypeError):
        return Event(kind="truncated")
