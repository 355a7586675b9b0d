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

MEMBERS, HEARTBEATS, PRODUCERS, COMPACTED_PARTITIONS = 200, 50, 8, 20
TRANSACTION_CASE = f"A transaction with offsets on 12 partitions, {PRODUCERS} producers"
RESTART_CASE = f"Restart one of {MEMBERS} KIP-848 members, {HEARTBEATS} heartbeats in flight"
IDLE_RUNS = 8
"""A Python client's few requests make code hot slowly, so the JIT compiler pauses before it has finished."""


def repeat(broker: Broker, step: Step, seconds: float) -> Figures:
    cpu_s, until = host.work_cpu_s(broker.pid), time.monotonic() + seconds
    units = step()
    while time.monotonic() < until:
        units += step()
    return {"unit_cpu_ms": (host.work_cpu_s(broker.pid) - cpu_s) * 1000 / units}


@contextmanager
def on_topic(partitions: int, prepare: Callable[[Topic], Step], broker: Broker) -> Iterator[Measure]:
    with temporary_topic(broker, partitions) as topic:
        yield partial(repeat, broker, prepare(topic))


@contextmanager
def on_connections(
    count: int, partitions: int, prepare: Callable[..., Step], broker: Broker
) -> Iterator[Measure]:
    with ExitStack() as stack:
        wires = [stack.enter_context(Wire(broker.port)) for _ in range(count)]
        yield stack.enter_context(on_topic(partitions, partial(prepare, wires=wires), broker))


@contextmanager
def compaction(broker: Broker) -> Iterator[Measure]:
    """Compact partitions of `operations.COMPACTED_RECORDS` records, two for each key."""

    def measure(_seconds: float) -> Figures:
        with temporary_topic(broker, COMPACTED_PARTITIONS, operations.COMPACTABLE) as topic:
            return repeat(broker, operations.compaction(topic, COMPACTED_PARTITIONS, broker.data_dir), 0)

    with broker_config(broker, "log.cleaner.backoff.ms", "200"):
        yield measure


WORKLOAD = Workload(
    title="Transactions and groups",
    method="A Python client repeats each case's requests, and checks every response. The client limits the"
    f" rate, so only CPU is compared. Kafka's warm-up ends only after {IDLE_RUNS} runs in which its JIT"
    " compiler is idle. Each producer has a connection and a request in flight, and all commit offsets for"
    " one group. A transaction writes ten records to each partition and commits an offset for each. KIP-848"
    " members share 1,000 partitions and send heartbeats until the group has settled, with"
    " `consumer.assignment.interval.ms=0`. The lag exporter finds and describes each group, and reads its 12"
    " offsets.",
    metrics={"unit_cpu_ms": "CPU ms"},
    cases={
        **{
            TRANSACTION_CASE.replace("12", str(count)): partial(
                on_connections, PRODUCERS, count, partial(operations.transactions, partitions=count)
            )
            for count in (12, 120)
        },
        RESTART_CASE: partial(
            on_connections,
            HEARTBEATS,
            1000,
            partial(operations.consumer_restart, members=MEMBERS, partitions=1000),
        ),
        f"Classic rebalance of {MEMBERS} members": partial(
            on_connections, MEMBERS, 1, operations.classic_rebalance
        ),
        "A lag exporter's requests for one of 1,000 groups": partial(
            on_topic, operations.GROUP_PARTITIONS, partial(operations.lag_exporter, groups=1000)
        ),
        "Compact a small partition": compaction,
    },
    repeated_cases=(
        TRANSACTION_CASE,
        "Compact a small partition",
    ),
    warm_up_s=80,
    idle_runs=IDLE_RUNS,
)
