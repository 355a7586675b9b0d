"""Sends dead letters back to their origins, at least once and in the order of each partition.

The letters are handled in chunks. A chunk is recorded as unsure, sent, and then recorded as sent, so after
any interruption the next preview knows which letters may arrive twice. A preview takes the same steps
without writing. The ends of the range are fixed beforehand, so letters that fail again cause no loop.
"""

import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.dead_letters import Letter, parse_letter
from barnabas.client.errors import BrokerError, ClientError, error_name
from barnabas.client.origins import CLOCK_SKEW_MS, NOT_AVAILABLE, PAUSE_RECORDS, Origins, SentRecords
from barnabas.client.redrive_progress import (
    PartitionProgress,
    ProgressStore,
    default_group,
    route_of,
    route_parts,
)
from barnabas.client.resend import Copy, Sender
from barnabas.client.selection import Selection, is_internal, read_offsets, user_topic
from barnabas.security.resources import Operation

LETTER_HEADER: Final = "barnabas.redrive.letter"
"""Names the letter that a record was sent from, as TOPIC:PARTITION:OFFSET."""

RECORD_HEADER: Final = "barnabas.redrive.record"
"""Names the record that first failed in the same way, so a consumer that has handled it can drop the copy."""

NO_ORIGIN: Final = "?"
_NAMES_NO_ORIGIN: Final = "no header names its origin; choose a topic to send it to"
SENT_BEFORE: Final = "Its record was sent before."
CHUNK_LETTERS: Final = 1000
_CHUNK_BYTES: Final = 16 << 20
_NAMES_MAX: Final = 1000
"""Limits the distinct destinations and exceptions, which the letters choose."""

FACTS: Final = {
    "same_record": "Left out because another letter sends the same record",
    "superseded": "Left out because the compacted origin has since changed or deleted the key",
    "overwrites": "Replacing a newer value or reviving a deleted key in the compacted origin",
    "unchecked": "Not checked for a newer value, which needs Read and DescribeConfigs on the origin",
    "differs": "Different from the record in the origin; the letter's version is used",
    "restored": "Different from the record in the origin; the origin's version is used",
    "unrestored": "Used in the letter's version, because the origin cannot supply the record",
    "uncompared": "Not compared with the record, because the origin is unavailable",
    "newer_origin": "Read from a newer record; its producer's clock was ahead, or its topic was recreated",
    "sent_elsewhere": "Already sent to another topic",
    "untracked": "Possibly a repeated record, because there are too many letters to compare",
}
"""What may surprise the user about a letter, by its key in JSON output."""


@dataclass(slots=True)
class Item:
    """A selected letter that was not sent before, and the `copy` to send unless it has a `problem`.

    Attributes:
        original: the record that failed, if its origin still has it.
        facts: keys of FACTS.
    """

    record: ConsumedRecord
    letter: Letter
    route: str
    destination: str
    copy: Copy
    problem: str = ""
    is_from_origin: bool = False
    lost_headers: bool = False
    original: ConsumedRecord | None = None
    facts: list[str] = field(default_factory=list)

    @property
    def is_sent(self) -> bool:
        return self.is_done and "same_record" not in self.facts

    @property
    def is_done(self) -> bool:
        """Whether this or another letter sends the record."""
        return not self.problem and "superseded" not in self.facts

    def stamped(self) -> Copy:
        """Return the copy, with the headers that name the letter and the record."""
        (key, value, headers), stamps = self.copy, {}
        for name, place in ((LETTER_HEADER, self.record[:3]), (RECORD_HEADER, self.letter[:3])):
            if place[0] and None not in place:
                stamps[name] = ":".join(map(str, place)).encode()
        first = dict(headers).get(RECORD_HEADER) or b""
        if first.startswith(f"{self.letter.topic}:".encode()):  # applications forward headers to other topics
            stamps[RECORD_HEADER] = first
        return Copy(key, value, [*(one for one in headers if one[0] not in stamps), *stamps.items()])


