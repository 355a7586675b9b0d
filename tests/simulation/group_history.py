"""A seeded log of `__consumer_offsets`, written by the real coordinator, and what compaction can make of it.

One group id goes through every kind of group. Member ids and instance ids are few, so that keys are written
again after their tombstones. The clients keep no state: each reads its epoch and assignment from the shard.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from barnabas.base.errors import ApiError
from barnabas.config.share_group import ShareGroupConfig
from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.coordinator.groups.admin import delete_group
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.consumer_protocol import write_assignment
from barnabas.coordinator.model.group import GroupClient, GroupType
from barnabas.coordinator.offsets.commits import commit_offsets, commit_transactional_offsets, delete_offsets
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.coordinator.share.records import state_record
from barnabas.protocol import messages as m
from harness.streams import subtopology, task_ids, topology
from tests.cluster import requests
from tests.support.group_host import GroupHost, HostConnection, HostTimers

GROUP = "g"
TOPICS = {"events": 4, "orders": 2}
SESSION_MS = 10_000

_MEMBER_IDS = "a", "b", "c", "d"
_INSTANCE_IDS = None, None, "i", "j"
_CLIENT = GroupClient(client_id="client", host="/127.0.0.1")


class Entry(NamedTuple):
    """A record, or a transaction marker if `key` is None. `is_aborted` applies to both."""

    offset: int
    key: bytes | None
    record: CoordinatorRecord | None
    producer_id: int = NO_PRODUCER_ID
    is_aborted: bool = False

    @property
    def is_tombstone(self) -> bool:
        return self.record is not None and self.record.value is None


def compacted(log: Sequence[Entry], start: int, end: int, horizon: int) -> list[Entry]:
    """Return the log of a replica that had the offsets below `start`, and fetched the rest from a leader.

    The leader has compacted the offsets below `end`, and has removed its tombstones below `horizon`.
    """
    cleaned = [entry for entry in log[start:end] if entry.key is None or not entry.is_aborted]
    latest = {entry.key: entry for entry in cleaned}
    kept = [
        entry
        for entry in cleaned
        if entry.key is None
        or (latest[entry.key] is entry and not (entry.is_tombstone and entry.offset < horizon))
    ]
    return [*log[:start], *kept, *log[end:]]


class GroupHistory:
    """A coordinator with random clients, and the log that it writes.

    Attributes:
        log: every record and marker; an entry's offset is its index.
        boundaries: the offsets at which a batch ends.
        stable_offsets: the boundaries at which no transaction is open.
    """

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        delay_ms = self.random.choice((0, 0, 1000))
        config = GroupConfig(
            group_initial_rebalance_delay_ms=0,
            group_consumer_assignment_interval_ms=delay_ms,
            consumer_session_timeout_ms=SESSION_MS,
            share=ShareGroupConfig(session_timeout_ms=SESSION_MS, assignment_interval_ms=delay_ms),
            streams=StreamsGroupConfig(
                session_timeout_ms=SESSION_MS,
                initial_rebalance_delay_ms=delay_ms,
                assignment_interval_ms=delay_ms,
                num_standby_replicas=1,
            ),
        )
        self.host = GroupHost(TOPICS, config, seed=seed)
        self.host.appended = self._note
        self.log: list[Entry] = []
        self.boundaries = [0]
        self.stable_offsets = [0]
        self._open_producers: set[int] = set()
        self._codec = RecordCodec("group_records")

    def write(self, phases: int) -> None:
        """In each phase, some kinds of client use the group. Most phases end with an empty group."""
        casts = (
            [self._consumer],
            [self._consumer, self._consumer, self._classic],
            [self._classic],
            [self._streams],
            [self._share],
            [self._commit],
        )
        favourite = self.random.choice(casts)
        for _ in range(phases):
            cast = self.random.choice((favourite, self.random.choice(casts)))
            others = self._commit, self._transact, self._delete_offset, self._pause
            for _ in range(self.random.randrange(1, 30)):
                self.random.choice(cast if self.random.random() < 0.8 else others)()
            if self.random.random() < 0.8:
                self.host.advance_ms(4 * SESSION_MS)
            if self.random.random() < 0.7:
                self._run(lambda shard, _: delete_group(shard, GROUP))

    def load(self, log: Sequence[Entry]) -> GroupShard:
        """Return a new shard that has loaded a log. Unlike the broker's loader, this lets replay raise."""
        shard = GroupShard(replace(self.host.shard.context, timers=HostTimers(self.host.clock)), 0)
        for entry in log:
            if entry.record is None:
                shard.replay_transaction_end(entry.producer_id, committed=not entry.is_aborted)
            else:
                shard.replay(entry.record, entry.offset, entry.producer_id)
        shard.loaded(self.host.clock.wall_ms())
        return shard

    # The log

    def _note(self, records: Sequence[CoordinatorRecord], producer_id: int = NO_PRODUCER_ID) -> None:
        for record in records:
            key, value = self._codec.encode(record)
            self.log.append(Entry(len(self.log), key, self._codec.decode(key, value), producer_id))
        self._end_batch()

    def _end_batch(self) -> None:
        self.boundaries.append(len(self.log))
        if not self._open_producers:
            self.stable_offsets.append(len(self.log))

    def _run(self, operation: Any) -> None:
        self.host.write(GROUP, operation, lambda _: None, lambda _: None)

    def _send(self, request: m.Message, version: int) -> None:
        self.host.send(HostConnection("client"), request, version)
        self.host.advance_ms(0)

    # Members

    def _members(self, kind: GroupType) -> dict[str, Any]:
        group: Any = self.host.shard.groups.get(GROUP)
        return group.members if group is not None and group.type is kind else {}

    def _topics(self) -> list[str]:
        return self.random.choice((["events"], ["events"], sorted(TOPICS)))

    def _next_heartbeat(self, request: Any, kind: GroupType) -> Any:
        """Make a request join, stay or leave. Return the member that sends it; None for a join."""
        request.group_id, request.member_id = GROUP, self.random.choice(_MEMBER_IDS)
        member = self._members(kind).get(request.member_id)
        if member is None or member.member_epoch < 0 or self.random.random() < 0.05:
            request.instance_id = self.random.choice(_INSTANCE_IDS)
            request.member_epoch, request.rebalance_timeout_ms = 0, SESSION_MS
            return None
        request.instance_id, request.member_epoch = member.instance_id, member.member_epoch
        if self.random.random() < 0.25:
            request.member_epoch = -1 if member.instance_id is None else self.random.choice((-1, -2))
        return member

    def _consumer(self) -> None:
        request = m.ConsumerGroupHeartbeatRequest()
        member = self._next_heartbeat(request, GroupType.CONSUMER)
        if member is None or self.random.random() < 0.1:
            request.subscribed_topic_regex = self.random.choice(("", "", "", "e.*", ".*s"))
            request.subscribed_topic_names = [] if request.subscribed_topic_regex else self._topics()
        request.topic_partitions = [
            m.ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic_id, partitions=list(partitions))
            for topic_id, partitions in (member.assigned.items() if member else ())
        ]
        self._send(request, 1)

    def _streams(self) -> None:
        request = m.StreamsGroupHeartbeatRequest(active_tasks=[], standby_tasks=[], warmup_tasks=[])
        member = self._next_heartbeat(request, GroupType.STREAMS)
        if member is None:
            request.process_id = self.random.choice(("p", "q", "r"))
            request.topology = topology(subtopology("0", ["events"], changelogs=["events"]))
        else:
            request.active_tasks, request.standby_tasks, _ = map(task_ids, member.assigned)
        self._send(request, 1)

    def _share(self) -> None:
        def initialize(shard: GroupShard, _now_ms: int) -> Outcome[None]:
            group = shard.shares.group(GROUP, create=True)
            partitions = group.initialized | shard.shares.uninitialized(group, self._topics())
            return Outcome(records=[state_record(replace(group, initialized=partitions), self.host.image)])

        if self.random.random() < 0.15:
            self._run(initialize)
            return
        request = m.ShareGroupHeartbeatRequest(group_id=GROUP, member_id=self.random.choice(_MEMBER_IDS))
        if member := self._members(GroupType.SHARE).get(request.member_id):
            request.member_epoch = -1 if self.random.random() < 0.25 else member.epoch
        else:
            request.subscribed_topic_names = self._topics()
        self._run(lambda shard, now_ms: shard.shares.heartbeat(_CLIENT, request, now_ms, lambda _: None))

    def _classic(self) -> None:
        """Let a classic member join or leave, and then all of them rebalance."""
        before = self._classic_members()
        if before and self.random.random() < 0.3:
            leaving = m.LeaveGroupRequestMemberIdentity(member_id=self.random.choice(list(before)))
            self._send(m.LeaveGroupRequest(group_id=GROUP, members=[leaving]), 5)
        elif len(before) < len(_MEMBER_IDS):
            self._join("", self.random.choice(_INSTANCE_IDS))
        for member_id, instance_id in self._classic_members().items():
            if member_id in before:
                self._join(member_id, instance_id)
        if members := self._members(GroupType.CLASSIC):
            group: Any = self.host.shard.groups[GROUP]
            request = m.SyncGroupRequest(
                group_id=GROUP, generation_id=group.generation_id, member_id=group.leader_id
            )
            request.assignments = [
                m.SyncGroupRequestSyncGroupRequestAssignment(
                    member_id=member_id,
                    assignment=write_assignment({"events": range(index, TOPICS["events"], len(members))}, 0),
                )
                for index, member_id in enumerate(members)
            ]
            self._send(request, 3)

    def _classic_members(self) -> dict[str, str | None]:
        """Return member id -> instance id of the members that use the classic protocol, in any group."""
        classic, consumers = self._members(GroupType.CLASSIC), self._members(GroupType.CONSUMER)
        return {member_id: member.group_instance_id for member_id, member in classic.items()} | {
            member_id: member.instance_id for member_id, member in consumers.items() if member.classic
        }

    def _join(self, member_id: str, instance_id: str | None) -> None:
        metadata = bytes(2) + m.ConsumerProtocolSubscription(topics=["events"]).encode(0)
        request = m.JoinGroupRequest(
            group_id=GROUP,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            member_id=member_id,
            group_instance_id=instance_id,
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=metadata)],
        )
        self._send(request, 3 if instance_id is None else 5)  # version 3 needs no second request

    def _pause(self) -> None:
        self.host.advance_ms(self.random.randrange(SESSION_MS // 2))

    # Offsets

    def _commit(self) -> None:
        request = self._for_any_partition(requests.commit(self.host.topic_id("orders"), GROUP))
        self._run(lambda shard, now_ms: commit_offsets(shard.offsets, request, 9, now_ms))

    def _for_any_partition(self, request: Any) -> Any:
        request.topics[0].name = "orders"
        (partition,) = request.topics[0].partitions
        partition.partition_index, partition.committed_offset = self.random.randrange(2), len(self.log)
        return request

    def _delete_offset(self) -> None:
        partition = m.OffsetDeleteRequestOffsetDeleteRequestPartition(
            partition_index=self.random.randrange(2)
        )
        topic = m.OffsetDeleteRequestOffsetDeleteRequestTopic(name="orders", partitions=[partition])
        request = m.OffsetDeleteRequest(group_id=GROUP, topics=[topic])
        self._run(lambda shard, _: delete_offsets(shard.offsets, request))

    def _transact(self) -> None:
        """Commit an offset in a new transaction, or end an open one."""
        producer_id = self.random.randrange(2)
        if producer_id in self._open_producers:
            self._end_transaction(producer_id, is_aborted=self.random.random() < 0.4)
            return
        shard, topic_id = self.host.shard, self.host.topic_id("orders")
        request = self._for_any_partition(requests.commit_in_transaction(topic_id, GROUP))
        try:
            outcome = commit_transactional_offsets(shard.offsets, request, 4, self.host.clock.wall_ms())
        except ApiError:
            return
        for record in outcome.records:
            shard.replay(record, len(self.log), producer_id)
            self._open_producers.add(producer_id)
            self._note([record], producer_id)

    def _end_transaction(self, producer_id: int, *, is_aborted: bool) -> None:
        self.host.shard.replay_transaction_end(producer_id, committed=not is_aborted)
        last = next(entry for entry in reversed(self.log) if entry.producer_id == producer_id)
        self.log[last.offset] = last._replace(is_aborted=is_aborted)
        self.log.append(Entry(len(self.log), None, None, producer_id, is_aborted))
        self._open_producers.remove(producer_id)
        self._end_batch()
