"""Plays seeded offset commits, among everything that could make one unsteady, on both paths."""

import errno
import os
import random
from collections import Counter
from contextlib import ExitStack
from unittest import mock

from barnabas.coordinator.runtime import log_loader
from barnabas.protocol import messages as m
from harness.security import acl_request, quota_request
from tests.fast_path.reference import without_extension
from tests.fast_path.stage import Client, running
from tests.fast_path.traffic import AUTHORIZER, state_of
from tests.fuzz.native_cases import corrupted, unpadded
from tests.power_loss.machine import SimulatedLoop

OFFSETS = "__consumer_offsets"
GROUPS, TOPICS, SHARDS = ("classic", "consumer", "simplé"), ("a", "b"), 2
ALLOWED = ("app allow all group *", "app allow all topic *")
METADATA = (None, "ab", "cd", "é", "abc", "x" * 50, "y" * 126, "z" * 127, "w" * 300)
CONFIGS = (
    ("flush.messages", "1"),
    ("flush.messages", "5"),
    ("max.message.bytes", "200"),
    ("min.insync.replicas", "2"),
    ("message.timestamp.type", "LogAppendTime"),
    ("compression.type", "lz4"),
)
SUBSCRIPTION = b"\0\0" + bytes(m.ConsumerProtocolSubscription(topics=["a"]).encode(0))


