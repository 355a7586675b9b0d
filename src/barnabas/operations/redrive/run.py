"""Sends dead letters back to their origins, at least once and in the order of each partition.

The letters are handled in chunks: collect the evidence, `decide` each letter, and send. A chunk is recorded
as unsure, sent, and then recorded as sent, so after any interruption the next redrive knows which letters to
look for in the destination. A preview takes the same steps without writing. The ends of the range are fixed
beforehand, so letters that fail again cause no loop.
"""

import difflib
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError, error_name
from barnabas.client.selection import Selection, is_internal, read_offsets, user_topic
from barnabas.operations.redrive.choices import ChoiceNeededError
from barnabas.operations.redrive.corrections import Corrections
from barnabas.operations.redrive.dead_letters import NO_OWN_HEADERS, Letter, OwnHeaders, parse_letter
from barnabas.operations.redrive.decision import FACTS, LETTER_HEADER, Choices, Evidence, Item, decide
from barnabas.operations.redrive.destination_ids import NOT_AVAILABLE, short_id
from barnabas.operations.redrive.key_placement import AUTO
from barnabas.operations.redrive.lost_progress import LostProgress
from barnabas.operations.redrive.origins import Origins, pauses
from barnabas.operations.redrive.own_letters import headers_naming, may_be_named_for_letters
from barnabas.operations.redrive.progress import (
    Filter,
    PartitionProgress,
    ProgressStore,
    default_group,
    route_of,
    route_parts,
)
from barnabas.operations.redrive.resend import Copy, Sender, named_partition, partition_obstacle
from barnabas.operations.redrive.sent_copies import SentCopies
from barnabas.security.resources import Operation

NO_ORIGIN: Final = "?"
_NAMES_NO_ORIGIN: Final = "no header names its origin; choose a topic to send it to"
_WITHOUT_ORIGIN: Final = f"Without an origin; name their topic header, or give {NO_ORIGIN} as the origin"
SENT_BEFORE: Final = "Its record was sent before."
MAYBE_SENT_BEFORE: Final = "Its record may have been sent before."
CHUNK_LETTERS: Final = 1000
_CHUNK_BYTES: Final = 16 << 20
_NAMES_MAX: Final = 1000
"""Limits the distinct destinations and exceptions, which the letters choose."""


