"""A work queue on one partition, with Java share consumers."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from barnabas.protocol import messages as m
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.generators import run_java
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import temporary_topic, wait_until
from benchmarks.traffic import error_codes
from harness.batches import current_batch
from harness.share import configure_request, reset_request

BATCHES_PER_S = 1500
RATE = 500
WORKERS = {"1 worker": 1, "20 workers": 20}


@contextmanager
def queue(broker: Broker, *, workers: int, batch: int = 0, per_poll: int = 500) -> Iterator[Measure]:
    """Drain a backlog with `batch` records per batch, or else measure latency."""
    with temporary_topic(broker, 1) as topic:
        name, wire = topic.name, topic.wire

        def client(*arguments: object, seconds: float = 0) -> Figures:
            return run_java([broker.bootstrap, name, *arguments], "ShareWorkers", seconds)

        def assigned() -> int:
            group = wire.ask(m.ShareGroupDescribeRequest(group_ids=[name]), 1).groups[0]
            return sum(len(member.assignment.topic_partitions) for member in group.members)

        def measure(seconds: float) -> Figures:
            if not batch:
                return client("latency", int(RATE * seconds), RATE, seconds=seconds)
            records, count = current_batch(batch, 100), int(BATCHES_PER_S * seconds)
            for _ in range(count):
                wire.append(name, records)
            before = host.work_cpu_s(broker.pid)
            found = client("drain", count * batch, seconds=seconds)
            return found | {"record_cpu_us": (host.work_cpu_s(broker.pid) - before) * 1e6 / (count * batch)}

        wire.ask(configure_request(name, assignment_interval_ms=0, record_lock_duration_ms=60_000), 1)
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=[name]), 4)
        wait_until(
            lambda: not error_codes(wire.ask(reset_request(name, {name: {0: 0}}), 0)), "the share group"
        )
        client("open", workers, per_poll)
        try:
            wait_until(lambda: assigned() == workers, "the assignment")
            yield measure
        finally:
            client("close")


THROUGHPUT = Workload(
    title="Share groups: throughput",
    method="Java share consumers with implicit acknowledgement drain a backlog of 100-byte records from one"
    " partition. Every record must arrive once. Batches hold 100 records when a poll takes 500 (the default),"
    " and one record when a poll takes one.",
    metrics={"records_per_s": "Records/s", "record_cpu_us": "CPU µs/record"},
    cases={
        "1 worker, 1 per poll": partial(queue, workers=1, batch=1, per_poll=1),
        "20 workers, 500 per poll": partial(queue, workers=20, batch=100),
    },
    repeated_cases=("1 worker, 1 per poll",),
    warm_up_s=12,
)
LATENCY = Workload(
    title="Share groups: latency",
    method=f"A Java producer with `linger.ms=0` sends {RATE} records per second to waiting share consumers."
    " Latency runs from the time a record was scheduled until a worker's poll returns it.",
    metrics={"p50_us": "p50 µs", "p99_us": "p99 µs"},
    cases={name: partial(queue, workers=workers) for name, workers in WORKERS.items()},
    repeated_cases=("1 worker",),
    warm_up_s=5,
    round_factor=2,
)
