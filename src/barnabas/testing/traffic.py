"""Looks into requests and responses: for the filters of fault rules, and for the report of a failed test."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, TypeVar

from barnabas.base.errors import ErrorCode
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages
from barnabas.protocol.structures import Struct

Key = TypeVar("Key")
Value = TypeVar("Value")

_KEPT_MAX: Final = 50
_ROUTINE: Final = (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED)
_ERROR_FIELDS: Final = ("error_code", "partition_error_code", "acknowledge_error_code")
_TOPIC_FIELDS: Final = ("topic", "topic_name", "topic_names", "subscribed_topic_names")


def structs(root: Struct) -> Iterator[Any]:
    """Yield a struct and all structs in its arrays."""
    yield root
    for name in root.__slots__:
        value = getattr(root, name)
        if isinstance(value, list) and value and isinstance(value[0], Struct):
            for entry in value:
                yield from structs(entry)


def topics_in(root: Struct, image: MetadataImage) -> set[str]:
    """Return the topics that a message, or a part of one, refers to by name or by id."""
    found = set()
    for one in structs(root):
        if topic := image.topics_by_id.get(bytes(getattr(one, "topic_id", b""))):
            found.add(topic.name)
        is_topic = "Topic" in type(one).__name__ and "Config" not in type(one).__name__
        for field in (*_TOPIC_FIELDS, "name") if is_topic else _TOPIC_FIELDS:
            if value := getattr(one, field, None):
                found.update(value if isinstance(value, list) else [value])
    return found


def _keep(recent: dict[Key, Value], key: Key, value: Value) -> None:
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > _KEPT_MAX:
        del recent[next(iter(recent))]


class RecentTraffic:
    """The latest error responses and fetch positions of each client."""

    def __init__(self) -> None:
        self.errors: dict[str, int] = {}
        self.fetches: dict[tuple[str, str, int], dict[str, Any]] = {}

    def note_fetch(self, client_id: str, request: messages.FetchRequest, image: MetadataImage) -> None:
        """Remember a fetch as a query for `explain`, and the offset at which the client began."""
        for topic in request.topics:
            for name in topics_in(topic, image):
                for one in topic.partitions:
                    key = (client_id, name, one.partition)
                    query = {
                        "topic": name,
                        "partition": one.partition,
                        "offset": one.fetch_offset,
                        "read_committed": bool(request.isolation_level),
                        "min_bytes": request.min_bytes,
                        "max_wait_ms": request.max_wait_ms,
                    }
                    first = self.fetches.get(key, {"client_id": client_id, "first_offset": one.fetch_offset})
                    _keep(self.fetches, key, first | {"query": query})

    def note_response(self, client_id: str, api: str, response: Struct, image: MetadataImage) -> None:
        """Count the errors in a response."""
        codes = {getattr(one, name, 0) for one in structs(response) for name in _ERROR_FIELDS}
        for code in codes.difference(_ROUTINE):
            topics = ", ".join(sorted(topics_in(response, image))[:5])
            line = f"{api} {topics}".strip() + f" from {client_id!r}: {ErrorCode(code).name}"
            _keep(self.errors, line, self.errors.get(line, 0) + 1)
