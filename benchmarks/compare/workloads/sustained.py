"""Half a minute of Apache Kafka's own performance tools, while segments roll and expire."""

import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from benchmarks.compare import host
from benchmarks.compare.brokers import JVM_FLAGS, Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import temporary_topic, wait_until
from benchmarks.traffic import BenchmarkError
from harness import toolchain

PARTITIONS, RECORD_BYTES = 12, 1000
WARM_UP_ROUNDS, MEASURED_ROUNDS = 30, 30
"""In multiples of a round's duration."""
CONFIGS = {"segment.bytes": str(16 << 20), "retention.bytes": str(32 << 20)}
ENDLESS = 10**12


@contextmanager
def tool(name: str, output: Path, *arguments: object) -> Iterator[subprocess.Popen[bytes]]:
    java = [toolchain.java_command(), *JVM_FLAGS, "-cp", toolchain.kafka_classpath()]
    command = [*java, f"org.apache.kafka.tools.{name}", *map(str, arguments)]
    with output.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            yield process
        finally:
            process.kill()


def consumed(output: Path) -> int:
    """Return the records so far, from the last line of the consumer's statistics."""
    rows = [line.split(", ") for line in output.read_text().split("\n")[:-1] if line[:4].isdigit()]
    return int(rows[-1][4]) if rows else 0


@contextmanager
def sustained(broker: Broker) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        with ExitStack() as stack:
            broker.start()
            stack.callback(broker.kill)
            topic = stack.enter_context(temporary_topic(broker, PARTITIONS, CONFIGS))
            common = ["--bootstrap-server", broker.bootstrap, "--topic", topic.name, "--num-records", ENDLESS]
            producing = ["--record-size", RECORD_BYTES, "--throughput", -1]
            consuming = ["--show-detailed-stats", "--reporting-interval", 100, "--timeout", 60_000]
            produced, read = broker.directory / "producer.log", broker.directory / "consumer.log"
            tools = {
                produced: stack.enter_context(tool("ProducerPerformance", produced, *common, *producing)),
                read: stack.enter_context(tool("ConsumerPerformance", read, *common, *consuming)),
            }

            def counters(after_s: float) -> list[float]:
                time.sleep(after_s)
                for output, process in tools.items():
                    if process.poll() is not None:
                        raise BenchmarkError(f"a tool exited: {output.read_text()[-250:]}")
                appended = sum(topic.wire.end_offset(topic.name, index) for index in range(PARTITIONS))
                return [time.monotonic(), appended, consumed(read), host.work_cpu_s(broker.pid)]

            wait_until(lambda: counters(0)[2] > 0, "the first consumed records")
            before, after = counters(WARM_UP_ROUNDS * seconds), counters(MEASURED_ROUNDS * seconds)
            took_s, appended, received, cpu_s = (
                end - start for start, end in zip(before, after, strict=True)
            )
            if seconds >= 1 and not all(
                topic.wire.fetch(topic.name, 0, partition=one).error_code for one in range(PARTITIONS)
            ):
                raise BenchmarkError("retention has not deleted a segment of every partition")
            return {
                "produced_per_s": appended / took_s,
                "consumed_per_s": received / took_s,
                "record_cpu_us": cpu_s * 1e6 / appended,
                "resident_mb": host.resident_mb(broker.pid),
            }

    yield measure


WORKLOAD = Workload(
    title="Sustained load",
    method="`kafka-producer-perf-test` writes records of 1,000 bytes to 12 partitions as fast as it can,"
    " while `kafka-consumer-perf-test` reads them, both with default settings. Segments roll at 16 MiB, and"
    " each partition retains 32 MiB. Each broker starts anew, gets 30 seconds of this load to warm up, and"
    " is then measured once, for 30 seconds. `--seconds` scales both times.",
    metrics={
        "produced_per_s": "Produced records/s",
        "consumed_per_s": "Consumed records/s",
        "record_cpu_us": "CPU µs/record",
        "resident_mb": "Memory, MB",
    },
    cases={"Kafka's performance tools": sustained},
    starts_brokers=True,
    rounds=1,
    round_factor=2,
    settings={"log.retention.check.interval.ms": "5000"},
)
