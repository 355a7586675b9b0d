"""Takes each dimension of a broker from a usual size to 10 and 100 times that: `python -m benchmarks.scale`.

Every size gets a new broker. A dimension prepares it, and yields the loads to measure.
"""

import argparse
import multiprocessing
import os
import re
import resource
import shutil
import sys
import tempfile
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from barnabas.protocol import messages as m
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, RECOVERY_POINT_FILE, write_offsets
from barnabas.storage.producer_state import snapshots
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import OsDisk
from benchmarks import operations
from benchmarks.compare import host
from benchmarks.compare.brokers import ISOLATED, SETTINGS, install
from benchmarks.compare.generators import load
from benchmarks.compare.topics import Topic, create_topic, set_config, wait_until
from benchmarks.compare.workloads.raw import frame
from benchmarks.operations import Step
from benchmarks.tables import number, table, verdict
from benchmarks.traffic import BenchmarkError, Fetch, Produce
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.ports import free_ports
from harness.wire import Wire

GROWTH_MAX, PAUSE_MS_MAX = 1.5, 100
ROUNDS = 3
PROBE_INTERVAL_S = 0.01
PARTITIONS_PER_REQUEST = 100
SEGMENT_BYTES = 1 << 30


@dataclass(frozen=True)
class Load:
    """`title` names the unit. A load that uses up its state is not repeated."""

    title: str
    step: Step
    repeats: bool = True


class Subject(BarnabasBroker):
    """The broker of one dimension. It does nothing in the background that the dimension does not need."""

    def __init__(self, directory: Path, program: list[str] | None, dimension: str) -> None:
        (self.metrics_port,) = free_ports(1)
        needed = {
            "partitions": {"metrics.listener": f"127.0.0.1:{self.metrics_port}"},
            "segments": {"log.retention.check.interval.ms": "100"},
            "compacted": {"log.cleaner.backoff.ms": "100"},
        }
        settings = (
            SETTINGS
            | {"log.retention.ms": "-1", "log.segment.delete.delay.ms": "60000"}
            | needed.get(dimension, {})
        )
        super().__init__(directory, overrides=settings, program=program)
        self.wires = ExitStack()

    def connect(self) -> Wire:
        return self.wires.enter_context(Wire(self.port, 120))

    @contextmanager
    def stopped(self, topic: Topic) -> Iterator[Path]:
        """Yield the directory of the first partition, to set up what would take many requests."""
        self.stop(120)
        yield self.data_dir / f"{topic.name}-0"
        self.start(120)


def repeating(topic: Topic, requests: list[m.Message], units: int) -> Step:
    """The responses are checked once, because decoding them would leave the broker idle."""
    for request in requests:
        topic.send(request)
    frames = list(map(frame, requests))

    def step() -> int:
        for one in frames:
            topic.wire.sock.sendall(one)
            topic.wire.receive_frame()
        return units

    return step


