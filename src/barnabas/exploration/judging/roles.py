"""Decides which clients belong to the service and which to the test, and which topics are input or output.

There are three sources, in order of precedence: the user's options, what the testing library knows, and
inference. The broker cannot see whether a producer and a consumer are in the same application, so inference
uses the order of events.

A role is not guessed from a name such as `orders-out`. But system topics such as `__consumer_offsets` are
recognised by name. So are the internal topics of Kafka Streams, whose names begin with the application id.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

from barnabas.exploration.observing.history import NO_GROUP, History, Progress
from barnabas.testing.events import HEARTBEATS, STREAMS_ASSIGNOR, Event

ROLES: Final = ("service", "test", "input", "output", "internal", "table_topic", "test_table")
SERVICE, TEST, INPUT, OUTPUT, INTERNAL, TABLE_TOPIC, TEST_TABLE = ROLES

GivenRoles = tuple[tuple[str, str], ...]
"""The user's role options as (role, name pattern) pairs, such as ("input", "orders-*")."""

_SYSTEM_TOPICS: Final = ("_schemas", "__consumer_offsets", "__transaction_state")
_CLOSING_MS: Final = 500
_CAUSED_MS: Final = 2_000


def parse_roles(texts: Iterable[str]) -> GivenRoles:
    """Read options of the form ROLE=PATTERN, or raise ValueError."""
    given = []
    for text in texts:
        role, _, pattern = text.partition("=")
        if role not in ROLES or not pattern:
            raise ValueError(f"{text!r} is not ROLE=PATTERN; the roles are {', '.join(ROLES)}")
        given.append((role, pattern))
    return tuple(given)


@dataclass(frozen=True, slots=True, kw_only=True)
class Roles:
    """Which topics and groups are the service's input, output and consumers, and which belong to the test.

    Attributes:
        inputs: the topics that the test writes for the service.
        outputs: maps each topic that the service writes to the consumer groups whose input causes those
            writes, if any.
        targets: maps each database or other server that the service calls to the consumer groups whose input
            causes those calls.
        internal: the topics in which the service keeps its own state, such as a changelog.
        readers: each topic that the service reads, with its groups.
        test_readers: each topic that the test reads, with its groups.
        unsure: the topics for which it is unknown whether the service is the writer or the reader.
        source: who assigned the roles: "your option" or "the testing library"; empty if they are only
            inferred.
        has_listener: Barnabas runs the service's process and gives it a broker listener of its own, which
            identifies the service's requests.
        guessed: each group that is only presumed to be the test's, with the topic that it reads. It may
            really be a service that writes to the tables that Barnabas checks.
    """

    inputs: Collection[str]
    outputs: Mapping[str, frozenset[str]]
    targets: Mapping[str, frozenset[str]]
    internal: Collection[str]
    readers: Mapping[str, frozenset[str]]
    test_readers: Mapping[str, frozenset[str]]
    unsure: Collection[str]
    source: str
    has_listener: bool
    given: GivenRoles
    guessed: Mapping[str, str] = field(default_factory=dict)

    @property
    def groups(self) -> list[str]:
        """The consumer groups of the service under test."""
        return list(dict.fromkeys(group for groups in self.readers.values() for group in sorted(groups)))

    @property
    def test_groups(self) -> set[str]:
        return set[str]().union(*self.test_readers.values()) - {NO_GROUP, *self.groups}

    @property
    def seeds(self) -> set[str]:
        """The input topics that are known to be written by the test, and not by the service under test."""
        return set(self.inputs).difference(self.unsure)

    def topics_of(self, groups: Collection[str]) -> list[str]:
        return [topic for topic, readers in self.readers.items() if not readers.isdisjoint(groups)]

    def only_reads(self, store: str) -> bool:
        """Whether the user has given the role `input` to a database or another server.

        That role says that the service only reads from the server, so no writes are expected there.
        """
        return bool(_given_role(self.given, store, INPUT))

    def is_table(self, topic: str) -> bool:
        """Whether the user says that only the last value of each key counts in an output topic."""
        return topic in self.outputs and bool(_given_role(self.given, topic, TABLE_TOPIC))

    def sender_of(self, event: Event) -> str:
        """Return SERVICE or TEST if a request's client id or listener identifies its sender."""
        return _sender_of(event, self.given, has_listener=self.has_listener)


