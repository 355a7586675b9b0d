"""Startup of test brokers relative to `barnabas serve`, and whether many in a row leak. Linux only.

python -m benchmarks.testing_kit [--rounds 15] [--brokers 1000]
"""

import argparse
import gc
import os
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

from barnabas.protocol import messages
from barnabas.testing import KafkaBroker, KafkaCluster, shutdown
from barnabas.testing.processes import FORK_SERVER
from benchmarks.tables import decisive, number, paired_ratio, ratio_text, table, verdict
from harness.broker import BarnabasBroker
from harness.wire import Wire

TARGETS = {"test broker": 0.25, "three-broker cluster": 2}


def startup_ms(kafka):
    """Return the time until a Metadata response lists every broker."""
    began = time.perf_counter()
    with kafka:
        nodes = getattr(kafka, "brokers", [kafka])
        with Wire(nodes[0].port) as wire:
            assert len(wire.ask(messages.MetadataRequest(), 12).brokers) == len(nodes)
        return (time.perf_counter() - began) * 1000


def small_test_ms():
    began = time.perf_counter()
    with KafkaBroker(topics=["t"]) as kafka:
        kafka.produce("t", "value")
        assert len(kafka.records("t")) == 1
    return (time.perf_counter() - began) * 1000


def usage():
    gc.collect()
    found = {}
    for name, pid in (("test process", os.getpid()), ("helper", FORK_SERVER.pid)):
        pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
        found[f"{name}, resident KiB"] = pages * os.sysconf("SC_PAGE_SIZE") // 1024
        found[f"{name}, descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
    return found


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--brokers", type=int, default=1000)
    options = parser.parse_args()
    times = defaultdict(list)
    for name, kind in [("first test broker", KafkaBroker), ("first cluster", KafkaCluster)] * 3:
        shutdown()
        times[name].append(startup_ms(kind()))
    for _ in range(options.rounds):
        with tempfile.TemporaryDirectory() as directory:
            times["barnabas serve"].append(startup_ms(BarnabasBroker(Path(directory))))
        times["test broker"].append(startup_ms(KafkaBroker()))
        times["three-broker cluster"].append(startup_ms(KafkaCluster()))
        times["start, produce, read, close"].append(small_test_ms())
    rows = [["Measurement", "Milliseconds", "Ratio to `barnabas serve`", "Target"]]
    for name, measured in times.items():
        if name.startswith("first"):  # measured before the rounds, so without a partner
            shown, target = f"{median(measured) / median(times['barnabas serve']):.2f}", ""
        else:
            ratio = paired_ratio(measured, times["barnabas serve"])
            shown = ratio_text(ratio)
            target = verdict(decisive(ratio), TARGETS[name]) if name in TARGETS else ""
        rows.append([name, number(median(measured)), shown, target])
    print(table(rows), end="\n\n")
    before = usage()
    for _ in range(options.brokers):
        small_test_ms()
    rows = [[name, f"{before[name]:,}", f"{after:,}"] for name, after in usage().items()]
    print(table([["Resource", "Before", f"After {options.brokers:,} brokers"], *rows]))


if __name__ == "__main__":
    main()