@dataclass(slots=True)
class Tally:
    """What a preview or a redrive has seen so far.

    Attributes:
        offsets: how many of the selected offsets were passed.
        sent: destination -> letters.
        failed: problem -> letters.
        facts, exceptions: a key of FACTS, or a root cause's class -> letters.
        unselected: letters of another origin or exception, or without the chosen headers.
        unrecorded: letters that were sent, but are recorded as unsure for lack of room.
        twice: partition -> the span of the sent letters that an interrupted redrive may have sent too.
        first_unverified: partition -> the offset of its first letter with the fact "unverified".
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
    unselected: int = 0
    first_unverified: dict[int, int] = field(default_factory=dict)

    def warnings(self) -> list[str]:
        lines = [f"{text}: {self.facts[name]:,}." for name, text in FACTS.items() if self.facts[name]]
        if self.unselected and not (self.sent or self.failed or self.facts or self.sent_before):
            lines.append("No letter has the chosen origin, exception and headers.")
        return lines

    def notes(self) -> list[str]:
        """Return sentences about whatever is unusual."""
        counts = {
            "Left out because an earlier redrive sent them": self.sent_before,
            "Left out because they have another origin, exception or header": self.unselected,
            "Sent between too many failures to record, so the next redrive looks for them": self.unrecorded,
            "Without a value, and read from their origin": self.from_origin,
            "Without the record's own headers, because the origin cannot supply them": self.lost_headers,
            "Came back after an earlier redrive": self.returned,
            _WITHOUT_ORIGIN: self.failed[_NAMES_NO_ORIGIN],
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

    A ChoiceNeededError comes before the chunk that is in doubt is sent, and in a preview too.

    Args:
        spans: partition -> offsets, below the last stable offset.
        to: a topic for all letters, instead of their origins.
        origin: take only the letters from this topic, or with NO_ORIGIN those that name none.
        again: also take the letters that were sent before.
        maybe_sent: also take the letters that an earlier redrive may have sent, whose progress is lost.
        exception: take only the letters with this root cause.
        prefer: whose version of a record is sent if they differ, the "letter" or the "origin".
        superseded: also send the letters whose key has changed in a compacted destination, or may have.
        own: the headers with the origin, in letters that a user's service wrote.
        headers: take only the letters that have these, each with its value or with None for any.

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
        maybe_sent: bool = False,
        group: str = "",
        exception: str = "",
        prefer: str = "letter",
        superseded: bool = False,
        partitioner: str = AUTO,
        own: OwnHeaders = NO_OWN_HEADERS,
        headers: Sequence[tuple[str, bytes | None]] = (),
    ) -> None:
        if again and (exception or headers):  # the progress could not say which letters are left
            raise ClientError("letters that were sent before cannot be selected by exception or header")
        chosen = Filter(exception, own.topic, tuple(headers))
        self._choices, self._partitioner = Choices(to, chosen, prefer, superseded), partitioner
        self._own, self._corrections, self._lost = own, Corrections(own), LostProgress(cluster, topic)
        self._origins, self._copies = Origins(cluster), SentCopies(cluster)
        self._cluster, self._topic, self._spans = cluster, topic, spans
        self._to, self._origin, self._again = to, origin, again
        if to:
            user_topic(cluster, to)
        self._store = ProgressStore(cluster, topic, group or default_group(topic))
        self._has_seen_partition_header = False
        self._checks_lost = not (again or maybe_sent)
        self._obstacles: dict[str, str] = {}
        self._unreadable: set[str] = set()
        self._senders: dict[str, Sender] = {}
        self.offsets = sum(map(len, spans.values()))
        self.tally = Tally()
        self.in_flight: tuple[int, range] | None = None

    def run(self, *, is_preview: bool) -> Iterator[list[Item]]:
        """Yield each chunk's items once it is done, and none during a long scan.

        Stopping at a yield leaves nothing unsure.
        """
        recall = iter(()) if self._again else self._recall_sent()
        for _ in self._corrections.scan(self._cluster, self._topic):
            yield []
        if self._again and not is_preview:
            self._forget_sent()
        starts = admin.list_offsets(self._cluster, self._topic, self._spans, admin.EARLIEST)
        for partition, span in self._spans.items():
            progress, passed = self._store.load(partition), self.tally.offsets
            progress.forget_before(starts[partition])
            marked: dict[str, int] = {}
            for records in self._chunks(partition, span):
                pending = [self._selected(records, progress)]
                while pending:
                    chunk = pending.pop()
                    if not self._read_origins(chunk):
                        pending += chunk[len(chunk) // 2 :], chunk[: len(chunk) // 2]
                        continue
                    for _ in pauses(self._investigate(chunk, recall)):
                        yield []
                    items = [self._decide(evidence) for evidence in chunk]
                    for _ in pauses(self._check(items, progress)):
                        yield []
                    if is_preview:
                        self._deliver(chunk, items, is_preview=True)
                    else:
                        self._send(chunk, items, progress, marked, span.start)
                    self._count(chunk, items)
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

    def check_destinations(self) -> None:
        """Raise if a destination was deleted or recreated since this redrive first used it."""
        used = [topic for topic, obstacle in self._obstacles.items() if not obstacle]
        self._store.destinations.check_unchanged(used)

    def _forget_sent(self) -> None:
        """Mark the selected letters as not sent, so that a redrive without `again` can continue this one."""
        for partition, span in self._spans.items():
            progress = self._store.load(partition)
            if span and (progress.sent.routes or progress.unsure.routes):
                progress.unsure_since_ms = _now_ms()
                for route in list(progress.sent.routes):
                    origin, to, _ = route_parts(route)
                    if to == (self._to or origin) and self._origin in ("", origin or NO_ORIGIN):
                        progress.sent.remove(route, span.start, span.stop)
                self._store.save(partition, span.start, progress)

    def _recall_sent(self) -> Iterator[None]:
        """Learn which letters earlier redrives sent or may have sent. Yields after each record."""
        for partition in range(len(self._cluster.topic(self._topic).partitions)):
            progress = self._store.load(partition)
            routes = [*progress.sent.routes.values(), *progress.unsure.routes.values()]
            if not (pairs := [pair for route in routes for pair in route]):
                continue
            held = Selection(partitions=[partition]).spans(self._cluster, self._topic, read_committed=True)
            start, stop = min(pairs)[0], max(high for _, high in pairs)
            span = range(max(start, held[partition].start), min(stop, held[partition].stop))
            for record in read_offsets(self._cluster, self._topic, partition, span, read_committed=True):
                letter = self._copies.with_revision(parse_letter(record, self._own))
                destination, since_ms = self._to or letter.topic, progress.unsure_since_ms
                if destination in progress.sent.destinations(letter, record.offset):
                    self._copies.expect(record, letter, destination, None)
                    is_proven = record.offset >= progress.unproven_before.get(destination, 0)
                    if is_proven and not self._corrections.is_replaced(record):
                        self._copies.add_recorded(record, letter, destination)
                elif since_ms and destination in progress.unsure.destinations(letter, record.offset):
                    self._copies.expect(record, letter, destination, since_ms)
                yield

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

    def _selected(self, records: Sequence[ConsumedRecord], progress: PartitionProgress) -> list[Evidence]:
        """Return the letters that the user chose, unless they are recorded as sent."""
        chunk = []
        for record in records:
            letter = parse_letter(record, self._own)
            is_other_origin = self._origin not in ("", letter.topic or NO_ORIGIN)
            if is_other_origin or not self._choices.filter.selects(letter):
                self.tally.unselected += 1
                continue
            destination, sent_to = self._to or letter.topic, progress.sent.destinations(letter, record.offset)
            if destination in sent_to and not self._again:
                self.tally.sent_before += 1
                continue
            obstacle = self._obstacle(destination) or partition_obstacle(self._cluster, letter, destination)
            evidence = Evidence(record, letter, obstacle)
            evidence.is_unsure = destination in progress.unsure.destinations(letter, record.offset)
            self._add_corrections(evidence)
            if not evidence.obstacle and self._is_unplaced(letter, destination):
                evidence.facts.append("unplaced")
            if sent_to - {destination}:
                evidence.facts.append("sent_elsewhere")
            evidence.is_origin_recreated = record.offset < progress.recreated_before.get(letter.topic, 0)
            if record.offset < progress.recreated_before.get(destination, 0):
                evidence.facts.append("recreated")
            chunk.append(evidence)
        return chunk

    def _add_corrections(self, evidence: Evidence) -> None:
        corrections, record, letter = self._corrections, evidence.record, evidence.letter
        evidence.is_replaced = corrections.is_replaced(record)
        evidence.failed_value = corrections.failed_value(record)
        if evidence.is_replaced and not self._obstacle(self._to or letter.topic):
            evidence.obstacle = ""  # the correction may have repaired its partition header
        evidence.corrected_twin_ms = corrections.corrected_twin_ms(record, letter)
        if corrections.resembles_corrected(letter):
            evidence.facts.append("resembles_corrected")

    def _is_unplaced(self, letter: Letter, destination: str) -> bool:
        """Whether a letter's key must choose its partition, although a header was meant to."""
        count = len(self._cluster.topic(destination).partitions)
        if (partition := named_partition(letter, destination)) is not None:
            return partition >= count
        return bool(self._own.partition) and count > 1 and "key" not in letter.edited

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
        self._store.destinations.look_up(topic)  # before any copy is read or written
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

    def _read_origins(self, chunk: Sequence[Evidence]) -> bool:
        """Add the records at the letters' offsets. Return False, unchanged, if that is too much to hold."""
        ready, size_bytes = [evidence for evidence in chunk if not evidence.obstacle], 0
        needy = [evidence.letter for evidence in ready if self._needs_origin(evidence)]
        found: dict[tuple[str, int | None, int | None], ConsumedRecord] = {}
        for record in self._origins.records((evidence.letter for evidence in ready), needy):
            found[record[:3]] = record
            size_bytes += Copy(record.key, record.value, record.headers).size_bytes
            if size_bytes > _CHUNK_BYTES and len(chunk) > 1:
                return False
        for evidence in ready:
            self._origins.attach(evidence, found.get(evidence.letter[:3]))
        return True

    def _needs_origin(self, evidence: Evidence) -> bool:
        """Whether the origin decides what is sent, instead of only what is warned about."""
        letter = evidence.letter
        if (letter.value is None and not letter.is_own) or letter.lacks_headers:
            return True
        if self._to not in ("", letter.topic):
            return False
        policy = self._origins.config(letter.topic).get("cleanup.policy", "")
        return self._choices.prefer == "origin" or "compact" in policy

    def _investigate(self, chunk: Sequence[Evidence], recall: Iterator[None]) -> Iterator[None]:
        """Add what the destinations hold: earlier copies, and newer values. Yields after each record."""
        by_destination: dict[str, list[Evidence]] = {}
        for evidence in chunk:
            if not evidence.obstacle:
                by_destination.setdefault(self._to or evidence.letter.topic, []).append(evidence)
        for destination, letters in by_destination.items():
            yield from recall  # runs once
            yield from self._read_back(destination, letters)
            for evidence in letters:
                evidence.letter = self._copies.with_revision(evidence.letter)
                evidence.has_arrived = evidence.is_unsure and self._copies.has_arrived(evidence.record)
                evidence.sent_twin_ms = self._copies.sent_twin_ms(
                    evidence.record, evidence.letter, destination
                )
                if self._copies.is_full:
                    evidence.facts.append("untracked")
            yield from self._origins.find_newer_values(destination, letters)

    def _read_back(self, destination: str, letters: Sequence[Evidence]) -> Iterator[None]:
        times_ms = (self._copies.expected_since_ms(evidence.letter) for evidence in letters)
        since_ms = min((time_ms for time_ms in times_ms if time_ms is not None), default=None)
        if since_ms is not None and destination not in self._unreadable:
            try:
                yield from self._copies.read_back(destination, since_ms)
            except ClientError:  # the letters are then sent, perhaps twice
                self._unreadable.add(destination)

    def _decide(self, evidence: Evidence) -> Item:
        return decide(evidence, self._choices, self._copies.fingerprints)

    def _check(self, items: Sequence[Item], progress: PartitionProgress) -> Iterator[None]:
        """Raise ChoiceNeededError if sending the items would rest on a guess. Yields as it reads."""
        unrecorded: dict[str, list[ConsumedRecord]] = {}
        for item in items:
            if not item.is_sent:
                continue
            if "unchecked" in item.facts and not self._choices.superseded:
                raise ChoiceNeededError(
                    f"a letter could overwrite a newer value if {item.destination} is compacted, and "
                    "checking that needs Read and DescribeConfigs on it",
                    "superseded",
                    "--superseded sends the letters anyway",
                )
            if "unplaced" in item.facts and item.letter.partition is None:
                yield from self._require_partition_header(item.letter)
            self._partition_of(item)
            if self._checks_lost and self._precedes(item.record, progress):
                unrecorded.setdefault(item.destination, []).append(item.record)
        for destination, letters in unrecorded.items():
            yield from self._lost.check(
                destination, letters, progress.began.time_ms if progress.began else None
            )

    def _require_partition_header(self, lacking: Letter) -> Iterator[None]:
        """Raise ChoiceNeededError if no letter has the partition header. Yields after each record."""
        cluster, name = self._cluster, self._own.partition
        if self._has_seen_partition_header:
            return
        wanted = name.encode(errors="surrogateescape")
        for partition, span in Selection().spans(cluster, self._topic, read_committed=True).items():
            for record in read_offsets(
                cluster, self._topic, partition, span, read_committed=True, containing=wanted
            ):
                if name in dict(record.headers):
                    self._has_seen_partition_header = True
                    return
                yield
        near = difflib.get_close_matches(name, dict(lacking.all_headers), 1)
        advice = f"did you mean {near[0]}?" if near else "correct its name, or leave it out"
        reason = f"no letter in {self._topic} has the partition header {name}"
        raise ChoiceNeededError(reason, "partition_header", advice)

    def _precedes(self, record: ConsumedRecord, progress: PartitionProgress) -> bool:
        """Whether a letter is older than its partition's progress, so that a lost one may have covered it."""
        if progress.began is None:
            return not self._store.has(record.partition)
        return record.offset < progress.began.end_offset

    def _partition_of(self, item: Item) -> int:
        if (topic := item.destination) not in self._senders:
            self._senders[topic] = Sender(self._cluster, topic, self._partitioner)
        preferred = named_partition(item.letter, topic)
        return self._senders[topic].partition_for(item.copy.key, preferred, item.record.partition)

    def _send(
        self,
        chunk: Sequence[Evidence],
        items: list[Item],
        progress: PartitionProgress,
        marked: dict[str, int],
        start: int,
    ) -> None:
        """Send the items and save the progress. `marked` has the offset up to which each route is done."""
        if not items:
            return
        partition, span = items[0].record.partition, _span(items)
        if ready := [one for one in items if one.is_done]:
            routes = {one.route for one in ready}
            destinations = {item.destination for item in ready}
            self._store.destinations.check_unchanged(destinations)
            self._store.check_alone()
            if progress.unsure_since_ms is None or not progress.unsure.routes:
                progress.unsure_since_ms = _now_ms()
            for route in routes:
                progress.unsure.add(route, span.start, span.stop)
            self._store.save(partition, span.start, progress)
            self.in_flight = partition, _span(ready)
            self._deliver(chunk, items)
            self._store.destinations.check_unchanged(destinations)  # or else the chunk stays unsure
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

    def _deliver(self, chunk: Sequence[Evidence], items: list[Item], *, is_preview: bool = False) -> None:
        """Send the items. One that repeats another is decided again after the first, which may be refused."""
        waiting = [at for at, item in enumerate(items) if item.is_sent]
        while waiting:
            first, later, seen = [], [], set()
            for at in waiting:
                if items[at].fingerprint and items[at].fingerprint in seen:
                    later.append(at)
                else:
                    first.append(items[at])
                    seen.add(items[at].fingerprint)
            if not is_preview:
                self._write(first)
            for item in first:
                if not item.problem:
                    self._copies.add(item)
            for at in later:
                items[at] = self._decide(chunk[at])
            waiting = [at for at in later if items[at].is_sent]

    def _write(self, items: Sequence[Item]) -> None:
        batches: dict[tuple[str, int], list[Item]] = {}
        for one in items:
            batches.setdefault((one.destination, self._partition_of(one)), []).append(one)
        for (topic, partition), batch in batches.items():
            results = self._senders[topic].send(partition, [one.stamped() for one in batch])
            for one, result in zip(batch, results, strict=True):
                if isinstance(result, BrokerError):
                    one.problem = f"{topic} refuses it: {error_name(result.code)}"

    def _count(self, chunk: Sequence[Evidence], items: Sequence[Item]) -> None:
        tally = self.tally
        for one in items:
            if one.problem:
                tally.failed[one.problem] += 1
                continue
            if one.has_arrived:
                tally.sent_before += 1
                continue
            tally.facts.update(one.facts if one.is_done else ["superseded"])
            if one.is_done and "unverified" in one.facts:
                tally.first_unverified.setdefault(one.record.partition, one.record.offset)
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
        if unsure := [
            item for item, known in zip(items, chunk, strict=True) if known.is_unsure and item.is_sent
        ]:
            partition, span = unsure[0].record.partition, _span(unsure)
            tally.twice[partition] = range(tally.twice.get(partition, span).start, span.stop)


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _span(items: Sequence[Item]) -> range:
    return range(items[0].record.offset, items[-1].record.offset + 1)