def _given_role(given: GivenRoles, name: str, *among: str) -> str:
    for role, pattern in reversed(given):
        if role in among and name and fnmatchcase(name, pattern):
            return role
    return ""


def _sender_of(event: Event, given: GivenRoles, *, has_listener: bool) -> str:
    if role := _given_role(given, event.client, SERVICE, TEST):
        return role
    if has_listener:
        return SERVICE if event.is_service else TEST
    return ""


class _Known:
    """Which groups and topics are known to be the service's or the test's, without guessing.

    This comes from the user's options and from the testing library.
    """

    def __init__(self, history: History, given: GivenRoles) -> None:
        self.has_listener = any(event.is_service for event in history.events)
        self.groups = {event.group: SERVICE for event in history.of("declared") if event.group}
        seeded = {event.topic for event in history.of("seeded")}
        self.topics = {topic: OUTPUT if _is_only_appended_to(history, topic) else INPUT for topic in seeded}
        self.lone_readers: dict[str, set[str]] = {}
        is_given = False
        for event in history.of("request", "assigned", "delivered", "stored"):
            sender = _sender_of(event, given, has_listener=self.has_listener)
            is_given |= bool(_given_role(given, event.client, SERVICE, TEST))
            if event.kind == "delivered":
                self.lone_readers.setdefault(event.topic, set()).add(sender)
            elif sender and event.kind == "stored":
                self.topics.setdefault(event.topic, OUTPUT if sender == SERVICE else INPUT)
            # A test may look up the offsets of the service's group.
            elif sender and event.group and self.groups.get(event.group) != SERVICE:
                self.groups[event.group] = sender
        groups = {event.group for event in history.events} - {NO_GROUP}
        for group in groups:
            if role := _given_role(given, history.names[group], SERVICE, TEST):
                self.groups[group], is_given = role, True
        plain = {join.group for join in history.of("joined") if join.assignor != STREAMS_ASSIGNOR}
        members = {join.group for join in history.of("joined")}
        members.update(
            request.group for request in history.of("request") if request.api in ("JoinGroup", *HEARTBEATS)
        )
        applications = [history.names[group] for group in members - plain]
        for topic in {event.topic for event in history.of("seeded", "stored", "delivered")}:
            name = history.names[topic]
            if role := _given_role(given, name, INPUT, OUTPUT, INTERNAL):
                self.topics[topic], is_given = role, True
            elif name in _SYSTEM_TOPICS or any(_is_of_streams(name, each) for each in applications):
                self.topics[topic] = INTERNAL
        self.is_declared = is_declared = self.has_listener or bool(history.of("declared"))
        self.names_service = is_declared or SERVICE in self.groups.values() or bool(history.of("no input"))
        self.source = "your option" if is_given else "the testing library" if is_declared else ""

    def reader(self, topic: str, group: str) -> str:
        senders = self.lone_readers[topic]
        if senders == {TEST} and (group == NO_GROUP or self.groups.get(group) == SERVICE):
            return TEST
        if group == NO_GROUP:
            return SERVICE if SERVICE in senders else ""
        return self.groups.get(group, "")


def _is_only_appended_to(history: History, topic: str) -> bool:
    """Whether the service writes to a topic without consuming it as input.

    That is, it commits no offsets for the topic, and never fetches the records that it wrote there.
    """
    groups = {member.group for member in history.on_topic(topic, "assigned") if member.is_service}
    if any(commit.group in groups for commit in history.on_topic(topic, "committed")):
        return False
    own = [batch for batch in history.on_topic(topic, "stored") if batch.is_service]
    reads = [sent for sent in history.on_topic(topic, "delivered") if sent.is_service]
    first = {batch.place: batch.offset for batch in reversed(own)}
    return bool(own) and not any(sent.end > first.get(sent.place, sent.end) for sent in reads)