def partitions(broker: Subject, size: int) -> Iterator[Load]:
    topic = create_topic(broker.connect(), size)
    produces = [
        Produce(PARTITIONS_PER_REQUEST, 1).request(topic.id) for _ in range(size // PARTITIONS_PER_REQUEST)
    ]
    fetches = [Fetch(PARTITIONS_PER_REQUEST).request(topic.id) for _ in produces]
    for at, (produce, fetch) in enumerate(zip(produces, fetches, strict=True)):
        for data, asked in zip(produce.topic_data[0].partition_data, fetch.topics[0].partitions, strict=True):
            data.index = asked.partition = at * PARTITIONS_PER_REQUEST + data.index

    def scrape() -> int:
        with urllib.request.urlopen(
            f"http://127.0.0.1:{broker.metrics_port}/metrics", timeout=60
        ) as response:
            if len(re.findall(rb"^kafka_log_log_size\{", response.read(), re.MULTILINE)) < size:
                raise BenchmarkError("the metrics lack partitions")
        return size

    def write() -> int:
        for request in produces:
            topic.send(request)
        return size

    scrape()  # waits until the metrics process has started
    yield Load("First write to a partition", write, False)
    yield Load("Fetch from a partition", repeating(topic, fetches, size))
    yield Load("Write to a partition", repeating(topic, produces, size))
    yield Load(
        "Latest offset of a partition", repeating(topic, [operations.latest_offsets(topic, size)], size)
    )
    yield Load("Metrics of a partition", scrape)


def backlog(broker: Subject, size: int) -> Iterator[Load]:
    """The partitions share the files of one full segment, through hard links."""
    topic, shape = create_topic(broker.connect(), size), Produce(1, 80)
    request = shape.request(topic.id)
    batches = SEGMENT_BYTES // len(request.topic_data[0].partition_data[0].records)
    full = broker.directory.with_name("full-segment")  # outlives this broker
    if not full.exists():
        load(broker, [frame(request)], 120, "-n", batches + 1)
    with broker.stopped(topic) as first:
        if not full.exists():
            shutil.copytree(first, full, copy_function=os.link)
        for index in range(size):
            for file in (*full.glob("0*"), full / LEADER_EPOCH_FILE):
                target = first.with_name(f"{topic.name}-{index}") / file.name
                target.unlink(missing_ok=True)
                target.hardlink_to(file)
        # Startup scans a log that does not fit its leader epochs or its recovery point.
        ends = {TopicPartition(topic.name, index): (batches + 1) * shape.records for index in range(size)}
        write_offsets(OsDisk(), str(broker.data_dir / RECOVERY_POINT_FILE), ends)
    topic, position = Topic(topic.name, topic.id, broker.connect()), 0

    def step() -> int:
        nonlocal position
        for start in range(0, size, 10):
            fetch = Fetch(10, offset=position * shape.records).request(topic.id)
            for asked in fetch.topics[0].partitions:
                asked.partition, asked.partition_max_bytes = start + asked.partition, 1 << 16
            if not all(one.records for one in topic.send(fetch).responses[0].partitions):
                raise BenchmarkError("a partition returned no records")
        position = (position + 64) % batches
        return size

    yield Load("Read 64 KiB of each MiB of a partition's 1 GiB segment", step)


def producers(broker: Subject, size: int) -> Iterator[Load]:
    topic = create_topic(broker.connect(), 1, {"segment.bytes": str(1 << 20)})
    request = Produce(1, 1).request(topic.id)
    request.topic_data[0].partition_data[0].records = build_batch([bytes(600_000)])
    topic.send(request)
    with broker.stopped(topic) as folder:
        now_ms = time.time_ns() // 1_000_000
        entries = (snapshots.SnapshotEntry(one, 0, 0, 0, 0, now_ms, -1, -1) for one in range(size))
        max(folder.glob("*.snapshot")).write_bytes(snapshots.encode(entries))
    topic = Topic(topic.name, topic.id, broker.connect())
    yield Load("Roll a segment, per producer", repeating(topic, [request], size))
    if len(snapshots.decode(max(folder.glob("*.snapshot")).read_bytes())) != size:
        raise BenchmarkError("the last snapshot lacks producers")


def segments(broker: Subject, size: int) -> Iterator[Load]:
    topic = create_topic(broker.connect(), 1, {"segment.ms": "1"})
    last_ms = time.time_ns() // 1_000_000 - 60_000

    def fill() -> int:
        for left in reversed(range(size)):
            topic.wire.append(topic.name, build_batch([b"value"], timestamp=last_ms - 2 * left))
        return size

    def search() -> int:
        request = operations.latest_offsets(topic, 1)
        request.topics[0].partitions[0].timestamp = last_ms
        if topic.send(request).topics[0].partitions[0].offset != size - 1:
            raise BenchmarkError("the search found another offset")
        return size

    def expire() -> int:
        set_config(topic, "retention.ms", "1")
        wait_until(lambda: topic.wire.fetch(topic.name, size - 1).error_code, "retention")
        return size

    yield Load("Roll a segment", fill, False)
    with broker.stopped(topic):
        pass
    topic = Topic(topic.name, topic.id, broker.connect())
    yield Load("First search by time, per segment", search, False)
    yield Load("Delete an expired segment", expire, False)


def compacted_partitions(broker: Subject, size: int) -> Iterator[Load]:
    for count in (1, size):  # the first starts the cleaner
        step = operations.compaction(
            create_topic(broker.connect(), count, operations.COMPACTABLE), count, broker.data_dir
        )
        if count == 1:
            step()
    yield Load("Compact a small partition", step, False)


def groups(broker: Subject, size: int) -> Iterator[Load]:
    topic = create_topic(broker.connect(), operations.GROUP_PARTITIONS)
    yield Load("A lag exporter's requests for a group", operations.lag_exporter(topic, size))


def members(broker: Subject, size: int) -> Iterator[Load]:
    topic = create_topic(broker.connect(), 2 * size)
    restart = operations.consumer_restart(topic, size, 2 * size)
    yield Load("Restart one KIP-848 member, per member", lambda: restart() * size)
    rebalance = operations.classic_rebalance(topic, [broker.connect() for _ in range(size)])
    yield Load("Classic rebalance, per member", lambda: rebalance() * size)


DIMENSIONS: dict[str, tuple[Callable[[Subject, int], Iterator[Load]], int]] = {
    "partitions": (partitions, 100),
    "backlogs": (backlog, 10),
    "producers": (producers, 2000),
    "segments": (segments, 30),
    "compacted": (compacted_partitions, 2),
    "groups": (groups, 50),
    "members": (members, 5),
}
"""Each dimension with its usual size."""


def probe(port: int, longest_s: Any) -> None:
    with Wire(port, 120) as wire:
        while True:
            began = time.monotonic()
            wire.ask(m.ApiVersionsRequest(), 0)
            longest_s.value = max(longest_s.value, time.monotonic() - began)
            time.sleep(PROBE_INTERVAL_S)


def measure(broker: Subject, one: Load, seconds: float) -> tuple[float, float, float]:
    """Return the CPU per unit in µs, the longest pause in ms, and the resident memory in MB."""
    longest_s = multiprocessing.Value("d", 0)
    prober = multiprocessing.Process(target=probe, args=(broker.port, longest_s), daemon=True)
    prober.start()
    try:
        wait_until(lambda: longest_s.value > 0, "the probe")
        longest_s.value, cpu_s, until = 0, host.cpu_s(broker.pid), time.monotonic() + seconds
        units = one.step()
        while one.repeats and time.monotonic() < until:
            units += one.step()
        cpu_s = host.cpu_s(broker.pid) - cpu_s
        time.sleep(2 * PROBE_INTERVAL_S)
        return cpu_s * 1e6 / units, longest_s.value * 1000, host.resident_mb(broker.pid)
    finally:
        prober.kill()
        prober.join()


def measure_rounds(broker: Subject, one: Load, seconds: float) -> tuple[float, float, float]:
    """Return the median CPU, the longest pause and the last memory of several rounds, if the load repeats."""
    rounds = [measure(broker, one, seconds) for _ in range(ROUNDS if one.repeats else 1)]
    cpu_us, pause_ms, memory_mb = zip(*rounds, strict=True)
    return median(cpu_us), max(pause_ms), memory_mb[-1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", help="the interpreter to install Barnabas on (default: run the checkout)")
    parser.add_argument("--dimensions", nargs="+", choices=DIMENSIONS, default=DIMENSIONS)
    parser.add_argument("--factors", nargs="+", type=int, default=[1, 10, 100])
    parser.add_argument("--seconds", type=float, default=1, help="how long a load is repeated")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    found = defaultdict(list)
    with tempfile.TemporaryDirectory() as scratch:
        program = None
        if options.python:
            print(install(options.python, Path(scratch, "venv"), "[web]"), file=sys.stderr)  # for the metrics
            program = [*ISOLATED, f"{scratch}/venv/bin/barnabas"]
        for name in options.dimensions:
            dimension, usual = DIMENSIONS[name]
            for size in (usual * factor for factor in options.factors):
                with tempfile.TemporaryDirectory(dir=scratch) as directory:
                    broker = Subject(Path(directory), program, name)
                    broker.start()
                    try:
                        for one in dimension(broker, size):
                            figures = measure_rounds(broker, one, options.seconds)
                            found[one.title].append((f"{size:,} {name}", *figures))
                            print(
                                time.strftime("%X"), one.title, size, *map(number, figures), file=sys.stderr
                            )
                    finally:
                        broker.wires.close()
                        broker.kill()
    rows = [["Unit", "Size", "CPU µs/unit", "Growth", "Target", "Longest pause, ms", "Target", "Memory, MB"]]
    for title, measured in found.items():
        for at, (size, cpu_us, pause_ms, memory_mb) in enumerate(measured):
            growth = cpu_us / measured[0][1]
            cpu = [number(cpu_us), *([f"{growth:.2f}", verdict(growth, GROWTH_MAX)] if at else ["", ""])]
            rows.append(
                [title, size, *cpu, number(pause_ms), verdict(pause_ms, PAUSE_MS_MAX), number(memory_mb)]
            )
    print(table(rows))


if __name__ == "__main__":
    main()
