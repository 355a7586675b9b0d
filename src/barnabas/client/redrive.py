"""Sends dead letters back to their origins, at least once and in the order of each partition.

The letters are handled in chunks. A chunk is recorded as unsure, sent, and then recorded as sent, so after
any interruption the next preview knows which letters may arrive twice. A preview takes the same steps
without writing. The ends of the range are fixed beforehand, so letters that fail again cause no loop.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.dead_letters import Letter, parse_letter
from barnabas.client.errors import BrokerError, error_name
from barnabas.client.redrive_progress import PartitionProgress, ProgressStore, default_group
from barnabas.client.resend import Copy, Sender
from barnabas.client.selection import Selection, is_internal, read_offsets, user_topic
from barnabas.security.resources import Operation

LETTER_HEADER: Final = "barnabas.redrive.letter"
"""Names the letter that a record was sent from, as TOPIC:PARTITION:OFFSET, so consumers can deduplicate."""

CHUNK_LETTERS: Final = 1000
_CHUNK_BYTES: Final = 16 << 20
_NAMES_MAX: Final = 1000
"""Limits the distinct destinations, which the letters choose."""

_CLOCK_SKEW_MS: Final = 1000
_NOT_AVAILABLE: Final = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
)


@dataclass(slots=True)
class Item:
    """A selected letter that was not sent before. It either has a `problem`, or its `copy` is sent."""

    record: ConsumedRecord
    letter: Letter
    route: str
    destination: str
    copy: Copy
    problem: str = ""
    is_from_origin: bool = False
    lost_headers: bool = False


@dataclass(slots=True)
class Tally:
    """What a preview or a redrive has seen so far.

    Attributes:
        offsets: how many of the selected offsets were passed.
        sent: destination -> letters.
        failed: problem -> letters.
        unrecorded: letters that were sent, but are recorded as unsure for lack of room.
        twice: partition -> the span of the sent letters that an interrupted redrive may have sent too.
    """

    offsets: int = 0
    sent: Counter[str] = field(default_factory=Counter)
    failed: Counter[str] = field(default_factory=Counter)
    sent_before: int = 0
    from_origin: int = 0
    lost_headers: int = 0
    returned: int = 0
    unrecorded: int = 0
    twice: dict[int, range] = field(default_factory=dict)

    def notes(self) -> list[str]:
        """Return sentences about whatever is unusual."""
        counts = {
            "Left out because an earlier redrive sent them": self.sent_before,
            "Sent between too many failures to record, so the next redrive sends them again": self.unrecorded,
            "Without a value, and read from their origin": self.from_origin,
            "Without the record's own headers, because the origin cannot supply them": self.lost_headers,
            "Came back after an earlier redrive": self.returned,
        }
        return [f"{text}: {count:,}." for text, count in counts.items() if count]


def twice_texts(*spans: tuple[int, range] | None) -> list[str]:
    """Return a warning for each partition and span of offsets."""
    return [
        f"The letters of partition {partition} at offsets {span[0]} to {span[-1]} may be sent twice."
        for partition, span in filter(None, spans)
    ]


class Redrive:
    """One pass over a dead letter topic, as a preview or for real. Methods raise ClientError.

    Args:
        spans: partition -> offsets, below the last stable offset.
        to: a topic for all letters, instead of their origins.
        origin: take only the letters from this topic.
        again: also take the letters that were sent before.

    Attributes:
        in_flight: the partition and offsets that are recorded as unsure right now.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        spans: Mapping[int, range],
        *,
        to: str = "",
        origin: str = "",
        again: bool = False,
        group: str = "",
    ) -> None:
        self._cluster, self._topic, self._spans = cluster, topic, spans
        self._to, self._origin, self._again = to, origin, again
        if to:
            user_topic(cluster, to)
        self._store = ProgressStore(cluster, topic, group or default_group(topic))
        self._obstacles: dict[str, str] = {}
        self._senders: dict[str, Sender] = {}
        self.offsets = sum(map(len, spans.values()))
        self.tally = Tally()
        self.in_flight: tuple[int, range] | None = None

    def run(self, *, is_preview: bool) -> Iterator[list[Item]]:
        """Yield each chunk's items once it is done. Stopping at a yield leaves nothing unsure."""
        if self._again and not is_preview:
            self._forget_sent()
        for partition, span in self._spans.items():
            progress, passed = self._store.load(partition), self.tally.offsets
            marked: dict[str, int] = {}
            for records in self._chunks(partition, span):
                pending = [self._items(records, progress)]
                while pending:
                    items = pending.pop()
                    if not self._complete(items):
                        pending += items[len(items) // 2 :], items[: len(items) // 2]
                        continue
                    unsure = [one for one in items if progress.unsure.has(one.route, one.record.offset)]
                    if not is_preview:
                        self._send(items, progress, marked, span.start)
                    self._count(items, unsure)
                    self.tally.offsets = passed + records[-1].offset + 1 - span.start
                    yield items
            self.tally.offsets = passed + len(span)

    def unsure_spans(self) -> list[tuple[int, range]]:
        """Return each partition's selected offsets that are recorded as unsure, without reading a letter."""
        found = []
        for partition, span in self._spans.items():
            routes = self._store.load(partition).unsure.routes.values()
            parts = (range(max(low, span.start), min(high, span.stop)) for one in routes for low, high in one)
            found += [(partition, one) for one in dict.fromkeys(parts) if one]
        return found

    def _forget_sent(self) -> None:
        """Mark the selected letters as not sent, so that a redrive without `again` can continue this one."""
        for partition, span in self._spans.items():
            progress = self._store.load(partition)
            if span and progress.sent.routes:
                for route in list(progress.sent.routes):
                    origin, _, to = route.partition(">")
                    if to == self._to and self._origin in ("", origin):
                        progress.sent.remove(route, span.start, span.stop)
                self._store.save(partition, span.start, progress)

    def _chunks(self, partition: int, span: range) -> Iterator[list[ConsumedRecord]]:
        chunk, size_bytes = [], 0
        for record in read_offsets(self._cluster, self._topic, partition, span, read_committed=True):
            chunk.append(record)
            size_bytes += Copy(record.key, record.value, record.headers).size_bytes
            if len(chunk) == CHUNK_LETTERS or size_bytes > _CHUNK_BYTES:
                yield chunk
                chunk, size_bytes = [], 0
        if chunk:
            yield chunk

    def _items(self, records: Sequence[ConsumedRecord], progress: PartitionProgress) -> list[Item]:
        items = []
        for record in records:
            letter = parse_letter(record)
            route = f"{letter.topic}>{self._to}" if self._to else letter.topic
            if self._origin and letter.topic != self._origin:
                continue
            if not self._again and progress.sent.has(route, record.offset):
                self.tally.sent_before += 1
                continue
            destination, copy = self._to or letter.topic, Copy(letter.key, letter.value, letter.headers)
            items.append(Item(record, letter, route, destination, copy, self._obstacle(destination)))
        return items

    def _obstacle(self, topic: str) -> str:
        """Return why no letter can be sent to a topic, or ""."""
        if not topic:
            return "no header names its origin; choose a topic to send it to"
        if topic not in self._obstacles:
            if len(self._obstacles) == _NAMES_MAX:
                return f"the letters name more than {_NAMES_MAX:,} origins; choose one"
            self._obstacles[topic] = self._find_obstacle(topic)
        return self._obstacles[topic]

    def _find_obstacle(self, topic: str) -> str:
        if topic == self._topic:
            return f"{topic} is the dead letter topic itself"
        try:
            if is_internal(self._cluster.topic(topic)):
                return f"{topic} is an internal topic"
            if admin.permitted_topics(self._cluster, [topic], Operation.WRITE):
                return ""
        except BrokerError as error:
            if error.code not in _NOT_AVAILABLE:
                raise
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                return f"topic {topic} does not exist"
        return f"not authorized to write to {topic}"

    def _complete(self, items: Sequence[Item]) -> bool:
        """Take what the letters lack from their origins. Return False, unchanged, if that is too much."""
        needy = [
            one for one in items if not one.problem and (one.letter.value is None or one.letter.lacks_headers)
        ]
        wanted: dict[tuple[str, int], set[int]] = {}
        for letter in (one.letter for one in needy):
            if letter.topic and letter.partition is not None and letter.offset is not None:
                wanted.setdefault((letter.topic, letter.partition), set()).add(letter.offset)
        found: dict[tuple[str, int | None, int | None], ConsumedRecord] = {}
        denied, size_bytes = set(), 0
        for (topic, partition), offsets in wanted.items():
            try:
                for record in self._read_origin(topic, partition, offsets):
                    found[topic, partition, record.offset] = record
                    size_bytes += Copy(record.key, record.value, record.headers).size_bytes
                    if size_bytes > _CHUNK_BYTES and len(items) > 1:
                        return False
            except BrokerError as error:
                if error.code not in _NOT_AVAILABLE:
                    raise
                if error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    denied.add(topic)
        for one in needy:
            _merge(one, found.get(one.letter[:3]), is_denied=one.letter.topic in denied)
        return True

    def _read_origin(self, topic: str, partition: int, offsets: set[int]) -> Iterator[ConsumedRecord]:
        if partition < len(self._cluster.topic(topic).partitions):
            held = Selection(partitions=[partition]).spans(self._cluster, topic, read_committed=True)
            present = sorted(one for one in offsets if one in held[partition])
            yield from read_offsets(self._cluster, topic, partition, present, read_committed=True)

    def _send(
        self, items: Sequence[Item], progress: PartitionProgress, marked: dict[str, int], start: int
    ) -> None:
        """Send the items and save the progress. `marked` has the offset up to which each route is done."""
        if not items:
            return
        partition, span = items[0].record.partition, _span(items)
        if ready := [one for one in items if not one.problem]:
            routes = {one.route for one in ready}
            self._store.check_alone()
            for route in routes:
                progress.unsure.add(route, span.start, span.stop)
            self._store.save(partition, span.start, progress)
            self.in_flight = partition, _span(ready)
            self._deliver(ready)
            for route in routes:
                progress.unsure.remove(route, span.start, span.stop)
                own = [one for one in items if one.route == route]
                failed = [one.record.offset for one in own if one.problem]
                done = range(marked.get(route, start), span.stop)
                if len(failed) < len(own) and not progress.mark_sent(route, done, failed):
                    self.tally.unrecorded += len(own) - len(failed)
            self._store.check_alone()
            self._store.save(partition, span.stop, progress)
            self.in_flight = None
        known = (one for one in items if one.destination in self._obstacles)  # which bounds `marked`
        marked.update((one.route, span.stop) for one in known)

    def _deliver(self, items: Sequence[Item]) -> None:
        batches: dict[tuple[str, int], list[Item]] = {}
        for one in items:
            if (topic := one.destination) not in self._senders:
                self._senders[topic] = Sender(self._cluster, topic)
            preferred = one.letter.partition if topic == one.letter.topic else None
            partition = self._senders[topic].partition_for(one.copy.key, preferred, one.record.partition)
            batches.setdefault((topic, partition), []).append(one)
        for (topic, partition), batch in batches.items():
            results = self._senders[topic].send(partition, [_stamped(one) for one in batch])
            for one, result in zip(batch, results, strict=True):
                if isinstance(result, BrokerError):
                    one.problem = f"{topic} refuses it: {error_name(result.code)}"

    def _count(self, items: Sequence[Item], unsure: Sequence[Item]) -> None:
        tally = self.tally
        for one in items:
            if one.problem:
                tally.failed[one.problem] += 1
                continue
            tally.sent[one.destination] += 1
            tally.from_origin += one.is_from_origin
            tally.lost_headers += one.lost_headers
            tally.returned += any(name == LETTER_HEADER for name, _ in one.copy.headers)
        if unsure := [one for one in unsure if not one.problem]:
            partition, span = unsure[0].record.partition, _span(unsure)
            tally.twice[partition] = range(tally.twice.get(partition, span).start, span.stop)


def _span(items: Sequence[Item]) -> range:
    return range(items[0].record.offset, items[-1].record.offset + 1)


def _stamped(item: Item) -> Copy:
    (key, value, headers), record = item.copy, item.record
    stamp = LETTER_HEADER, f"{record.topic}:{record.partition}:{record.offset}".encode()
    return Copy(key, value, [*(one for one in headers if one[0] != LETTER_HEADER), stamp])


def _merge(item: Item, original: ConsumedRecord | None, *, is_denied: bool) -> None:
    """Complete an item from the record at its origin, unless that is another record.

    A null value is sent only if the origin has a tombstone, because it deletes a key from a compacted topic.
    """
    letter = item.letter
    if original is None:
        reason = "reading its origin is not authorized" if is_denied else "its origin has no committed record"
    elif letter.key not in (None, original.key):
        reason = "the record at its origin has another key"
    elif original.timestamp_ms > item.record.timestamp_ms + _CLOCK_SKEW_MS:  # the topic was recreated
        reason = "the record at its origin is newer than the letter"
    else:
        item.is_from_origin = letter.value is None
        item.copy = Copy(
            original.key,
            original.value if item.is_from_origin else letter.value,
            original.headers if letter.lacks_headers else letter.headers,
        )
        return
    if letter.value is None:
        item.problem = f"it has no value, and {reason if letter.topic else 'no header names its origin'}"
    else:
        item.lost_headers = True
