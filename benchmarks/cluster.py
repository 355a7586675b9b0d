"""Three Barnabas brokers beside three Apache Kafka brokers: `python -m benchmarks.cluster`.

Both clusters run under one Apache Kafka controller, one after the other. docs/benchmarks.md has the method.
"""

import argparse
import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from barnabas.protocol import messages as m
from benchmarks.compare.brokers import ISOLATED, JVM_FLAGS, SETTINGS, install
from benchmarks.compare.generators import run_program
from benchmarks.tables import ratio, summary, table, verdict
from benchmarks.traffic import BenchmarkError, Produce, checked, error_codes, records
from harness.cluster import BARNABAS, KAFKA, Cluster, Node, eventually
from harness.process_counters import read_counters
from harness.wire import frame_of

SECONDS = 2
LOADS = {
    "batches of 500": Produce(1, 500, connections=4),
    "4 partitions of 10 records": Produce(4, 10, connections=8),
    "one record": Produce(1, 1, connections=8),
}
RATE_TARGET, MEMORY_TARGET = 1.3, 0.15
CATCH_UP_BATCHES = 10_000
SHARED = {
    "min.insync.replicas": "2",
    "broker.heartbeat.interval.ms": "500",
    "auto.leader.rebalance.enable": "false",
}


def spread(partitions: int) -> list[list[int]]:
    return [[(number + replica) % 3 + 1 for replica in range(3)] for number in range(partitions)]


