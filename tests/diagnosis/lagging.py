"""librdkafka consumers whose records wait for minutes, some rightly. Each group reads a topic of its name."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic


class Pace(NamedTuple):
    """Rates are in records a second. The consumer commits after each poll."""

    produced: float
    handled: float
    poll_records: int
    backlog: int


BEHIND = {
    "150ms": Pace(10, 1 / 0.15, 500, 3000),
    "300ms": Pace(5, 1 / 0.3, 500, 1500),
    "90s": Pace(1 / 60, 1 / 90, 1, 6),
    "7-percent": Pace(10, 9.3, 50, 36_000),
    "steady": Pace(10, 10, 50, 7800),
}
CATCHING_UP = {"gaining": Pace(10, 20, 100, 36_000)}
DELAYS = "sink=2h,nightly-*=26h,transactions=10m"
WITHIN_DELAY = {"sink", "nightly-batch", "transactions"}
_PACES = BEHIND | CATCHING_UP


class LaggingGroups(ExitStack):
    """Runs all groups in threads, and raises their errors at the end. They survive a broker's restart."""

    def __init__(self, bootstrap):
        super().__init__()
        self._config, self._stopped = {"bootstrap.servers": bootstrap}, threading.Event()
        admin = AdminClient(self._config)
        for created in admin.create_topics(
            [NewTopic(name, 1) for name in (*_PACES, *WITHIN_DELAY, "look")]
        ).values():
            created.result()
        tasks = [(self._feed,), (self._write_transactions,), (self._read_transactions,)]
        tasks += [(self._work, name, pace) for name, pace in _PACES.items()]
        tasks += [(self._run_for, "nightly-batch", 330), (self._run_for, "look", 0), (self._sink,)]
        pool = self.enter_context(ThreadPoolExecutor(len(tasks)))
        for task in tasks:
            self.callback(pool.submit(*task).result)
        self.callback(self._stopped.set)

    def _feed(self):
        producer, began_s = Producer(self._config), time.monotonic()
        sent = dict.fromkeys((*_PACES, "sink", "nightly-batch", "look"), 0)
        while not self._stopped.wait(0.5):
            elapsed_s = time.monotonic() - began_s
            due = {name: pace.backlog + pace.produced * elapsed_s for name, pace in _PACES.items()}
            due |= {"sink": 10 * min(elapsed_s, 100) + elapsed_s / 20}
            for name in sent:
                while sent[name] < due.get(name, elapsed_s):
                    producer.produce(name, "x")
                    sent[name] += 1
            producer.poll(0)

    def _consumer(self, name):
        manual = {"group.id": name, "client.id": name, "enable.auto.commit": False}
        consumer = Consumer(self._config | manual | {"auto.offset.reset": "earliest"})
        consumer.subscribe([name])
        return consumer

    def _polls(self, consumer, count):
        while not self._stopped.is_set():
            if records := [record for record in consumer.consume(count, 1) if not record.error()]:
                yield records

    def _commit(self, consumer, records):
        with suppress(KafkaException):  # while the broker restarts
            consumer.commit(records[-1], asynchronous=False)

    def _work(self, name, pace):
        with self._consumer(name) as consumer:
            done_s = time.monotonic()
            for records in self._polls(consumer, pace.poll_records):
                done_s += len(records) / pace.handled
                self._stopped.wait(done_s - time.monotonic())
                self._commit(consumer, records)

    def _run_for(self, name, duration_s):
        with self._consumer(name) as consumer:
            end_s = time.monotonic() + duration_s
            for records in self._polls(consumer, 100):
                self._commit(consumer, records)
                if time.monotonic() > end_s:
                    return

    def _sink(self):
        with self._consumer("sink") as consumer:
            for records in self._polls(consumer, 1):
                if records[-1].offset() % 100 == 99:
                    self._commit(consumer, records)

    def _write_transactions(self):
        producer = Producer(self._config | {"transactional.id": "long", "transaction.timeout.ms": 600_000})
        producer.init_transactions(120)
        while not self._stopped.is_set():
            producer.begin_transaction()
            producer.produce("transactions", "x")
            self._stopped.wait(180)
            producer.commit_transaction(120)

    def _read_transactions(self):
        with self._consumer("transactions") as consumer:
            for records in self._polls(consumer, 100):
                self._commit(consumer, records)
