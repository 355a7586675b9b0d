"""Recognises the dead letters of a user's own service when nobody has named its headers.

These are guesses. They decide what is warned about and what is recorded as sent, but never where a redrive
sends a letter.
"""

import re
from collections.abc import Collection
from typing import Final

from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.operations.redrive.dead_letters import (
    NO_OWN_HEADERS,
    OwnHeaders,
    parse_letter,
    partition_number,
    topic_name,
)

_LETTER_TOPIC: Final = re.compile(r"(?<![a-z])dl[qt](?![a-z])|dead.?letter", re.IGNORECASE)
_POSSIBLE_LETTER_TOPIC: Final = re.compile(
    r"dl[qt]|dead|fail|error|retry|reject|poison|parking", re.IGNORECASE
)
_ORIGIN_HEADER: Final = re.compile(r"orig|source|src|from", re.IGNORECASE)
_DESTINATION_HEADER: Final = re.compile(r"reply|respon|callback|dest|target", re.IGNORECASE)


def is_named_for_letters(topic: str) -> bool:
    """Whether a topic's name says that it has dead letters, as `orders.DLQ` does."""
    return bool(_LETTER_TOPIC.search(topic))


def may_be_named_for_letters(topic: str) -> bool:
    """Whether a topic's name fits dead letters, as `failed` does. So does `error-logs`."""
    return bool(_POSSIBLE_LETTER_TOPIC.search(topic))


def named_topics(cluster: Cluster, record: ConsumedRecord) -> set[str]:
    """Return the other existing topics whose names are values of a record's headers."""
    names = {topic_name(content) for _, content in record.headers} - {"", record.topic}
    return names.intersection(topic.name for topic in cluster.topics()) if names else names


def headers_naming(record: ConsumedRecord, origins: Collection[str]) -> OwnHeaders:
    """Return the headers by which a record seems to name one of `origins`, unless a product wrote it."""
    headers = dict(record.headers)
    names = [
        name
        for name, content in headers.items()
        if topic_name(content) in origins
        and (_ORIGIN_HEADER.search(name) or not _DESTINATION_HEADER.search(name))
    ]
    if not names or not parse_letter(record).is_own:
        return NO_OWN_HEADERS
    partitions = [
        name
        for name, content in headers.items()
        if name.lower().endswith("partition") and content and partition_number(content) is not None
    ]
    topic_header = next(filter(_ORIGIN_HEADER.search, names), names[0])
    return OwnHeaders(topic_header, partitions[0] if len(partitions) == 1 else "")


def likely_own_headers(cluster: Cluster, record: ConsumedRecord) -> OwnHeaders:
    """Return the headers that seem to name a record's origin. Raises ClientError."""
    if not parse_letter(record).is_own:
        return NO_OWN_HEADERS
    return headers_naming(record, named_topics(cluster, record))
