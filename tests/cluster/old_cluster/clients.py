"""Applications that outlive every broker, and a ledger of what they were promised."""

from collections import defaultdict
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from barnabas.client.connection import Connection
from barnabas.client.errors import LoginError
from barnabas.security.client_config import ClientSecurity
from harness.cluster import TIMEOUT_S, eventually

QUICK_RETRIES = {
    "reconnect.backoff.max.ms": 300,
    "topic.metadata.refresh.interval.ms": 1000,
    "log_level": 0,
}


def logged_in(node, credentials):
    security = ClientSecurity(credentials=credentials)
    return closing(
        Connection(node.host, node.login_port, client_id="user", software_version="1", security=security)
    )


def ask_as(node, credentials, request):
    with logged_in(node, credentials) as connection:
        return connection.request(request.api_key, request)


def can_log_in(node, credentials):
    try:
        with logged_in(node, credentials):
            return True
    except LoginError:
        return False


class Clients:
    """One idempotent producer, and two transactional ones of which the second always has an open transaction.

    One member stays in the group `dashboard` throughout. Other groups have a member only during `work`.

    Attributes:
        committed: (topic, partition) -> the (offset, key, value) that a read_committed consumer is owed.
        offsets: group -> (topic, partition) -> its committed offset.
    """

    def __init__(self, cluster):
        self._settings = {"bootstrap.servers": cluster.bootstrap, **QUICK_RETRIES}
        self.committed, self.offsets = defaultdict(list), defaultdict(dict)
        self._idempotent = Producer(self._settings | {"enable.idempotence": True, "compression.type": "lz4"})
        self._transactional = {}
        self._open = None
        self._count = 0
        lasting = {
            "group.id": "dashboard",
            "session.timeout.ms": 1_800_000,
            "max.poll.interval.ms": 3_600_000,
        }
        self._member = Consumer(self._settings | lasting | {"enable.auto.commit": False})

    def close(self):
        self._member.close()
        self._idempotent, self._transactional = None, {}

    def _send(self, producer, topic, partition, label, count=5):
        reports = []
        for number in range(count):
            self._count += 1
            producer.produce(
                topic,
                key=f"key-{number}",
                value=f"{label}, record {self._count}",
                partition=partition,
                on_delivery=lambda error, record: reports.append((error, record)),
            )
        assert producer.flush(TIMEOUT_S) == 0
        assert [error for error, _ in reports] == [None] * count
        return [(record.offset(), record.key(), record.value()) for _, record in reports]

    def write(self, topic, partition, label, *, codec="none", count=5):
        """Write without idempotence, which message formats 0 and 1 lack."""
        producer = Producer(self._settings | {"compression.type": codec})
        self.committed[topic, partition] += self._send(producer, topic, partition, label, count)

    def purged(self, topic, partition, offset):
        records = self.committed[topic, partition]
        records[:] = [record for record in records if record[0] >= offset]

    def _begin(self, transactional_id):
        if transactional_id not in self._transactional:
            settings = {"transactional.id": transactional_id, "transaction.timeout.ms": 3_600_000}
            self._transactional[transactional_id] = Producer(self._settings | settings)
            self._transactional[transactional_id].init_transactions(TIMEOUT_S)
        self._transactional[transactional_id].begin_transaction()
        return self._transactional[transactional_id]

    def work(self, era):
        """Commit the last era's open transaction, do some of everything, and leave another one open."""
        self.commit_open_transaction()
        for topic, partition in (("orders", 0), ("orders", 1), ("profiles", 0), ("pinned", 0)):
            self.committed[topic, partition] += self._send(self._idempotent, topic, partition, era)
        self._commit_as_member()
        self._consume("billing")
        self._consume(f"readers of {era}")
        for partition in (0, 1):
            producer = self._begin("checkout")
            self._send(producer, "payments", partition, f"aborted in {era}")
            producer.abort_transaction(TIMEOUT_S)
            records = self._send(self._begin("checkout"), "payments", partition, era)
            producer.commit_transaction(TIMEOUT_S)
            self.committed["payments", partition] += records
        producer = self._begin("settlement")
        records = self._send(producer, "payments", 0, f"left open in {era}")
        offset = len(self.committed["orders", 0])
        with closing(Consumer(self._settings | {"group.id": "settlement"})) as consumer:
            position = [TopicPartition("orders", 0, offset)]
            producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata(), TIMEOUT_S)
        self._open = records, offset

    def commit_open_transaction(self):
        if self._open is not None:
            self._transactional["settlement"].commit_transaction(TIMEOUT_S)
            (records, offset), self._open = self._open, None
            self.committed["payments", 0] += records
            self.offsets["settlement"]["orders", 0] = offset

    def _commit_as_member(self):
        """Commit with the member's id and generation, which the coordinator must still know."""
        if "dashboard" not in self.offsets:
            self._member.subscribe(["orders"])
            eventually(lambda: self._member.poll(0.1) or self._member.assignment(), "an assignment")
        offset = len(self.committed["orders", 1])
        (done,) = self._member.commit(offsets=[TopicPartition("orders", 1, offset)], asynchronous=False)
        assert done.error is None
        self.offsets["dashboard"]["orders", 1] = offset

    def _consume(self, group):
        """Join a group, check that it resumes at its offsets, and commit the end of `orders`."""
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        offsets, received = self.offsets[group], []
        owed = [
            (partition, *record)
            for partition in (0, 1)
            for record in self.committed["orders", partition][offsets.get(("orders", partition), 0) :]
        ]
        with closing(Consumer(self._settings | settings)) as consumer:
            consumer.subscribe(["orders"])

            def has_all():
                for one in consumer.consume(len(owed) - len(received), 0.1):
                    if not one.error():
                        received.append((one.partition(), one.offset(), one.key(), one.value()))
                return len(received) >= len(owed)

            eventually(has_all, f"the records of {group}")
            assert sorted(received) == owed
            for one in consumer.commit(asynchronous=False):
                assert one.error is None
                offsets[one.topic, one.partition] = one.offset

    def read(self, isolation):
        """Return (topic, partition) -> (offset, key, value, timestamp) of all records that can be read."""
        settings = {"group.id": "unused", "isolation.level": isolation, "enable.partition.eof": True}
        settings |= {"enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 10}
        records = {key: [] for key in self.committed}
        unfinished = set(records)
        with closing(Consumer(self._settings | settings)) as consumer:
            consumer.assign([TopicPartition(*key, OFFSET_BEGINNING) for key in records])

            def is_at_end():
                for one in consumer.consume(1000, 0.05):
                    key = one.topic(), one.partition()
                    if one.error() is None:
                        records[key].append((one.offset(), one.key(), one.value(), one.timestamp()))
                    elif one.error().code() == KafkaError._PARTITION_EOF:
                        unfinished.discard(key)
                return not unfinished

            eventually(is_at_end, lambda: f"the end of {unfinished}")
        return records
