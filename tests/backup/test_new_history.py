"""The first startup on a copy of a backup, on a simulated machine whose clock and power can fail."""

import copy
import logging
import random
from contextlib import suppress

import pytest

from barnabas.config.settings import load_settings
from barnabas.controller.history import ORIGIN_S, PRODUCER_IDS_PER_SECOND, next_history
from barnabas.coordinator.model.returning_members import ReturningMembers
from barnabas.net.client_information import ClientInformation
from barnabas.protocol import messages as m
from barnabas.server import new_history
from barnabas.storage.backup_marks import MARK_FILE, BackupMark, ListedFile, decode_mark
from barnabas.system.disk import write_file_durably
from harness.streams import StreamsMember, subtopology, topology
from harness.wire import fetch_request
from tests.power_loss.machine import (
    NEVER,
    ROOT,
    PowerLossError,
    SimulatedBroker,
    SimulatedConnection,
    SimulatedMachine,
    simulated_parts,
)
from tests.support.transactional_producer import Producer, T

BACKUP_S = ORIGIN_S + 40_000_000
DAY_S = 86_400
OFFSET_OUT_OF_RANGE, UNKNOWN_MEMBER_ID, INVALID_PRODUCER_ID_MAPPING = 1, 25, 49
SETTINGS = load_settings(
    overrides=[
        f"log.dirs={ROOT}",
        "listeners=PLAINTEXT://127.0.0.1:9092",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        "log.cleaner.enable=false",
        "log.retention.ms=-1",
        "offsets.retention.minutes=10079",  # below the default, so offsets within their logs expire too
    ]
)


class Node:
    """A broker with clients in every state, and a backup of it."""

    software = "librdkafka"

    def __init__(self, machine):
        self.machine = machine
        machine.clock.set_wall_ms(BACKUP_S * 1000)
        self.start()
        self.create(T)
        for key_type in (0, 1):
            self.send(m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=["any"]), 4)
        self.idle, self.open = Producer(self, "idle"), Producer(self, "open")
        for producer in (self.idle, self.open):
            producer.begin()
            assert (producer.add(0), producer.produce(9, 0)) == ([0], [0])
        assert self.idle.end(commit=True, version=3) == 0
        self.heartbeats = [self._join_classic(), self._join_consumer(), self._join_streams()]
        assert self.session_errors() == [0] * 3
        machine.kill()
        self.mark()
        self._backup = copy.deepcopy(machine.disk._root)

    def mark(self, **fields):
        mark = BackupMark(time_s=BACKUP_S, **fields)
        write_file_durably(self.machine.disk, f"{ROOT}/{MARK_FILE}", mark.encode())

    def restore(self, now_s):
        self.machine.kill()
        self.machine.disk._root = copy.deepcopy(self._backup)
        self.machine.clock.set_wall_ms(now_s * 1000)

    def start(self):
        self.broker = self.machine.broker = SimulatedBroker(SETTINGS, self.machine)
        self.broker.start()
        assert not self.broker.loop.is_holding
        self.broker.settle()

    def send(self, request, version):
        responses = []
        connection = SimulatedConnection("c")
        connection.context = self.software and ClientInformation(self.software)
        connection.ask(self.broker.dispatcher, request, version, 1, responses.append)
        self.broker.settle()
        return responses[0]

    def create(self, name):
        topic = m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=1, replication_factor=1)
        assert self.send(m.CreateTopicsRequest(topics=[topic], timeout_ms=1000), 7).topics[0].error_code == 0

    def commit(self, offsets, leader_epoch=-1, *, version=7, **fields):
        """Commit topic -> offset to the group g, without a member. Return topic -> error code."""
        request = m.OffsetCommitRequest(group_id="g", **fields)
        for name, offset in offsets.items():
            partition = m.OffsetCommitRequestOffsetCommitRequestPartition(
                committed_offset=offset, committed_leader_epoch=leader_epoch
            )
            request.topics.append(
                m.OffsetCommitRequestOffsetCommitRequestTopic(name=name, partitions=[partition])
            )
        return {topic.name: topic.partitions[0].error_code for topic in self.send(request, version).topics}

    def committed(self):
        fetched = self.send(m.OffsetFetchRequest(group_id="g", topics=None), 7)
        assert fetched.error_code == 0
        return {topic.name: topic.partitions[0].committed_offset for topic in fetched.topics}

    def join(self, group_id):
        join = m.JoinGroupRequest(
            group_id=group_id,
            session_timeout_ms=60_000,
            rebalance_timeout_ms=60_000,
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")],
        )
        return self.send(join, 3)

    def _join_classic(self):
        joined = self.join("classic")
        member = {"group_id": "classic", "generation_id": joined.generation_id, "member_id": joined.member_id}
        assert self.send(m.SyncGroupRequest(**member), 2).error_code == 0
        return lambda: self.send(m.HeartbeatRequest(**member), 2)

    def _join_consumer(self):
        member = {"group_id": "consumer", "member_id": "one"}
        join = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": [T], "topic_partitions": []}
        epoch = self.send(m.ConsumerGroupHeartbeatRequest(**member, **join), 1).member_epoch
        return lambda: self.send(m.ConsumerGroupHeartbeatRequest(**member, member_epoch=epoch), 1)

    def _join_streams(self):
        member = StreamsMember("streams", "one", topology(subtopology("0", [T])))
        epoch = member.beat(self.send).member_epoch
        request = m.StreamsGroupHeartbeatRequest(group_id="streams", member_id="one", member_epoch=epoch)
        return lambda: self.send(request, 0)

    def session_errors(self):
        return [heartbeat().error_code for heartbeat in self.heartbeats]

    def new_producer_id(self):
        return self.send(m.InitProducerIdRequest(transactional_id=None), 4).producer_id

    def leader_epochs(self):
        topics = self.broker.image.topics.values()
        return [partition.leader_epoch for topic in topics for partition in topic.partitions.values()]

    def assert_new_history(self, after_s):
        assert not self.machine.disk.exists(f"{ROOT}/{MARK_FILE}")
        assert min(self.leader_epochs()) >= after_s - ORIGIN_S
        assert self.new_producer_id() >= (after_s - ORIGIN_S) * PRODUCER_IDS_PER_SECOND
        assert self.session_errors() == [UNKNOWN_MEMBER_ID] * 3
        for producer in (self.idle, self.open):
            assert producer.end(commit=True, version=3) == INVALID_PRODUCER_ID_MAPPING
        request = fetch_request(T, 0)
        request.isolation_level = 1
        read = self.send(request, 12).responses[0].partitions[0]
        assert read.last_stable_offset == read.high_watermark > 3
        assert [one.producer_id for one in read.aborted_transactions] == [self.open.id]


