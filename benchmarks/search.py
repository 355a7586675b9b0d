"""Times finding one key with `barnabas consume --key`, beside `kcat | grep`."""

import argparse
import html
import os
import random
import re
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psutil
from confluent_kafka import Producer

from barnabas.operations.web.console.visit import url
from benchmarks.tables import number, paired_ratio, ratio_text, table
from benchmarks.traffic import BenchmarkError
from harness.broker import NO_SYNC, BarnabasBroker
from harness.console import ConsoleBroker, Visitor, console_broker
from harness.wire import Wire

PARTITIONS, VALUE_BYTES = 6, 200
PRINT_PEAK_KIB = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
"""
WORDS = ("order", "paid", "book", "lamp", "north", "south", "user", "total", "item", "shipped")


def fill(
    broker: BarnabasBroker,
    topic: str,
    codec: str,
    count: int,
    *,
    has_headers: bool = False,
    has_int_keys: bool = False,
) -> None:
    with Wire(broker.port) as wire:
        wire.make_topic(topic, PARTITIONS)
    rng = random.Random(1)
    texts = (
        " ".join(f"{rng.choice(WORDS)}={rng.randrange(10**5)}" for _ in range(30)) for _ in range(20_000)
    )
    values = [text[:VALUE_BYTES].encode() for text in texts]
    producer = Producer({"bootstrap.servers": broker.bootstrap, "compression.type": codec})
    for index in range(count):
        headers = [("trace-id", f"{index:032x}")] if has_headers else None
        key = index.to_bytes(4, "big") if has_int_keys else b"user-%07d" % index
        producer.produce(topic, values[index % len(values)], key, headers=headers)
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


def command_cpu_s(broker: BarnabasBroker, topic: str, *conditions: str) -> float:
    """Return the CPU time that `barnabas consume` needs to find one record."""
    command = [sys.executable, "-m", "barnabas", "consume", topic, "-b", broker.bootstrap, "-q", *conditions]
    command += ["--from-beginning", "--exit-at-end", "-f", "{offset}\\n"]
    before_s = sum(os.times()[2:4])
    if len(subprocess.check_output(command).splitlines()) != 1:
        raise BenchmarkError(f"{shlex.join(command)} did not find one record")
    return sum(os.times()[2:4]) - before_s


def console_cpu_s(broker: ConsoleBroker, topic: str, count: int, **conditions: str) -> float:
    """Return the console's CPU time to find one record, following each link that continues the search."""
    get = Visitor(broker.url)
    get(url("/records", topic=topic))

    def web_cpu_s() -> float:
        return sum(sum(one.cpu_times()[:2]) for one in psutil.Process(broker.pid).children())

    before_s, path, text = web_cpu_s(), url("/records", topic=topic, **conditions), ""
    while path:
        text = get(path)[1]
        path = html.unescape("".join(re.findall(r'id="continue" href="(.*?)"', text)))
    if f"Read {count:,} records, of which 1 matched" not in text:
        raise BenchmarkError("the console did not find the record")
    return max(web_cpu_s() - before_s, 0.01)


def cpu_cells(search: Callable[[], float], peer: Callable[[], float], rounds: int) -> list[str]:
    """Run two searches in turns, and return their median CPU times and the ratio."""
    pairs = [(search(), peer()) for _ in range(rounds)]
    seconds = [[pair[side] for pair in pairs] for side in (0, 1)]
    return [*(number(statistics.median(side)) for side in seconds), ratio_text(paired_ratio(*seconds))]


def console_row(broker: ConsoleBroker, count: int, rounds: int) -> list[str]:
    fill(broker, topic := "headers", "none", count, has_headers=True)
    header = f"trace-id={count // 2:032x}"
    in_console = partial(console_cpu_s, broker, topic, count, header=header)
    by_command = partial(command_cpu_s, broker, topic, "--header", header)
    return [f"{count:,} records, uncompressed", *cpu_cells(in_console, by_command, rounds)]


def int_key_rows(broker: ConsoleBroker, count: int, rounds: int) -> list[list[str]]:
    """Compare two searches with the command's search for a large number, whose bytes are rare in a batch."""
    fill(broker, topic := "numbers", "none", count, has_int_keys=True)
    key = str(count // 2)
    by_command = partial(command_cpu_s, broker, topic, "--key-format", "int", "--key")
    searches = {
        "consume --key 7": partial(by_command, "7"),
        f"Console, Key is {key}": partial(
            console_cpu_s, broker, topic, count, key_format="int", whole_key=key
        ),
    }
    return [[name, *cpu_cells(search, partial(by_command, key), rounds)] for name, search in searches.items()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a hundredth of the size, and one round")
    count, rounds = (20_000, 1) if parser.parse_args().quick else (2_000_000, 6)
    cases = ("none", count), ("zstd", count), ("none", count // 4)
    with tempfile.TemporaryDirectory() as folder, console_broker(Path(folder), NO_SYNC) as broker:
        rows = [measure(broker, codec, size, rounds) for codec, size in cases]
        in_console = console_row(broker, count * 3 // 20, rounds)
        by_int_key = int_key_rows(broker, count, rounds)
        broker.kill()
    print(
        table(
            [["Topic", "consume --key, s", "kcat and grep, s", "Ratio", "Peak memory of consume, MB"], *rows]
        )
    )
    print()
    print(table([["Topic", "Console, CPU s", "consume --header, CPU s", "Ratio"], in_console]))
    print()
    peer = f"consume --key {count // 2}, CPU s"
    print(table([[f"Search among {count:,} int keys", "CPU s", peer, "Ratio"], *by_int_key]))


if __name__ == "__main__":
    main()
