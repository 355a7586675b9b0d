"""Three Barnabas brokers beside three Apache Kafka brokers: `python -m benchmarks.cluster`.

Both clusters run under one Apache Kafka controller, one after the other. docs/benchmarks.md has the method.
"""

import argparse
import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import chain, count, repeat
from pathlib import Path

from barnabas.protocol import messages as m
from benchmarks.compare import host
from benchmarks.compare.brokers import ISOLATED, JVM_FLAGS, SETTINGS, install
from benchmarks.compare.comparison import is_idle
from benchmarks.compare.generators import run_program
from benchmarks.tables import ratio, summary, table, verdict
from benchmarks.traffic import BenchmarkError, Produce, checked, error_codes, records
from harness.cluster import BARNABAS, KAFKA, Cluster, Node, eventually
from harness.process_counters import read_counters
from harness.wire import frame_of

SECONDS = 1
FIRST_WARM_UP_S, WARM_UP_S = 60, 10
"""Limits on Apache Kafka's warm-up, for the first row and for each other."""
LOADS = {
    "one record": Produce(1, 1, connections=8),
    "4 partitions of 10 records": Produce(4, 10, connections=8),
    "batches of 500": Produce(1, 500, connections=4),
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
    def __init__(self, cluster: Cluster, directory: Path, *, warms_up: bool) -> None:
        self.cluster, self.names = cluster, (f"topic-{n}" for n in count())
        self.warm_up_limits_s = chain([FIRST_WARM_UP_S], repeat(WARM_UP_S)) if warms_up else repeat(0)
        self.not_warm: set[str] = set()
        self.records = directory / "records"
        self.records.write_bytes(b"".join(b"\t".join(record) + b"\n" for record in records(20_000)))

    def rounds(self, name: str, measure: Callable[[], float]) -> tuple[str, list[float]]:
        """Return the last three runs, once the JIT compilers are idle or the time for warm-up is over."""

        def jit_cpu_s() -> float:
            return statistics.mean(host.jit_cpu_s(node.pid) for node in self.cluster.live)

        deadline, values, jit_shares = time.monotonic() + next(self.warm_up_limits_s), [], list[float]()
        while len(values) < 3 or (not is_idle(jit_shares) and time.monotonic() < deadline):
            began, jit_s = time.monotonic(), jit_cpu_s()
            values.append(measure())
            jit_shares.append((jit_cpu_s() - jit_s) / (time.monotonic() - began))
        if not is_idle(jit_shares):
            self.not_warm.add(name)
        return name, values[-3:]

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

    def create(self, replicas: list[list[int]], **configs: str) -> tuple[str, bytes]:
        name = next(self.names)
        topic_id = self.cluster.create_topic(name, replicas, **configs)
        eventually(lambda: self.end_offsets(name), "leaders")
        return name, topic_id

    @contextmanager
    def topic(self, replicas: list[list[int]], **configs: str) -> Iterator[tuple[str, bytes]]:
        name, topic_id = self.create(replicas, **configs)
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

    def throughput(self, load: Produce, **configs: str) -> float:
        def run(node: Node) -> int:
            request = load.request(topic_id)
            for data in request.topic_data[0].partition_data:
                data.index = 3 * data.index + node.node_id - 1
            return self.send(node, request, load.connections, SECONDS)

        with (
            self.topic(spread(3 * load.partitions), **configs) as (name, topic_id),
            ThreadPoolExecutor() as pool,
        ):
            for node in self.cluster.live:  # returns when the followers have begun to fetch
                node.ask(Produce(3 * load.partitions, 1).request(topic_id))
            sent = sum(pool.map(run, self.cluster.live)) * load.partitions * load.records
            if sum(self.end_offsets(name) or ()) < sent:
                raise BenchmarkError("not every record was committed")
        return sent / SECONDS

    def librdkafka(self) -> float:
        with self.topic(spread(12)) as (name, _):
            arguments = [self.cluster.bootstrap, name, 12, self.records, SECONDS, 0]
            return run_program("rdkafka", arguments, SECONDS)["records_per_s"]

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

    def wait_until_quiet(self) -> None:
        """Wait, for at most half a minute, until the brokers have finished creating their replicas."""
        self.cluster.wait_in_sync()
        for _ in range(30):
            if host.busy_share() < 0.5:
                return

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

    def all(self, sizes: list[int], *, fewer_rows: bool = False) -> Iterator[tuple[str, list[float]]]:
        for name, load in LOADS.items():
            if fewer_rows and name == "4 partitions of 10 records":
                continue
            yield self.rounds(f"Produce, {name} (records/s)", partial(self.throughput, load))
        synced = partial(self.throughput, LOADS["4 partitions of 10 records"], flush_messages="1")
        yield self.rounds("Produce, 4 partitions of 10 records, flush.messages=1 (records/s)", synced)
        if not fewer_rows:
            yield self.rounds("librdkafka, producer and group (records/s)", self.librdkafka)
        yield "Follower catch-up (MB/s)", self.catch_up()
        yield "Memory per broker (MB)", [self.memory_mb()]
        topics: list[tuple[str, bytes]] = []
        for size in sizes:
            if topics:
                self.recover()
            topics += [self.create(spread(1000)) for _ in range(size // 1000 - len(topics))]
            self.wait_until_quiet()
            yield f"{size:,} partitions: idle CPU per broker (%)", [self.idle_cpu()]
            yield f"{size:,} partitions: memory per broker (MB)", [self.memory_mb()]
            yield f"{size:,} partitions: failover (s)", [self.failover(topics)]


def row(name: str, mark: str, ours: list[float], theirs: Sequence[float] = ()) -> list[str]:
    cells, found = [name + mark, summary(ours), summary(theirs)], ratio(ours, theirs)
    if found is None:
        return [*cells, "", ""]
    if name.endswith("/s)"):
        target = verdict(found, RATE_TARGET, at_least=True, is_warm=not mark)
    else:
        target = "" if "CPU" in name else verdict(found, MEMORY_TARGET if name.endswith("(MB)") else 1.0)
    return [*cells, f"{found:.2f}", target]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="the interpreter to install Barnabas on")
    parser.add_argument(
        "--partitions", type=int, nargs="*", default=[1000, 10_000], help="multiples of 1,000"
    )
    parser.add_argument("--quick", action="store_true", help="skip the warm-up")
    parser.add_argument("--fewer-rows", action="store_true", help="skip two rates that repeat the others")
    options = parser.parse_args()
    figures: dict[str, list[list[float]]] = {}
    not_warm: set[str] = set()
    try:
        for kind in (BARNABAS, KAFKA):
            with tempfile.TemporaryDirectory() as scratch:
                directory = Path(scratch)
                if kind == BARNABAS:
                    print(install(options.python, directory / "venv"), file=sys.stderr)
                cluster = Cluster(directory, [kind] * 3, [KAFKA], defaults=SETTINGS | SHARED)
                program = [*ISOLATED, f"{directory}/venv/bin/barnabas"]
                for node in cluster.brokers.values():
                    node.program, node.jvm_flags = program, [*JVM_FLAGS]
                measurements = Measurements(cluster, directory, warms_up=not options.quick)
                not_warm = measurements.not_warm
                with cluster:
                    for name, values in measurements.all(options.partitions, fewer_rows=options.fewer_rows):
                        print(time.strftime("%X"), f"{kind}: {name}: {summary(values)}", file=sys.stderr)
                        figures.setdefault(name, []).append(values)
    finally:  # a failure keeps the rows before it
        rows = [row(name, " †" * (name in not_warm), *sides) for name, sides in figures.items()]
        print(table([["Measurement", "Barnabas", "Apache Kafka", "Ratio", "Target"], *rows]))


if __name__ == "__main__":
    main()
