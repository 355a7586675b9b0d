"""Which dead letters were sent, stored in the metadata of a consumer group's committed offsets.

The cluster holds it, so the console can continue what the command line began. Ranges of offsets are kept for
each route, `ORIGIN[>DESTINATION][#FILTER]`, and cover only the letters that the route selects. They
therefore stay few when the letters of a missing topic or of another exception alternate with others.

Releases 0.6.0 and 0.7.0 recognised fewer writers, so their routes select other letters. They get the prefixes
`~` and `^` when they are loaded, and keep their meaning.

Sent ranges count only for the topic id that their destination had. Ranges without an id prevent repeats, but
prove nothing to a purge. The ids are an optional field of version 3: release 0.8.0 ignores that field and
drops it when it saves, so whatever it has written is unproven.
"""

import base64
import json
import secrets
import time
import zlib
from bisect import bisect_left
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import accumulate, chain, pairwise
from typing import Any, Final, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import uuid_text
from barnabas.client import admin, groups
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError
from barnabas.operations.redrive.dead_letters import Letter
from barnabas.operations.redrive.destination_ids import DestinationIds

_VERSION: Final = 3
_PREFIX_OF_VERSION: Final = {1: "~", 2: "^", _VERSION: ""}
_HOLES_MAX: Final = 1000
_PLAIN_CHARS_MAX: Final = 1000
"""Longer JSON is compressed, because `offset.metadata.max.bytes` is 4,096 by default."""


class Filter(NamedTuple):
    """Which letters a redrive takes, and how it reads their origin.

    Its text is the exception, and a line of JSON if there is more. Earlier releases take that for an
    exception which no letter has, so they never count a letter as sent by mistake.

    Attributes:
        headers: names that a letter must have, each with its value or with None for any.
    """

    exception: str = ""
    topic_header: str = ""
    headers: tuple[tuple[str, bytes | None], ...] = ()

    def __str__(self) -> str:
        if not (self.topic_header or self.headers):
            return self.exception
        headers = [[name, None if value is None else value.decode("latin-1")] for name, value in self.headers]
        return f"{self.exception}\n{json.dumps([self.topic_header, headers], separators=(',', ':'))}"

    def selects(self, letter: Letter) -> bool:
        if self.exception and self.exception not in letter.exception_names:
            return False
        return all(
            any(name == own and value in (None, content) for own, content in letter.all_headers)
            for name, value in self.headers
        )


@lru_cache(maxsize=256)
def _parse_filter(text: str) -> Filter:
    exception, _, more = text.partition("\n")
    if not more:
        return Filter(exception)
    topic_header, headers = json.loads(more)
    pairs = ((name, None if value is None else value.encode("latin-1")) for name, value in headers)
    return Filter(exception, topic_header, tuple(pairs))


@lru_cache(maxsize=256)
def route_of(origin: str, to: str = "", chosen: Filter = Filter()) -> str:  # noqa: B008 - immutable
    return origin + f">{to}" * (to not in ("", origin)) + f"#{chosen}" * any(chosen)


def route_parts(route: str) -> tuple[str, str, Filter]:
    """Return a route's origin, destination and filter. Raises ValueError or TypeError for a malformed one."""
    topics, _, text = route.lstrip("~^").partition("#")
    origin, _, to = topics.partition(">")
    return origin, to or origin, _parse_filter(text)


@dataclass(slots=True)
class Ranges:
    """For each route, sorted and disjoint [start, stop) pairs of offsets."""

    routes: dict[str, list[tuple[int, int]]] = field(default_factory=dict)

    @property
    def gaps(self) -> int:
        return sum(len(pairs) - 1 for pairs in self.routes.values())

    def has(self, route: str, offset: int) -> bool:
        pairs = self.routes.get(route, [])
        after = bisect_left(pairs, (offset + 1,))
        return after > 0 and offset < pairs[after - 1][1]

    def destinations(self, letter: Letter, offset: int) -> set[str]:
        """Return the destinations of the routes that cover the letter at `offset`."""
        return {to for _, to in self.deliveries(letter, offset)}

    def deliveries(self, letter: Letter, offset: int) -> set[tuple[str, str]]:
        """Return the letter's origin and destination by each route that covers it."""
        previous = letter.product_topic if letter.previous_topic is None else letter.previous_topic
        read_as = {"~": letter.older_topic, "^": previous}
        prefixes = letter.product_topic, f"~{letter.older_topic}", f"^{previous}"
        found = set()
        for route in self.routes:
            if (route.startswith(prefixes) or "\n" in route) and self.has(route, offset):
                origin, to, chosen = route_parts(route)
                topic = letter.topic_by(chosen.topic_header)
                if chosen.selects(letter) and origin == read_as.get(route[:1], topic):
                    found.add((topic, to))
        return found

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

    def clear(self, route: str, span: range) -> None:
        """Remove a span from a route, and from those that select some of its letters."""
        origin, to, chosen = route_parts(route)
        for one in list(self.routes):
            *topics, other = route_parts(one)
            if topics == [origin, to] and chosen in (other, Filter(topic_header=other.topic_header)):
                self.remove(one, span.start, span.stop)

    def steps(self) -> dict[str, list[int]]:
        """Return each route's bounds as distances from the previous one, which compress well."""
        return {
            route: [high - low for low, high in pairwise(chain([0], *pairs))]
            for route, pairs in self.routes.items()
        }

    @classmethod
    def from_steps(cls, steps: Mapping[str, Iterable[int]], prefix: str = "") -> Ranges:
        bounds = {
            route if route.startswith(("~", "^")) else prefix + route: list(accumulate(map(int, one)))
            for route, one in steps.items()
        }
        return cls({route: list(zip(one[::2], one[1::2], strict=True)) for route, one in bounds.items()})


