"""A broker misses changes to a group while another group commits often, and then coordinates both."""

import time
from unittest import mock

import pytest

from barnabas.protocol import messages as m
from barnabas.replica.produce import OFFSETS_TOPIC
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from tests.cluster import requests
from tests.cluster.simulated_producers import RETRIABLE
from tests.cluster.simulator import Threads
from tests.cluster.stage import TOPIC, Stage

GROUP = "changing"
COMMITS = 100
BACKOFF_MS = 200
TIMEOUT_S = 30
SETTINGS = {
    "log.cleaner.enable": "true",
    "log.cleaner.backoff.ms": str(BACKOFF_MS),
    "log.cleaner.dedupe.buffer.size": "2097152",
    "log.initial.task.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
}


class Clients:
    """The clients of both groups. `call` returns the coordinator's first result that needs no retry."""

    def __init__(self, call, topic_id):
        self._call, self._topic_id = call, topic_id

    def call(self, request):
        result = self._call(request)
        assert not getattr(result, "error_code", 0), result
        return result

    def heartbeat(self, member_id, epoch):
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id=member_id,
            member_epoch=epoch,
            rebalance_timeout_ms=60_000,
            subscribed_topic_names=[TOPIC],
            topic_partitions=[],
        )
        return self.call(request)

    def join_and_leave_classic(self):
        metadata = bytes(2) + m.ConsumerProtocolSubscription(topics=[TOPIC]).encode(0)
        request = m.JoinGroupRequest(
            group_id=GROUP,
            session_timeout_ms=60_000,
            rebalance_timeout_ms=60_000,
            group_instance_id="static",
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=metadata)],
        )
        self.call(request)
        leaving = m.LeaveGroupRequestMemberIdentity(group_instance_id="static")
        self.call(m.LeaveGroupRequest(group_id=GROUP, members=[leaving]))

    def change_protocol_and_back(self):
        self.heartbeat("a", 0)
        self.heartbeat("a", -1)
        self.join_and_leave_classic()

    def delete_and_create_again(self):
        """Leave member b with both partitions, and member a waiting for one. Return the epoch of a."""
        self.heartbeat("a", -1)
        assert not self.call(m.DeleteGroupsRequest(groups_names=[GROUP])).results[0].error_code
        assert partitions_of(self.heartbeat("b", 0)) == [0, 1]
        waiting = self.heartbeat("a", 0)
        assert partitions_of(waiting) == []
        return waiting.member_epoch

    def commit_often(self):
        for offset in range(1, COMMITS + 1):
            request = requests.commit(self._topic_id, "busy", offset)
            request.topics[0].partitions[0].committed_metadata = "x" * 4000
            self.call(request)

    def committed(self):
        return self.call(requests.offsets_of("busy")).topics[0].partitions[0].committed_offset


def partitions_of(response):
    return sorted(number for topic in response.assignment.topic_partitions for number in topic.partitions)


class World(Stage):
    def call(self, request):
        for _ in range(200):
            result = self.result(self.image.partition(OFFSETS_TOPIC, 0).leader, request)
            if getattr(result, "error_code", 0) not in RETRIABLE:
                return result
            self.run_for(100)
        raise TimeoutError(result)

    def offsets_log(self, node_id):
        return self.partition(node_id, OFFSETS_TOPIC).log

    def lead_with_broker_3(self):
        self.start(3)
        self.run_until(self.is_in_sync, every_ms=100)
        self.ask(1, requests.reassign(OFFSETS_TOPIC, 0, [3, 1, 2]))
        self.ask(1, m.ElectLeadersRequest(topic_partitions=None))
        assert self.image.partition(OFFSETS_TOPIC, 0).leader == 3


@pytest.fixture
def world():
    with mock.patch("barnabas.server.log_cleaning.WorkerPool", Threads), World(**SETTINGS) as world:
        world.create([(1, 2, 3)] * 2)
        world.ask(1, requests.find_coordinator(GROUP))
        world.run_for(500)
        yield world


def test_a_coordinators_log_is_not_rolled_early_until_the_isr_is_full_again(world):
    world.stop(3)
    Clients(world.call, world.topic_id).commit_often()
    world.run_for(5 * BACKOFF_MS)
    assert [len(world.offsets_log(node_id).segments) for node_id in (1, 2)] == [1, 1]
    world.start(3)
    world.run_until(lambda: all(world.offsets_log(one).size < 10_000 for one in (1, 2, 3)), every_ms=100)


@pytest.mark.parametrize("is_compacted", [True, False])
def test_a_group_that_was_deleted_and_created_again_gives_no_partition_to_two_members(world, is_compacted):
    clients = Clients(world.call, world.topic_id)
    clients.heartbeat("a", 0)
    world.stop(3)
    epoch = clients.delete_and_create_again()
    clients.commit_often()
    if is_compacted:  # as at segment.bytes
        world.offsets_log(1).roll()
        world.offsets_log(2).roll()
        world.run_until(lambda: max(world.offsets_log(1).size, world.offsets_log(2).size) < 100_000)
    world.run_for(5 * BACKOFF_MS)
    world.lead_with_broker_3()
    assert partitions_of(clients.heartbeat("a", epoch)) == []
    assert clients.committed() == COMMITS


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.java
def test_apache_kafka_loads_the_groups_after_it_has_missed_a_change_of_protocol(tmp_path):
    def call(request):
        def attempt():
            result = requests.result(cluster.leader(OFFSETS_TOPIC).ask(request))
            return result.error_code not in RETRIABLE and [result]

        return eventually(attempt, "a response from the coordinator", TIMEOUT_S)[0]

    def elect_returned():
        cluster.brokers[1].ask(m.ElectLeadersRequest(topic_partitions=None))
        return cluster.leader(OFFSETS_TOPIC) is away

    with Cluster(tmp_path, [BARNABAS, BARNABAS, KAFKA], overrides=SETTINGS) as cluster:
        away = cluster.brokers[3]
        clients = Clients(call, cluster.create_topic(TOPIC))
        cluster.brokers[1].ask(requests.find_coordinator(GROUP))
        eventually(lambda: all(cluster.partitions(OFFSETS_TOPIC, one) for one in cluster.live), "the topic")
        clients.join_and_leave_classic()
        cluster.wait_in_sync()

        away.stop()
        clients.change_protocol_and_back()
        clients.commit_often()
        time.sleep(5)  # for an early compaction, which must not happen

        away.start()
        cluster.wait_in_sync()
        cluster.brokers[1].ask(requests.reassign(OFFSETS_TOPIC, 0, [3, 1, 2]))
        eventually(elect_returned, "broker 3 to lead", TIMEOUT_S)
        assert clients.committed() == COMMITS
