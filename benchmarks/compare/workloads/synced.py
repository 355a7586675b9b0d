"""Produce to a topic with `flush.messages=1`, whose records survive power loss once acknowledged."""

import os
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path

from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Case, Measure, Workload
from benchmarks.compare.results import OURS, PEER, Figures
from benchmarks.compare.slow_disk import delayed_syncs
from benchmarks.compare.topics import broker_config, temporary_topic
from benchmarks.compare.workloads import clients, raw
from benchmarks.tables import BOTH_SYNC, ONLY_BARNABAS_SYNCS
from benchmarks.traffic import BenchmarkError, Produce, batch

CONFIGS = {"flush.messages": "1"}
SLOW_SYNC_MS = 5
LONE_SETTINGS = ("linger.ms=0", "linger.ms=0 max.in.flight=5")
LONE_RATE = 500
WIDE_PARTITIONS, QUIET_PAUSE_S, QUIET_SAMPLES_MIN = 100, 0.003, 20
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
COMMITS = "OffsetCommit, 16 connections of one group"
TRANSACTIONS = "Java, transactions of 10 records"
WAITING = "Java, waiting for each record, linger.ms=0"
CLIENTS: dict[str, Case] = {
    WAITING: partial(clients.pipeline, java=True, setting="linger.ms=0 waits=true"),
    **{
        f"{client}, {count} partition{'s' if count > 1 else ''}": partial(
            clients.pipeline, java=client == "Java", partitions=count
        )
        for client in ("Java", "librdkafka")
        for count in (1, 12, 100)
    },
    "Java, committing after each poll": partial(clients.pipeline, java=True, setting="committing.groups=1"),
    TRANSACTIONS: partial(clients.pipeline, java=True, setting="transaction.records=10"),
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
def on_slow_disk(shape: Produce, delay_ms: int, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        found = produce(seconds)
        if found["requests_per_s"] > shape.connections * 1000 / delay_ms:
            raise BenchmarkError("the responses did not wait for delayed syncs")
        return found

    with raw.produce(shape, broker, configs=CONFIGS, sync_delay_ms=delay_ms) as produce:
        yield measure


@contextmanager
def lone_producer(setting: str, broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        with delayed_syncs(broker.directory, SLOW_SYNC_MS):
            return run(seconds)

    with clients.pipeline(broker, partitions=1, rate=LONE_RATE, setting=setting, configs=CONFIGS) as run:
        yield measure


@contextmanager
def beside_wide_producer(partitions: int, delay_ms: int, broker: Broker) -> Iterator[Measure]:
    def write_widely(must_stop: threading.Event) -> None:
        while not must_stop.is_set():
            wide.send(to_all)

    def measure(seconds: float) -> Figures:
        must_stop, times_us = threading.Event(), []
        with delayed_syncs(broker.directory, delay_ms), ThreadPoolExecutor(1) as pool:
            writing, end = pool.submit(write_widely, must_stop), time.monotonic() + seconds
            try:
                while len(times_us) < QUIET_SAMPLES_MIN or time.monotonic() < end:
                    time.sleep(QUIET_PAUSE_S)
                    began = time.monotonic()
                    quiet.send(to_one)
                    times_us.append((time.monotonic() - began) * 1e6)
            finally:
                must_stop.set()
            writing.result()
        if min(times_us) < delay_ms * 1000:
            raise BenchmarkError("the responses did not wait for delayed syncs")
        percentiles = statistics.quantiles(times_us, n=100, method="inclusive")
        return {"p50_us": percentiles[49], "p99_us": percentiles[98]}

    with temporary_topic(broker, partitions, CONFIGS) as wide, temporary_topic(broker, 1, CONFIGS) as quiet:
        to_all, to_one = Produce(partitions, 1).request(wide.id), Produce(1, 1).request(quiet.id)
        wide.send(to_all), quiet.send(to_one)  # a partition's first append syncs its metadata
        yield measure


@contextmanager
def syncing(case: Case, broker: Broker) -> Iterator[Measure]:
    """Run a case while the broker syncs all its topics, also the internal ones."""
    with broker_config(broker, "log.flush.interval.messages", "1"), case(broker) as measure:
        yield measure


def at_its_default(case: Case, broker: Broker) -> AbstractContextManager[Measure]:
    return case(broker) if broker.name == PEER else syncing(case, broker)


RAW = Workload(
    title="Synced Produce",
    method="Requests are sent and verified as under Application traffic, on a topic with `flush.messages=1`."
    " Each producer is a connection with one request in flight. The Limit column is the rate of a loop"
    " without a broker, run after each of Barnabas's rounds: it appends one request of every connection with"
    " one write to each file, and then syncs the files one after another. A broker that syncs files in"
    " parallel can exceed it. The last case commits offsets instead, with the offsets topic synced.",
    syncs=BOTH_SYNC,
    metrics=raw.METRICS,
    own_metrics={"limit_per_s": "Limit, requests/s", "limit_share": "Barnabas / limit"},
    cases={name: partial(beside_limit, shape) for name, shape in SHAPES.items()}
    | {COMMITS: partial(syncing, partial(raw.commit, 1, 1))},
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
    " brokers first sleep for the time that the case names. Concurrent syncs sleep at the same time, as on"
    " network storage. A round fails if responses arrive faster than the sleep allows.",
    syncs=BOTH_SYNC,
    metrics=raw.METRICS,
    cases={
        f"{name}, {delay_ms} ms": partial(on_slow_disk, SHAPES[name], delay_ms)
        for delay_ms in (2, 20)
        for name in ("One record, 16 producers", "12 partitions of 10 records, one producer")
    },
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
QUIET_PRODUCER = Workload(
    title="A quiet producer beside a wide one",
    method=f"One connection keeps sending a request with a record for each of {WIDE_PARTITIONS} partitions."
    " Another sends one record to its own topic, waits for the response, and pauses"
    f" {QUIET_PAUSE_S * 1000:g} ms. The table has its round trips. Both topics have `flush.messages=1`, and"
    " each sync first sleeps for the time that the case names.",
    syncs=BOTH_SYNC,
    metrics=clients.LATENCIES,
    cases={f"Syncs of {ms} ms": partial(beside_wide_producer, WIDE_PARTITIONS, ms) for ms in (2, 20)},
    warm_up_s=5,
    rounds_s=30,
    round_factor=4,
)
BOTH = Workload(
    title="Real clients, both brokers syncing",
    method="Both brokers get `log.flush.interval.messages=1` as a dynamic config, so that they also sync"
    " offset commits and transactions. The clients are those of the librdkafka and Java sections, on 12"
    " partitions unless the case says otherwise. In the first case, the producer sends a record only after"
    " the previous one is acknowledged.",
    syncs=BOTH_SYNC,
    metrics=clients.METRICS,
    cases={name: partial(syncing, case) for name, case in CLIENTS.items()},
    warm_up_s=40,
    rounds_s=clients.ROUNDS_S,
)
DEFAULTS = Workload(
    title="Both brokers at their defaults",
    method="This is the only table in which the brokers give different guarantees. Barnabas gets its default"
    " of `log.flush.interval.messages=1` back as a dynamic config, so only its acknowledged records survive a"
    " power failure. Its rates therefore depend on how fast the disk syncs. The clients are those of the"
    " librdkafka and Java sections, on 12 partitions unless the case says otherwise. In the first case, the"
    " producer sends a record only after the previous one is acknowledged.",
    syncs=ONLY_BARNABAS_SYNCS,
    metrics=clients.METRICS,
    cases={name: partial(at_its_default, case) for name, case in CLIENTS.items()},
    repeated_cases=(TRANSACTIONS,),
    warm_up_s=50,
    rounds_s=clients.ROUNDS_S,
)
