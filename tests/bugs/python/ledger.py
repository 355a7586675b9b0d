"""A service whose invoices have the key of their order, in several designs. `bug` switches one mistake on.

The mistakes come from public bug reports. Without one, each design is the correct twin of its bugs.
"""

import json
import queue
import threading
import time
import zlib
from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition


class Ledger:
    """Handles one record at a time: write the invoice, commit."""

    topics = ("orders",)
    fetch_wait_ms = 500

    def __init__(self, config, bug, database, stopping):
        self.config, self.bug, self.database, self.stopping = config, bug, database, stopping
        self.producer = Producer(config | {"enable.idempotence": True})
        self.is_over = False

    def run(self):
        reset = "latest" if self.bug == "starts_at_end" else "earliest"
        group = {"group.id": "ledger", "auto.offset.reset": reset, "enable.auto.commit": False}
        fetches = {"enable.partition.eof": True, "fetch.wait.max.ms": self.fetch_wait_ms}
        with closing(Consumer(self.config | group | fetches)) as self.consumer:
            self.consumer.subscribe(list(self.topics), on_revoke=self.on_revoke)
            while not (self.stopping.is_set() or self.is_over):
                self.step()

    def on_revoke(self, *_):
        self.is_over = self.bug == "ends_at_rebalance"

    def poll(self, count=1, timeout=0.05):
        records = self.consumer.consume(count, timeout)
        if any(one.error() and one.error().code() == KafkaError._PARTITION_EOF for one in records):
            self.database.is_ready.set()
        return [one for one in records if not one.error()]

    def step(self):
        for record in self.poll():
            self.handle(record)
            self.commit(record)

    def handle(self, record):
        if order := self.decode(record):
            self.invoice(record.key(), order)

    def decode(self, record):
        with suppress(TypeError, ValueError):
            return json.loads(record.value())

    def invoice(self, key, order):
        time.sleep(order["work_s"])
        self.send("invoices", None if self.bug == "without_key" else key, {"orders": [order["id"]]})

    def send(self, topic, key, value, timeout_s=60):
        results = queue.SimpleQueue()
        self.producer.produce(topic, json.dumps(value), key, on_delivery=lambda error, _: results.put(error))
        deadline_s = time.monotonic() + timeout_s
        while results.empty():
            if time.monotonic() > deadline_s:
                raise TimeoutError
            self.producer.poll(0.01)
        if error := results.get():
            raise KafkaException(error)

    def commit(self, *records):
        offsets = {(one.topic(), one.partition()): one.offset() + 1 for one in records}
        with suppress(KafkaException):  # the records will come again
            places = [TopicPartition(*place, offset) for place, offset in offsets.items()]
            self.consumer.commit(offsets=places, asynchronous=False)


class Live(Ledger):
    """Runs before the first order is written."""


class Filtering(Ledger):
    """Writes no invoice for the first and the fourth order."""

    def invoice(self, key, order):
        if order["id"] not in (1, 4):
            super().invoice(key, order)


class Batching(Ledger):
    """Commits once for the records that arrive together."""

    fetch_wait_ms = 20  # a partition whose offset is found later waits for the running fetch

    def step(self):
        if records := self.poll():
            records += self.poll(99, 0.3)
            self.handle_all(records)
            self.commit(*records[-1:] if self.bug == "last_partition" else records)

    def handle_all(self, records):
        for record in records:
            self.handle(record)


class Aggregating(Batching):
    """Writes one invoice for each key of a batch."""

    def handle_all(self, records):
        totals = {}
        for record in filter(self.decode, records):
            totals.setdefault(record.key(), []).append(self.decode(record)["id"])
        for key, orders in totals.items():
            self.send("invoices", key, {"orders": orders})


class Inbox(Ledger):
    """Remembers the orders that are done, and reads a record again if it fails."""

    def step(self):
        for record in self.poll():
            try:
                self.handle(record)
            except KafkaException:
                self.consumer.seek(TopicPartition("orders", record.partition(), record.offset()))
                time.sleep(0.2)
            else:
                self.commit(record)

    def invoice(self, key, order):
        if order["id"] not in self.database.done:
            if self.bug == "notes_first":
                self.database.done.add(order["id"])
            super().invoice(key, order)
            self.database.done.add(order["id"])


class Retrying(Ledger):
    """Sends a failed order to a retry topic, and then to a dead letter topic. The third always fails."""

    topics = ("orders", "orders-retry")

    def handle(self, record):
        if not (order := self.decode(record)):
            return
        with suppress(KafkaException):
            if order["id"] != 3:
                self.invoice(record.key(), order)
                return
        if record.topic() == "orders":
            self.send("orders-retry", record.key(), order)
        else:
            with suppress(*[KafkaException] * (self.bug == "drops_dead_letter")):
                self.send("dead-letters", record.key(), order)


class Outbox(Ledger):
    """Stores each invoice in its database and commits. Whenever it is idle, it sends what is stored."""

    def step(self):
        for record in (records := self.poll()):
            if order := self.decode(record):
                self.database.outbox[order["id"]] = record.key(), order
            self.commit(record)
        with suppress(KafkaException):
            for number in [] if records else list(self.database.outbox):
                self.invoice(*self.database.outbox[number])
                del self.database.outbox[number]


class Pool(Ledger):
    """Gives each key to one of several workers, which retry. Commits up to the first unfinished record."""

    def run(self):
        shared = queue.Queue()
        self.queues = [shared if self.bug == "any_worker" else queue.Queue() for _ in range(7)]
        self.waiting, self.finished, self.has_ended = [], queue.SimpleQueue(), threading.Event()
        self.done = set()
        workers = [threading.Thread(target=self.work, args=[one]) for one in self.queues]
        for worker in workers:
            worker.start()
        try:
            super().run()
        finally:
            self.has_ended.set()
            for worker in workers:
                worker.join()

    def work(self, records):
        while not self.has_ended.is_set():
            with suppress(queue.Empty):
                record = records.get(timeout=0.05)
                while not self.has_ended.is_set():
                    try:
                        self.handle(record)
                    except KafkaException:
                        self.has_ended.wait(0.7)
                    else:
                        self.finished.put(record)
                        break

    def step(self):
        for record in self.poll(timeout=0.01):
            self.waiting.append(record)
            self.queues[zlib.crc32(record.key()) % len(self.queues)].put(record)
        while not self.finished.empty():
            record = self.finished.get()
            self.done.add(id(record))
            if self.bug == "commits_own":
                self.commit(record)
        while self.waiting and id(self.waiting[0]) in self.done:
            self.done.remove(id(record := self.waiting.pop(0)))
            if self.bug != "commits_own":
                self.commit(record)


class Publishing(Ledger):
    """Has no input in Kafka: writes an invoice for each order in its database."""

    def run(self):
        for key, order in self.database.orders:
            while order["id"] not in self.database.done:
                with suppress(TimeoutError):
                    timeout_s = 4 if self.bug == "resends" else 60
                    self.send("invoices", key, {"orders": [order["id"]]}, timeout_s)
                    self.database.done.add(order["id"])


DESIGNS = {
    "serial": Ledger,
    "live": Live,
    "keyed_filter": Filtering,
    "batching": Batching,
    "keyed_aggregate": Aggregating,
    "inbox": Inbox,
    "retrying": Retrying,
    "outbox": Outbox,
    "pool": Pool,
    "publishing": Publishing,
}