@pytest.fixture
def node(monkeypatch):
    machine = SimulatedMachine(random.Random(1))
    monkeypatch.setattr(new_history, "sleep_ms", machine.clock.advance_ms)
    with simulated_parts(machine):
        yield Node(machine)


def test_the_first_startup_moves_past_all_numbers_ends_all_sessions_and_logs_one_line(node, caplog):
    node.restore(BACKUP_S + DAY_S)
    with caplog.at_level(logging.INFO):
        node.start()
    (line,) = [one.getMessage() for one in caplog.records if "2027-04-08 23:06:40 UTC" in one.getMessage()]
    assert line.startswith("restored from the backup of")
    assert [one for one in caplog.records if one.levelno > logging.INFO] == []
    node.assert_new_history(BACKUP_S + DAY_S)
    asked = m.OffsetForLeaderEpochRequestOffsetForLeaderPartition(current_leader_epoch=-1, leader_epoch=50)
    topic = m.OffsetForLeaderEpochRequestOffsetForLeaderTopic(topic=T, partitions=[asked])
    end = node.send(m.OffsetForLeaderEpochRequest(replica_id=-1, topics=[topic]), 4).topics[0].partitions[0]
    assert (end.leader_epoch, end.end_offset) == (0, 3)


@pytest.mark.parametrize("group_id", ["classic", "newer than the backup"])
@pytest.mark.parametrize("first_request", ["heartbeat", "commit"])
def test_a_refused_member_cannot_commit_its_position_without_a_member_id(node, group_id, first_request):
    def commit(generation=-1, member_id=""):
        partition = m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=1)
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name=T, partitions=[partition])
        request = m.OffsetCommitRequest(
            group_id=group_id, generation_id_or_member_epoch=generation, member_id=member_id, topics=[topic]
        )
        return node.send(request, 7).topics[0].partitions[0].error_code

    node.restore(BACKUP_S + DAY_S)
    node.start()
    if group_id == "classic":
        assert commit() == commit() == 0  # an operator resets the offsets
    if first_request == "commit":
        assert commit(1, "old")
    else:
        assert node.send(
            m.HeartbeatRequest(group_id=group_id, generation_id=1, member_id="old"), 2
        ).error_code
    node.machine.clock.advance_ms(299_000)
    assert commit() == UNKNOWN_MEMBER_ID
    if first_request == "commit":
        node.machine.clock.advance_ms(1000)
    else:
        member_id = node.join(group_id).member_id
        assert node.send(m.LeaveGroupRequest(group_id=group_id, member_id=member_id), 2).error_code == 0
    assert commit() == 0


