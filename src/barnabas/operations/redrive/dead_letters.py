"""Reads what a dead letter reports about a record, from the headers that its writer added.

A record that failed twice has two sets of headers. The newest set names the topic whose consumer wrote this
letter, so that set is used and removed. An older set stays, and a second redrive can follow it.
"""

import re
from typing import Final, NamedTuple

from barnabas.client.consumer import ConsumedRecord

Headers = tuple[tuple[str, bytes | None], ...]

EDITED_HEADER: Final = "barnabas.redrive.edited"
"""Lists the parts of a letter that `resend` changed: key, value or headers, separated by commas."""

REPLACES_HEADER: Final = "barnabas.redrive.replaces"
"""Names the letter of which this one is a correction; see `corrections.py`."""

_MARKS: Final = (EDITED_HEADER, REPLACES_HEADER)
_PARTS: Final = frozenset({"key", "value", "headers"})
_TOPIC_NAME: Final = re.compile(rb"[A-Za-z0-9._-]{1,249}")
_PARTITION_TEXT: Final = re.compile(rb'\s*("?)([0-9]{1,10})\1\s*')
_PARTITIONS_MAX: Final = 1 << 20
"""No topic has more. Four bytes of text would otherwise read as a number."""

_CAUSED_BY: Final = b"\nCaused by: "
_SPRING_GROUP: Final = "kafka_dlt-original-consumer-group"


class _Format(NamedTuple):
    """One product's headers.

    Attributes:
        origin: the prefix of the headers `topic`, `partition`, `offset` and the one that `timestamp` names.
        added: the prefixes of all headers that the product adds.
        errors: the headers with an exception's class and message, the innermost exception first.
        is_binary: numbers are big-endian integers instead of decimal text.
        is_chain: repeated headers are the steps through retry topics, and the first names the main topic.
        is_prepended: the product's headers come before the record's own.
        since: the first version of a redrive's progress whose writer recognised them.
    """

    origin: str
    added: tuple[str, ...]
    errors: tuple[tuple[str, str], ...]
    group: str = ""
    is_binary: bool = False
    is_chain: bool = False
    is_prepended: bool = False
    is_verbatim: bool = False
    keeps_timestamp: bool = False
    timestamp: str = "timestamp"
    since: int = 1


def _spring_errors(*prefixes: str) -> tuple[tuple[str, str], ...]:
    return tuple((f"{one}exception-fqcn", f"{one}exception-message") for one in prefixes)


_SHARE_GROUP: Final = _Format(
    "__dlq.errors.",
    ("__dlq.errors.",),
    (("__dlq.errors.message", ""),),
    "__dlq.errors.group",
    is_verbatim=True,
)
_FORMATS: Final = {
    f"{one.origin}topic": one
    for one in (
        _SHARE_GROUP,
        _Format(
            "__connect.errors.",
            ("__connect.errors.",),
            (("__connect.errors.exception.class.name", "__connect.errors.exception.message"),),
            is_verbatim=True,
            keeps_timestamp=True,
        ),
        _Format(
            "__streams.errors.",
            ("__streams.errors.",),
            (("__streams.errors.exception", "__streams.errors.message"),),
            is_verbatim=True,
            keeps_timestamp=True,
            since=2,
        ),
        _Format(
            "dead-letter-",
            ("dead-letter-", "deserialization-failure-"),
            (
                ("dead-letter-cause-class-name", "dead-letter-cause"),
                ("dead-letter-exception-class-name", "dead-letter-reason"),
            ),
            is_prepended=True,
            since=2,
        ),
        _Format(
            "delayed-retry-",
            ("delayed-retry-", "deserialization-failure-"),
            (
                ("delayed-retry-cause-class-name", "delayed-retry-cause"),
                ("delayed-retry-exception-class-name", "delayed-retry-reason"),
            ),
            is_chain=True,
            is_prepended=True,
            timestamp="original-timestamp",
            since=3,
        ),
        _Format(
            "x-original-",
            (  # applications have such prefixes too, as in x-original-url
                *(f"x-original-{name}" for name in ("topic", "partition", "offset", "timestamp")),
                *(f"x-exception-{name}" for name in ("fqcn", "message", "stacktrace")),
            ),
            _spring_errors("x-"),
            is_binary=True,
            since=2,
        ),
        _Format(
            "kafka_dlt-original-",
            ("kafka_dlt-", "springDeserializerException"),
            _spring_errors("kafka_dlt-", "kafka_dlt-key-"),
            _SPRING_GROUP,
            is_binary=True,
        ),
        _Format(
            "kafka_original-",
            (
                "kafka_original-",
                "kafka_exception-",
                "kafka_key-exception-",
                _SPRING_GROUP,
                "retry_topic-",
                "springDeserializerException",
            ),
            _spring_errors("kafka_", "kafka_key-"),
            _SPRING_GROUP,
            is_binary=True,
            is_chain=True,
        ),
    )
}
BINARY_NUMBERS: Final = frozenset(
    [
        *(
            one.origin + name
            for one in _FORMATS.values()
            if one.is_binary
            for name in ("partition", "offset", "timestamp")
        ),
        *(f"retry_topic-{name}" for name in ("attempts", "original-timestamp", "backoff-timestamp")),
        "kafka_deliveryAttempt",
    ]
)
"""The headers that hold big-endian integers."""


