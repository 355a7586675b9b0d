"""After a failover or restart, a coordinator replays its live state and not its history."""

from unittest import mock

import pytest

from barnabas.coordinator.runtime.log_loader import LogLoader
from barnabas.protocol import messages as m
from barnabas.replica.produce import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC
from barnabas.system.worker import run_inline
from harness.share import state_request
from tests.cluster import requests
from tests.cluster.stage import Stage

pytestmark = pytest.mark.slow

BROKERS = 1, 2, 3
BACKOFF_MS = 15_000


class World(Stage):
    def leader(self, topic):
        return self.image.partition(topic, 0).leader

    def call(self, topic, request):
        """Return the coordinator's first result without an error."""
        for _ in range(200):
            if self.leader(topic) in self.brokers:
                response = self.ask(self.leader(topic), request)
                result = requests.result(getattr(response, "results", [response])[0])
                if not result.error_code:
                    return result
            self.run_for(100)
        raise AssertionError(f"{request} keeps failing")

    def fail_over(self, topic, request):
        """Kill the coordinator; return its successor's result, and how many records that has replayed."""
        with mock.patch.object(LogLoader, "load", autospec=True, side_effect=LogLoader.load) as load:
            self.kill(self.leader(topic))
            result = self.call(topic, request)
        loaders = {call.args[0] for call in load.call_args_list}
        return result, sum(loader.record_count for loader in loaders)

    def commit_often(self):
        for offset in range(1, 101):
            request = requests.commit(self.topic_id, "busy", offset)
            request.topics[0].partitions[0].committed_metadata = "x" * 4000
            self.call(OFFSETS_TOPIC, request)

    def share(self, api, group, *batches, **fields):
        return self.call(SHARE_STATE_TOPIC, state_request(api, group, self.topic_id, *batches, **fields))

    def acknowledge_often(self, idle_groups=1):
        for group in ("busy", *map(str, range(idle_groups))):
            self.share("Initialize", group, start_offset=0)
        self.share("Write", "0", (7, 8, 2, 1), start_offset=5)
        for offset in range(1, 2001):
            self.share("Write", "busy", start_offset=offset)

    def check_idle_share_group(self):
        idle = self.share("Read", "0")
        assert idle.start_offset == 5
        assert [(batch.first_offset, batch.last_offset) for batch in idle.state_batches] == [(7, 8)]


@pytest.fixture
def world():
    with (
        mock.patch("barnabas.server.log_cleaning.WorkerPool", return_value=mock.Mock(run=run_inline)),
        World(
            log_cleaner_enable="true",
            log_initial_task_delay_ms=0,
            share_coordinator_state_topic_num_partitions=1,
        ) as world,
    ):
        world.create()
        for key_type in range(3):
            world.ask(1, requests.find_coordinator(f"key:{'A' * 22}:0", key_type))
        world.run_for(500)
        yield world


def offset_of(group):
    return group.topics[0].partitions[0].committed_offset


def test_offsets_after_a_failover(world):
    world.commit_often()
    world.run_for(BACKOFF_MS)
    group, replayed = world.fail_over(OFFSETS_TOPIC, requests.offsets_of("busy"))
    assert (offset_of(group), replayed) == (100, 1)


def test_transactions_after_a_failover(world):
    request = m.InitProducerIdRequest(transactional_id="t" * 4000, transaction_timeout_ms=60_000)
    for _ in range(100):
        world.call(TRANSACTION_TOPIC, request)
    world.run_for(BACKOFF_MS)
    producer, replayed = world.fail_over(TRANSACTION_TOPIC, request)
    assert (producer.producer_epoch, replayed) == (100, 1)


@pytest.mark.parametrize("committed", [False, True])
def test_a_transaction_that_is_open_during_the_roll_keeps_its_outcome(world, committed):
    world.call(OFFSETS_TOPIC, requests.commit(world.topic_id, "copier", 0))
    request = m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000)
    found = world.call(TRANSACTION_TOPIC, request)
    producer = {"transactional_id": "t", "producer_id": found.producer_id, "producer_epoch": 0}
    world.call(OFFSETS_TOPIC, requests.commit_in_transaction(world.topic_id, "copier", **producer))
    world.commit_often()
    world.run_for(2 * BACKOFF_MS)
    world.call(TRANSACTION_TOPIC, m.EndTxnRequest(committed=committed, **producer))
    world.run_for(2 * BACKOFF_MS)
    group, replayed = world.fail_over(OFFSETS_TOPIC, requests.offsets_of("copier"))
    assert offset_of(group) == (1 if committed else 0)
    assert replayed < 10


@pytest.mark.parametrize("idle_groups", [1, 250])
def test_share_state_after_a_failover(world, idle_groups):
    world.acknowledge_often(idle_groups)
    world.run_for(5000)
    busy, replayed = world.fail_over(SHARE_STATE_TOPIC, state_request("Read", "busy", world.topic_id))
    assert busy.start_offset == 2000
    assert idle_groups < replayed <= 2 * idle_groups + 3
    world.check_idle_share_group()


def test_large_share_state_is_not_rewritten_for_a_short_history(world):
    world.acknowledge_often(idle_groups=1000)
    world.run_for(5000)
    assert world.partition(1, SHARE_STATE_TOPIC).log.log_end_offset == 3002


def test_a_replica_that_was_away_while_share_state_was_pruned_keeps_no_deleted_state(world):
    world.share("Initialize", "deleted", start_offset=3)
    world.stop(3)
    world.share("Delete", "deleted")
    world.acknowledge_often()
    world.run_until(
        lambda: world.partition(world.leader(SHARE_STATE_TOPIC), SHARE_STATE_TOPIC).log.log_start_offset
    )
    world.start(3)
    world.run_until(world.is_in_sync, every_ms=100)
    world.ask(1, requests.reassign(SHARE_STATE_TOPIC, 0, [3, 1, 2]))
    world.ask(1, m.ElectLeadersRequest(topic_partitions=None))
    assert world.leader(SHARE_STATE_TOPIC) == 3
    world.check_idle_share_group()
    assert world.share("Read", "busy").start_offset == 2000
    (shard,) = world.services(3).shares.runtime.active_shards()
    assert {group_id for group_id, _, _ in shard.states} == {"busy", "0"}


def test_each_replica_syncs_the_new_share_snapshots_before_it_drops_the_old(world):
    world.acknowledge_often()
    logs = [world.partition(node_id, SHARE_STATE_TOPIC).log for node_id in BROKERS]

    def are_pruned():
        pruned = [log for log in logs if log.log_start_offset]
        assert all(log.recovery_point == log.log_end_offset for log in pruned)
        return pruned == logs

    world.run_until(are_pruned, every_ms=1)
    for node_id in BROKERS:
        world.kill(node_id, power=True)
    for node_id in BROKERS:
        world.start(node_id)
    world.check_idle_share_group()
