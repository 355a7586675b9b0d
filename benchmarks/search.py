"""Times finding one key with `barnabas consume --key`, beside `kcat | grep`."""

import argparse
import random
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.tables import number, paired_ratio, ratio_text, table
from benchmarks.traffic import BenchmarkError
from harness.broker import BarnabasBroker
from harness.wire import Wire

PARTITIONS, VALUE_BYTES = 6, 200
PRINT_PEAK_KIB = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
"""
WORDS = ("order", "paid", "book", "lamp", "north", "south", "user", "total", "item", "shipped")


def fill(broker: BarnabasBroker, topic: str, codec: str, count: int) -> None:
    with Wire(broker.port) as wire:
        wire.make_topic(topic, PARTITIONS)
    rng = random.Random(1)
    texts = (
        " ".join(f"{rng.choice(WORDS)}={rng.randrange(10**5)}" for _ in range(30)) for _ in range(20_000)
    )
    values = [text[:VALUE_BYTES].encode() for text in texts]
    producer = Producer({"bootstrap.servers": broker.bootstrap, "compression.type": codec})
    for index in range(count):
        producer.produce(topic, values[index % len(values)], b"user-%07d" % index)
        if index % 50_000 == 0:
            producer.flush()
    producer.flush()


def timed(script: str, expected: bytes) -> float:
    """Return the seconds that a shell command takes."""
    began_s = time.monotonic()
    output = subprocess.run(script, shell=True, check=True, stdout=subprocess.PIPE).stdout
    if output != expected:
        raise BenchmarkError(f"{script} printed {output[:100]!r}")
    return time.monotonic() - began_s


def peak_memory_mb(command: list[str]) -> float:
    """A small process starts the command, because a child's peak includes the memory of its parent."""
    return int(subprocess.check_output([sys.executable, "-c", PRINT_PEAK_KIB, *command])) * 1024 / 1e6


def measure(broker: BarnabasBroker, codec: str, count: int, rounds: int) -> list[str]:
    topic, key = f"{codec}-{count}", f"user-{count // 2:07}"
    fill(broker, topic, codec, count)
    ours = [sys.executable, "-m", "barnabas", "consume", topic, "-b", broker.bootstrap, "-q", "--key", key]
    ours += ["--from-beginning", "--exit-at-end", "-f", "{key} {offset}\\n"]
    kcat = ["kcat", "-C", "-q", "-e", "-b", broker.bootstrap, "-t", topic, "-f", "%k %o\\n"]
    scripts = shlex.join(ours), f"{shlex.join(kcat)} | grep '^{key} '"
    expected = subprocess.run(scripts[1], shell=True, check=True, stdout=subprocess.PIPE).stdout
    pairs = [[timed(script, expected) for script in scripts] for _ in range(rounds)]
    seconds = [[pair[side] for pair in pairs] for side in (0, 1)]
    return [
        f"{count:,} records, {'uncompressed' if codec == 'none' else codec}",
        *(number(statistics.median(side)) for side in seconds),
        ratio_text(paired_ratio(*seconds)),
        number(peak_memory_mb(ours)),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a hundredth of the size, and one round")
    count, rounds = (20_000, 1) if parser.parse_args().quick else (2_000_000, 6)
    cases = ("none", count), ("zstd", count), ("none", count // 4)
    with tempfile.TemporaryDirectory() as folder, BarnabasBroker(Path(folder)) as broker:
        rows = [measure(broker, codec, size, rounds) for codec, size in cases]
        broker.kill()
    print(
        table(
            [["Topic", "consume --key, s", "kcat and grep, s", "Ratio", "Peak memory of consume, MB"], *rows]
        )
    )


if __name__ == "__main__":
    main()