def _is_of_streams(topic: str, application_id: str) -> bool:
    own = r"-.+-(changelog|repartition|subscription-(registration|response)(-\d+)?-topic)"
    return bool(re.fullmatch(re.escape(application_id) + f"(?i:{own})", topic))


class _Flow:
    """Infers, for each topic, the consumer groups whose input causes the records in that topic.

    The broker cannot see whether a producer and a consumer are in the same application. So timing is used. If
    the group `billing` was reading `orders` when `invoices` got its first record, the application of
    `billing` is presumed to write `invoices`.

    Attributes:
        causes: maps each topic to the groups whose input is presumed to cause its records.
        read_back: the (topic, group) pairs where the test reads an output topic using the service's group id.
    """

    def __init__(self, history: History, known: _Known) -> None:
        self._history, self._known = history, known
        self.causes: dict[str, set[str]] = {}
        self.read_back: set[tuple[str, str]] = set()
        self._seeders: set[int] = set()
        self._with_own_producer: set[str] = set()
        written_while_idle, seen = [], set[str]()
        for _, event, progress in history.replay():
            if event.kind != "stored" or event.topic in seen or known.topics.get(event.topic) == INTERNAL:
                continue
            seen.add(event.topic)
            groups = set() if known.topics.get(event.topic) == INPUT else self._causing(event, progress)
            if not groups:
                self._seeders.add(event.connection)
                continue
            self.causes[event.topic] = groups
            if event.connection not in self._seeders:
                self._with_own_producer |= groups
            if not progress.has_open_input(groups) and event.topic not in known.topics:
                written_while_idle.append(event)
        for event in written_while_idle:
            if self._is_next_input(event):
                del self.causes[event.topic]
        self._drop_checking_consumers()

    def _causing(self, first: Event, progress: Progress) -> set[str]:
        readers = self._history.groups_by_topic.get(first.topic, set())
        live = {group for group in progress.live if self._known.groups.get(group) != TEST}
        groups = live - readers
        is_output = self._known.topics.get(first.topic) == OUTPUT
        if first.connection in self._seeders and not is_output:
            return groups
        for group in live & readers:
            if self._is_retry_topic(group, first, progress):
                groups.add(group)
            elif is_output or self._is_read_back(group, first, progress):
                groups.add(group)
                self.read_back.add((first.topic, group))
        return groups

    def _pending(self, group: str, first: Event, progress: Progress) -> tuple[set[int], set[tuple[str, str]]]:
        """Describe the input topics from which a group has received records that it has not yet committed.

        Return two sets. The first has the connection ids of the group's members that were assigned those
        topics. The second has the (key, value hash) of every record that was written to those topics before
        the event `first`.
        """
        topics = {topic for reader, topic, _ in progress.open if reader == group}
        members, records = set[int](), set[tuple[str, str]]()
        for topic in topics:
            members.update(lookup.connection for lookup in self._lookups(group, topic))
            for batch in self._history.on_topic(topic, "seeded", "stored"):
                if batch.number < first.number:
                    records.update(batch.records)
        return members, records

    def _lookups(self, group: str, topic: str) -> list[Event]:
        return [event for event in self._history.on_topic(topic, "assigned") if event.group == group]

    def _is_retry_topic(self, group: str, first: Event, progress: Progress) -> bool:
        """Whether a topic is a group's retry topic, where the service puts failed input to read it again.

        `first` is the topic's first batch. Both of these must have been true when that batch was written:

        - The group had been assigned the topic.
        - The group had received input records that it had not committed.

        In addition, at least one of these must be true:

        - The batch has a record with the same key and value as one of the group's input records.
        - One group member reads both this topic and the input topic, and the producer of the batch also
          writes other output of the service.
        """
        lookups = self._lookups(group, first.topic)
        members, records = self._pending(group, first, progress)
        if not (members and lookups) or lookups[0].number > first.number:
            return False
        is_same_member = lookups[0].connection in members
        is_services_producer = any(
            batch.connection == first.connection and batch.topic in self.causes
            for batch in self._history.of("stored")
        )
        return not records.isdisjoint(first.records) or (is_same_member and is_services_producer)

    def _is_read_back(self, group: str, first: Event, progress: Progress) -> bool:
        """Whether a consumer of an output topic belongs to the test, although it uses the service's group id.

        `first` is the topic's first batch. At least two of these three signs must hold: the group was
        assigned the topic only after that batch; the batch shares a key with the group's input; and the
        members that read the topic are not those that read the input. A consumer without a group always
        counts as the test's.
        """
        if group == NO_GROUP:
            return True
        lookups = self._lookups(group, first.topic)
        members, records = self._pending(group, first, progress)
        if not (members and lookups):
            return False
        subscribes_later = lookups[0].number > first.number
        has_key_of_input = bool(dict(records).keys() & dict(first.records).keys() - {""})
        is_other_member = members.isdisjoint(lookup.connection for lookup in lookups)
        return sum([subscribes_later, has_key_of_input, is_other_member]) >= 2

    def _is_next_input(self, first: Event) -> bool:
        """Whether a topic is another input that the test writes, and not an output of the service.

        `first` is the topic's first batch. The question arises if the service had committed all its input
        when that batch was written. The service then had no apparent reason to write the batch, so the test
        may have written it.
        """
        readers = self._history.groups_by_topic.get(first.topic, set())
        readers = {group for group in readers if self._known.groups.get(group) != TEST}
        is_from_seeder = first.connection in self._seeders
        writers = set[str]().union(*self.causes.values())
        if self._known.names_service:
            readers = {group for group in readers if group in writers or group in self._known.groups}
        if readers.isdisjoint(self._history.committers):
            return is_from_seeder and self.causes[first.topic] <= self._with_own_producer
        return is_from_seeder or not writers.isdisjoint(readers)

    def _drop_checking_consumers(self) -> None:
        """Remove from `causes` the consumer groups that seem to belong to the test and only check the output.

        `causes` maps each topic to the groups whose input may have caused its records. At first, these are
        all groups that were reading when the topic got its first record.

        If any group is known to be the service's, only such groups are kept. Otherwise a group is kept if it
        commits offsets or reads an input topic. If a topic would lose all its groups, it keeps them all.
        """
        active = {group for group, role in self._known.groups.items() if role == SERVICE}
        if not active:
            active.update(self._history.committers)
            for topic, groups in self._history.groups_by_topic.items():
                if topic not in self.causes and self._known.topics.get(topic) != INTERNAL:
                    active |= groups
        self.causes = {topic: groups & active or groups for topic, groups in self.causes.items()}