class Script:
    """Chooses each request from the broker's state, so that most commits are valid."""

    def __init__(self, broker, seed, corruption_rate):
        self.broker, self.rng, self.corruption_rate = broker, random.Random(seed), corruption_rate
        self.waiting, self.undo, self.served = [], [], Counter()
        self.is_together, self.is_failing = False, False
        self.metadata = dict.fromkeys(GROUPS, "")
        self.topic_ids = {name: broker.make_topic(name, 3) for name in TOPICS}
        broker.admin.ask(acl_request(*ALLOWED), 3)
        for key_type in (0, 1):
            broker.admin.ask(m.FindCoordinatorRequest(key="x", key_type=key_type), 3)
        self.begin_transaction()

    def send(self, request, version, change=lambda frame: frame, principal="User:admin"):
        self.waiting.append(client := Client(self.broker, "client", principal))
        client.send(request, version, change)

    def group(self, name):
        shards = self.broker.services.groups.active_shards()
        return next((shard.groups[name] for shard in shards if name in shard.groups), None)

    def member(self, name):
        """Return the id, instance id and epoch of any member."""
        group = self.group(name)
        if group is None or not group.members:
            return "", None, -1
        member = self.rng.choice(list(group.members.values()))
        epoch = member.member_epoch if hasattr(member, "member_epoch") else group.generation_id
        return member.member_id, getattr(member, "group_instance_id", None), epoch

    def rarely(self, usual, *others):
        return self.rng.choice(others) if self.rng.random() < 0.03 else usual

    def commit(self):
        rng, name = self.rng, self.rng.choice(GROUPS)
        member_id, instance_id, epoch = self.member(name)
        version = self.rarely(rng.randint(9 if name == "consumer" else 2, 10), 8)
        self.metadata[name] = self.rarely(self.metadata[name], "", "", *METADATA)
        topics = [
            m.OffsetCommitRequestOffsetCommitRequestTopic(
                name=self.rarely(topic, "missing"),
                topic_id=self.rarely(self.topic_ids[topic], bytes(16)),
                partitions=[self.offset(name) for _ in range(self.rarely(rng.randint(1, 3), 0, 70))],
            )
            for topic in rng.choices(TOPICS, k=self.rarely(rng.randint(1, 2), 0))
        ]
        request = m.OffsetCommitRequest(
            group_id=self.rarely(name, "", "other"),
            member_id=self.rarely(member_id, "", "stranger"),
            group_instance_id=self.rarely(instance_id, None, "", "static") if version >= 7 else None,
            generation_id_or_member_epoch=epoch + rng.choices((0, -1, 1), (20, 3, 1))[0],
            retention_time_ms=rng.choices((-1, 100_000), (9, 1))[0],
            topics=topics,
        )

        def change(frame):
            body = corrupted(frame[17:], rng) if rng.random() < self.corruption_rate else frame[17:]
            return unpadded(bytes(frame[:17]) + bytes(body))

        before, group = self.fast_count(), self.group(name)  # a failed write unloads the group
        self.send(request, version, change, "User:app")
        if self.fast_count() > before and member_id:
            self.served[group.type.value] += 1

    def fast_count(self):
        return self.broker.paths("OffsetCommit").get("", 0) if self.broker._dispatcher.fast_path else 0

    def offset(self, group):
        metadata = self.metadata[group]
        return m.OffsetCommitRequestOffsetCommitRequestPartition(
            partition_index=self.rarely(self.rng.randrange(3), 0, 1, 3, -1),
            committed_offset=self.rng.choice((-1, 7, 7, 2**63 - 1, self.rng.getrandbits(40))),
            committed_leader_epoch=self.rng.choice((-1, 0, 2**31 - 1)),
            committed_metadata=self.rng.choice((metadata, metadata[::-1])) if metadata else metadata,
        )

    def join(self):
        name = self.rarely("classic", "consumer")
        members = getattr(self.group(name), "members", {})
        joining = [(one, getattr(members[one], "group_instance_id", None)) for one in members]
        if len(members) < 3:
            joining.insert(0, ("", self.rng.choice((None, "static"))))
        for member_id, instance_id in joining[: self.rng.choice((1, 9, 9))]:
            request = m.JoinGroupRequest(
                group_id=name, member_id=member_id, group_instance_id=instance_id, protocol_type="consumer",
                session_timeout_ms=10_000, rebalance_timeout_ms=3000,
                protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=SUBSCRIPTION)],
            )  # fmt: skip
            self.send(request, 5 if instance_id else 3)

    def sync(self):
        epoch = self.member("classic")[2]
        for member_id in list(getattr(self.group("classic"), "members", ())):
            self.send(m.SyncGroupRequest(group_id="classic", member_id=member_id, generation_id=epoch), 2)

    def heartbeat(self):
        name = self.rarely("consumer", "classic")
        member_id, _, epoch = self.member(name)
        if not member_id or self.rng.random() < 0.2:
            member_id, epoch = self.rng.choice("xyz"), 0
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=name, member_id=member_id, member_epoch=epoch, rebalance_timeout_ms=3000,
            subscribed_topic_names=["a"], topic_partitions=[],
        )  # fmt: skip
        self.send(request, 1)
        if name == "classic":  # that upgrades the group, and this downgrades it
            leave = m.ConsumerGroupHeartbeatRequest(group_id=name, member_id=member_id, member_epoch=-1)
            self.undo.append(lambda: self.send(leave, 1))

    def leave(self):
        self.send(m.LeaveGroupRequest(group_id="classic", member_id=self.member("classic")[0]), 2)
        self.send(
            m.ConsumerGroupHeartbeatRequest(
                group_id="consumer", member_id=self.member("consumer")[0], member_epoch=-1
            ),
            1,
        )

    def read(self):
        self.send(m.OffsetFetchRequest(group_id=self.rng.choice(GROUPS), topics=None, require_stable=True), 7)

    def delete(self):
        partition = m.OffsetDeleteRequestOffsetDeleteRequestPartition(partition_index=0)
        topic = m.OffsetDeleteRequestOffsetDeleteRequestTopic(name="b", partitions=[partition])
        self.send(m.OffsetDeleteRequest(group_id=self.rng.choice(GROUPS), topics=[topic]), 0)
        self.send(m.DeleteGroupsRequest(groups_names=[self.rng.choice(GROUPS)]), 2)

    def delete_topic(self):
        name = self.rng.choice(TOPICS)

        def create():
            self.broker.make_topic(name, self.rng.choice((2, 3, 3)))
            self.topic_ids[name] = self.broker.image.topics[name].topic_id

        self.broker.delete_topic(name)
        self.undo.append(create)

    def begin_transaction(self):
        self.transactional_id = f"x{self.rng.getrandbits(32)}"
        request = m.InitProducerIdRequest(
            transactional_id=self.transactional_id, transaction_timeout_ms=60_000
        )
        self.producer_id = self.broker.admin.ask(request, 4).producer_id

    def transact(self):
        producer = {
            "transactional_id": self.transactional_id,
            "producer_id": self.producer_id,
            "producer_epoch": 0,
        }
        if self.rng.random() < 0.4:
            self.send(m.EndTxnRequest(committed=self.rng.random() < 0.7, **producer), 5)
            self.begin_transaction()
            return
        partition = m.TxnOffsetCommitRequestTxnOffsetCommitRequestPartition(
            partition_index=0, committed_offset=99
        )
        topic = m.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic(name="a", partitions=[partition])
        self.send(m.TxnOffsetCommitRequest(group_id=self.rng.choice(GROUPS), topics=[topic], **producer), 5)

    def deny(self):
        resource = self.rng.choice(("topic a", f"group {self.rng.choice(GROUPS)}"))
        self.broker.admin.ask(acl_request(f"app deny read {resource}"), 3)
        denials = m.DeleteAclsRequestDeleteAclsFilter(
            resource_type_filter=1, resource_name_filter=None, pattern_type_filter=1, principal_filter=None,
            host_filter=None, operation=1, permission_type=2,
        )  # fmt: skip
        self.undo.append(lambda: self.broker.admin.ask(m.DeleteAclsRequest(filters=[denials]), 3))

    def limit(self):
        self.broker.admin.ask(quota_request({"client-id": "client"}, request_percentage=50), 1)

    def configure(self):
        name, value = self.rng.choice(CONFIGS)
        assert self.broker.configure(OFFSETS, name, value) == 0
        self.undo.append(lambda: self.broker.configure(OFFSETS, name, None))

    def reassign(self):
        """Lose the leadership, or get a follower, for which commits wait."""
        partition = self.broker.partition(OFFSETS, self.rng.randrange(SHARDS))
        leader, isr = self.rng.choice(((1, [1, 2]), (1, [1, 2]), (1, [1]), (2, [1, 2])))
        is_new_epoch = leader != partition.leader_id or self.rng.random() < 0.5
        self.broker.assign(partition, leader, [1, 2], isr, is_new_epoch)
        self.undo.append(lambda: self.broker.assign(partition, 1, [1], [1], not partition.is_leader))

    def fail_writes(self):
        self.is_failing = True
        self.undo.append(lambda: setattr(self, "is_failing", False))

    def on_disk_operation(self, what, path):
        if self.is_failing and what == "write" and OFFSETS in path and path.endswith(".log"):
            raise OSError(errno.ENOMEM, "the directory stays online")

    def wait(self):
        self.broker.machine.clock.advance_ms(self.rng.choice((600, 600, 4000, 7000, 70_000)))

    def recover(self):
        self.metadata = {name: text and text[:126] for name, text in self.metadata.items()}
        while self.undo:
            self.undo.pop()()

    def step(self, action=None):
        weights = {
            self.commit: 120, self.join: 5, self.sync: 16, self.heartbeat: 8, self.leave: 1, self.read: 3,
            self.delete: 0.5, self.delete_topic: 0.5, self.transact: 4, self.deny: 1.5, self.limit: 0.1,
            self.configure: 2, self.reassign: 2, self.fail_writes: 1, self.wait: 2, self.recover: 10,
        }  # fmt: skip
        action = action or self.rng.choices(list(weights), list(weights.values()))[0]
        action()
        if self.rng.random() < 0.4:
            self.broker.settle()
            self.broker.machine.clock.advance_ms(self.rng.randrange(3))
            self.is_together = self.rng.random() < 0.5
        responses = [client.responses.copy() for client in self.waiting]
        self.waiting = [client for client in self.waiting if not client.responses]
        return action.__name__, responses, *self.state()

    def state(self):
        groups = self.broker.services.groups
        yield groups.statistics(), groups.runtime.state_limit.used_bytes
        for number in range(SHARDS):
            yield state_of(self.broker.partition(OFFSETS, number))
        for shard in groups.active_shards():
            yield shard.offsets.commits
            for *key, one in shard.offsets.committed:
                yield key, [getattr(one, name) for name in one.__slots__]
            for group in shard.groups.values():
                yield (
                    group.state_name,
                    [getattr(one, "session_deadline_ms", 0) for one in group.members.values()],
                )
        yield [
            (key, one.count, list(one.offsets)) for key, one in self.broker.services.refusals.errors.items()
        ]


