"""Work that takes several requests: transactions, rebalances, monitoring and compaction."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from benchmarks import operations
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import Topic, broker_config, temporary_topic
from benchmarks.operations import Step
from harness.wire import Wire

MEMBERS, PRODUCERS, COMPACTED_PARTITIONS = 200, 4, 20
IDLE_RUNS = 8
"""A Python client's few requests make code hot slowly, so the JIT compiler pauses before it has finished."""


def repeat(broker: Broker, step: Step, seconds: float) -> Figures:
    cpu_s, until = host.work_cpu_s(broker.pid), time.monotonic() + seconds
    units = step()
    while time.monotonic() < until:
        units += step()
    return {"unit_cpu_ms": (host.work_cpu_s(broker.pid) - cpu_s) * 1000 / units}


def transactions(topic: Topic, partitions: int) -> Step:
    """Kafka delays a transaction by 20 ms if its producer has just ended one, and would never warm up."""
    steps = [operations.transaction(topic, partitions) for _ in range(PRODUCERS)]
    return lambda: sum(step() for step in steps)


@contextmanager
def on_topic(partitions: int, prepare: Callable[[Topic], Step], broker: Broker) -> Iterator[Measure]:
    with temporary_topic(broker, partitions) as topic:
        yield partial(repeat, broker, prepare(topic))


@contextmanager
def classic(broker: Broker) -> Iterator[Measure]:
    with ExitStack() as stack:
        wires = [stack.enter_context(Wire(broker.port)) for _ in range(MEMBERS)]
        yield stack.enter_context(on_topic(1, partial(operations.classic_rebalance, wires=wires), broker))


@contextmanager
def compaction(broker: Broker) -> Iterator[Measure]:
    def measure(_seconds: float) -> Figures:
        with temporary_topic(broker, COMPACTED_PARTITIONS, operations.COMPACTABLE) as topic:
            return repeat(broker, operations.compaction(topic, COMPACTED_PARTITIONS, broker.data_dir), 0)

    with broker_config(broker, "log.cleaner.backoff.ms", "200"):
        yield measure


WORKLOAD = Workload(
    title="Transactions, groups and compaction",
    method="A Python client repeats each exchange, and checks every response. The broker is idle between its"
    " requests, so only CPU is compared."
    f" Kafka's warm-up ends only after {IDLE_RUNS} runs with an idle compiler."
    f" {PRODUCERS} producers take turns. A transaction writes ten records to each partition and commits an"
    " offset for each. KIP-848 members send heartbeats until the group has settled, with"
    " `consumer.assignment.interval.ms=0`. The lag exporter finds, describes and reads the 12 offsets of each"
    f" group. A small partition has {operations.COMPACTED_RECORDS:,} records, two for each key, and both"
    " brokers compact it with `log.cleaner.backoff.ms=200`.",
    metrics={"unit_cpu_ms": "CPU ms"},
    cases={
        **{
            f"A transaction with offsets on {count} partitions": partial(
                on_topic, count, partial(transactions, partitions=count)
            )
            for count in (12, 120)
        },
        f"Restart one of {MEMBERS} KIP-848 members, 1,000 partitions": partial(
            on_topic, 1000, partial(operations.consumer_restart, members=MEMBERS, partitions=1000)
        ),
        f"Classic rebalance of {MEMBERS} members": classic,
        "A lag exporter's requests for one of 1,000 groups": partial(
            on_topic, operations.GROUP_PARTITIONS, partial(operations.lag_exporter, groups=1000)
        ),
        "Compact a small partition": compaction,
    },
    warm_up_s=240,
    idle_runs=IDLE_RUNS,
)
