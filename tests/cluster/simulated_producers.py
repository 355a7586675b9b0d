"""Idempotent producers that limit and retry their requests as the Java client and librdkafka do.

Both learn of a new leader from metadata while their connection to the old one hangs. They differ in what they
send meanwhile, which decides how old a batch can be when it is retried (ADR 15).
"""

from collections import defaultdict
from functools import partial

from barnabas.base.errors import ErrorCode as E
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.history import BATCHES_KAFKA_REMEMBERS

IN_FLIGHT_MAX = 5
REQUEST_TIMEOUT_MS = 4000
"""Like the clients' default, several times as long as a failover takes."""
METADATA_MAX_AGE_MS = RETRY_BACKOFF_MS = 100

RETRIABLE = {
    E.NOT_LEADER_OR_FOLLOWER, E.REQUEST_TIMED_OUT, E.NOT_ENOUGH_REPLICAS, E.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    E.NOT_COORDINATOR, E.COORDINATOR_NOT_AVAILABLE, E.COORDINATOR_LOAD_IN_PROGRESS, E.CONCURRENT_TRANSACTIONS,
}  # fmt: skip


def is_retriable(world, code):
    """Real clients retry KAFKA_STORAGE_ERROR too, but no broker may return it while every disk works."""
    return code in RETRIABLE or (code == E.KAFKA_STORAGE_ERROR and world.has_failed_sync)


class RefusedError(Exception):
    """A request failed with a non-retriable error; the argument is its code."""


class Producer:
    """Writes one record per batch to one partition, and adds the acknowledged ones to a set.

    Attributes:
        pending: the request of each batch that is not acknowledged, by sequence.
        in_flight: the broker that each of them was sent to, unless it waits to be sent.
        overtaken: stored batches whose retry was refused because five more had followed, as Kafka does.
    """

    def __init__(self, world, name, producer_id, acknowledged):
        self.world, (self.topic, self.partition) = world, name
        self.topic_id = world.image.topics[self.topic].topic_id
        self.producer_id, self.acknowledged = producer_id, acknowledged
        self.pending, self.in_flight, self.channels = {}, {}, defaultdict(world.channel)
        self.overtaken = []
        self.created = self.first_unsent = self.resume_ms = 0
        self._refresh()

    def write(self, count):
        for sequence in range(self.created, self.created + count):
            ids = {"producer_id": self.producer_id, "producer_epoch": 0, "base_sequence": sequence}
            batch = build_batch([self._value(sequence)], timestamp=self.world.clock.wall_ms(), **ids)
            self.pending[sequence] = requests.produce(
                self.topic_id, self.partition, batch, timeout_ms=REQUEST_TIMEOUT_MS
            )
        self.created += count
        self._drain()

    def _value(self, sequence):
        return b"plain-%d:%d" % (self.producer_id, sequence)

    def _refresh(self):
        known = self.world.image.partition(self.topic, self.partition)
        self.leader = known.leader if known else -1
        self.world.client.call_later(METADATA_MAX_AGE_MS, self._refresh)
        self._drain()

    def _drain(self):
        for sequence in [one for one in self.pending if one not in self.in_flight]:
            if self.leader < 0 or self.world.now_ms < self.resume_ms or not self.may_send(sequence):
                return
            self.in_flight[sequence] = self.leader
            self.first_unsent = max(self.first_unsent, sequence + 1)
            received = partial(self._received, sequence, sequence == min(self.pending))
            self.channels[self.leader].send(
                ("localhost", self.leader), self.pending[sequence], received, REQUEST_TIMEOUT_MS
            )

    def _received(self, sequence, was_oldest, response):
        del self.in_flight[sequence]
        code = E.REQUEST_TIMED_OUT if response is None else E(requests.result(response).error_code)
        if code is E.NONE:
            offset = requests.result(response).base_offset
            self.acknowledged.add((self.partition, offset, self._value(sequence)))
            del self.pending[sequence]
        elif code is E.OUT_OF_ORDER_SEQUENCE_NUMBER and was_oldest and self._is_overtaken(sequence):
            self.overtaken.append(sequence)
            self.acknowledged.add((self.partition, None, self._value(sequence)))  # it must be stored
            del self.pending[sequence]
        elif is_retriable(self.world, code) or (code is E.OUT_OF_ORDER_SEQUENCE_NUMBER and not was_oldest):
            self.resume_ms = self.world.now_ms + RETRY_BACKOFF_MS
        else:
            raise RefusedError(code)
        self._drain()

    def _is_overtaken(self, sequence):
        return self.first_unsent - sequence > BATCHES_KAFKA_REMEMBERS


class JavaProducer(Producer):
    """Limits in-flight requests per connection, so it uses a new leader while the old connection hangs."""

    def may_send(self, sequence):
        is_retry = sequence < self.first_unsent
        has_room = list(self.in_flight.values()).count(self.leader) < IN_FLIGHT_MAX
        return has_room and (not is_retry or sequence == min(self.pending))


class LibrdkafkaProducer(Producer):
    """Limits in-flight requests per partition, and drains those to the old leader before using the new."""

    def may_send(self, sequence):
        is_drained = set(self.in_flight.values()) <= {self.leader}
        return is_drained and sequence < min(self.pending) + IN_FLIGHT_MAX
