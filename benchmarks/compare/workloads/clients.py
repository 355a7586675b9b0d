"""A producer and a consumer group on real client libraries: throughput and end-to-end latency."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from importlib.metadata import version

from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Case, Measure, Workload
from benchmarks.compare.generators import run_java, run_program
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import temporary_topic
from benchmarks.traffic import records

METRICS = {"records_per_s": "Records/s", "record_cpu_us": "CPU µs/record"}
LATENCIES = {"p50_us": "p50 µs", "p99_us": "p99 µs"}
ROUNDS_S = 18
"""Each round also starts its clients."""
REPEATED = ("100 partitions", "12 partitions, gzip", "12 partitions, zstd")
SUSTAINED_SHARE = 0.85
"""A broker that delivers less of a fixed rate is overloaded, and its latency is that of a growing queue."""


@contextmanager
def pipeline(
    broker: Broker,
    *,
    java: bool = False,
    partitions: int = 12,
    rate: int = 0,
    setting: str = "",
    configs: dict[str, str] | None = None,
) -> Iterator[Measure]:
    file = broker.directory / "records"
    if not file.exists():
        file.write_bytes(b"".join(b"\t".join(record) + b"\n" for record in records(20_000)))

    def measure(seconds: float) -> Figures:
        with temporary_topic(broker, partitions, configs) as topic:
            arguments = [broker.bootstrap, topic.name, partitions, file, seconds]
            settings = setting.replace("=", " ").split()
            before = host.work_cpu_s(broker.pid)
            if java:
                found = run_java([*arguments, *settings], seconds=seconds)
            else:
                found = run_program("rdkafka", [*arguments, rate, *settings], seconds)
            cpu_s = host.work_cpu_s(broker.pid) - before
            is_overloaded = found["records_per_s"] < SUSTAINED_SHARE * rate
            return found | {"record_cpu_us": cpu_s * 1e6 / found["records"], "is_overloaded": is_overloaded}

    yield measure


def cases(*, java: bool) -> dict[str, Case]:
    run = partial(pipeline, java=java)
    return {
        "12 partitions": run,
        "100 partitions": partial(run, partitions=100),
        **{
            f"12 partitions, {codec}": partial(run, setting=f"compression.type={codec}")
            for codec in ("gzip", "zstd")
        },
    }


LIBRDKAFKA = Workload(
    title="librdkafka",
    method=f"A C program on librdkafka from confluent-kafka {version('confluent-kafka')} produces as fast as"
    " it can while a consumer group of one member reads, at most 50,000 records behind. Every record must"
    " arrive. Settings are the defaults, except for `auto.offset.reset=earliest` and what the case names."
    " The clients compete with the broker for CPU, so broker CPU per record (which includes joining the"
    " group) says more than the rate.",
    metrics=METRICS,
    cases=cases(java=False)
    | {"12 partitions, idempotent": partial(pipeline, setting="enable.idempotence=true")},
    repeated_cases=(
        *REPEATED,
        "12 partitions, idempotent",
    ),
    warm_up_s=20,
    rounds_s=ROUNDS_S,
)
JAVA = Workload(
    title="Java client",
    method="The librdkafka benchmark is repeated with Apache Kafka's Java client, whose producer is"
    " idempotent by default. One client JVM serves all runs.",
    metrics=METRICS,
    cases=cases(java=True),
    repeated_cases=REPEATED,
    warm_up_s=30,
    rounds_s=ROUNDS_S,
)
JAVA_COMMITS = Workload(
    title="Java consumers that commit after each poll",
    method="A Java producer and Java consumers use 12 partitions. Each consumer calls `commitSync` with the"
    " offsets of every poll that returns records, as Spring's listeners do by default. CPU is per produced"
    " record.",
    metrics=METRICS,
    cases={
        "One group": partial(pipeline, java=True, setting="committing.groups=1"),
        "Four groups, limited to 1,000 records/s": partial(
            pipeline, java=True, setting="committing.groups=4 rate=1000"
        ),
    },
    repeated_cases=("Four groups, limited to 1,000 records/s",),
    warm_up_s=20,
    rounds_s=ROUNDS_S,
)
LATENCY = Workload(
    title="End-to-end latency",
    method="A librdkafka client produces to 12 partitions at a fixed rate. Latency runs from the time a"
    " record was scheduled until the consumer receives it, so a stall counts for every record that it"
    " delays. With default settings it includes the producer's linger of 5 ms. There is no ratio if a broker"
    f" delivers less than {SUSTAINED_SHARE:.0%} of the rate.",
    metrics=LATENCIES,
    cases={
        "1,000 records/s, linger.ms=0": partial(pipeline, rate=1_000, setting="linger.ms=0"),
        "1,000 records/s, default settings": partial(pipeline, rate=1_000),
    },
    repeated_cases=("1,000 records/s, default settings",),
    warm_up_s=20,
    round_factor=2,
)
