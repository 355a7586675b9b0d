"""The events in a history, which is the log of what clients did on a test broker during one run.

`recording` writes the events, and `exploration` reads them.
"""

import json
from dataclasses import dataclass
from typing import Final, Literal

Kind = Literal[
    "request", "fault", "seeded", "inserted", "held", "stored", "refused", "delivered", "sought", "assigned",
    "committed", "commit refused", "transaction", "joined", "left", "truncated", "ended", "software",
    "call held", "called", "call failed", "call unanswered", "unreachable",
    "declared", "exited", "test ended", "backlog", "settled", "stalled", "still working",
    "started", "lifted", "reading", "observed", "unobserved", "traced", "quoted",
    "probed", "no replica", "no input", "looked",
]  # fmt: skip

Moment = Literal["", "before", "working", "held", "released", "after"]
"""When a snapshot of the service's tables is taken.

- `before`: before the service gets its input.
- `working`: during the test.
- `held`: at the end of an injected delay or outage.
- `released`: soon after an injected delay has ended.
- `after`: at the end of the run.
"""

Source = Literal["", "tables", "requests", "function"]
"""Where observed rows come from: a proxied database, proxied HTTP requests, or the test's own function."""

POLLING: Final = (
    "Fetch",
    "ShareFetch",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "FindCoordinator",
)
"""The APIs that clients call in a loop, such as Fetch and Heartbeat.

How many of these requests a client sends depends on timing. So each broker records only one request per API
and group, such as each group's first Heartbeat. Exploration aims faults only at the first request of each of
these APIs.
"""

HEARTBEATS: Final = ("Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")

STREAMS_ASSIGNOR: Final = "stream"
"""The `assignor` of a `joined` event for a Kafka Streams member. For any other member it is `consumer`."""

OLD_TIMESTAMPS: Final = "old timestamps"
"""The `detail` of a `stored` event whose batch has timestamps older than the producer id expiration.

A broker may expire that producer's state at any time, and then cannot recognise a retry as a duplicate.
Retention counts from the timestamps too.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event of a test run, such as a delivery or a commit. It is one line of a history file.

    Attributes:
        topic: the topic's name. A `request` or `fault` event can have several names, separated by spaces.
        topic_id: a hash, which changes when the topic is recreated.
        offset: a position in the partition, or -1 if unknown.
        end: the offset after the last delivered record.
        count: the number of records, or of rows.
        transaction: the transactional id.
        detail: a remark for reports.
        records: a (key, hash of the value) pair for each record. A key that is not short ASCII text is hashed
            too, and a null key is the empty string.
        producer: how a batch was produced. It is "idempotent" if the batch has a producer id, as a
            transactional batch also does. It is "acks=0" if the batch has no producer id and was sent with
            acks=0. Otherwise it is empty.
        target: the name of the database or other server that was called or read, as given to `proxy`,
            `observe` or `begin_call`.
        is_service: the request came through the listener reserved for the service under test.
        number: the event's position in a `History`.
        broker: the broker's position in its cluster.
        sequence: the position of a Kafka request, or of a database or HTTP call. It is not a producer's
            sequence number. Each broker numbers the requests of each API from 0, so its third Produce request
            has 2. The calls that the service makes to process its input are numbered from 1, separately for
            each server. A background call, such as a health check, has 0.
        digest, size_bytes: the hash and size of a call's request.
        ending: how a transaction ended.
        added, removed: the (table, row) pairs that appeared in or vanished from the service's database since
            the previous snapshot.
        offsets: set in a `traced` event. Some faults write copies of a test's input record, each with a
            unique id, and then search an output topic or table for those ids. This lists the input offset of
            each copy that was found, once for each row or record that contains its id.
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

    def told(self, template: str) -> str:
        """Fill a report's template with the event's attributes, `{place}` and `{subject}`."""
        fields = {name: getattr(self, name) for name in Event.__slots__}
        return template.format(**fields, place=f"{self.topic}-{self.partition}", subject=self.subject)

    def keys_text(self, count_max: int) -> str:
        keys = list(dict.fromkeys(key for key, _ in self.records if key))
        return ", ".join([*keys[:count_max], "..."] if keys[count_max:] else keys)

    @property
    def place(self) -> tuple[str, int]:
        return self.topic, self.partition

    @property
    def subject(self) -> str:
        """What a `fault` event hit: the API of a request, or else a text such as `a call to db`."""
        return self.api or self.detail

    @property
    def is_read(self) -> bool:
        """Whether a client or one of the test's helper methods has asked for a topic's records."""
        return self.kind == "looked" or self.api in ("ListOffsets", "Fetch")

    def stored_fields(self) -> dict[str, object]:
        """Return the fields that are set, which are those in the history file."""
        return {name: value for name in Event.__slots__ if (value := getattr(self, name))}


def parse_event(line: str | bytes) -> Event:
    """Parse one line of a history.

    An incomplete line, or one with an unknown field, gives a `truncated` event.
    """
    try:
        fields = {**json.loads(line)}
        for name in fields.keys() & {"records", "added", "removed"}:
            fields[name] = tuple((first, second) for first, second in fields[name])
        fields["offsets"] = tuple(fields.get("offsets", ()))
        return Event(**fields)
    except ValueError, TypeError:
        return Event(kind="truncated")