def prepare_letter(
    cluster: Cluster,
    record: ConsumedRecord,
    timeout_s: float = float("inf"),
    own: OwnHeaders = NO_OWN_HEADERS,
    **options: Any,
) -> tuple[Item, list[str]]:
    """Return one letter as a redrive with `options` would send it, and warnings. Raises ClientError."""
    spans = {record.partition: range(record.offset, record.offset + 1)}
    deadline_s = time.monotonic() + timeout_s
    if not parse_letter(record, own).topic:
        raise ClientError("no header names the record's origin")
    warnings: list[str] = []
    for again in (False, True):
        # `resend` chooses the partition later, when the key may have been edited.
        redrive = Redrive(cluster, record.topic, spans, again=again, own=own, partitioner="java", **options)
        try:
            for items in redrive.run(is_preview=True):
                if time.monotonic() > deadline_s:
                    raise ClientError("checking the letter takes too long; use the command line")
                if items and "replaced" in items[0].facts:
                    raise ClientError("a later correction in its topic replaces this letter; send that one")
                if not items or (items[0].is_done and not items[0].is_sent):
                    continue
                if items[0].problem:
                    raise ClientError(items[0].problem)
                return items[0], warnings + [f"{FACTS[name]}." for name in items[0].facts]
            warnings = [SENT_BEFORE]
        except ChoiceNeededError as error:
            if error.option != "maybe_sent":
                raise
            warnings = [MAYBE_SENT_BEFORE]
    raise ClientError("the letter is not committed")