def _commits_while_running(history: History, topic: str) -> bool:
    """Whether a topic's consumer commits while running, as a service does, and not only on closing."""
    sent = history.on_topic(topic, "delivered")[0]
    commits = [commit for commit in history.on_topic(topic, "committed") if commit.number > sent.number]
    if not commits:
        return False
    if len({(commit.partition, commit.offset) for commit in commits}) > len(
        {one.partition for one in commits}
    ):
        return True
    left = history.last_move(commits[0].group)
    return not left or left.kind != "left" or left.time_ms - commits[0].time_ms > _CLOSING_MS


def _is_written_by_caller(history: History, topic: str) -> bool:
    """Guess whether the service is a topic's producer, from the timing of its database or HTTP calls.

    Consider a service that polls a database and publishes the rows. Its calls have two traits, and both are
    required:

    - A call comes shortly before each write to the topic.
    - After the topic's last record is delivered, there are only background calls, such as health checks.

    A service that consumes the topic and writes to a database can have both traits too. Table snapshots, if
    there are any, tell the two apart. The service counts as the producer only if the tables gained rows
    early: before the service first made a call after a delivery of records.
    """
    calls, batches = history.of("called"), history.on_topic(topic, "stored")
    for batch in batches:
        earlier = bisect_left(calls, batch.number, key=lambda call: call.number)
        if not earlier or batch.time_ms - calls[earlier - 1].time_ms > _CAUSED_MS:
            return False
    last, work = history.on_topic(topic, "delivered")[-1], [call for call in calls if call.sequence]
    if not batches or (work and work[-1].number > last.number):
        return False
    readings = history.of("observed")
    return not (work and readings) or any(one.added and one.number < work[0].number for one in readings[1:])


