"""Backups under transactions, compaction, retention, moves and kills of either process; each is restored.

Transaction N writes N to three topics and commits it as a group's offset. Others write -1 and abort. So a
backup of one moment has the same last N in all four places. The seed chooses the faults, not the timing.
"""

import random
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from barnabas.net.local_client import ask, socket_path
from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.backup.support import COMMAND, SMALL_SEGMENTS, findings, links_in, wait_until_released

TOPICS = {
    "all": {},
    "compacted": {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0", "delete_retention_ms": "0"},
    "expiring": {"retention_bytes": "3000"},
}
BUSY = {
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "10",
    "log.cleaner.backoff.ms": "10",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "metadata.log.max.record.bytes.between.snapshots": "1000",
    "metadata.max.retention.bytes": "1",
}
KEYS = 7


def connect(broker):
    """End any open transaction. Return a producer, a consumer and the last committed N."""
    common = {
        "bootstrap.servers": broker.bootstrap,
        "retry.backoff.ms": 5,
        "reconnect.backoff.max.ms": 100,
        "log_level": 0,
        "metadata.recovery.strategy": "none",  # or librdkafka hangs; see docs/reference/errors.md
    }
    producer = Producer(common | {"transactional.id": "x", "linger.ms": 0})
    producer.list_topics(timeout=60)
    producer.init_transactions(60)
    reading = {
        "group.id": "g",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "fetch.wait.max.ms": 10,
    }
    consumer = Consumer(common | reading)
    return producer, consumer, max(0, consumer.committed([TopicPartition("all", 0)], 60)[0].offset)


def transact(broker, rng, acknowledged, stop):
    while not stop.is_set():
        with suppress(KafkaException):
            producer, consumer, last = connect(broker)
            with closing(consumer):
                group = consumer.consumer_group_metadata()
            while not stop.is_set():
                commits = rng.random() < 0.8
                producer.begin_transaction()
                for topic in TOPICS:
                    producer.produce(topic, str(last + 1 if commits else -1), str((last + 1) % KEYS))
                    producer.flush(60)
                producer.send_offsets_to_transaction([TopicPartition("all", 0, last + 1)], group, 60)
                if commits:
                    producer.commit_transaction(60)
                    last += 1
                    acknowledged.append(last)
                else:
                    producer.abort_transaction(60)


def move(broker, rng, roots, stop):
    while not stop.wait(rng.uniform(0, 0.3)):
        topic = m.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(
            name=rng.choice(list(TOPICS)), partitions=[0]
        )
        target = m.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=str(rng.choice(roots)), topics=[topic])
        with suppress(OSError, AssertionError), Wire(broker.port) as wire:  # the broker may be down
            wire.ask(m.AlterReplicaLogDirsRequest(dirs=[target]), 2)


def restore(roots, at_least):
    """Check a backup, and return whether it shows compaction and retention."""
    assert findings(*roots) == []
    overrides = {"log.dirs": ",".join(map(str, roots))}
    with BarnabasBroker(roots[0].with_suffix(".run"), data_dir=roots[0], overrides=overrides) as broker:
        _, consumer, last = connect(broker)
        values, ended = {topic: [] for topic in TOPICS}, set()
        with closing(consumer):
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in TOPICS])
            while len(ended) < len(TOPICS):
                record = consumer.poll(60)
                if record.error():
                    assert record.error().code() == KafkaError._PARTITION_EOF
                    ended.add(record.topic())
                else:
                    values[record.topic()].append(int(record.value()))
    assert last >= at_least
    assert values["all"] == list(range(1, last + 1))
    assert values["compacted"][-KEYS:] == values["all"][-KEYS:]
    assert values["compacted"] == sorted(set(values["compacted"]) - {-1})
    assert values["expiring"] == values["all"][-len(values["expiring"]) :]
    assert findings(*roots) == []
    return len(values["compacted"]) < last and len(values["expiring"]) < last


def back_up_with(fault, broker, arguments, rng):
    """Return whether the command succeeded."""
    if fault == "stopped":
        broker.kill()
    with subprocess.Popen(
        [*COMMAND, "backup", *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    ) as tool:
        while tool.poll() is None and not links_in(broker.data_dir):
            time.sleep(0.002)
        time.sleep(rng.choice([0, 0.02, 0.2]) * rng.random())
        if fault in ("broker", "both"):
            broker.kill()
        if fault in ("tool", "both"):
            tool.kill()
        errors = tool.stderr.read().decode()
    assert tool.returncode <= 0 or (fault in ("broker", "both") and "broker has stopped" in errors), errors
    if not broker.running:
        broker.start()
    return tool.returncode == 0


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("seed", "rounds"),
    [
        pytest.param(0, 1, marks=pytest.mark.extended),
        *(pytest.param(n, 3, marks=pytest.mark.slow) for n in (1, 2, 3)),
    ],
)
def test_each_backup_has_whole_transactions_and_all_that_was_acknowledged(tmp_path, seed, rounds):
    rng, roots, stop = random.Random(seed), [tmp_path / "one", tmp_path / "two"], threading.Event()
    faults = [*rng.sample(["none", "tool", "broker", "both", "stopped"] * rounds, 5 * rounds), "none"]
    acknowledged, taken, outcomes = [], [], Counter()
    overrides = BUSY | {"log.dirs": ",".join(map(str, roots))}
    with (
        BarnabasBroker(tmp_path, data_dir=roots[0], overrides=overrides) as broker,
        ThreadPoolExecutor() as pool,
    ):
        with Wire(broker.port) as wire:
            for topic, configs in TOPICS.items():
                wire.make_topic(topic, **SMALL_SEGMENTS, **configs)
        loads = [pool.submit(transact, broker, random.Random(seed), acknowledged, stop)]
        try:
            wait_until(
                lambda: len(acknowledged) > 50 and list(tmp_path.glob("*/cleaner-*")), "compaction", 120
            )
            loads.append(pool.submit(move, broker, random.Random(seed), roots, stop))
            for number, fault in enumerate(faults):
                wanted = len(acknowledged) + 10
                wait_until(lambda wanted=wanted: len(acknowledged) > wanted, "transactions", 120)
                copy, at_least, separate = tmp_path / f"copy{number}", acknowledged[-1], rng.random() < 0.5
                options = ["--separate"] if separate else []
                succeeded = back_up_with(fault, broker, [*roots, copy, *options], rng)
                wait_until_released(*roots)
                outcomes[fault, succeeded] += 1
                if succeeded or copy.exists():
                    taken.append(([copy / "1", copy / "2"] if separate else [copy], at_least))
            wait_until(lambda: ask(socket_path(roots[0]), "statistics")["logs"].get("moved"), "a move")
        finally:
            stop.set()
        for load in loads:
            load.result()
    print(outcomes, len(acknowledged), "transactions")
    shortened = [restore(*one) for one in taken]
    assert any(shortened)