def test_a_position_in_the_discarded_history_is_refused(node):
    node.restore(BACKUP_S + DAY_S)
    node.start()
    (history,) = set(node.leader_epochs())
    for offset, leader_epoch in (900, history), (901, -1), (3, 0), (2, 50):
        assert (node.commit({T: offset}, leader_epoch), node.committed()) == ({T: 0}, {T: offset})
    for offset, leader_epoch in (4, 0), (900, 0), (900, 50):
        assert (node.commit({T: offset}, leader_epoch), node.committed()) == (
            {T: OFFSET_OUT_OF_RANGE},
            {T: 2},
        )
    node.create("other")
    assert node.commit({T: 900, "other": 0, "none": 0}, 0) == {T: OFFSET_OUT_OF_RANGE, "other": 0, "none": 3}
    assert node.committed() == {T: 2, "other": 0}
    node.machine.clock.advance_ms(3_600_000)
    assert (node.commit({T: 4}, 0), node.committed()[T]) == ({T: 0}, 4)
    # librdkafka repeats a refused position for as long as its partition gets no record.
    assert (node.commit({T: 900}, 0), node.committed()[T]) == ({T: OFFSET_OUT_OF_RANGE}, 4)


def test_a_transaction_commits_a_new_position_with_the_leader_epoch_0_of_sarama(node):
    def commit(offset, leader_epoch):
        partition = m.TxnOffsetCommitRequestTxnOffsetCommitRequestPartition(
            committed_offset=offset, committed_leader_epoch=leader_epoch
        )
        topic = m.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic(name=T, partitions=[partition])
        ids = {"transactional_id": "idle", "producer_id": producer.id, "producer_epoch": producer.epoch}
        assert node.send(m.AddOffsetsToTxnRequest(group_id="g", **ids), 2).error_code == 0
        response = node.send(m.TxnOffsetCommitRequest(group_id="g", topics=[topic], **ids), 2)
        assert producer.end(commit=True, version=3) == 0
        return response.topics[0].partitions[0].error_code, node.committed()[T]

    node.restore(BACKUP_S + DAY_S)
    node.start()
    producer = node.idle
    producer.begin()
    assert (producer.add(0), producer.produce(9, 0)) == ([0], [0])
    node.software = "sarama"
    assert commit(5, 0) == (0, 5)  # the backup ends at 3
    assert commit(900, 0) == commit(4, 50) == (OFFSET_OUT_OF_RANGE, 5)
    node.software = "apache-kafka-java"
    assert commit(4, 0) == (OFFSET_OUT_OF_RANGE, 5)


@pytest.mark.parametrize("software", ["sarama", None])
def test_a_client_that_always_sends_epoch_0_commits_a_new_position_at_once(node, software):
    node.restore(BACKUP_S + DAY_S)
    node.start()
    node.software = software
    assert (node.commit({T: 4}, 0), node.committed()) == ({T: 0}, {T: 4})


def test_the_hour_after_a_restore_ends_although_the_clock_was_ahead(node):
    node.restore(BACKUP_S + 365 * DAY_S)
    node.start()
    node.machine.clock.set_wall_ms((BACKUP_S + DAY_S) * 1000)
    assert node.commit({T: 4}, 0) == {T: OFFSET_OUT_OF_RANGE}
    node.machine.clock.advance_ms(3_600_000)
    assert node.commit({T: 4}, 0) == {T: 0}
    node.machine.clock.advance_ms(8 * DAY_S * 1000)
    node.broker.settle()
    assert node.committed() == {}


@pytest.mark.parametrize(("requested_ms", "days"), [(-1, 7), (2 * DAY_S * 1000, 2)])
def test_the_retention_of_offsets_counts_from_the_restore(node, requested_ms, days):
    def committed_after_a_check(now_s):
        node.machine.kill()
        node.machine.clock.set_wall_ms(now_s * 1000)
        node.start()
        node.committed()  # loads the coordinator
        node.machine.clock.advance_ms(601_000)
        node.broker.settle()
        return node.committed()

    node.start()
    assert node.commit({T: 2}, version=4, retention_time_ms=requested_ms) == {T: 0}
    node.mark()
    restored_s = BACKUP_S + 8 * DAY_S
    assert committed_after_a_check(restored_s) == {T: 2}
    # This startup follows a long downtime, so expiry is held back until the next one.
    assert committed_after_a_check(restored_s + days * DAY_S - 700 - 3600) == {T: 2}
    assert committed_after_a_check(restored_s + days * DAY_S - 700) == {T: 2}
    assert committed_after_a_check(restored_s + days * DAY_S) == {}


def test_the_groups_that_expect_a_member_are_bounded():
    returning = ReturningMembers()
    for number in range(10_001):
        returning.expect(str(number), 0)
    assert [returning.is_expected(name, 0) for name in ("0", "1", "10000")] == [False, True, True]