def play(seed, steps, directory, corruption_rate, *, is_fast):
    """Return every step's result with the log's bytes, and the fast path's counts."""
    settings = [f"offsets.topic.num.partitions={SHARDS}", "transaction.state.log.num.partitions=1"]
    settings += ["group.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0"]
    settings += ["offset.metadata.max.bytes=200", f"metadata.log.dir={directory or '/data'}-metadata"]
    settings += [] if seed % 3 == 2 else AUTHORIZER
    script, defer = None, SimulatedLoop.defer
    with ExitStack() as stack:
        stack.enter_context(
            mock.patch.object(
                SimulatedLoop, "defer", lambda *call: bool(script and script.is_together) and defer(*call)
            )
        )
        # No seed controls the real page cache, and a shard that prefetches its log loads some steps later.
        stack.enter_context(mock.patch.object(log_loader, "COLD_READ_TRIES_MAX", 0))
        broker = stack.enter_context(
            running(
                directory,
                seed=seed,
                is_fast=is_fast,
                segment_bytes=30_000,
                settings=settings,
                no_sync=seed % 4 != 3,
            )
        )
        script = Script(broker, seed, corruption_rate)
        if directory is None:
            broker.machine.disk.on_operation = script.on_disk_operation
        trace = [script.step() for _ in range(steps)]
        script.recover()
        broker.settle()
        trace.append(("times", broker.dispatcher.statistics(m.OffsetCommitRequest.api_key)))
        logs = [broker.partition(OFFSETS, number).log for number in range(SHARDS)]
        trace += [("log", one.leased.file.read_at(0, 2**20)) for log in logs for one in log.segments]
        if directory is not None:  # the extension's own write fails, and the directory goes offline
            with open(os.devnull, "rb") as read_only:
                os.dup2(read_only.fileno(), logs[0].segments.active.leased.file.fileno())
            trace += [script.step(script.commit) for _ in range(40)]
        return trace, script.served + Counter(broker.paths("OffsetCommit") if is_fast else {})


def compare(seed, steps, directory=None, corruption_rate=0.03):
    """Assert that both paths agree. Return the counts by decline, and of members by group type."""
    python = directory and directory / "python"
    reference = without_extension(play, seed, steps, python, corruption_rate, is_fast=False)
    try:
        found, paths = play(seed, steps, directory and directory / "fast", corruption_rate, is_fast=True)
    finally:
        expected, _ = reference.result()
    for number, (one, other) in enumerate(zip(found, expected, strict=True)):
        for part, expected_part in zip(one, other, strict=True):
            assert part == expected_part, (seed, number, one[0], part, expected_part)
    return paths
