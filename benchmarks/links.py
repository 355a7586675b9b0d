"""How long a far or slow consumer takes for a backlog: `python -m benchmarks.links`. Needs root."""

import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from benchmarks.compare.brokers import SETTINGS, Kafka
from benchmarks.tables import table
from harness import backlog
from harness.broker import BarnabasBroker
from harness.namespaces import Namespaces
from harness.wire import Wire

CASES = {
    "Java, 10 Mbit/s": ("java", 0, 10),
    "Java, round trip of 50 ms": ("java", 50, 0),
    "librdkafka, 5 Mbit/s": ("librdkafka", 0, 5),
    "librdkafka, round trip of 50 ms": ("librdkafka", 50, 0),
}
"""The client, the round trip in ms, and Mbit/s if the link has a limit."""

AUTOTUNED = {"socket.send.buffer.bytes": "-1", "socket.receive.buffer.bytes": "-1"}
PORTS = {"Barnabas": 9100, "Apache Kafka": 9200, "Kafka, autotuned buffers": 9300}
STAGGER_S = 3
"""Consumers mostly wait for their links, so they overlap. Only their startups do not."""


def make_broker(name: str, directory: Path, address: str) -> BarnabasBroker | Kafka:
    port = PORTS[name]
    listeners = f"PLAINTEXT://127.0.0.1:{port},FAR://{address}:{port + 1}"
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    if name == "Barnabas":
        return BarnabasBroker(directory, overrides=SETTINGS | settings)
    settings["listeners"] += f",CONTROLLER://127.0.0.1:{port + 2}"
    settings["controller.quorum.bootstrap.servers"] = f"127.0.0.1:{port + 2}"
    broker = Kafka(directory, settings | (AUTOTUNED if "autotuned" in name else {}), shared=False)
    broker.port = port
    return broker


def read(command: list[str], bootstrap: str, output: Path, limit_s: float) -> str:
    began_s = time.monotonic()
    with backlog.Consumer(command, bootstrap, output) as consumer:
        while consumer.count() < len(backlog.RECORDS):
            if time.monotonic() - began_s > limit_s:
                return f"{consumer.count():,} records in {limit_s:.0f} s"
            time.sleep(0.1)
        return f"{time.monotonic() - began_s:.1f} s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=260, help="the longest that a consumer may take")
    limit_s = parser.parse_args().seconds
    programs = {client: backlog.program(client) for client, _, _ in CASES.values()}
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        network = stack.enter_context(Namespaces(is_isolated=True))
        for name, port in PORTS.items():
            stack.enter_context(make_broker(name, scratch / str(port), network.address))
            with Wire(port) as wire:
                wire.make_topic(backlog.TOPIC, backlog.PARTITIONS)
                backlog.fill(wire)
        threads = stack.enter_context(ThreadPoolExecutor(len(CASES) * len(PORTS)))
        nodes, results = count(1), {}
        for case, (client, round_trip_ms, mbit_per_s) in CASES.items():
            for port in PORTS.values():
                node = next(nodes)
                network.add(node, round_trip_ms=round_trip_ms)
                if mbit_per_s:
                    network.limit(node, mbit_per_s)
                command, bootstrap = network.prefix(node) + programs[client], f"{network.address}:{port + 1}"
                results[case, port] = threads.submit(
                    read, command, bootstrap, scratch / f"group-{node}", limit_s
                )
                time.sleep(STAGGER_S)
        rows = [[case, *(results[case, port].result() for port in PORTS.values())] for case in CASES]
    print(table([["Consumer", *PORTS], *rows]))


if __name__ == "__main__":
    main()
