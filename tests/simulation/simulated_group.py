"""The simulated environment: time, a network that loses messages, and the invariants.

A member is a generator: it yields a request or a sleep and is resumed with the response. There are three
invariants.

No partition is owned by two members at once. A member whose session expired without a response does not
count: it may still believe that it owns partitions until its next request.

Offsets in the log never decrease, so only the owner commits and a new owner starts where the last one ended.

An acknowledged commit survives whatever happens to the coordinator.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections.abc import Callable, Generator
from dataclasses import replace
from typing import Any, NamedTuple

from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.protocol import messages as m
from tests.support.group_host import GroupHost, HostConnection

TopicPartition = tuple[str, int]

SESSION_MS = 10_000
HEARTBEAT_MS = 3_000
REBALANCE_MS = 30_000
LATENCY_MS = 200
NOTICED_AFTER_MS = 500
"""How long it takes a client to find that its connection broke."""

COMMIT_DELAY_MS = 500
"""The duration of a slow commit: sessions begin before their response is sent."""

GROUP = "group"


class Ask(NamedTuple):
    """A member's request; the member is resumed with the response, or None if the connection broke."""

    request: m.Message
    version: int


class Sleep(NamedTuple):
    """A member's pause."""

    ms: int


Life = Generator[Ask | Sleep, Any]


class RuleBrokenError(AssertionError):
    """An invariant was violated."""


class SimulatedMember:
    """A member's state as the simulation tracks it; subclasses add their own.

    Attributes:
        owned: the partitions that it believes it owns.
        heard_ms: the earliest time at which its session may last have been renewed.
        session_began_ms: when the coordinator got the request whose response is being handled.
        joined_ms: when its session began, if that request was a JoinGroup.
        waits: its JoinGroup is pending, so its session cannot expire.
        is_leaving: it must leave the group at the next opportunity.
    """

    def __init__(self, world: SimulatedGroup, name: str, instance_id: str | None) -> None:
        self.world = world
        self.name = name
        self.instance_id = instance_id
        self.owned: set[TopicPartition] = set()
        self.heard_ms = 0
        self.waits = False
        self.is_leaving = False
        self.is_gone = False
        self.paused_until_ms = 0
        self.connection = HostConnection(name)
        self.session_began_ms = 0
        self.joined_ms = 0

    def life(self) -> Life:
        """Yield the member's requests and sleeps, from joining to leaving."""
        raise NotImplementedError

    @property
    def is_settled(self) -> bool:
        """Whether it has joined, is not rebalancing, and has a position in every partition that it owns."""
        raise NotImplementedError

    def is_lapsed(self, now_ms: int) -> bool:
        """Whether the coordinator may have expired the member."""
        return not self.waits and now_ms >= self.heard_ms + SESSION_MS


