"""A simulated cluster with a compacted topic, and a model of what `read_committed` consumers must see."""

from contextlib import contextmanager
from itertools import count
from unittest import mock

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType, parse_control_type
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.replica.produce import TRANSACTION_TOPIC
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.simulated_producers import RETRIABLE
from tests.cluster.simulator import Threads
from tests.cluster.stage import TOPIC, Stage

RETENTION_MS = 1000
SETTINGS = {
    "log_cleaner_enable": "true",
    "log_cleaner_backoff_ms": 200,
    "log_cleaner_delete_retention_ms": RETENTION_MS,
    "log_cleaner_min_cleanable_ratio": 0.001,
    "log_cleaner_dedupe_buffer_size": 2**21,
    "log_roll_ms": 200,
}


def batches_of(data):
    for position, header in iter_batches(data, allow_partial_tail=True):
        yield header, parse_records(data, position, header)


class Table(Stage):
    """`expected` has the latest committed value of each key; None for a deleted one."""

    def __init__(self, seed):
        super().__init__(seed, **SETTINGS)
        self.expected, self.numbers = {}, count()

    def call(self, topic, request):
        """Send a request to the leader of a topic's partition until it succeeds."""
        for _ in range(200):
            found = self.result(self.image.partition(topic, 0).leader, request)
            if found is not None and found.error_code not in RETRIABLE:
                assert found.error_code == E.NONE, found
                return found
            self.run_for(100)
        raise TimeoutError(found)

    def put(self, key, value):
        batch = build_batch([value], key=key, timestamp=self.clock.wall_ms())
        self.call(TOPIC, requests.produce(self.topic_id, 0, batch))
        self.expected[key] = value

    def churn(self, duration_ms=3 * RETENTION_MS):
        """Keep writing one key, so that segments roll and are compacted."""
        for _ in range(duration_ms // 300):
            self.run_for(300)
            self.put(b"busy", b"%d" % next(self.numbers))

    def begin(self, transactional_id, key, value):
        """Write one record in a transaction, and return the function that ends it."""
        init = m.InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=900_000)
        producer = self.call(TRANSACTION_TOPIC, init)
        ids = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
        batch = build_batch(
            [value], key=key, timestamp=self.clock.wall_ms(), base_sequence=0, is_transactional=True, **ids
        )
        self.call(TOPIC, requests.produce(self.topic_id, 0, batch, transactional_id=transactional_id))

        def end(*, commit):
            request = m.EndTxnRequest(transactional_id=transactional_id, committed=commit, **ids)
            self.call(TRANSACTION_TOPIC, request)
            if commit:
                self.expected[key] = value

        return end

    def read_committed(self, node_id):
        """Return the values that a consumer has after reading one replica up to its last stable offset."""
        values, offset = {}, 0
        while (found := self.fetch(node_id, offset, isolation_level=1)).records:
            ahead = sorted((one.first_offset, one.producer_id) for one in found.aborted_transactions)
            aborting = set()
            for header, records in batches_of(found.records):
                offset = header.next_offset
                while ahead and ahead[0][0] < offset:
                    aborting.add(ahead.pop(0)[1])
                if header.is_control:
                    if records and parse_control_type(records[0].key) is ControlType.ABORT:
                        aborting.discard(header.producer_id)
                elif header.producer_id not in aborting:
                    values |= {bytes(one.key): one.value for one in records}
        return {key: bytes(value) for key, value in values.items() if value is not None}

    def check(self):
        """Wait for a full ISR, and compare each replica with the model."""
        self.run_until(self.is_in_sync, every_ms=100)
        self.run_for(700)
        expected = {key: value for key, value in self.expected.items() if value is not None}
        for node_id in self.state.isr:
            assert self.read_committed(node_id) == expected, f"broker {node_id}"

    def tombstones(self, node_id):
        batches = batches_of(self.log_bytes(node_id, TOPIC))
        return [bytes(one.key) for _, records in batches for one in records if one.value is None]


@contextmanager
def compacted_table(seed=0, replicas=(1, 2, 3)):
    with mock.patch("barnabas.server.log_cleaning.WorkerPool", Threads), Table(seed) as table:
        table.create([replicas], cleanup_policy="compact")
        for key_type in (0, 1):
            table.ask(1, requests.find_coordinator("any", key_type))
        table.run_for(200)
        yield table
