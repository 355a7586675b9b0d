"""Indexes the events that one test broker or cluster recorded during one run of a test.

This module does not know which clients belong to the service under test.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import accumulate
from typing import Final, NamedTuple

from barnabas.exploration.judging.norms import Norm, norms_of
from barnabas.exploration.observing.readings import Readings
from barnabas.testing.events import Event, Kind, parse_event
from barnabas.testing.name_patterns import pattern_of

NO_GROUP: Final = ""
"""The group name that is used for consumers without a group."""


class Record(NamedTuple):
    """A record's key, the hash of its value, its offset, and the event of its batch."""

    key: str
    value: str
    offset: int
    event: Event


class Progress:
    """What had been delivered, stored and committed at one point in a test run.

    Attributes:
        open: each (group, topic, partition) in which the group has received records that it has not
            committed.
        live: the groups that were sent records and have not left since.
        ends: by partition, the offset after the last delivered record.
        received: by topic, how many records were delivered, not counting redeliveries.
        written: by topic, how many records clients stored, including those in open transactions.
        visible: like `written`, but without the records of open transactions.
        commits: the commits that took effect, in order.
        batches: the stored batches that took effect, in order.
        effective_at: maps the event number of a transactional commit to the event number of the transaction's
            end.
    """

    def __init__(self, readers: Mapping[str, Collection[str]]) -> None:
        self._readers = readers
        self.open: set[tuple[str, str, int]] = set()
        self.live: set[str] = set()
        self.ends: dict[tuple[str, int], int] = {}
        self.received: Counter[str] = Counter()
        self.written: Counter[str] = Counter()
        self.visible: Counter[str] = Counter()
        self.commits: list[Event] = []
        self.batches: list[Event] = []
        self.effective_at: dict[int, int] = {}
        self._topic_ids: dict[str, int] = {}
        self._batches: set[tuple[str, int, int, int]] = set()
        self._in_transaction: defaultdict[str, list[Event]] = defaultdict(list)

    def has_open_input(self, groups: Collection[str]) -> bool:
        return any(group in groups for group, _, _ in self.open)

    def apply(self, event: Event) -> None:
        if event.topic_id and self._topic_ids.setdefault(event.topic, event.topic_id) != event.topic_id:
            self._topic_ids[event.topic] = event.topic_id  # its offsets start again
            self.ends = {place: end for place, end in self.ends.items() if place[0] != event.topic}
        if event.kind == "delivered":
            end = self.ends.get(event.place, 0)
            self.received[event.topic] += max(0, min(event.count, event.end - end))
            self.ends[event.place] = max(end, event.end)
            self.open.update((group, *event.place) for group in self._readers[event.topic])
            self.live.update(self._readers[event.topic])
        elif event.kind == "left":
            self.live.discard(event.group)
        elif event.kind == "transaction":
            for one in self._in_transaction.pop(event.transaction, ()):
                if event.ending == "commit":
                    self._take_effect(one)
                    self.effective_at[one.number] = event.number
                elif one.kind == "stored":
                    self.written[one.topic] -= one.count
        elif event.kind == "committed" or (event.kind == "stored" and self._is_new(event)):
            self.written[event.topic] += event.count
            if event.transaction:
                self._in_transaction[event.transaction].append(event)
            else:
                self._take_effect(event)

    def _is_new(self, stored: Event) -> bool:
        """Whether a batch is stored for the first time, and is not an idempotent producer's retry.

        A retry is recognised by its offset, because the broker responds with that of the first attempt.
        """
        key = (*stored.place, stored.topic_id, stored.offset)
        is_new = stored.offset < 0 or key not in self._batches
        self._batches.add(key)
        return is_new

    def _take_effect(self, event: Event) -> None:
        if event.kind == "stored":
            self.visible[event.topic] += event.count
            self.batches.append(event)
        elif event.group in self._readers.get(event.topic, [event.group]):
            self.commits.append(event)
            if event.offset >= self.ends.get(event.place, 0):
                self.open.discard((event.group, *event.place))


