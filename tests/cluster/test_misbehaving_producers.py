"""Producers that reuse, skip and overlap sequences and epochs get success only for records that are stored.

Apache Kafka takes some of their batches for retries; `History` knows which those are.
"""

import random
import time
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from itertools import count

import pytest

from barnabas.base.errors import ErrorCode as E
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually, topic_request
from tests.cluster import requests
from tests.cluster.history import CHECKED, PARTITIONS, TOPIC, History, Sent
from tests.cluster.simulator import ClusterSimulator
from tests.support.efforts import seeds

TAKEN_FOR_SUCCESS = (E.NONE, E.DUPLICATE_SEQUENCE_NUMBER)
"""The second by Java, librdkafka, sarama, franz-go, aiokafka, kafka-python and our own client."""
REFUSED = (E.OUT_OF_ORDER_SEQUENCE_NUMBER, E.INVALID_PRODUCER_EPOCH)
REPLICAS = ((1, 2, 3), (2, 3), (3,))
SEQUENCES = 2**31
SEEDS = seeds(6, 60, 300)


class Producer:
    """Mostly continues from its last stored batch, so that its other batches meet a long history."""

    def __init__(self, chance, history, partition, producer_id):
        self.chance, self.history, self.partition, self.producer_id = chance, history, partition, producer_id
        self.epoch, self.sequence = 0, chance.choice([0, 0, 50, SEQUENCES - 20])
        self.sent, self.last_offset, self._writers = [], -1, count()
        self._in_flight = defaultdict(list)

    def batches(self, number):
        """Return the next batches, made without waiting for a response."""
        epoch, sequence = self.epoch, self.sequence
        for _ in range(number):
            size, earlier = self.chance.randint(1, 3), self.chance.choice(self.sent[-12:] or [None])
            kind = self.chance.choice(["next"] * 12 + ["retry", "reuse", "reuse", "overlap", "skip", "epoch"])
            if kind == "next" or earlier is None:
                one, sequence = self._fresh(epoch, sequence, size), sequence + size
            elif kind == "retry":
                one = earlier
            elif kind == "reuse":
                one = self._fresh(earlier.epoch, earlier.base_sequence, len(earlier.values))
            elif kind == "overlap":
                one = self._fresh(epoch, sequence - self.chance.randint(1, 25), self.chance.randint(1, 8))
            elif kind == "skip":
                one = self._fresh(epoch, sequence + size, size)
            else:
                other = max(0, epoch + self.chance.choice([-1, -1, 1, 2]))
                one = self._fresh(other, self.chance.choice([0, sequence, earlier.base_sequence]), size)
            self.sent.append(one)
            self._in_flight[one].append(len(self.history.sent))
            self.history.sent.append(one)
            yield one

    def _fresh(self, epoch, sequence, size):
        writer = b"%d-%d-%d" % (self.partition, self.producer_id, next(self._writers))
        values = tuple(b"%b:%d" % (writer, number) for number in range(size))
        return Sent(self.partition, self.producer_id, epoch, sequence % SEQUENCES, values)

    def received(self, one, response):
        found, number = response and requests.result(response), self._in_flight[one].pop(0)
        if found and (found.base_offset >= 0 or found.error_code in REFUSED):
            self.history.reported_offsets[number] = found.base_offset
        if found and found.error_code in TAKEN_FOR_SUCCESS:
            for offset, value in enumerate(one.values, found.base_offset):
                self.history.acknowledged.add((self.partition, None if found.error_code else offset, value))
            if found.base_offset > self.last_offset:
                self.last_offset = found.base_offset
                self.epoch, self.sequence = one.epoch, one.base_sequence + len(one.values)
        elif found and found.error_code in REFUSED and one[2:4] == (self.epoch, self.sequence % SEQUENCES):
            self.epoch, self.sequence = self.epoch + 1, 0  # it has lost track


def request(topic_id, one, timestamp, timeout_ms):
    ids = {"producer_id": one.producer_id, "producer_epoch": one.epoch, "base_sequence": one.base_sequence}
    batch = build_batch(one.values, timestamp=timestamp, **ids)
    return requests.produce(topic_id, one.partition, batch, timeout_ms=timeout_ms)


def producers_of(chance, history):
    return [Producer(chance, history, number, one) for number in range(PARTITIONS) for one in (7, 8)]