def test_a_later_startup_changes_nothing_but_new_partitions_begin_in_the_new_history(node):
    node.restore(BACKUP_S + DAY_S)
    node.start()
    (epoch,) = set(node.leader_epochs())
    node.idle.begin()
    assert node.broker.stop_cleanly()
    node.machine.clock.advance_ms(60_000)
    node.start()
    node.create("later")
    assert set(node.leader_epochs()) == {epoch}
    assert (node.idle.add(0), node.idle.produce(9, 0)) == ([0], [0])


@pytest.mark.parametrize("now_s", [BACKUP_S + 1, BACKUP_S + DAY_S, BACKUP_S - DAY_S, 0])
def test_a_second_restore_of_a_backup_moves_past_the_first_also_if_the_clock_is_behind(node, now_s):
    node.restore(now_s)
    node.start()
    node.assert_new_history(BACKUP_S)
    epoch, producer_id = max(node.leader_epochs()), node.new_producer_id()
    node.restore(max(now_s + 1, node.machine.clock.wall_ms() // 1000))
    node.start()
    assert min(node.leader_epochs()) > epoch
    assert node.new_producer_id() > producer_id


def test_the_epoch_of_the_replaced_data_counts_if_the_clock_was_set_back(node):
    node.restore(BACKUP_S + 10)
    node.mark(replaced_epoch=BACKUP_S + DAY_S - ORIGIN_S)
    node.start()
    node.assert_new_history(BACKUP_S + DAY_S + 1)


@pytest.mark.extended
@pytest.mark.parametrize("keep_all", [True, False], ids=["kill", "power loss"])
def test_a_failure_before_any_disk_operation_of_that_startup_changes_nothing(node, keep_all):
    machine = node.machine
    node.restore(BACKUP_S + DAY_S)
    before = machine.operations
    node.start()
    for number in range(1, machine.operations - before + 2):
        node.restore(BACKUP_S + DAY_S)
        machine.crash_at = machine.operations + number
        with suppress(PowerLossError):
            node.start()
        machine.crash_at = NEVER
        machine.lose_power(keep_all=keep_all)
        node.start()
        node.assert_new_history(BACKUP_S + DAY_S)


def test_the_mark_stays_while_a_coordinator_is_offline(node, caplog):
    node.restore(BACKUP_S + DAY_S)
    disk, folder = node.machine.disk, f"{ROOT}/__transaction_state-0"
    node.start()
    assert node.broker.stop_cleanly()
    disk.rename(folder, "/data/away")
    node.mark()
    node.start()
    assert disk.exists(f"{ROOT}/{MARK_FILE}")
    assert "the next startup will again" in caplog.text


def test_a_history_is_above_all_that_is_known_and_leaves_room_in_31_bits():
    source = random.Random(1)
    for _ in range(2000):
        now_s, backup_s = (source.choice((0, BACKUP_S, 2**34)) + source.randrange(100) for _ in "ab")
        known = source.choice((0, 3, 40_000_000, 90_000_000)) + source.randrange(100)
        history = next_history(now_s=now_s, backup_s=backup_s, known_epoch=known)
        assert known < history < 2**31 - 10**6
        assert backup_s > 2**33 or history > backup_s - ORIGIN_S


def test_restores_stay_in_order_after_a_clock_that_was_ahead():
    times = range(BACKUP_S, BACKUP_S + DAY_S, 600)
    histories = [next_history(now_s=now_s, backup_s=BACKUP_S, known_epoch=90_000_000) for now_s in times]
    assert histories == sorted(set(histories))


def test_a_corrupt_mark_is_still_a_mark():
    files = {
        "meta.properties": ListedFile(90, 1),
        "t-0/leader-epoch-checkpoint": ListedFile(2**40, 2**32 - 1),
    }
    mark = BackupMark(time_s=BACKUP_S, logs=("t-0", "__cluster_metadata-0"), replaced_epoch=7, files=files)
    content, source = mark.encode(), random.Random(1)
    assert decode_mark(content) == decode_mark(b"\xef\xbb\xbf" + content.replace(b"\n", b"\r\n")) == mark
    for wrong in (
        b"",
        b"[]",
        b"[" * 100_000,
        content[:-3],
        content.replace(b"t-0", b"../t-0"),
        content.replace(b": 7", b": 2147483647"),
        content.replace(b"meta.properties", b"/etc/hosts"),
        content.replace(b"leader-epoch-checkpoint", b".."),
        content.replace(b'"90 00000001"', b"90"),
    ):
        assert decode_mark(wrong) == BackupMark(time_s=0)
    for _ in range(3000):
        changed = bytearray(content)
        changed[source.randrange(len(changed))] = source.randrange(256)
        assert 0 <= decode_mark(bytes(changed)).time_s < 2**35
