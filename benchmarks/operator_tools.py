"""Times `schemas`, a redrive, the check of a file, a copy and the first read after a restart, at two sizes.

python -m benchmarks.operator_tools [--quick]
"""

import argparse
import html
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from barnabas.client.cluster import Cluster
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.model import Schema, Version
from barnabas.operations.registry.store import Store
from barnabas.operations.web.console.visit import url
from benchmarks.schema_registry import schema_text
from benchmarks.search import PARTITIONS, VALUE_BYTES
from benchmarks.tables import number, table
from benchmarks.traffic import BenchmarkError
from harness.console import ConsoleBroker, Visitor, console_broker
from harness.ports import reserved_port
from harness.wire import Wire

SUBJECTS, RECORDS, GROWTH = 10_000, 1_000_000, 100
PRINT_PEAK_KIB = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], stderr=subprocess.STDOUT)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
"""
"""A small process starts the command, because a child's peak includes the memory of its parent."""


class Timing(NamedTuple):
    task: str
    items: int
    seconds: float
    memory_mb: float | None = None


def command(task: str, items: int, expected: str, *arguments: object, saved_as: Path | None = None) -> Timing:
    line = [sys.executable, "-c", PRINT_PEAK_KIB, sys.executable, "-m", "barnabas", *map(str, arguments)]
    began_s = time.monotonic()
    output, _, peak_kib = subprocess.check_output(line, text=True).rstrip().rpartition("\n")
    seconds = time.monotonic() - began_s
    if saved_as is not None:
        saved_as.write_text(output)
    if expected not in output:
        raise BenchmarkError(f"{task} did not print {expected!r}, but {output[-300:]!r}")
    return Timing(task, items, seconds, int(peak_kib) * 1024 / 1e6)


def page(task: str, items: int, expected: str, visitor: Visitor, path: str) -> Timing:
    """Open a page, and follow each link that continues a search."""
    began_s, text = time.monotonic(), ""
    while path:
        text = visitor(path)[1]
        path = html.unescape("".join(re.findall(r'id="continue" href="(.*?)"', text)))
    if expected not in text:
        raise BenchmarkError(f"{task} did not show {expected!r}")
    return Timing(task, items, time.monotonic() - began_s)


def schemas(broker: ConsoleBroker, registry: str, count: int) -> Iterator[Timing]:
    versions = [
        Version(subject=f"s{at}", version=1, id=at + 1, schema=Schema(type="AVRO", text=schema_text(at)))
        for at in range(count)
    ]
    store, visitor = Store(), Visitor(broker.url)
    with Cluster([("127.0.0.1", broker.port)]) as cluster:
        for at in range(0, count, 500):
            store.write(cluster, lambda _, at=at: (None, versions[at : at + 500]))
    where, last = ("--schema-registry", registry), f"s{count - 1}"
    yield command("`schemas show`, subjects", count, "field9", "schemas", "show", last, *where)
    yield command("`schemas list`, subjects", count, last, "schemas", "list", *where)
    yield page("Console, Schemas, subjects", count, "s10", visitor, "/schemas")


def write_letters(broker: ConsoleBroker, count: int) -> None:
    with Wire(broker.port) as wire:
        for topic in ("letters", "origin"):
            wire.make_topic(topic, PARTITIONS)
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for index in range(count):
        partition = index % PARTITIONS
        headers = [("source-topic", "origin"), ("source-partition", str(partition))]
        value = b"%0*d" % (VALUE_BYTES, index)
        producer.produce("letters", value, b"user-%07d" % index, partition, headers=headers)
        if index % 50_000 == 0:
            producer.flush()
    producer.flush()


def wait_for_redriven(broker: ConsoleBroker, count: int) -> None:
    deadline_s = time.monotonic() + 300
    with Wire(broker.port) as wire:
        while (sent := sum(wire.end_offset("origin", index) for index in range(PARTITIONS))) != count:
            if time.monotonic() > deadline_s:
                raise BenchmarkError(f"the origin has {sent} records instead of {count}")
            time.sleep(0.02)


