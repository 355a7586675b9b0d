"""Times `barnabas backup` of a running broker beside a plain copy, and the pause that a client sees."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from barnabas.protocol import messages
from benchmarks.tables import number, table
from harness.batches import build_batch
from harness.broker import NO_SYNC, BarnabasBroker
from harness.waiting import wait_until
from harness.wire import Wire

BATCH = build_batch([os.urandom(1000) for _ in range(16)])
PARTITIONS_PER_TOPIC = 100


def fill(wire: Wire, partitions: int, batches: int) -> None:
    def append(topic: str, partition: int) -> None:
        wait_until(lambda: not wire.produce(topic, BATCH, partition).error_code, "an append")

    for index in range(partitions):
        topic, partition = divmod(index, PARTITIONS_PER_TOPIC)
        if partition == 0:
            wire.make_topic(f"t{topic}", min(PARTITIONS_PER_TOPIC, partitions - index))
        for _ in range(batches):
            append(f"t{topic}", partition)


def timed(command: list[str], wire: Wire) -> tuple[float, float]:
    """Return the seconds that a command takes, and the longest round trip meanwhile."""
    os.sync()
    began_s, longest_s = time.monotonic(), 0.0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            sent_s = time.monotonic()
            wire.ask(messages.ApiVersionsRequest(), 0)
            longest_s = max(longest_s, time.monotonic() - sent_s)
            time.sleep(0.005)
    assert process.returncode == 0, command
    return time.monotonic() - began_s, longest_s


def measure(partitions: int, megabytes: int) -> list[str]:
    with tempfile.TemporaryDirectory() as folder, BarnabasBroker(Path(folder), overrides=NO_SYNC) as broker:
        data = str(broker.data_dir)
        with Wire(broker.port) as wire:
            fill(wire, partitions, round(megabytes * 10**6 / partitions / len(BATCH)))
            script = 'mkdir "$1" && cp -a "$0"/t* "$1" && sync -f "$1"'
            copy_s, _ = timed(["sh", "-c", script, data, f"{folder}/plain"], wire)
            backup_s, pause_s = timed(
                [sys.executable, "-m", "barnabas", "backup", "-q", data, f"{folder}/copy"], wire
            )
        broker.kill()
    figures = [number(backup_s), number(copy_s), f"{backup_s / copy_s:.2f}", number(pause_s * 1000)]
    return [f"{partitions:,} partitions, {megabytes:,} MB", *figures]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a hundredth of the size")
    sizes = [(12, 10), (100, 2)] if parser.parse_args().quick else [(12, 1000), (10_000, 160)]
    head = ["Broker", "Backup, s", "Plain copy, s", "Ratio", "Longest pause, ms"]
    print(table([head, *(measure(*size) for size in sizes)]))


if __name__ == "__main__":
    main()