class Measurements:
    def __init__(self, cluster: Cluster, directory: Path, warm_ups: int) -> None:
        self.cluster, self.warm_ups, self.names = cluster, warm_ups, (f"topic-{n}" for n in count())
        self.records = directory / "records"
        self.records.write_bytes(b"".join(b"\t".join(record) + b"\n" for record in records(20_000)))

    def rounds(self, measure: Callable[..., float], *arguments: object) -> list[float]:
        return [measure(*arguments) for _ in range(self.warm_ups + 3)][-3:]

    def end_offsets(self, topic: str) -> list[int] | None:
        """Return the high watermarks, or None until a live leader serves each partition."""
        known, found = self.cluster.partitions(topic), []
        for node in self.cluster.live:
            led = [
                m.ListOffsetsRequestListOffsetsPartition(partition_index=one.partition_index, timestamp=-1)
                for one in known
                if one.leader_id == node.node_id
            ]
            topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=led)]
            response = node.ask(m.ListOffsetsRequest(replica_id=-1, topics=topics, timeout_ms=30_000))
            if not error_codes(response):
                found += [one.offset for listed in response.topics for one in listed.partitions]
        return found if len(found) == len(known) else None

    def create(self, replicas: list[list[int]]) -> tuple[str, bytes]:
        name = next(self.names)
        topic_id = self.cluster.create_topic(name, replicas)
        eventually(lambda: self.end_offsets(name), "leaders")
        return name, topic_id

    @contextmanager
    def topic(self, replicas: list[list[int]]) -> Iterator[tuple[str, bytes]]:
        name, topic_id = self.create(replicas)
        yield name, topic_id
        checked(
            self.cluster.live[0].ask(
                m.DeleteTopicsRequest(
                    topics=[m.DeleteTopicsRequestDeleteTopicState(name=name)], timeout_ms=30_000
                )
            )
        )
        time.sleep(0.5)

    def send(self, node: Node, request: m.Message, connections: int, seconds: int, *options: object) -> int:
        (file := node.directory / "requests").write_bytes(frame_of(request, 13) * connections)
        return int(
            run_program("load", [*options, node.port, connections, seconds, file], seconds)["responses"]
        )

    def throughput(self, load: Produce) -> float:
        def run(node: Node) -> int:
            request = load.request(topic_id)
            for data in request.topic_data[0].partition_data:
                data.index = 3 * data.index + node.node_id - 1
            return self.send(node, request, load.connections, SECONDS)

        with self.topic(spread(3 * load.partitions)) as (name, topic_id), ThreadPoolExecutor() as pool:
            for node in self.cluster.live:  # returns when the followers have begun to fetch
                node.ask(Produce(3 * load.partitions, 1).request(topic_id))
            sent = sum(pool.map(run, self.cluster.live)) * load.partitions * load.records
            if sum(self.end_offsets(name) or ()) < sent:
                raise BenchmarkError("not every record was committed")
        return sent / SECONDS

    def librdkafka(self, figure: str, rate: int, *setting: str) -> float:
        with self.topic(spread(12)) as (name, _):
            arguments = [self.cluster.bootstrap, name, 12, self.records, SECONDS, rate, *setting]
            return run_program("rdkafka", arguments, SECONDS)[figure]

    def catch_up(self) -> list[float]:
        leader, request = self.cluster.live[0], LOADS["batches of 500"].request

        def reassign(*replicas: int) -> float:
            began = time.monotonic()
            partitions = [m.AlterPartitionReassignmentsRequestReassignablePartition(replicas=[*replicas])]
            topics = [m.AlterPartitionReassignmentsRequestReassignableTopic(name=name, partitions=partitions)]
            checked(leader.ask(m.AlterPartitionReassignmentsRequest(topics=topics)))
            eventually(
                lambda: set(self.cluster.partitions(name)[0].isr_nodes) == set(replicas), "the follower"
            )
            return time.monotonic() - began

        with self.topic([[1]]) as (name, topic_id):
            batches = self.send(leader, request(topic_id), 2, 60, "-n", CATCH_UP_BATCHES)
            size_mb = batches * len(request(topic_id).topic_data[0].partition_data[0].records) / 1e6
            return [size_mb / reassign(1, follower) for follower in (2, 3, 2, 3, 2)][-3:]

    def memory_mb(self) -> float:
        pages = (int(Path(f"/proc/{node.pid}/statm").read_text().split()[1]) for node in self.cluster.live)
        return statistics.mean(pages) * resource.getpagesize() / 1e6

    def idle_cpu(self) -> float:
        before = [(node.pid, read_counters(node.pid)) for node in self.cluster.live]
        time.sleep(5)
        return 100 * statistics.mean(read_counters(pid).since(then).cpu_s for pid, then in before) / 5

    def failover(self, topics: list[tuple[str, bytes]]) -> float:
        """Seconds from kill -9 until every partition has a leader and a moved one commits a record."""
        victim, successor = self.cluster.brokers[1], self.cluster.brokers[2]
        began = time.monotonic()
        victim.kill()
        eventually(lambda: not error_codes(successor.ask(Produce(1, 1).request(topics[-1][1]))), "a write")
        eventually(lambda: all(self.end_offsets(name) for name, _ in topics), "new leaders")
        return time.monotonic() - began

    def recover(self) -> None:
        self.cluster.brokers[1].start()
        self.cluster.wait_in_sync()
        self.cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))

    def all(self, sizes: list[int]) -> Iterator[tuple[str, list[float]]]:
        def latency(rate: int) -> list[float]:
            return self.rounds(self.librdkafka, "p99_us", rate, "linger.ms", "0")

        for _ in range(2 * self.warm_ups):
            self.throughput(LOADS["one record"])
        for name, load in LOADS.items():
            yield f"Produce, {name} (records/s)", self.rounds(self.throughput, load)
        yield "librdkafka, producer and group (records/s)", self.rounds(self.librdkafka, "records_per_s", 0)
        yield "End-to-end p99 at 1,000 records/s (µs)", latency(1000)
        yield "Follower catch-up (MB/s)", self.catch_up()
        yield "Memory per broker (MB)", [self.memory_mb()]
        topics: list[tuple[str, bytes]] = []
        for size in sizes:
            if topics:
                self.recover()
            topics += [self.create(spread(1000)) for _ in range(size // 1000 - len(topics))]
            # On two cores Apache Kafka falls far behind 1,000 records/s with this many partitions.
            yield f"{size:,} partitions: p99 at 100 records/s (µs)", latency(100)
            yield f"{size:,} partitions: idle CPU per broker (%)", [self.idle_cpu()]
            yield f"{size:,} partitions: memory per broker (MB)", [self.memory_mb()]
            yield f"{size:,} partitions: failover (s)", [self.failover(topics)]


def row(name: str, ours: list[float], theirs: list[float]) -> list[str]:
    cells, found = [name, summary(ours), summary(theirs)], ratio(ours, theirs)
    if "p99" in name or found is None:
        return [*cells, "", ""]
    if name.endswith("/s)"):
        target = verdict(found, RATE_TARGET, at_least=True)
    else:
        target = "" if "CPU" in name else verdict(found, MEMORY_TARGET if name.endswith("(MB)") else 1.0)
    return [*cells, f"{found:.2f}", target]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="the interpreter to install Barnabas on")
    parser.add_argument(
        "--partitions", type=int, nargs="*", default=[1000, 10_000], help="multiples of 1,000"
    )
    options = parser.parse_args()
    figures: dict[str, list[list[float]]] = {}
    for kind, warm_ups in ((BARNABAS, 0), (KAFKA, 6)):
        with tempfile.TemporaryDirectory() as scratch:
            directory = Path(scratch)
            if kind == BARNABAS:
                print(install(options.python, directory / "venv"), file=sys.stderr)
            cluster = Cluster(directory, [kind] * 3, [KAFKA], defaults=SETTINGS | SHARED)
            for node in cluster.brokers.values():
                node.program, node.jvm_flags = [*ISOLATED, f"{directory}/venv/bin/barnabas"], [*JVM_FLAGS]
            with cluster:
                for name, values in Measurements(cluster, directory, warm_ups).all(options.partitions):
                    print(f"{kind}: {name}: {summary(values)}", file=sys.stderr, flush=True)
                    figures.setdefault(name, []).append(values)
    rows = [row(name, *sides) for name, sides in figures.items()]
    print(table([["Measurement", "Barnabas", "Apache Kafka", "Ratio", "Target"], *rows]))


if __name__ == "__main__":
    main()
