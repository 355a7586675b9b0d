"""Which dead letters were sent, stored in the metadata of a consumer group's committed offsets.

The cluster holds it, so the console can continue what the command line began. Ranges of offsets are kept for
each route, which is an origin topic with an optional other destination. They therefore stay few when the
letters of a missing topic alternate with others.
"""

import base64
import json
import secrets
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError

_HOLES_MAX: Final = 100
_PLAIN_CHARS_MAX: Final = 1000
"""Longer JSON is compressed, because `offset.metadata.max.bytes` is 4,096 by default."""


@dataclass(slots=True)
class Ranges:
    """For each route, sorted and disjoint [start, stop) pairs of offsets."""

    routes: dict[str, list[tuple[int, int]]] = field(default_factory=dict)

    def has(self, route: str, offset: int) -> bool:
        return any(start <= offset < stop for start, stop in self.routes.get(route, ()))

    def add(self, route: str, start: int, stop: int) -> None:
        apart = []
        for low, high in self.routes.get(route, ()):
            if high < start or low > stop:
                apart.append((low, high))
            else:
                start, stop = min(start, low), max(stop, high)
        self.routes[route] = sorted([*apart, (start, stop)])

    def remove(self, route: str, start: int, stop: int) -> None:
        pairs = self.routes.pop(route, ())
        parts = (part for low, high in pairs for part in ((low, min(high, start)), (max(low, stop), high)))
        if left := [(low, high) for low, high in parts if low < high]:
            self.routes[route] = left


@dataclass(slots=True)
class PartitionProgress:
    """The progress in one partition of a dead letter topic.

    Attributes:
        unsure: letters whose sending began, but was not recorded as finished.
        forgotten: how many failed letters are within `sent`, for lack of room.
    """

    sent: Ranges = field(default_factory=Ranges)
    unsure: Ranges = field(default_factory=Ranges)
    forgotten: int = 0

    def mark_sent(self, route: str, span: range, failed: Iterable[int]) -> None:
        """Record that a route's letters in `span` were sent, except the `failed` offsets."""
        holes = [offset for offset in failed if not self.sent.has(route, offset)]
        self.sent.add(route, span.start, span.stop)
        for at, offset in enumerate(holes):
            if sum(len(pairs) - 1 for pairs in self.sent.routes.values()) >= _HOLES_MAX:
                self.forgotten += len(holes) - at
                break
            self.sent.remove(route, offset, offset + 1)


def default_group(topic: str) -> str:
    return f"barnabas-redrive-{topic}"


class ProgressStore:
    """Loads and saves the progress of one dead letter topic. Methods raise ClientError."""

    def __init__(self, cluster: Cluster, topic: str, group: str) -> None:
        self._cluster, self._topic, self._group = cluster, topic, group
        self._writer = secrets.token_hex(4)
        self._stored = self._fetch()

    def _fetch(self) -> dict[int, str]:
        try:
            found = groups.committed_with_metadata(self._cluster, self._group)
        except BrokerError as error:
            if error.code != ErrorCode.GROUP_AUTHORIZATION_FAILED:
                raise
            reason = "a redrive keeps its progress there, and needs Read on it; or choose another group"
            raise BrokerError(error.code, error.subject, reason) from None
        return {number: text for (topic, number), (_, text) in found.items() if topic == self._topic}

    def load(self, partition: int) -> PartitionProgress:
        if partition not in self._stored:
            return PartitionProgress()
        try:
            text = self._stored[partition]
            document = json.loads(text if text.startswith("{") else zlib.decompress(base64.b85decode(text)))
            sent, unsure = (
                Ranges({route: [(int(a), int(b)) for a, b in pairs] for route, pairs in routes.items()})
                for routes in (document["sent"], document["unsure"])
            )
            return PartitionProgress(sent, unsure, int(document["forgotten"]))
        except (
            ValueError,
            LookupError,
            TypeError,
            AttributeError,
            ArithmeticError,
            RecursionError,
            zlib.error,
        ):
            raise ClientError(
                f"group {self._group} has offsets that no redrive committed; choose another group"
            ) from None

    def check_alone(self) -> None:
        """Raise if another redrive has saved since this one last did."""
        if self._fetch() != self._stored:
            raise ClientError(f"another redrive of {self._topic} is running, or its group was changed")

    def save(self, partition: int, position: int, progress: PartitionProgress) -> None:
        document = {
            "writer": self._writer,
            "sent": progress.sent.routes,
            "unsure": progress.unsure.routes,
            "forgotten": progress.forgotten,
        }
        text = json.dumps(document, separators=(",", ":"))
        if len(text) > _PLAIN_CHARS_MAX:
            text = base64.b85encode(zlib.compress(text.encode())).decode()
        try:
            groups.commit_offsets(
                self._cluster, self._group, {(self._topic, partition): position}, metadata=text
            )
        except BrokerError as error:
            if error.code != ErrorCode.OFFSET_METADATA_TOO_LARGE:
                raise
            reason = "raise offset.metadata.max.bytes, or redrive each origin with a group of its own"
            raise BrokerError(error.code, error.subject, reason) from None
        self._stored[partition] = text