def _records(batches: Iterable[Event]) -> dict[str, list[Record]]:
    """Return the records in these batches, by topic.

    A topic is omitted if it was recreated, or if some of its batches were recorded without their records.
    """
    found: defaultdict[str, list[Record]] = defaultdict(list)
    ends, ids, incomplete = Counter[tuple[str, int]](), dict[str, int](), set()
    for batch in sorted(batches, key=lambda one: one.number):
        start = ends[batch.place] if batch.offset < 0 else batch.offset  # acks=0 has no response
        ends[batch.place] = start + batch.count
        found[batch.topic] += (Record(*one, start + index, batch) for index, one in enumerate(batch.records))
        if len(batch.records) != batch.count or ids.setdefault(batch.topic, batch.topic_id) != batch.topic_id:
            incomplete.add(batch.topic)
    return {topic: records for topic, records in found.items() if topic not in incomplete}


def _general_names(names: Iterable[str]) -> dict[str, str]:
    """Map each topic or group name to a name that is the same in every run.

    Random parts become `*`. Names that then collide are numbered in order, as in `orders-*#2`.
    """
    patterns = {name: pattern_of(name) for name in names}
    uses, numbers = Counter(patterns.values()), Counter[str]()
    for name, pattern in patterns.items():
        numbers[pattern] += 1
        patterns[name] = pattern if uses[pattern] == 1 else f"{pattern}#{numbers[pattern]}"
    return patterns


