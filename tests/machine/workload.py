"""What librdkafka's clients do while the power is cut, and what a broker must then hold.

Each stream takes numbered steps, one at a time, and knows the state after any number of them. So after `n`
acknowledged steps, a broker must have the state after `n` or `n + 1`.
"""

import multiprocessing
import os
import random
import threading
import traceback
from collections.abc import Mapping, MutableSequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
)

from harness.waiting import retry, wait_until

TIMEOUT_S = 300
SMALL_SEGMENTS = {"internal.segment.bytes": "32768"}

Progress = Mapping[str, int]
"""The number of acknowledged steps of each stream."""


def value(number: int) -> bytes:
    """Return a record of up to three pages, so that a write can be cut inside it."""
    chance = random.Random(number)
    return b"%d " % number + chance.randbytes(chance.choice((20, 20, 700, 9000)))


class Clients:
    """Makes the clients of one broker. They log nothing, because the broker vanishes."""

    def __init__(self, address: str) -> None:
        self._config = {"bootstrap.servers": address, "log_level": 0}
        self.admin = AdminClient(self._config)

    def producer(self, **config: object) -> Producer:
        return Producer(self._config | {"enable.idempotence": True, "linger.ms": 0} | dotted(config))

    def consumer(self, group: str, **config: object) -> Consumer:
        return Consumer(self._config | {"group.id": group, "enable.auto.commit": False} | dotted(config))

    def create(self, topic: str, config: Mapping[str, str]) -> None:
        self.admin.create_topics([NewTopic(topic, 1, 1, config=dict(config))])[topic].result()

    def committed(self, group: str) -> int:
        with closing(self.consumer(group)) as consumer:
            # librdkafka gives up after two responses from a coordinator that is still starting.
            ask = partial(consumer.committed, [TopicPartition("plain", 0)], TIMEOUT_S)
            (found,) = retry(ask, KafkaException, TIMEOUT_S)
        assert found.error is None
        return max(found.offset, 0)

    def records(self, topic: str) -> list[tuple[int, bytes | None, bytes | None]]:
        """Return the offset, key and value of each committed record of partition 0."""
        found = []
        options = {"enable_partition_eof": True, "fetch_wait_max_ms": 10, "check_crcs": True}
        with closing(self.consumer("reader", **options)) as consumer:
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            while (message := consumer.poll(TIMEOUT_S)) is not None and message.error() is None:
                found.append((message.offset(), message.key(), message.value()))
        assert message is not None, f"{topic} has no end"
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        return found

    def values(self, topic: str) -> list[bytes | None]:
        return [record[2] for record in self.records(topic)]


def dotted(config: Mapping[str, object]) -> dict[str, object]:
    return {name.replace("_", "."): setting for name, setting in config.items()}


def send(producer: Producer, topic: str, record: bytes | None, key: bytes | None = None) -> None:
    errors = []
    producer.produce(topic, record, key, partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None], errors


class Stream:
    def prepare(self, clients: Clients) -> None:
        raise NotImplementedError

    def take(self, step: int) -> None:
        """Return when the broker has acknowledged the step."""
        raise NotImplementedError

    def after(self, steps: int) -> object:
        raise NotImplementedError

    def read(self, clients: Clients) -> object:
        raise NotImplementedError


class Records(Stream):
    def prepare(self, clients):
        clients.create("plain", SMALL_SEGMENTS)
        self._producer = clients.producer()

    def take(self, step):
        send(self._producer, "plain", value(step))

    def after(self, steps):
        return [value(step) for step in range(steps)]

    def read(self, clients):
        return clients.values("plain")


class Transactions(Stream):
    """Each writes to two topics and commits an offset. Every fourth is aborted."""

    def prepare(self, clients):
        clients.create("left", SMALL_SEGMENTS)
        clients.create("right", {})
        self._producer = clients.producer(transactional_id="copier", transaction_timeout_ms=1000 * TIMEOUT_S)
        self._producer.init_transactions(TIMEOUT_S)
        with closing(clients.consumer("copier")) as consumer:
            self._group = consumer.consumer_group_metadata()

    def take(self, step):
        self._producer.begin_transaction()
        for topic in ("left", "right"):
            send(self._producer, topic, value(step))
        offsets = [TopicPartition("plain", 0, step + 1)]
        self._producer.send_offsets_to_transaction(offsets, self._group, TIMEOUT_S)
        if step % 4 == 3:
            self._producer.abort_transaction(TIMEOUT_S)
        else:
            self._producer.commit_transaction(TIMEOUT_S)

    def after(self, steps):
        committed = [step for step in range(steps) if step % 4 != 3]
        values = [value(step) for step in committed]
        return values, values, max(committed, default=-1) + 1

    def read(self, clients):
        clients.producer(transactional_id="copier").init_transactions(TIMEOUT_S)  # ends an open transaction
        return clients.values("left"), clients.values("right"), clients.committed("copier")


class Commits(Stream):
    def prepare(self, clients):
        self._consumer = clients.consumer("committer")
        clients.committed("committer")  # waits for the coordinator

    def take(self, step):
        (found,) = self._consumer.commit(offsets=[TopicPartition("plain", 0, step + 1)], asynchronous=False)
        assert found.error is None

    def after(self, steps):
        return steps

    def read(self, clients):
        return clients.committed("committer")


