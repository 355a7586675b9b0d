"""Assembles Metadata responses from pre-encoded topics.

A topic is encoded once per request version and cached on its image until the topic or a broker changes, so a
response with ten thousand partitions is just a join. The rest of the response is encoded without topics and
split where they belong, which works because the fields after them have a fixed size in each version. A
hand-written topic encoder would have to be kept in sync with the generated one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from barnabas.protocol import messages
from barnabas.protocol.varint import encode_uvarint

_CLUSTER_OPERATIONS_VERSIONS: Final = range(8, 11)
_FIRST_FLEXIBLE: Final = 9
_FIRST_WITH_ERROR: Final = 13
_NO_TOPICS: Final = messages.MetadataResponse()


def _tail_bytes(version: int) -> int:
    return (
        4 * (version in _CLUSTER_OPERATIONS_VERSIONS)
        + 2 * (version >= _FIRST_WITH_ERROR)
        + (version >= _FIRST_FLEXIBLE)
    )


def _count(count: int, version: int) -> bytes:
    if version >= _FIRST_FLEXIBLE:
        return encode_uvarint(count + 1)
    return count.to_bytes(4, "big")


def encode_topic(topic: messages.MetadataResponseMetadataResponseTopic, version: int) -> bytes:
    around = len(_NO_TOPICS.encode(version))
    whole = messages.MetadataResponse(topics=[topic]).encode(version)
    tail = _tail_bytes(version)
    return whole[around - tail : len(whole) - tail]


def encode_response(response: messages.MetadataResponse, topics: Sequence[bytes], version: int) -> bytes:
    """Encode `response`, which must have no topics, with the pre-encoded `topics` inserted."""
    assert not response.topics
    empty = response.encode(version)
    end = len(empty) - _tail_bytes(version)
    head = empty[: end - len(_count(0, version))]
    return b"".join((head, _count(len(topics), version), *topics, empty[end:]))
