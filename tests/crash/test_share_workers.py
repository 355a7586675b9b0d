"""Twenty share group workers consume one partition while workers die or hang and brokers are killed."""

import random
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, pairwise

import pytest

from barnabas.client import share_groups
from barnabas.client.cluster import Cluster as Client
from harness import share
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import ClosedError, Wire
from tests.support.efforts import amounts

LOCK_S, LIMIT = 1, 3
OVERRIDES = {
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "1000",
    "group.share.delivery.count.limit": str(LIMIT),
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.snapshot.update.records.per.snapshot": "20",
    "share.coordinator.state.topic.prune.interval.ms": "200",
    "offsets.topic.num.partitions": "1",
    "auto.leader.rebalance.enable": "false",
}


@dataclass
class Delivery:
    requested: float
    received: float
    count: int
    given_up: float = float("inf")
    outcome: int = share.RELEASE
    confirmed: float = float("inf")


class Workers:
    def __init__(self, brokers, topic_id):
        self.brokers, self.topic_id = brokers, topic_id
        self.deliveries = defaultdict(list)
        self.stopping = threading.Event()

    def work(self, seed):
        rng = random.Random(seed)
        for life in count():
            if self.stopping.wait(0.05):
                return
            with suppress(OSError, ClosedError), Wire(rng.choice(self.brokers).port, 120) as wire:
                requests = share.ShareRequests("workers", f"{seed}-{life}", self.topic_id)
                while not self.stopping.is_set() and self.take(wire, requests, rng):
                    pass

    def take(self, wire, requests, rng):
        """Fetch and acknowledge once; return False if the worker must reconnect as a new member."""
        requested = time.monotonic()
        response = wire.ask(
            requests.fetch(max_wait_ms=200, max_records=7, share_acquire_mode=rng.randrange(2)), 2
        )
        held = {
            offset: Delivery(requested, time.monotonic(), attempt)
            for first, last, attempt in share.acquired(response)
            for offset in range(first, last + 1)
        }
        if not held:
            return succeeded(response)
        for offset, delivery in held.items():
            self.deliveries[offset].append(delivery)
        fate = rng.random()
        time.sleep(1.2 * LOCK_S if fate < 0.01 else 0.03)
        for delivery in held.values():
            delivery.given_up = time.monotonic()
        if fate > 0.95:
            return False
        for offset, delivery in held.items():
            if offset % 50:  # the others are always released
                delivery.outcome = rng.choices((share.ACCEPT, share.REJECT, share.RELEASE), (8, 1, 1))[0]
        if not succeeded(
            wire.ask(requests.acknowledge(*[(at, at, one.outcome) for at, one in held.items()]), 2)
        ):
            return False
        for delivery in held.values():
            delivery.confirmed = time.monotonic()
        return True

    def check(self, total, kills):
        assert sorted(self.deliveries) == list(range(total))
        for offset, deliveries in self.deliveries.items():
            deliveries.sort(key=lambda one: one.received)
            assert any(one.outcome != share.RELEASE or one.count == LIMIT for one in deliveries), (
                offset,
                deliveries,
            )
            assert max(one.count for one in deliveries) <= LIMIT
            finished = [one.confirmed for one in deliveries if one.outcome != share.RELEASE]
            assert all(one.requested < at for one in deliveries for at in finished), (offset, deliveries)
            for earlier, later in pairwise(deliveries):
                # Locks end with the leader that granted them.
                ends = [
                    min(
                        one.given_up,
                        one.requested + LOCK_S - 0.002,
                        *(a for a, b in kills if b > one.requested),
                    )
                    for one in (earlier, later)
                ]
                assert min(ends) <= later.received, (offset, deliveries)


def succeeded(response):
    return not any(
        [response.error_code, *(one.error_code for t in response.responses for one in t.partitions)]
    )


def run(brokers, topic_id, rounds, leader, recover):
    """Each round produces 1,000 records and kills the next broker once some of them are delivered."""
    workers, kills = Workers(brokers, topic_id), []

    def admin(call, *arguments):
        with Client([("127.0.0.1", broker.port) for broker in brokers], timeout_s=60) as client:
            return call(client, "workers", *arguments)

    eventually(lambda: admin(share_groups.reset_share_offsets, {("jobs", 0): 0}) is None, "the group")
    with ThreadPoolExecutor(20) as pool:
        running = [pool.submit(workers.work, seed) for seed in range(20)]
        try:
            for number in range(rounds):
                with Wire(leader().port) as wire:
                    for _ in range(20):
                        wire.append("jobs", current_batch(50, 10))
                eventually(lambda at=number * 1000 + 300: at in workers.deliveries, "deliveries")
                victim, began = brokers[number % len(brokers)], time.monotonic()
                victim.kill()
                kills.append((began, time.monotonic()))
                recover(victim)
            eventually(lambda: admin(share_groups.share_offsets)["jobs", 0].lag == 0, "an empty queue")
        finally:
            workers.stopping.set()
    for worker in running:
        worker.result()
    workers.check(rounds * 1000, kills)


@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("rounds", amounts(2, 6, 20))
def test_share_delivery_guarantees_hold_while_workers_and_a_single_broker_are_killed(tmp_path, rounds):
    with BarnabasBroker(tmp_path, overrides=OVERRIDES) as broker:

        def recover(_):
            broker.port = 0
            broker.start()

        with Wire(broker.port) as wire:
            topic_id = wire.make_topic("jobs")
        run([broker], topic_id, rounds, lambda: broker, recover)
        assert "Traceback" not in broker.log_path.read_text()


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("other", [BARNABAS, KAFKA])
def test_share_delivery_guarantees_hold_while_workers_and_a_clusters_brokers_are_killed(tmp_path, other):
    with Cluster(tmp_path, (BARNABAS, other, BARNABAS), (other,), overrides=OVERRIDES) as cluster:

        def recover(victim):
            cluster.wait_in_sync()
            victim.start()
            cluster.wait_in_sync()

        # (leader, coordinator) goes through brokers (1, 2), (1, 3), (2, 3), (2, 2), (1, 3) and (2, 3).
        cluster.create_topic("__share_group_state", [(2, 3, 1)], min_insync_replicas="2", retention_ms="-1")
        topic_id = cluster.create_topic("jobs", min_insync_replicas="2")
        first, second, third = cluster.brokers.values()
        run([second, first, third], topic_id, 5, lambda: cluster.leader("jobs"), recover)
