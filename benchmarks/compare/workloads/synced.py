"""Produce to a topic with `flush.messages=1`, whose records survive power loss once acknowledged."""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import OURS, Figures
from benchmarks.compare.slow_disk import delayed_syncs
from benchmarks.compare.workloads import clients, raw
from benchmarks.tables import BOTH_SYNC
from benchmarks.traffic import BenchmarkError, Produce, batch

CONFIGS = {"flush.messages": "1"}
SLOW_SYNC_MS = 5
LONE_SETTINGS = ("linger.ms=0", "linger.ms=0 max.in.flight=5")
LONE_RATE = 500
LIMIT_SHARE = 0.3
"""How long the bare loop runs, as a share of a round."""
SHAPES = {
    "One record, one producer": Produce(1, 1, connections=1),
    "One record, 16 producers": Produce(1, 1),
    "500 records, 4 producers": Produce(1, 500, connections=4),
    "12 partitions of 10 records, one producer": Produce(12, 10, connections=1),
    "12 partitions of 10 records, 8 producers": Produce(12, 10, connections=8),
    "100 partitions of one record, 8 producers": Produce(100, 1, connections=8),
}


def limit_per_s(shape: Produce, directory: Path, seconds: float) -> float:
    """Return the request rate of a loop that appends a request of each connection, then syncs each file."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        appends = {
            stack.enter_context((folder / str(index)).open("wb")).fileno(): batch(shape.records, index)
            * shape.connections
            for index in range(shape.partitions)
        }

        def append_and_sync() -> None:
            for fd, data in appends.items():
                os.write(fd, data)
            for fd in appends:
                os.fdatasync(fd)

        append_and_sync()  # the first sync of a new file costs more
        began, rounds = time.monotonic(), 0
        while (took_s := time.monotonic() - began) < seconds:
            append_and_sync()
            rounds += 1
    os.sync()
    return rounds * shape.connections / took_s


@contextmanager
def beside_limit(shape: Produce, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        found, limit = produce(seconds), limit_per_s(shape, broker.directory, seconds * LIMIT_SHARE)
        return found | {"limit_per_s": limit, "limit_share": found["requests_per_s"] / limit}

    with raw.produce(shape, broker, configs=CONFIGS) as produce:
        yield measure if broker.name == OURS else produce


@contextmanager
def on_slow_disk(shape: Produce, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        found = produce(seconds)
        if found["requests_per_s"] > shape.connections * 1000 / SLOW_SYNC_MS:
            raise BenchmarkError("the responses did not wait for delayed syncs")
        return found

    with raw.produce(shape, broker, configs=CONFIGS, sync_delay_ms=SLOW_SYNC_MS) as produce:
        yield measure


@contextmanager
def lone_producer(setting: str, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        with delayed_syncs(broker.directory, SLOW_SYNC_MS):
            return run(seconds)

    with clients.pipeline(broker, partitions=1, rate=LONE_RATE, setting=setting, configs=CONFIGS) as run:
        yield measure


RAW = Workload(
    title="Synced Produce",
    method="Requests are sent and verified as under Application traffic, on a topic with `flush.messages=1`."
    " Each producer is a connection with one request in flight. The Limit column is the rate of a loop"
    " without a broker, run after each of Barnabas's rounds: it appends one request of every connection with"
    " one write to each file, and then syncs the files one after another. A broker that syncs files in"
    " parallel can exceed it.",
    syncs=BOTH_SYNC,
    metrics=raw.METRICS,
    own_metrics={"limit_per_s": "Limit, requests/s", "limit_share": "Barnabas / limit"},
    cases={name: partial(beside_limit, shape) for name, shape in SHAPES.items()},
    repeated_cases=(
        "500 records, 4 producers",
        "12 partitions of 10 records, 8 producers",
        "100 partitions of one record, 8 producers",
    ),
    warm_up_s=15,
)
SLOW_DISK = Workload(
    title="Synced Produce on a simulated slow disk",
    method="Synced Produce is repeated while a preloaded library makes each `fsync` and `fdatasync` of both"
    f" brokers first sleep for {SLOW_SYNC_MS} ms. Concurrent syncs sleep at the same time, as on network"
    " storage. A round fails if responses arrive faster than the sleep allows.",
    syncs=BOTH_SYNC,
    metrics=raw.METRICS,
    cases={
        name: partial(on_slow_disk, SHAPES[name])
        for name in ("One record, 16 producers", "12 partitions of 10 records, 8 producers")
    },
    repeated_cases=("12 partitions of 10 records, 8 producers",),
    warm_up_s=3,
    round_factor=2,
)
LONE_PRODUCER = Workload(
    title="Latency on a simulated slow disk",
    method=f"One librdkafka producer sends {LONE_RATE} records a second to a partition with"
    f" `flush.messages=1`, while each sync first sleeps for {SLOW_SYNC_MS} ms. Kafka sustains that rate only"
    " if a limit on requests in flight makes the producer build batches. Latency is measured as under"
    " End-to-end latency.",
    syncs=BOTH_SYNC,
    metrics=clients.LATENCIES,
    cases={f"One producer, {one}": partial(lone_producer, one) for one in LONE_SETTINGS},
    repeated_cases=(f"One producer, {LONE_SETTINGS[0]}",),
    warm_up_s=5,
    round_factor=2,
)
JAVA = Workload(
    title="Java client, synced",
    method="A Java producer and consumer group with default settings use a topic with `flush.messages=1`.",
    syncs=BOTH_SYNC,
    metrics=clients.METRICS,
    cases={"12 partitions": partial(clients.pipeline, java=True, configs=CONFIGS)},
    warm_up_s=10,
    rounds_s=clients.ROUNDS_S,
)