def _ends(ranges: Ranges) -> dict[str, int]:
    """Return the offset after each destination's last range."""
    ends: dict[str, int] = {}
    for route, pairs in ranges.routes.items():
        destination = route_parts(route)[1]
        ends[destination] = max([ends.get(destination, 0), *(stop for _, stop in pairs)])
    return ends


class Beginning(NamedTuple):
    """The time and the partition's end at a first save. A lost progress may have covered earlier letters."""

    time_ms: int
    end_offset: int


@dataclass(slots=True)
class PartitionProgress:
    """The progress in one partition of a dead letter topic.

    Attributes:
        unsure: letters whose sending began, but was not recorded as finished.
        unsure_since_ms: a copy of an unsure letter with this timestamp or a later one shows that it was sent.
        destination_ids: destination -> the id that was stored with its sent ranges.
        unproven_before: destination -> the offset below which its ranges were recorded without an id.
        recreated_before: destination -> the offset below which letters are older than its recreation.
        began: when this progress was first saved, or None if an earlier release did that, or nobody has.
    """

    sent: Ranges = field(default_factory=Ranges)
    unsure: Ranges = field(default_factory=Ranges)
    unsure_since_ms: int | None = None
    destination_ids: dict[str, str] = field(default_factory=dict)
    unproven_before: dict[str, int] = field(default_factory=dict)
    recreated_before: dict[str, int] = field(default_factory=dict)
    began: Beginning | None = None

    @property
    def unproven(self) -> Ranges:
        """The sent ranges that may have gone to an earlier topic of the same name."""
        found = Ranges()
        for route, pairs in self.sent.routes.items():
            limit = self.unproven_before.get(route_parts(route)[1], 0)
            if below := [(start, min(stop, limit)) for start, stop in pairs if start < limit]:
                found.routes[route] = below
        return found

    def forget_before(self, offset: int) -> None:
        """Drop the ranges of deleted letters, whose gaps would otherwise count for ever."""
        for ranges in (self.sent, self.unsure):
            for route in list(ranges.routes):
                ranges.remove(route, 0, offset)
        self.recreated_before = {name: end for name, end in self.recreated_before.items() if end > offset}

    def mark_sent(self, route: str, span: range, failed: Iterable[int]) -> bool:
        """Record that a route's letters in `span` were sent, except the `failed` offsets.

        If there is no room for those gaps, record the span as unsure instead and return False. A letter that
        wrongly counts as sent would be lost when its topic is purged.
        """
        trial = Ranges(dict(self.sent.routes))
        trial.add(route, span.start, span.stop)
        for offset in failed:
            trial.remove(route, offset, offset + 1)
        if trial.gaps > max(_HOLES_MAX, self.sent.gaps):
            self.unsure.add(route, span.start, span.stop)
            return False
        self.sent = trial
        self.unsure.remove(route, span.start, span.stop)
        return True


def default_group(topic: str) -> str:
    return f"barnabas-redrive-{topic}"


def is_progress(metadata: str) -> bool:
    """Return whether the metadata of a committed offset begins as a redrive writes it."""
    try:
        if not metadata.startswith("{"):
            metadata = zlib.decompressobj().decompress(base64.b85decode(metadata), _PLAIN_CHARS_MAX).decode()
    except ValueError, zlib.error:
        return False
    return all(f'"{name}":' in metadata for name in ("writer", "topic_id", "sent"))