@dataclass(slots=True)
class Tally:
    """What a preview or a redrive has seen so far.

    Attributes:
        offsets: how many of the selected offsets were passed.
        sent: destination -> letters.
        failed: problem -> letters.
        facts, exceptions: a key of FACTS, or a root cause's class -> letters.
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
    facts: Counter[str] = field(default_factory=Counter)
    exceptions: Counter[str] = field(default_factory=Counter)

    def warnings(self) -> list[str]:
        return [f"{text}: {self.facts[name]:,}." for name, text in FACTS.items() if self.facts[name]]

    def notes(self) -> list[str]:
        """Return sentences about whatever is unusual."""
        counts = {
            "Left out because an earlier redrive sent them": self.sent_before,
            "Sent between too many failures to record, so the next redrive sends them again": self.unrecorded,
            "Without a value, and read from their origin": self.from_origin,
            "Without the record's own headers, because the origin cannot supply them": self.lost_headers,
            "Came back after an earlier redrive": self.returned,
            f"Without an origin; {NO_ORIGIN} as the origin selects only these": self.failed[_NAMES_NO_ORIGIN],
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
        origin: take only the letters from this topic, or with NO_ORIGIN those that name none.
        again: also take the letters that were sent before.
        exception: take only the letters with this root cause.
        prefer: whose version of a record is sent if they differ, the "letter" or the "origin".
        superseded: also send the letters whose key has changed in a compacted origin.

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
        exception: str = "",
        prefer: str = "letter",
        superseded: bool = False,
        partitioner: str = "java",
    ) -> None:
        if again and exception:  # the progress could not say which letters are left
            raise ClientError("letters that were sent before cannot be selected by exception")
        self._exception, self._prefer = exception, prefer
        self._superseded, self._partitioner = superseded, partitioner
        self._origins, self._sent = Origins(cluster), SentRecords()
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
        """Yield each chunk's items once it is done, and none during a long scan.

        Stopping at a yield leaves nothing unsure.
        """
        recall = iter(()) if self._again else self._recall_sent()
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
                    if items:
                        yield from recall  # runs once
                        yield from self._hold_superseded(items)
                    unsure = [
                        one
                        for one in items
                        if one.destination in progress.unsure.destinations(one.letter, one.record.offset)
                    ]
                    if is_preview:
                        self._deliver(items, is_preview=True)
                    else:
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
                    origin, to, _ = route_parts(route)
                    if to == (self._to or origin) and self._origin in ("", origin or NO_ORIGIN):
                        progress.sent.remove(route, span.start, span.stop)
                self._store.save(partition, span.start, progress)

    def _recall_sent(self) -> Iterator[list[Item]]:
        """Learn which records earlier redrives sent, from the letters that the topic still has."""
        for partition in range(len(self._cluster.topic(self._topic).partitions)):
            sent = self._store.load(partition).sent
            if not (pairs := [pair for one in sent.routes.values() for pair in one]):
                continue
            held = Selection(partitions=[partition]).spans(self._cluster, self._topic, read_committed=True)
            start, stop = min(pairs)[0], max(high for _, high in pairs)
            span = range(max(start, held[partition].start), min(stop, held[partition].stop))
            records = read_offsets(self._cluster, self._topic, partition, span, read_committed=True)
            for count, record in enumerate(records, 1):
                letter = parse_letter(record)
                if (self._to or letter.topic) in sent.destinations(letter, record.offset):
                    self._sent.add(letter, record.timestamp_ms)
                if count % PAUSE_RECORDS == 0:
                    yield []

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
            if self._origin not in ("", letter.topic or NO_ORIGIN):
                continue
            if self._exception and self._exception not in letter.exception_names:
                continue
            destination, sent_to = self._to or letter.topic, progress.sent.destinations(letter, record.offset)
            if destination in sent_to and not self._again:
                self.tally.sent_before += 1
                continue
            route, copy = route_of(letter.topic, self._to, self._exception), Copy(*letter[3:6])
            items.append(item := Item(record, letter, route, destination, copy, self._obstacle(destination)))
            item.facts += ["sent_elsewhere"] * bool(sent_to - {destination})
        return items

    def _obstacle(self, topic: str) -> str:
        """Return why no letter can be sent to a topic, or ""."""
        if not topic:
            return _NAMES_NO_ORIGIN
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
            if error.code not in NOT_AVAILABLE:
                raise
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                return f"topic {topic} does not exist"
        return f"not authorized to write to {topic}"

    def _complete(self, items: Sequence[Item]) -> bool:
        """Compare the letters with their origins. Return False, unchanged, if that is too much to hold."""
        ready, size_bytes = [one for one in items if not one.problem], 0
        needy = [one.letter for one in ready if self._needs_origin(one)]
        found: dict[tuple[str, int | None, int | None], ConsumedRecord] = {}
        for record in self._origins.records((one.letter for one in ready), needy):
            found[record[:3]] = record
            size_bytes += Copy(record.key, record.value, record.headers).size_bytes
            if size_bytes > _CHUNK_BYTES and len(items) > 1:
                return False
        for one in ready:
            self._merge(one, found.get(one.letter[:3]))
        return True

    def _needs_origin(self, item: Item) -> bool:
        """Whether the origin decides what is sent, instead of only what is warned about."""
        letter = item.letter
        is_restored = self._prefer == "origin" and item.destination == letter.topic
        return letter.value is None or letter.lacks_headers or is_restored or "compact" in self._policy(item)

    def _policy(self, item: Item) -> str:
        """Return the `cleanup.policy` under which an item may replace a newer value, or "unknown"."""
        if item.problem or item.destination != item.letter.topic:
            return ""
        return self._origins.config(item.destination).get("cleanup.policy", "unknown")

    def _merge(self, item: Item, original: ConsumedRecord | None) -> None:
        """Complete an item from the record at its origin, unless that is another record.

        A null value is sent only if the origin has a tombstone, because it deletes a compacted key.
        """
        letter, written_ms = item.letter, item.record.timestamp_ms
        if (reason := self._origins.mismatch(letter, written_ms, original)) or original is None:
            if letter.value is None:
                item.problem = (
                    f"it has no value, and {reason if letter.topic else 'no header names its origin'}"
                )
            item.lost_headers = letter.lacks_headers
            item.facts += ["unrestored"] * (self._prefer == "origin")
            item.facts += ["uncompared"] * (letter[:2] in self._origins.unavailable)
            return
        item.original, item.is_from_origin = original, letter.value is None
        item.copy = Copy(
            original.key if item.is_from_origin or letter.lacks_headers else letter.key,
            original.value if item.is_from_origin else letter.value,
            original.headers if letter.lacks_headers else letter.headers,
        )
        if (
            item.is_from_origin
            and letter.lacks_headers
            and original.timestamp_ms > written_ms + CLOCK_SKEW_MS
        ):
            item.facts.append("newer_origin")
        record = Copy(original.key, original.value, original.headers)
        if item.copy[:2] != record[:2] or set(item.copy.headers) != set(record.headers):
            item.copy = record if self._prefer == "origin" else item.copy
            item.facts.append("restored" if self._prefer == "origin" else "differs")

    def _hold_superseded(self, items: Sequence[Item]) -> Iterator[list[Item]]:
        keyed = [one for one in items if one.copy.key is not None]
        compacted = [one for one in keyed if "compact" in self._policy(one) and not self._is_repeat(one)]
        letters = [
            one.letter._replace(key=(one.original or one.copy).key, value=one.copy.value) for one in compacted
        ]
        for _ in self._origins.scan(letters):
            yield []
        for one, letter in zip(compacted, letters, strict=True):
            if letter.topic in self._origins.denied:
                one.facts.append("unchecked")
            elif self._origins.is_superseded(letter):
                one.facts.append("overwrites" if self._superseded else "superseded")
        for one in keyed:
            one.facts += ["unchecked"] * (self._policy(one) == "unknown")

    def _is_repeat(self, item: Item, among: SentRecords | None = None) -> bool:
        return (among or self._sent).has(item.letter, item.record.timestamp_ms, item.original)

    def _send(
        self, items: Sequence[Item], progress: PartitionProgress, marked: dict[str, int], start: int
    ) -> None:
        """Send the items and save the progress. `marked` has the offset up to which each route is done."""
        if not items:
            return
        partition, span = items[0].record.partition, _span(items)
        if ready := [one for one in items if one.is_done]:
            routes = {one.route for one in ready}
            self._store.check_alone()
            for route in routes:
                progress.unsure.add(route, span.start, span.stop)
            self._store.save(partition, span.start, progress)
            self.in_flight = partition, _span(ready)
            self._deliver(ready)
            for route in routes:
                progress.unsure.clear(route, span)
                own = [one for one in items if one.route == route]
                failed = [one.record.offset for one in own if not one.is_done]
                done = range(marked.get(route, start), span.stop)
                if len(failed) < len(own) and not progress.mark_sent(route, done, failed):
                    self.tally.unrecorded += len(own) - len(failed)
            self._store.check_alone()
            self._store.save(partition, span.stop, progress)
            self.in_flight = None
        known = (one for one in items if one.destination in self._obstacles)  # which bounds `marked`
        marked.update((one.route, span.stop) for one in known)

    def _deliver(self, items: Sequence[Item], *, is_preview: bool = False) -> None:
        """Send each record once. A further letter about it waits for the first, which may be refused."""
        waiting = [one for one in items if one.is_done]
        while waiting:
            first, later, among = [], [], SentRecords()
            for one in waiting:
                if self._is_repeat(one):
                    one.facts = ["same_record"]
                    self._sent.add(one.letter, one.record.timestamp_ms)
                elif self._is_repeat(one, among):
                    later.append(one)
                else:
                    first.append(one)
                    among.add(one.letter, one.record.timestamp_ms)
                    one.facts += ["untracked"] * self._sent.is_full
            if not is_preview:
                self._write(first)
            for one in first:
                if not one.problem:
                    self._sent.add(one.letter, one.record.timestamp_ms)
            waiting = later

    def _write(self, items: Sequence[Item]) -> None:
        batches: dict[tuple[str, int], list[Item]] = {}
        for one in items:
            if (topic := one.destination) not in self._senders:
                self._senders[topic] = Sender(self._cluster, topic, self._partitioner)
            preferred = one.letter.partition if topic == one.letter.topic else None
            partition = self._senders[topic].partition_for(one.copy.key, preferred, one.record.partition)
            batches.setdefault((topic, partition), []).append(one)
        for (topic, partition), batch in batches.items():
            results = self._senders[topic].send(partition, [one.stamped() for one in batch])
            for one, result in zip(batch, results, strict=True):
                if isinstance(result, BrokerError):
                    one.problem = f"{topic} refuses it: {error_name(result.code)}"

    def _count(self, items: Sequence[Item], unsure: Sequence[Item]) -> None:
        tally = self.tally
        for one in items:
            if one.problem:
                tally.failed[one.problem] += 1
                continue
            tally.facts.update(one.facts if one.is_done else ["superseded"])
            if (name := one.letter.exception) and (
                name in tally.exceptions or len(tally.exceptions) < _NAMES_MAX
            ):
                tally.exceptions[name] += 1
            if not one.is_sent:
                continue
            tally.sent[one.destination] += 1
            tally.from_origin += one.is_from_origin
            tally.lost_headers += one.lost_headers
            tally.returned += any(name == LETTER_HEADER for name, _ in one.copy.headers)
        if unsure := [one for one in unsure if one.is_sent]:
            partition, span = unsure[0].record.partition, _span(unsure)
            tally.twice[partition] = range(tally.twice.get(partition, span).start, span.stop)


def _span(items: Sequence[Item]) -> range:
    return range(items[0].record.offset, items[-1].record.offset + 1)


def prepare_letter(
    cluster: Cluster, record: ConsumedRecord, timeout_s: float = float("inf"), **options: Any
) -> tuple[Item, list[str]]:
    """Return one letter as a redrive with `options` would send it, and warnings. Raises ClientError."""
    spans = {record.partition: range(record.offset, record.offset + 1)}
    deadline_s = time.monotonic() + timeout_s
    if not parse_letter(record).topic:
        raise ClientError("no header names the record's origin")
    for again in (False, True):
        redrive = Redrive(cluster, record.topic, spans, again=again, **options)
        for items in redrive.run(is_preview=True):
            if time.monotonic() > deadline_s:
                raise ClientError("checking the letter takes too long; use the command line")
            if not items or "same_record" in items[0].facts:
                continue
            if items[0].problem:
                raise ClientError(items[0].problem)
            return items[0], [SENT_BEFORE] * again + [f"{FACTS[name]}." for name in items[0].facts]
    raise ClientError("the letter is not committed")


def mark_resent(cluster: Cluster, record: ConsumedRecord, copy: Copy, to: str, group: str = "") -> str:
    """If `to` is the origin of a letter that was resent, mark that as sent. Return a warning, or ""."""
    is_bare = copy.value is None and LETTER_HEADER not in dict(copy.headers)  # a report without its record
    if not is_bare and record.topic != to == parse_letter(record).topic:
        try:
            ProgressStore(cluster, record.topic, group or default_group(record.topic)).mark_sent(record, to)
        except ClientError as error:
            return f"The letter is not marked as sent, so a redrive sends it again: {error}"
    return ""