class History:
    """The events of one broker or cluster in one test run.

    Random parts of topic and group names are replaced with `*`, so that runs can be compared.

    Attributes:
        fixture: the name of the pytest fixture that provides the broker or cluster, if any.
        recorded: the events as they were recorded, with the real names of topics and groups.
        names: maps each topic's or group's name in this history, such as `orders-*`, to its real name.
        repeats: the histories of further fault-free runs of the same test, which show what varies from run to
            run. Only the history of a fault-free run has them.
        starved: the table contents from runs in which the service was given no input. They show what the
            service writes regardless of its input.
    """

    def __init__(self, events: Sequence[Event], fixture: str = "") -> None:
        # Topics are numbered as fault rules number them, by their first write. Groups follow their topics.
        written = [one.topic for one in events if one.kind in ("seeded", "held", "stored", "refused")]
        topics = _general_names([*written, *(name for one in events for name in one.topic.split())])
        places = {name: place for place, name in enumerate(topics)}
        reading = sorted(
            (one for one in events if one.kind == "assigned"), key=lambda one: places.get(one.topic, 0)
        )
        # The first keeps its plain pattern, because a run that fails may never start the second.
        groups = {
            name: general.removesuffix("#1") if general != name else name
            for name, general in _general_names(one.group for one in (*reading, *events)).items()
        }
        self.recorded = [replace(one, number=number) for number, one in enumerate(events)]
        self.events: list[Event] = []
        for event in self.recorded:
            topic, group = " ".join(topics[name] for name in event.topic.split()), groups[event.group]
            is_same = (topic, group) == (event.topic, event.group)
            self.events.append(event if is_same else replace(event, topic=topic, group=group))
        self.names = {general: name for name, general in (*groups.items(), *topics.items())}
        self.fixture = fixture
        self.repeats: Sequence[History] = ()
        self.starved: Sequence[Readings] = ()
        self._of: dict[tuple[Kind, ...], list[Event]] = {}

    @classmethod
    def parse(cls, text: str, fixture: str = "") -> History:
        """Parse a recorder's JSON lines. An incomplete or unknown line marks the history as incomplete."""
        return cls([parse_event(line) for line in text.splitlines()], fixture)

    def of(self, *kinds: Kind) -> list[Event]:
        if kinds not in self._of:
            self._of[kinds] = [one for one in self.events if one.kind in kinds]
        return self._of[kinds].copy()

    def general_name(self, text: str) -> str:
        """Return the name that this history uses for a topic or group, such as `orders-*` for `orders-81723`.

        `text` comes from a fault's filter, and may be a real name or a pattern.
        """
        return next((general for general, name in self.names.items() if name == text), pattern_of(text))

    def first(self, *kinds: Kind) -> Event | None:
        return next(iter(self.of(*kinds)), None)

    def on_topic(self, topic: str, *kinds: Kind) -> list[Event]:
        return [event for event in self.of(*kinds) if event.topic == topic]

    def last_move(self, group: str) -> Event | None:
        """Return the last event with which a member joined or left a group."""
        return next((one for one in self.of("joined", "left")[::-1] if one.group == group), None)

    @cached_property
    def readings(self) -> Readings:
        return Readings(self.of("reading", "observed", "unobserved"))

    @cached_property
    def norms(self) -> list[Norm]:
        """The expected content of each table, learned from this fault-free run and the repeats of it."""
        runs = [self.readings, *(other.readings for other in self.repeats)]
        return norms_of(runs, self.starved) if self.repeats else []

    @cached_property
    def groups_by_topic(self) -> dict[str, set[str]]:
        """Each topic whose records were delivered, with the groups that read it."""
        groups = defaultdict(set)
        for one in self.of("assigned", "committed", "commit refused"):
            groups[one.topic].add(one.group)
        return {one.topic: groups[one.topic] or {NO_GROUP} for one in self.of("delivered")}

    def replay(self) -> Iterator[tuple[int, Event, Progress]]:
        """Go through the events in order, and yield (index, event, `Progress` after that event).

        The same `Progress` object is yielded every time, updated in place.
        """
        progress = Progress(self.groups_by_topic)
        for index, event in enumerate(self.events):
            progress.apply(event)
            yield index, event, progress

    @cached_property
    def end(self) -> Progress:
        progress = Progress(self.groups_by_topic)
        for event in self.events:
            progress.apply(event)
        return progress

    @cached_property
    def records(self) -> dict[str, list[Record]]:
        """The records of each topic, both the initial ones and those produced, without aborted records."""
        return _records([*self.of("seeded"), *self.end.batches])

    @cached_property
    def refusals(self) -> dict[str, list[Record]]:
        return _records(self.of("refused"))

    @cached_property
    def _sent(self) -> dict[tuple[str, int], tuple[list[Event], list[int], list[int]]]:
        """An index of each partition's fetch responses, for finding those that included a given offset.

        It has three parallel lists: the responses sorted by start offset, their start offsets, and the
        running maximum of their end offsets.
        """
        found = defaultdict(list)
        for one in sorted(self.of("delivered"), key=lambda one: one.offset):
            found[one.place].append(one)
        return {
            place: (each, [one.offset for one in each], list(accumulate((one.end for one in each), max)))
            for place, each in found.items()
        }

    def deliveries(self, record: Record) -> list[Event]:
        """Return the deliveries that included a record, in the order of time."""
        each, starts, ends = self._sent.get(record.event.place, ([], [], []))
        near = each[bisect_right(ends, record.offset) : bisect_right(starts, record.offset)]
        return sorted((one for one in near if record.offset < one.end), key=lambda one: one.number)

    @cached_property
    def redeliveries(self) -> set[Event]:
        """The fetch responses in which a consumer went back in a partition.

        Each starts at an offset below the end of the previous response for that partition.
        """
        found, ends = set(), dict[tuple[str, int, int], int]()
        for event in self.of("delivered"):
            if event.offset < ends.get((*event.place, event.topic_id), 0):
                found.add(event)
            ends[*event.place, event.topic_id] = event.end
        return found

    @cached_property
    def committers(self) -> list[str]:
        """The groups that committed offsets for a topic whose records they received."""
        return list(dict.fromkeys(one.group for one in self.end.commits if one.topic in self.groups_by_topic))

    def began_at_end(self, skipped: Record) -> bool:
        """Whether the record `skipped` was missed because its consumer started at the end of the log.

        This happens with auto.offset.reset=latest when the group has no committed offset.
        """
        end, looked_up = 0, set[int]()
        for event in self.events:
            if event.kind == "request" and event.api == "ListOffsets":
                looked_up.add(end)
            elif event.place != skipped.event.place:
                continue
            elif event.kind in ("seeded", "stored"):
                end = max(end, event.offset) + event.count
            elif event.kind == "committed":
                return False
            elif event.kind == "sought" and event.offset > skipped.offset:
                return event.offset in looked_up
        return False

    def joins_first(self, topic: str) -> bool:
        """Whether a group was assigned the topic before any record was written to it.

        Such a run cannot show whether the group starts at the end of the log.
        """
        kinds = [one.kind for one in self.of("assigned", "seeded", "stored") if one.topic == topic]
        return kinds[:1] == ["assigned"]