def redrives(broker: ConsoleBroker, count: int) -> Iterator[Timing]:
    own = "--topic-header", "source-topic", "--partition-header", "source-partition"
    arguments = "redrive", "letters", "-b", broker.bootstrap, *own
    yield command("`redrive --dry-run`, letters", count, "origin", *arguments, "--dry-run")
    yield command("`redrive`, letters", count, "origin", *arguments, "--yes")
    wait_for_redriven(broker, count)
    visitor, began_s = Visitor(broker.url), time.monotonic()
    path = url("/redrive", topic="letters", topic_header=own[1], partition_header=own[3], again="1")
    preview = visitor(path)[1].rpartition('<form method="post">')[2]
    yield Timing("Console, preview of a redrive, letters", count, time.monotonic() - began_s)
    began_s = time.monotonic()
    fields = re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', preview)
    status, text = visitor(path, {name: html.unescape(value) for name, value in fields})
    if status != 303:
        raise BenchmarkError(f"the console did not start the redrive: {re.findall('class=.notice.*', text)}")
    wait_for_redriven(broker, 2 * count)
    yield Timing("Console, redrive, letters", count, time.monotonic() - began_s)


def file_check(broker: ConsoleBroker, count: int) -> Timing:
    path = broker.directory / "lines.jsonl"
    with path.open("w") as file:
        for index in range(count):
            partition = PARTITIONS if index == count - 1 else index % PARTITIONS
            line = {"key": f"user-{index}", "value": f"{index:0{VALUE_BYTES}}", "partition": partition}
            print(json.dumps(line), file=file)
    arguments = "produce", "origin", "-b", broker.bootstrap, "--input", "json", path
    return command("`produce`, check of a file, lines", count, f"line {count}", *arguments)


def copies(broker: ConsoleBroker, registry: str, count: int) -> Iterator[Timing]:
    fields = [{"name": "id", "type": "int"}, {"name": "note", "type": "string"}]
    schema = Schema(type="AVRO", text=json.dumps({"type": "record", "name": "Order", "fields": fields}))
    encode = RegistryClient(registry).encoder("orders-value", schema)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "queue.buffering.max.messages": count})
    for index in range(count):
        producer.produce("orders", encode(json.dumps({"id": index, "note": f"{index:0{VALUE_BYTES}}"})))
    producer.flush()
    where, path = ("-b", broker.bootstrap, "--schema-registry", registry), broker.directory / "orders.jsonl"
    dump = "consume", "orders", "--from-beginning", "--exit-at-end", "-o", "json", "-q", *where
    yield command("`consume`, decoded dump, Avro records", count, f'"id":{count - 1},', *dump, saved_as=path)
    load = "produce", "copy", path, "--input", "json", *where
    yield command("`produce` of that dump, Avro records", count, f"produced {count:,} records", *load)


def first_reads(broker: ConsoleBroker, count: int) -> Iterator[Timing]:
    def restart() -> None:
        broker.stop()
        broker.start()
        os.sync()

    key = f"user-{count // 2:07}"
    restart()
    arguments = "consume", "letters", "-b", broker.bootstrap, "--from-beginning", "--exit-at-end"
    yield command("`consume --key` after a restart, records", count, "000", *arguments, "--key", key)
    restart()
    visitor, task = Visitor(broker.url), "Console, search after a restart, records"
    visitor("/topics")  # waits for the console's process
    yield page(task, count, "of which 1 matched", visitor, url("/records", topic="letters", whole_key=key))


def timings(divisor: int) -> Iterator[Timing]:
    count = RECORDS // divisor
    with (
        tempfile.TemporaryDirectory() as folder,
        reserved_port() as port,
        console_broker(Path(folder), {"schema.registry.listener": f"127.0.0.1:{port}"}) as broker,
    ):
        yield from schemas(broker, f"http://127.0.0.1:{port}", SUBJECTS // divisor)
        write_letters(broker, count)
        yield from redrives(broker, count)
        yield file_check(broker, count)
        yield from copies(broker, f"http://127.0.0.1:{port}", count // 10)
        yield from first_reads(broker, count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="a tenth of the large size")
    divisor = 10 if parser.parse_args().quick else 1
    rows = [["Task, items", "Small", "Seconds", "Large", "Seconds", "Memory, MB", "Growth"]]
    for small, large in zip(list(timings(GROWTH)), timings(divisor), strict=True):
        growth = large.seconds / large.items / (small.seconds / small.items)
        sizes = (cell for one in (small, large) for cell in (f"{one.items:,}", number(one.seconds)))
        rows.append([large.task, *sizes, number(large.memory_mb) if large.memory_mb else "", f"{growth:.2f}"])
        print(*rows[-1], sep="  ", file=sys.stderr)
    print(table(rows))


if __name__ == "__main__":
    main()