class ProgressStore:
    """Loads and saves the progress of one dead letter topic. Methods raise ClientError."""

    def __init__(self, cluster: Cluster, topic: str, group: str) -> None:
        self._cluster, self._topic, self._group = cluster, topic, group
        self._topic_id = uuid_text(cluster.topic(topic).topic_id)
        self._writer = secrets.token_hex(4)
        self._stored = self._fetch()
        self.destinations = DestinationIds(cluster)

    @property
    def is_empty(self) -> bool:
        return not self._stored

    def has(self, partition: int) -> bool:
        return partition in self._stored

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
        """Return a partition's progress, without what was sent to topics that have since been recreated.

        Unsure ranges stay, because their letters are looked for in the current topic.
        """
        progress = self._parse(partition)
        for name, end in _ends(progress.sent).items():
            stored_id, current_id = progress.destination_ids.get(name), self.destinations.look_up(name)
            if current_id is None:  # another user or broker may still see the topic
                continue
            if not stored_id or not current_id:
                progress.unproven_before[name] = end
            elif stored_id != current_id:
                progress.unproven_before.pop(name, None)
                progress.recreated_before[name] = max(end, progress.recreated_before.get(name, 0))
                for route in list(progress.sent.routes):
                    if route_parts(route)[1] == name:
                        del progress.sent.routes[route]
        return progress

    def _parse(self, partition: int) -> PartitionProgress:
        if partition not in self._stored:
            return PartitionProgress()
        try:
            text = self._stored[partition]
            document = json.loads(text if text.startswith("{") else zlib.decompress(base64.b85decode(text)))
            if document["topic_id"] != self._topic_id:  # a commit can arrive after its topic was recreated
                return PartitionProgress()
            prefix, since_ms = _PREFIX_OF_VERSION[document.get("version", 1)], document.get("since_ms")
            sent, unsure = (Ranges.from_steps(document[name], prefix) for name in ("sent", "unsure"))
            for route in (*sent.routes, *unsure.routes):
                route_parts(route)
            progress = PartitionProgress(sent, unsure, None if since_ms is None else int(since_ms))
            progress.recreated_before = {
                name: int(end) for name, end in document.get("recreated", {}).items()
            }
            if began := document.get("began"):
                progress.began = Beginning(*map(int, began))
            if "destinations" in document:
                for name, (topic_id, offset) in zip(
                    sorted(_ends(sent)), document["destinations"], strict=True
                ):
                    if topic_id:
                        progress.destination_ids[name] = topic_id
                        progress.unproven_before[name] = int(offset)
            return progress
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

    def mark_sent(self, record: ConsumedRecord, route: str) -> None:
        """Record that one letter was sent."""
        progress, span = self.load(record.partition), range(record.offset, record.offset + 1)
        is_recorded = progress.mark_sent(route, span, ())
        self.save(record.partition, span.stop, progress)
        if not is_recorded:
            raise ClientError(f"the progress has more than {_HOLES_MAX:,} gaps")

    def check_alone(self) -> None:
        """Raise if another redrive has saved since this one last did."""
        if self._fetch() != self._stored:
            raise ClientError(f"another redrive of {self._topic} is running, or its group was changed")

    def save(self, partition: int, position: int, progress: PartitionProgress) -> None:
        if partition not in self._stored:
            end = admin.list_offsets(self._cluster, self._topic, [partition], admin.LATEST)[partition]
            progress.began = Beginning(time.time_ns() // 1_000_000, end)
        document = {
            "version": _VERSION,
            "writer": self._writer,
            "topic_id": self._topic_id,
            "sent": progress.sent.steps(),
            "unsure": progress.unsure.steps(),
            "since_ms": progress.unsure_since_ms,
        }
        optional: dict[str, object]
        optional = {"destinations": self._destination_rows(progress), "recreated": progress.recreated_before}
        optional |= {"began": progress.began} if progress.began else {}
        try:
            self._commit(partition, position, document | optional)
        except BrokerError as error:
            if error.code != ErrorCode.OFFSET_METADATA_TOO_LARGE:
                raise
            self._commit(partition, position, document)  # which still prevents repeats

    def _destination_rows(self, progress: PartitionProgress) -> list[tuple[str, int]]:
        """Return each destination's id and the end of its unproven ranges, in the order of their names."""
        rows, unproven_ends = [], _ends(progress.unproven)
        for name in sorted(_ends(progress.sent)):
            topic_id = self.destinations.look_up(name)
            if topic_id is None:
                topic_id = progress.destination_ids.get(name, "")
            rows.append((topic_id, unproven_ends.get(name, 0)))
        return rows

    def _commit(self, partition: int, position: int, document: Mapping[str, Any]) -> None:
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
