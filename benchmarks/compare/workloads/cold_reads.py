"""Replays of old records, and the latency of small fetches beside them (KAFKA-7504)."""

import os
import random
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from barnabas.protocol.record_batch import parse_header
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.generators import load
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import TIMEOUT_S, Topic, filled_topic, temporary_topic
from benchmarks.compare.workloads.raw import frame, sample
from benchmarks.traffic import VERSIONS, BenchmarkError, Fetch, checked
from harness.wire import Wire, decode_response

LARGE = Fetch(1, records=80, batches=25_000)
_PIPELINED_REQUESTS: Final = 100
_AGED_BACKLOGS: Final = 8


class Reader:
    """Fetches 1 MiB per partition into one buffer and parses no records, so that the broker sets the pace."""

    def __init__(self, wire: Wire, topic: Topic, shape: Fetch) -> None:
        self._wire, self._shape, self._request = wire, shape, shape.request(topic.id)
        self._buffer = memoryview(bytearray((shape.partitions + 1) << 20))
        self.received_bytes = 0

    def send(self, offset: int) -> None:
        for partition in self._request.topics[0].partitions:
            partition.fetch_offset = offset
        self._wire.send(self._request, VERSIONS[self._request.api_key], expect_response=False)

    def receive(self, offset: int) -> int:
        """Read the response to `send`, and return the next offset."""
        size = int.from_bytes(self._fill(4))
        key = self._request.api_key
        response = checked(decode_response(self._fill(size), key, VERSIONS[key]))
        counts = set()
        for partition in response.responses[0].partitions:
            first = parse_header(partition.records)
            if first.base_offset != offset:
                raise BenchmarkError(f"a fetch of offset {offset} returned {first.base_offset}")
            counts.add(len(partition.records) // first.size_bytes)
            self.received_bytes += len(partition.records)
        return offset + min(counts) * self._shape.records

    def _fill(self, size: int) -> memoryview:
        filled = 0
        while filled < size:
            if not (count := self._wire.sock.recv_into(self._buffer[filled:size])):
                raise BenchmarkError("the broker closed the connection")
            filled += count
        return self._buffer[:size]


def in_order(readers: Sequence[Reader], shape: Fetch) -> None:
    """Read the backlog once. Each reader has an equal part of it, and all have a fetch in flight."""
    starts = [shape.batches * number // len(readers) * shape.records for number in range(len(readers) + 1)]
    left = {reader: range(*starts[number : number + 2]) for number, reader in enumerate(readers)}
    while left:
        for reader, offsets in left.items():
            reader.send(offsets.start)
        left = {
            reader: range(reader.receive(offsets.start), offsets.stop) for reader, offsets in left.items()
        }
        left = {reader: offsets for reader, offsets in left.items() if offsets}


def at_random(readers: Sequence[Reader], shape: Fetch) -> None:
    for number in random.sample(range(shape.batches), 40):
        readers[0].send(number * shape.records)
        readers[0].receive(number * shape.records)


@contextmanager
def backlog_of(broker: Broker, shape: Fetch) -> Iterator[Topic]:
    with temporary_topic(broker, shape.partitions) as topic:
        request = shape.contents(topic.id)[0]
        for done in range(0, shape.batches, _PIPELINED_REQUESTS):
            count = min(_PIPELINED_REQUESTS, shape.batches - done)
            for _ in range(count):
                topic.wire.send(request, VERSIONS[request.api_key])
            for _ in range(count):
                checked(topic.wire.receive())
        os.sync()
        yield topic


def segments_of(broker: Broker, topic: Topic) -> list[Path]:
    return list(broker.data_dir.glob(f"{topic.name}-*/*.log"))


def connect(broker: Broker, *, tls: bool = False) -> Wire:
    if not tls:
        return Wire(broker.port, TIMEOUT_S)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return Wire(broker.tls_port, TIMEOUT_S, tls=context)


@contextmanager
def from_disk(
    shape: Fetch,
    broker: Broker,
    *,
    read: Callable[[Sequence[Reader], Fetch], None] = in_order,
    connections: int = 1,
    tls: bool = False,
) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        before, reading_s = sum(reader.received_bytes for reader in readers), 0.0
        with ThreadPoolExecutor(1) as pool:
            polling = pool.submit(load, broker, [frame(poll)], seconds, "-r", 1000, expected=expected)
            while not polling.done():
                host.evict(segments_of(broker, backlog))
                began = time.monotonic()
                read(readers, shape)
                reading_s += time.monotonic() - began
        size = sum(reader.received_bytes for reader in readers) - before
        return polling.result() | {"reader_mb_per_s": size / 1e6 / reading_s}

    with filled_topic(broker, Fetch(1)) as recent, backlog_of(broker, shape) as backlog, ExitStack() as stack:
        wires = [stack.enter_context(connect(broker, tls=tls)) for _ in range(connections)]
        readers = [Reader(wire, backlog, shape) for wire in wires]
        poll = Fetch(1).request(recent.id)
        _, expected = sample(recent, poll)
        yield measure


@contextmanager
def from_memory(broker: Broker) -> Iterator[Measure]:
    """Each round reads the backlog that has been left alone for longest, and for at least a minute."""

    def measure(_seconds: float) -> Figures:
        used_s, topic = backlogs.pop(0)
        time.sleep(max(0, used_s + VERIFIED_FOR_MS / 1000 - time.monotonic()))
        for path in segments_of(broker, topic):
            path.read_bytes()  # the system may have reclaimed idle pages
        reader, began = Reader(topic.wire, topic, LARGE), time.monotonic()
        in_order([reader], LARGE)
        backlogs.append((time.monotonic(), topic))
        return {"reader_mb_per_s": reader.received_bytes / 1e6 / (time.monotonic() - began)}

    with ExitStack() as stack:
        topics = [stack.enter_context(backlog_of(broker, LARGE)) for _ in range(_AGED_BACKLOGS)]
        backlogs = [(time.monotonic(), topic) for topic in topics]
        yield measure


REPLAYS = {
    "Backlog on disk, 1 partition, batches of 16 KB": partial(from_disk, LARGE),
    "Backlog on disk, 12 partitions, batches of 16 KB": partial(from_disk, Fetch(12, 80, batches=2_000)),
    "Backlog on disk, 1 partition, batches of 5 records": partial(from_disk, Fetch(1, 5, batches=100_000)),
    "Backlog on disk, 12 partitions, batches of 5 records": partial(from_disk, Fetch(12, 5, batches=20_000)),
}
AGED_CASE = "Backlog in the page cache, older than a minute"

WORKLOAD = Workload(
    title="Cold reads",
    method="A C client fetches one small batch 1,000 times a second while a Python client reads a backlog of"
    " 100 to 400 MB repeatedly, 1 MiB per partition and fetch. Barnabas verifies every batch, and Apache"
    " Kafka none. A backlog on disk is evicted from the page cache before each pass; the host of a virtual"
    " machine may still cache it. The last four cases have one partition with batches of 16 KB.",
    metrics={"reader_mb_per_s": "Backlog MB/s", "p99_us": "Small fetch p99 µs"},
    cases={
        **REPLAYS,
        "Backlog on disk, 8 readers at different places": partial(from_disk, LARGE, connections=8),
        "Backlog on disk, a reader that seeks at random": partial(from_disk, LARGE, read=at_random),
        "Backlog on disk, over TLS": partial(from_disk, LARGE, tls=True),
        AGED_CASE: from_memory,
    },
    warm_up_s=60,
    rounds=10,
    rounds_s=30,
    round_factor=2,
)
