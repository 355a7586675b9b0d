"""Requests repeated by the raw generator, which leaves most of the CPU to the broker."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any

from crc32c import crc32c

from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.frames import decode_response_header
from barnabas.protocol.record_batch import iter_batches
from benchmarks import operations
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.generators import load
from benchmarks.compare.results import Figures
from benchmarks.compare.slow_disk import delayed_syncs
from benchmarks.compare.topics import Topic, filled_topic, temporary_topic, wait_for_success, wait_until
from benchmarks.traffic import CATCH_UP, HEADLINE, VERSIONS, BenchmarkError, Fetch, Produce, checked
from harness.wire import frame_of

RUN_BYTES_MAX = 1_000_000_000
"""Less than a segment, because rolling one flushes it."""
CRC_AT, SEQUENCE_AT = 17, 53
"""Positions in a record batch."""
METRICS = {"requests_per_s": "Requests/s", "request_cpu_us": "CPU µs/request"}


def frame(request: m.Message) -> bytes:
    return frame_of(request, VERSIONS[request.api_key])


def sample(topic: Topic, request: m.Message) -> tuple[Any, bytes]:
    """Return a checked response, and its bytes for the generator to compare the others with."""
    key = request.api_key
    topic.wire.sock.sendall(frame(request))
    data = topic.wire.receive_frame()
    _, start = decode_response_header(memoryview(data), key, VERSIONS[key])
    return checked(m.BY_KEY[key].response.decode(data, VERSIONS[key], start)), data


def new_producer(topic: Topic) -> dict[str, int]:
    init = partial(topic.wire.ask, m.InitProducerIdRequest(transactional_id=None), 4)
    wait_until(lambda: not init().error_code, "a producer id")
    return {"producer_id": checked(init()).producer_id, "producer_epoch": 0, "base_sequence": 0}


def idempotent(shape: Produce, topic: Topic) -> m.ProduceRequest:
    return shape.request(topic.id, **new_producer(topic))


def transactional(shape: Produce, topic: Topic) -> m.ProduceRequest:
    """Open a transaction, and return its second request."""
    name, producer = operations.new_transactional_producer(topic)
    first, second = (shape.request(topic.id, **producer | {"base_sequence": at}) for at in (0, shape.records))
    first.transactional_id = second.transactional_id = name
    operations.when_ready(topic.wire, first)
    return second


def sequence_counters(request: m.ProduceRequest, step: int) -> Iterator[str]:
    """Yield the generator's options that advance each batch's sequence number and keep its CRC right."""
    for partition in request.topic_data[0].partition_data:
        at = frame(request).index(partition.records)
        tail = bytes(len(partition.records) - SEQUENCE_AT - 4)
        masks = [crc32c((1 << bit).to_bytes(4) + tail) ^ crc32c(bytes(4) + tail) for bit in range(32)]
        yield "-c" + ",".join(map(str, [at + SEQUENCE_AT, step, at + CRC_AT, *masks]))


@contextmanager
def produce(
    shape: Produce,
    broker: Broker,
    *,
    of_producer: Callable[[Produce, Topic], m.ProduceRequest] | None = None,
    configs: dict[str, str] | None = None,
    sync_delay_ms: int = 0,
) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        with temporary_topic(broker, shape.partitions, configs) as topic:
            topic.send(shape.request(topic.id))  # a partition's first append syncs its metadata
            if of_producer:
                requests = [of_producer(shape, topic) for _ in range(shape.connections)]
            else:
                requests = [shape.request(topic.id)] * shape.connections
            counters = sequence_counters(requests[0], shape.records) if of_producer else ()
            start = topic.wire.end_offset(topic.name)
            frames = list(map(frame, requests))
            with delayed_syncs(broker.directory, sync_delay_ms) if sync_delay_ms else nullcontext():
                found = load(broker, frames, seconds, "-n", RUN_BYTES_MAX // len(frames[0]), *counters)
            ends = {topic.wire.end_offset(topic.name, index) for index in range(shape.partitions)}
            if ends != {start + found["responses"] * shape.records}:
                raise BenchmarkError(f"end offsets are {ends} after {found['responses']} responses")
            return found

    yield measure


@contextmanager
def fetch(shape: Fetch, broker: Broker, *, tls: bool = False) -> Iterator[Measure]:
    with filled_topic(broker, shape) as topic:
        request = shape.request(topic.id)
        response, expected = sample(topic, request)
        counts = [
            sum(header.records_count for _, header in iter_batches(partition.records))
            for partition in response.responses[0].partitions
        ]
        if counts != [shape.records * shape.batches - shape.offset] * shape.partitions:
            raise BenchmarkError(f"unexpected record counts: {counts}")
        yield partial(load, broker, [frame(request)] * shape.connections, expected=expected, tls=tls)


@contextmanager
def fetch_in_session(shape: Fetch, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        full = shape.request(topic.id)
        full.session_epoch = 0
        session_id = topic.send(full).session_id
        request = m.FetchRequest(max_wait_ms=0, min_bytes=1, session_id=session_id, session_epoch=1)
        _, expected = sample(topic, request)
        request.session_epoch = 2
        epoch_at = frame(request).rindex(session_id.to_bytes(4, signed=True) + (2).to_bytes(4)) + 4
        return load(broker, [frame(request)], seconds, f"-c{epoch_at},1", expected=expected)

    with filled_topic(broker, shape) as topic:
        yield measure


@contextmanager
def commit(partitions: int, groups: int, broker: Broker) -> Iterator[Measure]:
    with temporary_topic(broker, partitions) as topic:
        offsets = [
            m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=index, committed_offset=1000)
            for index in range(partitions)
        ]
        topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name=topic.name, partitions=offsets)]
        requests = [
            m.OffsetCommitRequest(group_id=f"group-{at % groups:02}", topics=topics) for at in range(16)
        ]
        topic.wire.ask(m.FindCoordinatorRequest(key="group-00"), 3)  # creates the offsets topic
        for request in requests:
            wait_for_success(topic.wire, request)
        yield partial(load, broker, list(map(frame, requests)), expected=sample(topic, requests[0])[1])


@contextmanager
def list_offsets(partitions: int, broker: Broker) -> Iterator[Measure]:
    with temporary_topic(broker, partitions) as topic:
        request = operations.latest_offsets(topic, partitions)
        yield partial(load, broker, [frame(request)] * 4, expected=sample(topic, request)[1])


APPLICATION_TRAFFIC = Workload(
    title="Application traffic",
    method="A generator written in C keeps one request in flight on each of 16 connections, or 4 for batches"
    " of 500 and for catching up. Produce uses `acks=all` and stops early at 1 GB; the end offsets must"
    " account for every response. Fetch reads from the page cache without a session; every response must"
    " match a verified one in its length and first 4 KiB.",
    metrics=METRICS,
    cases={
        name: partial(produce if isinstance(shape, Produce) else fetch, shape)
        for name, shape in HEADLINE.items()
    },
    warm_up_s=45,
    rounds_s=23,
)
VARIATIONS = Workload(
    title="Partitions, codecs, idempotence and offset commits",
    method="Requests are sent and verified as under Application traffic. Each idempotent connection has its"
    " own producer id. Commits come from 16 connections.",
    metrics=METRICS,
    cases={
        "Produce, 100 partitions of 10 records": partial(produce, Produce(100, 10)),
        **{
            f"Produce, batches of 500, {codec.name.lower()}": partial(produce, Produce(1, 500, 4, codec))
            for codec in (Codec.GZIP, Codec.LZ4)
        },
        "Produce, 12 partitions of 10 records, idempotent": partial(
            produce, Produce(12, 10), of_producer=idempotent
        ),
        "OffsetCommit, 1 partition, one group": partial(commit, 1, 1),
        "OffsetCommit, 12 partitions, one group": partial(commit, 12, 1),
        "OffsetCommit, 12 partitions, 16 groups": partial(commit, 12, 16),
    },
    repeated_cases=(
        "Produce, batches of 500, gzip",
        "OffsetCommit, 1 partition, one group",
        "OffsetCommit, 12 partitions, one group",
    ),
    warm_up_s=30,
)
SMALL_BATCHES_CASE = "Fetch, catching up: 12 partitions of 170 KB in 2 KB batches"
FEATURES = Workload(
    title="Other Produce, ListOffsets and Fetch requests",
    method="Requests are sent and verified as under Application traffic. Produce requests have 12 partitions"
    " of 10 records. In the first case each connection continues a transaction of its own. The 2 KB batches"
    " were appended one request at a time.",
    metrics=METRICS,
    cases={
        "Produce inside a transaction": partial(produce, Produce(12, 10), of_producer=transactional),
        "Produce, lz4 with compression.type=lz4": partial(
            produce, Produce(12, 10, codec=Codec.LZ4), configs={"compression.type": "lz4"}
        ),
        "Produce with LogAppendTime": partial(
            produce, Produce(12, 10), configs={"message.timestamp.type": "LogAppendTime"}
        ),
        "ListOffsets, latest, 1,000 partitions": partial(list_offsets, 1000),
        SMALL_BATCHES_CASE: partial(fetch, Fetch(12, 10, connections=4, batches=86)),
    },
    repeated_cases=(
        "Produce, lz4 with compression.type=lz4",
        "Produce with LogAppendTime",
    ),
    warm_up_s=25,
)
IDLE = Fetch(500, records=1, connections=1, offset=1)
FETCH_PATH = Workload(
    title="TLS and fetch sessions",
    method="Two Fetch cases of Application traffic are repeated over TLS. Then one connection polls"
    " partitions that have no new records.",
    metrics=METRICS,
    cases={
        "TLS, one small batch from each of 12 partitions": partial(fetch, Fetch(12), tls=True),
        "TLS, catching up: 12 partitions of 170 KB": partial(fetch, CATCH_UP, tls=True),
        "500 idle partitions, no session": partial(fetch, IDLE),
        "500 idle partitions, fetch session": partial(fetch_in_session, IDLE),
    },
    repeated_cases=("500 idle partitions, no session",),
    warm_up_s=70,
)