def simulate(seed):
    with ClusterSimulator(seed, min_insync_replicas=1) as world:
        chance, history = world.random, History()
        configs = {
            "message_timestamp_type": chance.choice(["CreateTime", "LogAppendTime"]),
            "internal_segment_bytes": chance.choice(["400", "2000", "1000000"]),
        }
        syncs = chance.random() < 0.5
        configs["flush_messages"] = "1" if syncs else str(2**63 - 1)
        topic_id = world.ask(1, topic_request(TOPIC, [(1, 2, 3)] * PARTITIONS, **configs)).topics[0].topic_id
        for number, replicas in enumerate(REPLICAS):
            world.ask(1, requests.reassign(TOPIC, number, list(replicas)))
        producers, timestamp = producers_of(chance, history), world.clock.wall_ms()
        for _ in range(30):
            world.run_until(world.is_in_sync, every_ms=100)
            world.run_for(50)
            fault = chance.choice([None] * 4 + ["stop", "kill", "power" if syncs else "kill", "isolate"])
            victim, waiting = chance.randint(1, 3), []
            with ExitStack() as holds:
                for other in (1, 2, 3, 101) if fault == "isolate" else ():
                    holds.enter_context(world.holding(victim, other))
                for producer in producers:
                    channel, leader = world.channel(), world.image.partition(TOPIC, producer.partition).leader
                    for one in producer.batches(chance.randint(1, 5)):
                        waiting.append(one)
                        done = partial(_finish, waiting, producer, one)
                        channel.send(
                            ("localhost", leader), request(topic_id, one, timestamp, 300), done, 3000
                        )
                world.run_for(chance.randrange(40))
                if fault == "stop":
                    world.stop(victim)
                elif fault in ("kill", "power"):
                    world.kill(victim, power=fault == "power")
                world.run_until(lambda: not waiting, every_ms=20)  # noqa: B023
            if victim not in world.brokers:
                world.start(victim)
        world.run_until(world.is_in_sync, every_ms=100)
        world.run_for(1000)
        logs = {
            name: [world.log_bytes(node_id, *name) for node_id in replicas]
            for name, replicas in zip(CHECKED, REPLICAS, strict=False)
        }
        history.check(logs, None)
        return history


def _finish(waiting, producer, one, response):
    waiting.remove(one)
    producer.received(one, response)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", SEEDS)
def test_success_means_that_those_records_are_stored_across_restarts_and_leader_changes(seed):
    history = simulate(seed)
    assert len(history.acknowledged) > 100
    assert history.as_retries - history.acknowledged, "no batch reused the sequences of one of the last five"
    assert not history.mistaken


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.timeout(600)
def test_apache_kafka_responds_alike_except_that_it_drops_the_records_that_the_checker_excuses(
    tmp_path,
):
    def play(kind):
        chance, history, results = random.Random(1), History(), []
        with Cluster(tmp_path / kind, [kind] * 2, [KAFKA]) as cluster:
            topic_id = cluster.create_topic(TOPIC, [(1, 2)] * PARTITIONS)
            leader, producers = cluster.brokers[1], producers_of(chance, history)
            for number in range(PARTITIONS):
                probe = requests.fetch(topic_id, number, 0)
                eventually(lambda p=probe: not requests.result(leader.ask(p)).error_code, "the leader")
            for producer in producers * 60:
                for one in producer.batches(chance.randint(1, 5)):
                    response = leader.ask(request(topic_id, one, now_ms, 30_000))
                    producer.received(one, response)
                    results.append((one, *(getattr(requests.result(response), name) for name in names)))
            logs = {name: [leader.log_bytes(*name)] for name in CHECKED[:PARTITIONS]}
        history.check(logs, None)
        return history, results

    now_ms, names = time.time_ns() // 1_000_000, ("error_code", "base_offset")
    (ours, our_results), (theirs, their_results) = play(BARNABAS), play(KAFKA)
    assert not ours.mistaken
    assert len(theirs.mistaken) > 10
    assert theirs.as_retries <= theirs.acknowledged
    assert our_results == [
        (one, E.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
        if (one.partition, offset, one.values[0]) in theirs.mistaken
        else (one, code, offset)
        for one, code, offset in their_results
    ]
