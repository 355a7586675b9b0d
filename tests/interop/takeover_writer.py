"""An idempotent producer that continues across a change of broker."""

import time

from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import BatchBuilder
from harness.waiting import poll, retry
from harness.wire import Wire

TOPIC = "handed-over"
PARTITIONS = 3
BATCHES = 12
JUDGED = (".log", ".index", ".timeindex", ".txnindex", ".snapshot")
BYTES_OF_VALUE = 60_000
READY_TIMEOUT_S = 30
Record = tuple[int, bytes | None, bytes | None, tuple[tuple[str, bytes | None], ...]]


class Writer:
    """An idempotent producer to every partition, which records what was acknowledged."""

    def __init__(self) -> None:
        self.producer_id = -1
        self.stored: list[list[Record]] = [[] for _ in range(PARTITIONS)]
        self._sequences = [0] * PARTITIONS

    def write(self, port: int) -> None:
        """Write BATCHES batches to each partition, cycling through the codecs. Each is sent twice."""
        with Wire(port) as wire:
            if self.producer_id < 0:
                self.producer_id = new_producer_id(wire)
            for number in range(BATCHES):
                for partition in range(PARTITIONS):
                    self._write_one(wire, partition, tuple(Codec)[number % len(Codec)])

    def _write_one(self, wire: Wire, partition: int, codec: Codec) -> None:
        builder = BatchBuilder(
            codec=codec,
            producer_id=self.producer_id,
            producer_epoch=0,
            base_sequence=self._sequences[partition],
        )
        records: list[Record] = []
        for number in range(3):
            at = len(self.stored[partition]) + number
            headers = (("header", b"%d" % at), ("none", None))
            key = b"key-%d" % at if at % 3 else None
            # It compresses well, so only the uncompressed batches make the log roll.
            value = (b"%08d" % at) * (BYTES_OF_VALUE // 8) if at % 5 else None
            timestamp = int(time.time() * 1000)
            builder.append(timestamp=timestamp, key=key, value=value, headers=headers)
            records.append((timestamp, key, value, headers))
        data = builder.build()
        expected = len(self.stored[partition])
        for _ in range(2):  # a duplicate gets its original offset
            answer = wire.produce(TOPIC, data, partition)
            assert (answer.error_code, answer.base_offset) == (0, expected), answer
        self.stored[partition] += records
        self._sequences[partition] += 3


def new_producer_id(wire: Wire) -> int:
    request = m.InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1000)
    # Apache Kafka gets its first block of ids a moment after it starts serving.
    answer = poll(lambda: wire.ask(request, 4), lambda one: one.error_code == 0, "an id", READY_TIMEOUT_S)
    return int(answer.producer_id)


def wait_for_leaders(port: int) -> None:
    """Wait until every partition serves ListOffsets: Apache Kafka accepts clients before that."""
    with Wire(port) as wire:
        retry(lambda: [wire.end_offset(TOPIC, n) for n in range(PARTITIONS)], AssertionError, READY_TIMEOUT_S)
