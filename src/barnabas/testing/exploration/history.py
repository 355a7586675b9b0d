"""What clients did on one broker or cluster during one run, and the counts and offsets that follow from it.

Payloads are never compared, because they contain times and ids. The broker cannot see which producer belongs
to which consumer, so `History.outputs` infers that from the order of events.
"""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final, Literal

Kind = Literal[
    "request", "fault", "seeded", "inserted", "held", "stored", "refused", "delivered", "assigned",
    "committed", "commit refused", "transaction", "left", "truncated",
]  # fmt: skip

NO_GROUP: Final = ""
"""Stands for the consumers of a topic that no group reads."""

_RANDOM_PART: Final = re.compile(
    r"[0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12}|(?=[a-f]*\d)[0-9a-f]{6,}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One line of a history.

    Attributes:
        topic: of a request or fault, all its topics, separated by spaces.
        topic_id: a hash, which changes when the topic is recreated.
        partition: of a request, the broker's position in its cluster.
        offset: of the first record, or -1 if unknown; a committed offset; a request's number within its API.
        end: the offset after the last delivered record.
        transaction: the transactional id.
        detail: an API, an error, an isolation level, or how a transaction ended.
    """

    kind: Kind
    time_ms: int = 0
    client: str = ""
    connection: int = 0
    group: str = ""
    topic: str = ""
    topic_id: int = 0
    partition: int = 0
    offset: int = 0
    end: int = 0
    count: int = 0
    transaction: str = ""
    detail: str = ""

    @property
    def place(self) -> tuple[str, int]:
        return self.topic, self.partition


class Progress:
    """The state of a run after some of its events.

    Attributes:
        open: (group, topic, partition) with delivered records that the group has not committed.
        live: the groups that were sent records and have not left since.
        ends: by partition, the offset after the last delivered record.
        received: by topic, the delivered records, each counted once.
        written: by topic, the records that clients stored, also in open transactions.
        visible: the same, without open and aborted transactions.
        commits: the commits that took effect, in order.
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
                if event.detail == "commit":
                    self._take_effect(one)
                elif one.kind == "stored":
                    self.written[one.topic] -= one.count
        elif event.kind == "committed" or (event.kind == "stored" and self._is_new(event)):
            self.written[event.topic] += event.count
            if event.transaction:
                self._in_transaction[event.transaction].append(event)
            else:
                self._take_effect(event)

    def _is_new(self, stored: Event) -> bool:
        """The retry of an idempotent producer is acknowledged with the offset of its first attempt."""
        key = (*stored.place, stored.topic_id, stored.offset)
        is_new = stored.offset < 0 or key not in self._batches
        self._batches.add(key)
        return is_new

    def _take_effect(self, event: Event) -> None:
        if event.kind == "stored":
            self.visible[event.topic] += event.count
        else:
            self.commits.append(event)
            if event.offset >= self.ends.get(event.place, 0):
                self.open.discard((event.group, *event.place))


def pattern_of(name: str) -> str:
    """Return a topic's or group's name with `*` for each part that looks random."""
    return _RANDOM_PART.sub("*", name)


def matches(pattern: str | None, name: str) -> bool:
    """Whether a name passes a filter, in which `*` stands for a random part. None passes every name.

    If `*` were any text, a fault for `orders-*` would also hit the topic `orders-*-out`.
    """
    return pattern is None or pattern in (name, pattern_of(name))


def _general_names(names: Iterable[str]) -> dict[str, str]:
    """Map each name to its pattern, and number equal patterns in order, as in `orders-*#2`."""
    patterns = {name: pattern_of(name) for name in names}
    uses, numbers = Counter(patterns.values()), Counter[str]()
    for name, pattern in patterns.items():
        numbers[pattern] += 1
        patterns[name] = pattern if uses[pattern] == 1 else f"{pattern}#{numbers[pattern]}"
    return patterns


class History:
    """The events of one broker or cluster in one run, with names that are the same in every run.

    Attributes:
        fixture: its pytest fixture, if any.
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
        self.events = [
            replace(one, topic=" ".join(topics[name] for name in one.topic.split()), group=groups[one.group])
            for one in events
        ]
        self.fixture = fixture

    @classmethod
    def parse(cls, text: str, fixture: str = "") -> History:
        """Read the JSON lines of a recorder. A line that is torn, or unknown here, makes it incomplete."""
        events = []
        for line in text.splitlines():
            try:
                events.append(Event(**json.loads(line)))
            except (ValueError, TypeError):
                events.append(Event(kind="truncated"))
        return cls(events, fixture)

    def of(self, *kinds: Kind) -> list[Event]:
        return [one for one in self.events if one.kind in kinds]

    @cached_property
    def readers(self) -> dict[str, set[str]]:
        """Each topic whose records were delivered, with the groups that read it."""
        groups = defaultdict(set)
        for one in self.of("assigned", "committed", "commit refused"):
            groups[one.topic].add(one.group)
        return {one.topic: groups[one.topic] or {NO_GROUP} for one in self.of("delivered")}

    def inputs(self, groups: Collection[str]) -> list[str]:
        return [topic for topic, readers in self.readers.items() if not readers.isdisjoint(groups)]

    def replay(self) -> Iterator[tuple[int, Event, Progress]]:
        """Yield each event with its index and the state after it. The state is one object, which changes."""
        progress = Progress(self.readers)
        for index, event in enumerate(self.events):
            progress.apply(event)
            yield index, event, progress

    @cached_property
    def end(self) -> Progress:
        progress = Progress(self.readers)
        for event in self.events:
            progress.apply(event)
        return progress

    @cached_property
    def redeliveries(self) -> set[Event]:
        """The deliveries that begin before the end of the one before."""
        found, ends = set(), dict[tuple[str, int, int], int]()
        for event in self.of("delivered"):
            if event.offset < ends.get((*event.place, event.topic_id), 0):
                found.add(event)
            ends[*event.place, event.topic_id] = event.end
        return found

    @cached_property
    def committers(self) -> list[str]:
        """The groups that committed offsets of a topic that they were sent."""
        return list(dict.fromkeys(one.group for one in self.end.commits if one.topic in self.readers))

    def input_count(self, groups: Collection[str]) -> int:
        return sum(self.end.received[topic] for topic in self.inputs(groups))

    @cached_property
    def outputs(self) -> dict[str, set[str]]:
        """Each topic that was first written while groups were reading others, with those groups.

        A topic that was first written while they had nothing to do may be the test's next input. It is taken
        for that if a group commits it, and either has output of its own or the writer also seeded. It is
        also the test's if its writer seeded, and the groups have output from a producer that did not.
        """
        outputs: dict[str, set[str]] = {}
        while_idle: list[Event] = []
        known, seeders, with_own_producer = {one.topic for one in self.of("seeded")}, set(), set()
        for _, event, progress in self.replay():
            if event.kind != "stored" or event.topic in known:
                continue
            known.add(event.topic)
            readers = self.readers.get(event.topic, set())
            if not (groups := progress.live - readers):
                seeders.add(event.connection)
                continue
            outputs[event.topic] = groups
            if event.connection not in seeders:
                with_own_producer |= groups
            if not progress.has_open_input(groups):
                while_idle.append(event)
        for event in while_idle:
            readers = self.readers.get(event.topic, set())
            writers = {group for groups in outputs.values() for group in groups}
            if readers.isdisjoint(self.committers):
                is_input = event.connection in seeders and outputs[event.topic] <= with_own_producer
            else:
                is_input = event.connection in seeders or not writers.isdisjoint(readers)
            if is_input:
                del outputs[event.topic]
        return outputs

    @cached_property
    def sources(self) -> list[str]:
        """The topics that were read, and that the test itself wrote to."""
        written = {one.topic for one in self.of("seeded", "stored")} - self.outputs.keys()
        return [
            topic
            for topic in self.readers
            if topic in written
            and not topic.endswith(("-repartition", "-changelog"))
            and not topic.startswith("_")
        ]

    @cached_property
    def seeds(self) -> set[str]:
        """The sources of groups with output. Without output, the producer may be what the test is about."""
        writers = {group for groups in self.outputs.values() for group in groups}
        return set(self.sources).intersection(self.inputs(writers))

    @cached_property
    def verifiers(self) -> list[str]:
        """The groups that commit only output and write none, as the consumer that checks a result does."""
        writers = {group for groups in self.outputs.values() for group in groups}
        return [
            group
            for group in self.committers
            if group not in writers and self.outputs.keys() >= set(self.inputs([group]))
        ]