class Letter(NamedTuple):
    """What a dead letter says about the record that failed.

    Attributes:
        topic, partition, offset: the origin; "" or None where a header is absent or malformed.
        key, value, headers: the letter's, without what its writer added.
        error: the root cause, as a class and a message.
        lacks_headers: the writer does not copy the record's own headers.
        timestamp_ms: the record's timestamp, if a header has it.
        older_topic: the origin as release 0.6.0 read it, which its progress refers to.
        previous_topic: the same for release 0.7.0; None if that is `topic`.
        is_verbatim: the writer copies the key and value, instead of serializing what it parsed.
        keeps_timestamp: the writer gives the letter its record's timestamp.
        edited: the parts that a user has changed; see EDITED_HEADER.
        product_topic: the origin by the headers of a known product, whatever `OwnHeaders` say.
        all_headers: the letter's, with what its writer added.
        is_own: no known product wrote it, so its key and value are the record's, even if they are null.
        partition_header: the own header that `partition` was read from, also if that failed; or "".
    """

    topic: str
    partition: int | None
    offset: int | None
    key: bytes | None
    value: bytes | None
    headers: Headers
    error: str = ""
    lacks_headers: bool = False
    group: str = ""
    timestamp_ms: int | None = None
    older_topic: str = ""
    previous_topic: str | None = None
    is_verbatim: bool = False
    keeps_timestamp: bool = False
    edited: frozenset[str] = frozenset()
    product_topic: str = ""
    all_headers: Headers = ()
    is_own: bool = False
    partition_header: str = ""

    @property
    def lacks_value(self) -> bool:
        """Whether its null value may stand for one that its writer left out, and not for a tombstone."""
        return self.value is None and not self.is_own and "value" not in self.edited

    def topic_by(self, header: str) -> str:
        """Return the origin for a redrive with this topic header, which may be "" for none."""
        names = dict(self.all_headers) if header else {}
        return topic_name(names[header]) if header in names else self.product_topic

    @property
    def exception(self) -> str:
        """The class of the root cause, or a share group's reason."""
        return self.error.partition(":")[0][:200]

    @property
    def exception_names(self) -> set[str]:
        """The names that select the exception: with and without its package."""
        return {self.exception, self.exception.rpartition(".")[2]} - {""}


class OwnHeaders(NamedTuple):
    """The names of the headers in which a user's service reports the origin, or "" for none."""

    topic: str = ""
    partition: str = ""


NO_OWN_HEADERS: Final = OwnHeaders()


def topic_name(data: bytes | None) -> str:
    """Return a header's value as a topic's name, or "" if it cannot be one."""
    return data.decode() if data and _TOPIC_NAME.fullmatch(data) else ""


def partition_number(data: bytes) -> int | None:
    """Read decimal text, a JSON string of that, or an integer of 4 or 8 bytes in either byte order.

    Of the two byte orders, the smaller number is taken. That is right for every partition below 65,536.
    """
    if found := _PARTITION_TEXT.fullmatch(data):
        number = int(found[2])
    elif len(data) in (4, 8):
        number = min(int.from_bytes(data, "big"), int.from_bytes(data, "little"))
    else:
        return None
    return number if number < _PARTITIONS_MAX else None


