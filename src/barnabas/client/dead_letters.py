"""Reads a dead letter's origin from the headers that share groups, Spring Kafka and Kafka Connect add.

A record that failed twice has two sets of headers. The newest set names the topic whose consumer wrote this
letter, so that set is used and removed. An older set stays, and a second redrive can follow it.
"""

import re
from typing import Final, NamedTuple

from barnabas.client.consumer import ConsumedRecord

Headers = tuple[tuple[str, bytes | None], ...]

_TOPIC_NAME: Final = re.compile(rb"[A-Za-z0-9._-]{1,249}")


class _Format(NamedTuple):
    """One product's headers.

    Attributes:
        origin: the prefix of the headers `topic`, `partition` and `offset`.
        added: the prefixes of all headers that the product adds.
        error: the header that describes the failure.
        is_binary: numbers are big-endian integers instead of decimal text.
        is_chain: repeated headers are the steps through retry topics, and the first names the main topic.
    """

    origin: str
    added: tuple[str, ...]
    error: str
    is_binary: bool = False
    is_chain: bool = False


_SHARE_GROUP: Final = _Format("__dlq.errors.", ("__dlq.errors.",), "__dlq.errors.message")
_FORMATS: Final = {
    f"{one.origin}topic": one
    for one in (
        _SHARE_GROUP,
        _Format("__connect.errors.", ("__connect.errors.",), "__connect.errors.exception.message"),
        _Format(
            "kafka_dlt-original-",
            ("kafka_dlt-", "springDeserializerException"),
            "kafka_dlt-exception-message",
            is_binary=True,
        ),
        _Format(
            "kafka_original-",
            (
                "kafka_original-",
                "kafka_exception-",
                "kafka_key-exception-",
                "kafka_dlt-original-consumer-group",
                "retry_topic-",
                "springDeserializerException",
            ),
            "kafka_exception-message",
            is_binary=True,
            is_chain=True,
        ),
    )
}


class Letter(NamedTuple):
    """What a dead letter says about the record that failed.

    Attributes:
        topic, partition, offset: the origin; "" or None where a header is absent or malformed.
        key, value, headers: the letter's, without what its writer added.
        lacks_headers: the writer does not copy the record's own headers.
    """

    topic: str
    partition: int | None
    offset: int | None
    key: bytes | None
    value: bytes | None
    headers: Headers
    error: str = ""
    lacks_headers: bool = False


def parse_letter(record: ConsumedRecord) -> Letter:
    """Return a record as a dead letter. Without known headers, it has no origin and is unchanged."""
    key, value, headers = record.key, record.value, record.headers
    found = [_FORMATS[name] for name, _ in headers if name in _FORMATS]
    if not found:
        return Letter("", None, None, key, value, headers)
    kind = found[-1]
    values = dict(reversed(headers) if kind.is_chain else headers)
    name = values[f"{kind.origin}topic"] or b""
    topic = name.decode() if _TOPIC_NAME.fullmatch(name) else ""
    partition = _number(values.get(f"{kind.origin}partition"), 4, kind)
    offset = _number(values.get(f"{kind.origin}offset"), 8, kind)
    if kind is _SHARE_GROUP:
        group = values.get("__dlq.errors.group") or b""
        if key == group + f":{topic}:{partition}:{offset}".encode():  # placeholders of a compacted queue
            key, value = None, value or None
    if kind.is_chain or found.count(kind) == 1:
        own = tuple(one for one in headers if not one[0].startswith(kind.added))
    else:
        newest = {name: at for at, (name, _) in enumerate(headers) if name.startswith(kind.added)}
        own = tuple(one for at, one in enumerate(headers) if newest.get(one[0]) != at)
    error = (dict(headers).get(kind.error) or b"")[:200].decode(errors="replace")
    return Letter(topic, partition, offset, key, value, own, error, kind is _SHARE_GROUP)


def _number(data: bytes | None, size_bytes: int, kind: _Format) -> int | None:
    if data is None:
        return None
    if kind.is_binary:
        number = int.from_bytes(data) if len(data) == size_bytes else -1
    else:
        number = int(data) if data.isdigit() and len(data) < 20 else -1
    return number if 0 <= number < 1 << 8 * size_bytes - 1 else None