class Compaction(Stream):
    """Rewrites seven keys, with every fifth step a tombstone."""

    def prepare(self, clients):
        eager = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1000"}
        clients.create("compacted", SMALL_SEGMENTS | eager)
        self._producer = clients.producer()

    def _record(self, step):
        return b"%d" % (step % 7), None if step % 5 == 4 else value(step)

    def take(self, step):
        key, record = self._record(step)
        send(self._producer, "compacted", record, key)

    def after(self, steps):
        return self._live(map(self._record, range(steps)))

    def read(self, clients):
        return self._live(record[1:] for record in clients.records("compacted"))

    def _live(self, records):
        return {key: record for key, record in dict(records).items() if record is not None}


class Deletions(Stream):
    """Every eighth step is a DeleteRecords that leaves one record."""

    def prepare(self, clients):
        clients.create("trimmed", SMALL_SEGMENTS)
        self._producer, self._admin = clients.producer(), clients.admin

    def take(self, step):
        end = step - step // 8
        if step % 8 == 7:
            (deleting,) = self._admin.delete_records([TopicPartition("trimmed", 0, end - 1)]).values()
            deleting.result()
        else:
            send(self._producer, "trimmed", value(end))

    def after(self, steps):
        start, end = max(steps // 8 * 7 - 1, 0), steps - steps // 8
        return [(offset, None, value(offset)) for offset in range(start, end)]

    def read(self, clients):
        return clients.records("trimmed")


class Topics(Stream):
    """Creates a topic, writes to it, adds a partition, changes a config and deletes it, again and again."""

    NAME, SETTING = "changing", "retention.bytes"

    def prepare(self, clients):
        self._clients = clients

    def take(self, step):
        admin, stage = self._clients.admin, step % 5
        if stage == 0:
            self._clients.create(self.NAME, {})
        elif stage == 1:
            # A new client knows nothing of the deleted topic. Without idempotence it starts at once.
            send(self._clients.producer(enable_idempotence=False), self.NAME, value(step))
        elif stage == 2:
            admin.create_partitions([NewPartitions(self.NAME, 2)])[self.NAME].result()
        elif stage == 3:
            entry = ConfigEntry(self.SETTING, str(10**9 + step), incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource("topic", self.NAME, incremental_configs=[entry])
            admin.incremental_alter_configs([resource])[resource].result()
        else:
            admin.delete_topics([self.NAME])[self.NAME].result()

    def after(self, steps):
        first, stage = steps - steps % 5, steps % 5
        if stage == 0:
            return None
        values = [value(first + 1)] if stage > 1 else []
        return values, 2 if stage > 2 else 1, 10**9 + first + 3 if stage > 3 else -1

    def read(self, clients):
        topic = clients.admin.list_topics(timeout=TIMEOUT_S).topics.get(self.NAME)
        if topic is None:
            return None
        resource = ConfigResource("topic", self.NAME)
        setting = clients.admin.describe_configs([resource])[resource].result()[self.SETTING]
        return clients.values(self.NAME), len(topic.partitions), int(setting.value)


KINDS = (Records, Transactions, Commits, Compaction, Deletions, Topics)


def run_streams(address: str, done: MutableSequence[int]) -> None:
    """Run each stream in a thread, and count its acknowledged steps. Any failure ends the process."""

    def run(number: int) -> None:
        try:
            while True:
                streams[number].take(done[number])
                done[number] += 1
        finally:
            traceback.print_exc()
            os._exit(1)

    clients, streams = Clients(address), [kind() for kind in KINDS]
    for stream in streams:
        stream.prepare(clients)
    for number in range(len(streams)):
        threading.Thread(target=run, args=(number,)).start()
    threading.Event().wait()


class Workload:
    """All streams in a process that can be killed, so that no client repeats a request after a cut."""

    def __init__(self, address: str) -> None:
        context = multiprocessing.get_context("spawn")
        self._done = context.Array("q", len(KINDS), lock=False)
        self._process = context.Process(target=run_streams, args=(address, self._done), daemon=True)

    def progress(self) -> Progress:
        assert self._process.is_alive(), "a client has failed"
        return {kind.__name__: steps for kind, steps in zip(KINDS, self._done, strict=True)}

    def __enter__(self) -> Workload:
        self._process.start()
        wait_until(lambda: min(self.progress().values()) > 0, "a step of each stream", TIMEOUT_S)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()


def read_all(address: str) -> dict[str, object]:
    clients = Clients(address)
    with ThreadPoolExecutor(len(KINDS)) as pool:  # each mostly waits for its new clients
        return dict(pool.map(lambda kind: (kind.__name__, kind().read(clients)), KINDS))


def wrong_streams(found: Mapping[str, object], least: Progress, most: Progress) -> list[str]:
    """Return the streams whose state is not that of a moment from `least` to one step after `most`."""
    wrong = []
    for kind in KINDS:
        name = kind.__name__
        if all(found[name] != kind().after(steps) for steps in range(least[name], most[name] + 2)):
            wrong.append(name)
    return wrong