def parse_letter(record: ConsumedRecord, own: OwnHeaders = NO_OWN_HEADERS) -> Letter:
    """Return a record as a dead letter. Without known headers, it has no origin and is unchanged."""
    letter = _parse_product(record)
    if own == NO_OWN_HEADERS:
        return letter
    partition, offset, timestamp_ms = letter.partition, letter.offset, letter.timestamp_ms
    if (topic := letter.topic_by(own.topic)) != letter.topic:
        partition = offset = timestamp_ms = None
        letter = letter._replace(is_own=not letter.lacks_headers)
    if (data := dict(record.headers).get(own.partition)) is not None and own.partition:
        letter = letter._replace(partition_header=own.partition)
        if (named := partition_number(data)) != partition:
            partition, offset = named, None
    headers = tuple([one for one in letter.headers if not one[0] or one[0] not in own])
    return letter._replace(
        topic=topic, partition=partition, offset=offset, timestamp_ms=timestamp_ms, headers=headers
    )


def _parse_product(record: ConsumedRecord) -> Letter:
    key, value, headers = record.key, record.value, record.headers
    found = [_FORMATS[name] for name, _ in headers if name in _FORMATS]
    if not found:
        unmarked = tuple(one for one in headers if one[0] not in _MARKS)
        return Letter(
            "", None, None, key, value, unmarked, edited=_edited(headers), all_headers=headers, is_own=True
        )
    kind = found[-1]
    added = [(at, *one) for at, one in enumerate(headers) if one[0].startswith(kind.added)]
    added = added[::-1] if kind.is_prepended else added  # the newest last
    newest = {name: data or b"" for _, name, data in added}
    values = {name: data or b"" for _, name, data in reversed(added)} if kind.is_chain else newest
    topic = topic_name(values[f"{kind.origin}topic"])
    partition, offset, timestamp_ms = (
        _number(values.get(kind.origin + field), size_bytes, is_binary=kind.is_binary)
        for field, size_bytes in (("partition", 4), ("offset", 8), (kind.timestamp, 8))
    )
    group = values.get(kind.group, b"")
    if kind is _SHARE_GROUP and key == group + f":{topic}:{partition}:{offset}".encode():
        key, value = None, value or None  # placeholders of a compacted queue
    is_one_set = kind.is_chain or found.count(kind) == 1
    removed = {at for at, _, _ in added} if is_one_set else {*{name: at for at, name, _ in added}.values()}
    own = tuple(one for at, one in enumerate(headers) if at not in removed and one[0] not in _MARKS)
    error, group_id = (one[:1000].decode(errors="replace") for one in (_root_cause(newest, kind), group))
    older, previous = topic, None
    if kind.since > 1:
        others = tuple(one for one in headers if one[0] != f"{kind.origin}topic")
        unrecognised = _parse_product(record._replace(headers=others))
        older, previous = unrecognised.older_topic, unrecognised.topic if kind.since > 2 else None
    return Letter(
        topic, partition, offset, key, value, own, error, kind is _SHARE_GROUP, group_id, timestamp_ms,
        older, previous, kind.is_verbatim, kind.keeps_timestamp, _edited(headers), topic, headers,
    )  # fmt: skip


def _edited(headers: Headers) -> frozenset[str]:
    return _PARTS.intersection((dict(headers).get(EDITED_HEADER) or b"").decode("latin-1").split(","))


def _root_cause(values: dict[str, bytes], kind: _Format) -> bytes:
    for name, trace in values.items():
        if name.endswith("stacktrace") and _CAUSED_BY in trace:
            return trace.rpartition(_CAUSED_BY)[2].partition(b"\n\t")[0].strip()
    texts = (b": ".join(filter(None, map(values.get, names))) for names in kind.errors)
    return next(filter(None, texts), b"")


def _number(data: bytes | None, size_bytes: int, *, is_binary: bool) -> int | None:
    if data is None:
        return None
    if is_binary:
        number = int.from_bytes(data) if len(data) == size_bytes else -1
    else:
        number = int(data) if data.isdigit() and len(data) < 20 else -1
    return number if 0 <= number < 1 << 8 * size_bytes - 1 else None
