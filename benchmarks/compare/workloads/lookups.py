"""ListOffsets by time, which has to find a record inside a batch of every partition."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import BatchBuilder
from benchmarks import operations
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.topics import Topic, temporary_topic
from benchmarks.compare.workloads.coordinators import repeat
from benchmarks.traffic import BenchmarkError, an_hour_ago_ms, records

MAX_TIMESTAMP = -3
"""Asks for the record with the largest timestamp (KIP-734)."""
RECORDS_IN_1_MB = 4800
REQUEST_BYTES_MAX = 10_000_000


@dataclass(frozen=True)
class Lookups:
    """Partitions that each hold `batches` batches of `records` records, all a millisecond apart.

    Attributes:
        offsets: the records that are looked up by their timestamps, each in a request of its own. Without
            any, one request asks for the largest timestamp.
    """

    partitions: int
    records: int
    offsets: tuple[int, ...] = ()
    codec: Codec = Codec.NONE
    batches: int = 1
    is_cached: bool = True


def append_to_all(topic: Topic, shape: Lookups, first_ms: int) -> int:
    """Append one batch to every partition, and return the bytes in all."""
    builder = BatchBuilder(codec=shape.codec)
    for offset, (key, value, trace) in enumerate(records(shape.records)):
        headers = [("trace", trace), ("type", b"order")]
        builder.append(timestamp=first_ms + offset, key=key, value=value, headers=headers)
    batch = bytes(builder.build())
    data = [m.ProduceRequestPartitionProduceData(index=at, records=batch) for at in range(shape.partitions)]
    per_request = REQUEST_BYTES_MAX // len(batch)
    for start in range(0, len(data), per_request):
        part = m.ProduceRequestTopicProduceData(
            topic_id=topic.id, partition_data=data[start : start + per_request]
        )
        topic.send(m.ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[part]))
    return len(batch) * shape.partitions


def look_up(topic: Topic, partitions: int, timestamp: int, expected: tuple[int, int]) -> None:
    """Raise BenchmarkError unless every partition returns the `expected` offset and timestamp."""
    request = operations.latest_offsets(topic, partitions)
    for partition in request.topics[0].partitions:
        partition.timestamp = timestamp
    found = [(one.offset, one.timestamp) for one in topic.send(request).topics[0].partitions]
    if found != [expected] * partitions:
        raise BenchmarkError(f"{len(found)} partitions returned {sorted(set(found))[:3]}, not {expected}")


@contextmanager
def lookups(shape: Lookups, broker: Broker) -> Iterator[Measure]:
    first_ms, last = an_hour_ago_ms(), shape.batches * shape.records - 1

    def cached() -> int:
        for offset in shape.offsets:
            look_up(topic, shape.partitions, first_ms + offset, (offset, first_ms + offset))
        if not shape.offsets:
            look_up(topic, shape.partitions, MAX_TIMESTAMP, (last, first_ms + last))
        return 1

    def uncached() -> int:
        host.evict(files)
        before = host.disk_read_bytes(broker.pid)
        cached()
        if (read_bytes := host.disk_read_bytes(broker.pid) - before) < batch_bytes / 2:
            raise BenchmarkError(f"the broker read only {read_bytes} of {batch_bytes} bytes from the disk")
        return 1

    with temporary_topic(broker, shape.partitions) as topic:
        for number in range(shape.batches):
            batch_bytes = append_to_all(topic, shape, first_ms + number * shape.records)
        os.sync()  # only clean pages can be evicted
        files = list(broker.data_dir.glob(f"{topic.name}-*/0*"))
        yield partial(repeat, broker, cached if shape.is_cached else uncached)


MIDDLE = (RECORDS_IN_1_MB // 2,)
SHAPES = {
    "By timestamp, 100 partitions, batches of 1 MB": Lookups(100, RECORDS_IN_1_MB, MIDDLE),
    "By timestamp, 100 partitions, batches of 1 MB, zstd": Lookups(100, RECORDS_IN_1_MB, MIDDLE, Codec.ZSTD),
    "The largest timestamp, 100 partitions, batches of 1 MB, lz4": Lookups(
        100, RECORDS_IN_1_MB, codec=Codec.LZ4
    ),
    "Three lookups in 3,000 partitions, batches of 100 records": Lookups(3000, 100, (25, 50, 75)),
    "One lookup in 1,000 uncached partitions": Lookups(1000, 100, (250,), batches=5, is_cached=False),
}
WORKLOAD = Workload(
    title="Offset lookups by time",
    method="A Python client repeats a ListOffsets request for all partitions of a topic, and checks every"
    " offset and timestamp. Each partition holds one batch, whose records are a millisecond apart. Batch"
    " sizes are before compression. A single lookup asks for the middle record's timestamp; the three-lookup"
    " case asks for the quartiles. The uncached partitions instead have five batches of 100 records, so that"
    " their indexes are needed. Their files are evicted from the page cache before each request, and the"
    " broker must then read from the disk. The indexes that Kafka has mapped into memory cannot be evicted.",
    metrics={"unit_cpu_ms": "CPU ms"},
    cases={name: partial(lookups, shape) for name, shape in SHAPES.items()},
    warm_up_s=80,
)
