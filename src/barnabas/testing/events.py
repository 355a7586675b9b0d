"""The lines of a test broker's history, which `recording` writes and `exploration` reads."""

import json
from dataclasses import dataclass
from typing import Final, Literal

Kind = Literal[
    "request", "fault", "seeded", "inserted", "held", "stored", "refused", "delivered", "sought", "assigned",
    "committed", "commit refused", "transaction", "joined", "left", "truncated", "ended", "software",
    "call held", "called", "call failed", "call unanswered", "unreachable",
    "declared", "exited", "test ended", "backlog", "settled", "stalled", "still working",
]  # fmt: skip

POLLING: Final = (
    "Fetch",
    "ShareFetch",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "FindCoordinator",
)
"""How many of these a test sends depends on timing, so only the first is recorded and gets faults."""

STREAMS_ASSIGNOR: Final = "stream"
"""The detail of a join by Kafka Streams. That of any other member is `consumer`."""

OLD_TIMESTAMPS: Final = "old timestamps"
"""The detail of a stored batch whose producer's state may expire at any time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One line of a history.

    Attributes:
        topic: of a request or fault, all its topics, separated by spaces.
        topic_id: a hash, which changes when the topic is recreated.
        partition: of a request, the broker's position in its cluster.
        offset: of the first record, or -1 if unknown; a committed offset; a request's number within its API;
            a call's number among the work calls to its target, or 0 for a background call.
        count: of records; of a call, the size of its request.
        end: the offset after the last delivered record.
        transaction: the transactional id.
        detail: an API, an error, an isolation level, a client library, how a transaction or a process
            ended, or the hash of a call's request.
        records: of a written batch, each key and a hash of its value. A key is empty if it is null, and a
            hash unless it is short text.
        producer: of a written batch, what its producer guarantees.
        target: the name of the database or other server that gets a call.
        is_service: the request came through the listener of a declared service.
        number: its position in a `History`.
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

    @property
    def place(self) -> tuple[str, int]:
        return self.topic, self.partition


def parse_event(line: str | bytes) -> Event:
    """Read one line of a history. A line that is torn, or has an unknown field, gives `truncated`."""
    try:
        fields = {**json.loads(line)}
        fields["records"] = tuple((key, value) for key, value in fields.get("records", ()))
        return Event(**fields)
    except (ValueError, TypeError):
        return Event(kind="truncated")