class SimulatedGroup:
    """One coordinator, its members, and the network between them.

    Attributes:
        loss: how many of a thousand requests, and responses, are lost.
        story: the trace that a failure prints.
    """

    def __init__(self, seed: int, topics: dict[str, int]) -> None:
        self.random = random.Random(seed)
        self.topics = dict(topics)
        config = GroupConfig(
            group_initial_rebalance_delay_ms=self.random.choice((0, 0, 3000)),
            group_consumer_assignment_interval_ms=self.random.choice((0, 0, 1000)),
            consumer_session_timeout_ms=SESSION_MS,
            consumer_heartbeat_interval_ms=HEARTBEAT_MS,
            streams=StreamsGroupConfig(
                session_timeout_ms=SESSION_MS,
                heartbeat_interval_ms=HEARTBEAT_MS,
                initial_rebalance_delay_ms=(0, 3000)[seed % 2],
                assignment_interval_ms=(0, 0, 1000)[seed % 3],
                num_standby_replicas=(1, 0, 1, 2)[seed // 2 % 4],
            ),
        )
        self.host = GroupHost(topics, replace(config), seed=seed)
        self.host.appended = self._appended
        self.members: list[SimulatedMember] = []
        self.acked: dict[TopicPartition, int] = {}
        self.loss = 0
        self.story: list[str] = []
        self._logged: dict[TopicPartition, int] = {}
        self._codec = RecordCodec("group_records")
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._numbers = itertools.count()

    # Time --------------------------------------------------------------------------------------------

    @property
    def now_ms(self) -> int:
        return self.host.clock.monotonic_ms()

    def after(self, ms: int, act: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.now_ms + ms, next(self._numbers), act))

    def run_ms(self, ms: int) -> None:
        end_ms = self.now_ms + ms
        while True:
            host_ms = self.host.next_ms()
            event_ms = self._events[0][0] if self._events else None
            due_ms = min((time for time in (host_ms, event_ms) if time is not None), default=end_ms)
            if due_ms > end_ms or (host_ms is None and event_ms is None):
                break
            self.host.advance_ms(max(0, due_ms - self.now_ms))
            self._deliver_answers()
            while self._events and self._events[0][0] <= self.now_ms:
                heapq.heappop(self._events)[2]()
                self._deliver_answers()
        self.host.advance_ms(end_ms - self.now_ms)

    def trace(self, what: str) -> None:
        self.story.append(f"{self.now_ms / 1000:8.3f} {what}")

    # Members -----------------------------------------------------------------------------------------

    def add(self, member: SimulatedMember) -> None:
        self.members.append(member)
        self.trace(f"{member.name} comes")
        life = member.life()
        self._step(member, life, None)

    def remove(self, member: SimulatedMember, why: str) -> None:
        """Remove a member without notifying the coordinator."""
        if not member.is_gone:
            member.is_gone = True
            member.owned.clear()
            member.connection.asked.clear()
            self.members.remove(member)
            self.trace(f"{member.name} {why}")

    def _step(self, member: SimulatedMember, life: Life, answer: Any) -> None:
        if member.is_gone:
            return
        if self.now_ms < member.paused_until_ms:
            self.after(member.paused_until_ms - self.now_ms, lambda: self._step(member, life, answer))
            return
        try:
            wish = life.send(answer)
        except StopIteration:
            self.remove(member, "has left")
        else:
            if isinstance(wish, Sleep):
                self.after(wish.ms, lambda: self._step(member, life, None))
            else:
                self._ask(member, life, wish)
        self._check_owners()

    # The network -------------------------------------------------------------------------------------

    def latency_ms(self) -> int:
        return self.random.randrange(LATENCY_MS)

    def _is_lost(self) -> bool:
        return self.random.randrange(1000) < self.loss

    def _ask(self, member: SimulatedMember, life: Life, wish: Ask) -> None:
        connection = member.connection = HostConnection(member.name)
        connection.life = life  # type: ignore[attr-defined]
        if self._is_lost():
            self.after(NOTICED_AFTER_MS, lambda: self._broken(member, connection, life))
            return

        def arrive() -> None:
            if not member.is_gone:
                connection.arrived_ms = self.now_ms  # type: ignore[attr-defined]
                # An expired member does not become a member again by waiting.
                waits = isinstance(wish.request, m.JoinGroupRequest)
                member.waits = waits and not member.is_lapsed(self.now_ms)
                self.host.send(connection, wish.request, wish.version, client_id=member.name)

        self.after(self.latency_ms(), arrive)

    def _broken(self, member: SimulatedMember, connection: HostConnection, life: Life) -> None:
        if member.connection is connection:
            connection.asked.clear()
            self._step(member, life, None)

    def _deliver_answers(self) -> None:
        for member in list(self.members):
            connection = member.connection
            while connection.answers:
                _, answer = connection.answers.popleft()
                member.joined_ms = self.now_ms - COMMIT_DELAY_MS
                if member.waits:
                    # Its session restarts here, whether or not it receives the response.
                    member.waits = False
                    member.heard_ms = member.joined_ms
                life = connection.life  # type: ignore[attr-defined]
                if self._is_lost():
                    self.after(NOTICED_AFTER_MS, lambda m=member, c=connection, f=life: self._broken(m, c, f))  # type: ignore[misc]
                    continue
                arrived_ms = connection.arrived_ms  # type: ignore[attr-defined]

                def hear(
                    member: SimulatedMember = member,
                    life: Life = life,
                    answer: Any = answer,
                    began_ms: int = arrived_ms,
                ) -> None:
                    member.session_began_ms = began_ms
                    self._step(member, life, answer)

                self.after(self.latency_ms(), hear)

    # Coordinator failures -------------------------------------------------------------------------------

    def restart(self, *, compacted: bool) -> None:
        self.trace(f"the coordinator restarts{' on a compacted log' if compacted else ''}")
        self.host.restart(compacted=compacted)
        self._deliver_answers()
        self._read_log()

    def crash(self, *, compacted: bool) -> None:
        """Crash the coordinator: uncommitted batches may be lost, and every connection breaks."""
        uncommitted = self.host.uncommitted
        keep = self.random.randrange(uncommitted + 1)
        self.trace(f"the coordinator crashes and keeps {keep} of {uncommitted} uncommitted batches")
        for member in self.members:
            connection = member.connection
            if member.waits:
                member.waits = False
                member.heard_ms = self.now_ms
            if connection.asked:
                connection.asked.clear()
                life = connection.life  # type: ignore[attr-defined]
                self.after(NOTICED_AFTER_MS, lambda m=member, c=connection, f=life: self._broken(m, c, f))  # type: ignore[misc]
        self.host.crash(keep=keep, compacted=compacted)
        self._read_log()

    # Rules -------------------------------------------------------------------------------------------

    def _check_owners(self) -> None:
        owners: dict[TopicPartition, SimulatedMember] = {}
        for member in self.members:
            if member.is_lapsed(self.now_ms):
                continue
            for partition in member.owned:
                other = owners.setdefault(partition, member)
                if other is not member:
                    raise RuleBrokenError(f"{partition} is owned by {other.name} and by {member.name}")

    def committed(self, partition: TopicPartition, offset: int) -> None:
        self.acked[partition] = max(self.acked.get(partition, 0), offset)

    def fetched(self, partition: TopicPartition, offset: int, acked_before: int) -> None:
        """Check a fetched offset against the commits acknowledged before it."""
        if max(offset, 0) < acked_before:
            raise RuleBrokenError(f"{partition} begins at {offset}; {acked_before} was acknowledged before")

    def _appended(self, records: list[CoordinatorRecord]) -> None:
        for record in records:
            self._note(record)

    def _note(self, record: CoordinatorRecord) -> None:
        key, value = record.key, record.value
        if not isinstance(key, m.OffsetCommitKey):
            return
        partition = (key.topic, key.partition)
        if not isinstance(value, m.OffsetCommitValue):
            raise RuleBrokenError(f"the offset of {partition} is deleted")
        if value.offset < self._logged.get(partition, 0):
            raise RuleBrokenError(
                f"{partition} goes back in the log from {self._logged[partition]} to {value.offset}"
            )
        self._logged[partition] = value.offset

    def _read_log(self) -> None:
        self._logged.clear()
        for logged in self.host.log:
            self._note(self._codec.decode(logged.key, logged.value))
        self.check_commits()

    def check_commits(self) -> None:
        """Check that every acknowledged commit is in the log and in the coordinator's memory."""
        for (topic, number), acked in self.acked.items():
            logged = self._logged.get((topic, number), 0)
            kept = self.host.shard.offsets.committed.get(GROUP, topic, number)
            if logged < acked or kept is None or kept.committed_offset < acked:
                raise RuleBrokenError(f"{topic}-{number}: {acked} was acknowledged, {logged} is in the log")

    def partitions(self) -> set[TopicPartition]:
        return {(topic, number) for topic, count in self.topics.items() for number in range(count)}
