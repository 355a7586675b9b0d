"""Times `cluster health` and the plans of `cluster balance` and `cluster remove`, at two sizes.

python -m benchmarks.upkeep [--quick]
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random

from barnabas.client.cluster import PartitionInfo
from barnabas.client.replication import BrokerStatus
from barnabas.operations.upkeep.facts import Facts
from barnabas.operations.upkeep.plans import plan_balance
from benchmarks.tables import number, table
from benchmarks.traffic import BenchmarkError
from harness.broker import NO_SYNC
from harness.cluster import BARNABAS, Cluster, topic_request

SIZES = (1_000, 10_000)
PER_TOPIC = 10
RUNS = 5
COMMANDS = {
    "health": "The cluster is at risk.",
    "health --without 1": "Node 1 may be stopped",
    "balance": "Copy ",
    "remove 1": "Copy ",
}
"""Each with what it must print."""


def median_s(work: Callable[[], object]) -> float:
    times = []
    for _ in range(RUNS):
        began_s = time.monotonic()
        work()
        times.append(time.monotonic() - began_s)
    return statistics.median(times)


def run(cluster: Cluster, command: str) -> None:
    line = [sys.executable, "-m", "barnabas", "cluster", *command.split(), "-b", cluster.bootstrap]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    if COMMANDS[command] not in done.stdout:
        raise BenchmarkError(f"cluster {command} printed {done.stdout[-300:]!r} and {done.stderr[-300:]!r}")


def growing_cluster(partitions: int) -> Facts:
    chance = Random(1)
    brokers = [BrokerStatus(id=n, host="", port=0, rack=str(n % 3), state="active") for n in range(30)]
    assigned = (tuple(chance.sample(range(20), 3)) for _ in range(partitions))
    infos = [
        PartitionInfo(
            topic=f"t{at // PER_TOPIC}", topic_id=b"", partition=at % PER_TOPIC, leader=replicas[0],
            leader_epoch=0, replicas=replicas, isr=replicas, offline=(),
        )
        for at, replicas in enumerate(assigned)
    ]  # fmt: skip
    return Facts(brokers=brokers, partitions=infos)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true")
    sizes = (10, 100) if parser.parse_args().quick else SIZES
    rows = {name: [f"`cluster {name}`"] for name in COMMANDS}
    planner = ["The planner alone, with 30 brokers"]
    assignment = [[1 + (at + step) % 3 for step in range(3)] for at in range(PER_TOPIC)]
    patient = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000", **NO_SYNC}
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(Path(folder), [BARNABAS] * 4, overrides=patient) as cluster,
    ):
        for before, size in zip((0, *sizes), sizes, strict=False):
            for topic in range(before // PER_TOPIC, size // PER_TOPIC):
                cluster.brokers[1].ask(topic_request(f"t{topic}", assignment))
            for name, row in rows.items():
                row.append(number(median_s(partial(run, cluster, name))))
            planner.append(number(median_s(partial(plan_balance, growing_cluster(size)))))
    print(table([["Seconds", *(f"{size:,} partitions" for size in sizes)], *rows.values(), planner]))


if __name__ == "__main__":
    main()