def mark_resent(
    cluster: Cluster,
    record: ConsumedRecord,
    copy: Copy,
    to: str,
    group: str = "",
    *,
    own: OwnHeaders = NO_OWN_HEADERS,
) -> str:
    """If `to` is the origin of a letter that was resent, mark that as sent. Return a warning, or ""."""
    if route := _route_of_resend(record, copy, to, own):
        try:
            written_id = short_id(cluster.topic(to))  # cached since the copy was written
            store = ProgressStore(cluster, record.topic, group or default_group(record.topic))
            if store.destinations.look_up(to) != written_id:
                raise ClientError(f"{to} was deleted or recreated")
            store.mark_sent(record, route)
        except ClientError as error:
            return f"The letter is not marked as sent, so a redrive sends it again: {error}"
    return ""


def _route_of_resend(record: ConsumedRecord, copy: Copy, to: str, own: OwnHeaders) -> str:
    """Return the route by which a redrive would repeat a resend, or "" if it is no letter for `to`."""
    if to == record.topic:
        return ""
    if not own.topic:
        own = headers_naming(record, [to])
    letter = parse_letter(record, own)
    if not letter.is_own and copy.value is None and LETTER_HEADER not in dict(copy.headers):
        return ""  # a report without its record
    if letter.topic == to or (not letter.topic and may_be_named_for_letters(record.topic)):
        return route_of(letter.topic, to, Filter(topic_header=own.topic))
    return ""