def _callers(history: History, readers: Mapping[str, frozenset[str]]) -> dict[str, frozenset[str]]:
    """Map each database or other server that the service called to the groups whose input caused the calls.

    A call is attributed to the consumer groups that had uncommitted input at the time. If none had any, it is
    attributed to the groups that most recently received records.
    """
    callers: dict[str, frozenset[str]] = {}
    latest = frozenset[str]()
    for _, event, progress in history.replay():
        if event.kind == "delivered":
            latest = readers.get(event.topic, latest)
        elif event.kind == "called" and event.sequence and (latest or history.of("no input")):
            busy = {group for group, topic, _ in progress.open if group in readers.get(topic, ())}
            callers[event.target] = callers.get(event.target, frozenset()).union(busy or latest)
    return callers


def _guessed(history: History, known: _Known, test_readers: Mapping[str, frozenset[str]]) -> dict[str, str]:
    """Return the consumer groups that were assumed to belong to the test, but may really be a service.

    The result maps each such group to the topic that it reads.

    If the run recorded database or HTTP calls, a group is returned if a call came after the last delivery
    from its topic. If the run recorded no calls, a group is returned if it commits offsets.
    """
    guessed: dict[str, str] = {}
    work = [call for call in history.of("called") if call.sequence]
    if known.is_declared:
        return guessed
    for topic, groups in test_readers.items():
        is_followed = bool(work) and work[-1].number > history.on_topic(topic, "delivered")[-1].number
        for group in sorted(groups):
            if not known.reader(topic, group) and (is_followed if work else group in history.committers):
                guessed[group] = topic
    return guessed


@lru_cache(maxsize=16)
def roles_of(history: History, given: GivenRoles = ()) -> Roles:
    """Work out which topics and groups are the service's and which the test's, from a fault-free run."""
    known = _Known(history, given)
    flow = _Flow(history, known)
    workers = set[str]().union(*flow.causes.values())
    calls = [call for call in history.of("called") if call.sequence]

    def side_of(topic: str, group: str) -> str:
        if role := known.reader(topic, group):
            return role
        is_output = topic in flow.causes or known.topics.get(topic) == OUTPUT
        if group in workers and not (is_output and group == NO_GROUP):
            return TEST if (topic, group) in flow.read_back else SERVICE
        if is_output or known.names_service or known.topics.get(topic) == INTERNAL:
            return TEST
        if known.topics.get(topic) == INPUT:
            return SERVICE
        if _is_written_by_caller(history, topic):
            return TEST
        return SERVICE if calls else ""

    readers, test_readers, unsure = {}, {}, []
    for topic, groups in history.groups_by_topic.items():
        sides = {group: side_of(topic, group) for group in groups}
        if tests := frozenset(group for group in groups if sides[group] == TEST):
            test_readers[topic] = tests
        if groups - tests:
            readers[topic] = frozenset(groups - tests)
            if SERVICE not in sides.values():
                unsure.append(topic)
    inputs, outputs = [], {}
    for topic in dict.fromkeys(batch.topic for batch in history.of("seeded", "stored")):
        role = known.topics.get(topic)
        if role is None:
            is_input = _commits_while_running(history, topic) if topic in unsure else topic in readers
            role = INPUT if is_input and topic not in flow.causes else OUTPUT
        if role == INPUT:
            inputs.append(topic)
        elif role == OUTPUT:
            outputs[topic] = frozenset(flow.causes.get(topic, ()))
    return Roles(
        inputs=inputs,
        outputs=outputs,
        targets=_callers(history, readers) if calls else {},
        internal={
            topic
            for topic, role in known.topics.items()
            if role == INTERNAL and history.names[topic] not in _SYSTEM_TOPICS
        },
        readers=readers,
        test_readers=test_readers,
        unsure=unsure,
        source=known.source,
        has_listener=known.has_listener,
        given=given,
        guessed=_guessed(history, known, test_readers),
    )
