"""Startup of a test broker with a schema registry relative to `barnabas serve`, lookups, and registrations.

python -m benchmarks.schema_registry [--rounds 15] [--schemas 10000]
"""

import argparse
import http.client
import json
import random
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

from barnabas.client.cluster import Cluster
from barnabas.operations.registry.model import Schema, Version
from barnabas.operations.registry.store import Store
from barnabas.testing import KafkaBroker
from benchmarks import tables
from benchmarks.testing_kit import startup_ms
from harness.broker import BarnabasBroker

FEW = 100
LOOKUPS = 2000
HISTORIES = (3, 300)


def connect(kafka):
    return closing(http.client.HTTPConnection(kafka.schema_registry_url.removeprefix("http://")))


def request_ms(connection, path, body=None):
    began = time.perf_counter()
    connection.request("GET" if body is None else "POST", path, body)
    response = connection.getresponse()
    content = response.read()
    assert response.status == 200, content
    return (time.perf_counter() - began) * 1000


def registry_startup_ms():
    """Return the time until the registry has responded, for which it has to ask the broker."""
    began = time.perf_counter()
    with KafkaBroker(schema_registry=True) as kafka, connect(kafka) as connection:
        request_ms(connection, "/subjects")
        return (time.perf_counter() - began) * 1000


def schema_text(number, fields=10):
    described = [{"name": f"field{at}", "type": "long", "default": 0} for at in range(fields)]
    return json.dumps({"type": "record", "name": f"R{number}", "fields": described})


def body(text):
    return json.dumps({"schema": text}).encode()


def store_versions(kafka, versions, at_once):
    store = Store()
    with Cluster([("127.0.0.1", kafka.brokers[0].port)]) as cluster:
        for at in range(0, len(versions), at_once):
            store.write(cluster, lambda _, at=at: (None, versions[at : at + at_once]))


def new_version_ms(kafka, history):
    """Return the times of some new versions of 33 KB, after a history that the registry has never parsed."""
    texts = [schema_text(history, 600 + at) for at in range(-history, 9)]
    subject, first_id = f"history{history}", 1000 * history
    stored = [
        Version(subject=subject, version=at + 1, id=first_id + at, schema=Schema(type="AVRO", text=text))
        for at, text in enumerate(texts[:history])
    ]
    store_versions(kafka, stored, 20)
    with connect(kafka) as connection:
        request_ms(connection, "/subjects")
        return [request_ms(connection, f"/subjects/{subject}/versions", body(one)) for one in texts[history:]]


def busy_lookups_ms(kafka):
    """Return the times of a producer's lookups while four others keep registering schemas of 100 KB."""
    stop = threading.Event()

    def register(number):
        with connect(kafka) as connection:
            for fields in range(2000, 10_000):
                if stop.is_set():
                    return
                request_ms(connection, f"/subjects/slow{number}/versions", body(schema_text(number, fields)))

    with ThreadPoolExecutor(4) as pool, connect(kafka) as connection:
        request_ms(connection, "/subjects/known/versions", known := body(schema_text(0)))
        writers = [pool.submit(register, number) for number in range(4)]
        try:
            times = [request_ms(connection, "/subjects/known/versions", known) for _ in range(LOOKUPS // 2)]
        finally:
            stop.set()
        for one in writers:
            one.result()
    return sorted(times)


def fill(kafka, count):
    """Register the last schemas over HTTP, and return the median time. The others are written in bulk."""
    bulk = [
        Version(subject=f"s{at}", version=1, id=at + 1, schema=Schema(type="AVRO", text=schema_text(at)))
        for at in range(count - FEW)
    ]
    store_versions(kafka, bulk, 1000)
    with connect(kafka) as connection:
        return median(
            request_ms(connection, f"/subjects/s{at}/versions", body(schema_text(at)))
            for at in range(len(bulk), count)
        )


def row(name, milliseconds, ratio=None, target=""):
    return [name, tables.number(milliseconds), "" if ratio is None else f"{ratio:.2f}", target]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--schemas", type=int, default=10_000)
    options = parser.parse_args()
    registry_startup_ms()  # starts the helper process that forks test brokers
    serve, tested = [], []
    for _ in range(options.rounds):
        with tempfile.TemporaryDirectory() as directory:
            serve.append(startup_ms(BarnabasBroker(Path(directory))))
        tested.append(registry_startup_ms())
    ratio = median(tested) / median(serve)
    rows = [
        ["Measurement", "Milliseconds", "Ratio", "Target"],
        row("Start `barnabas serve`", median(serve), 1),
        row("Start a test broker with a registry", median(tested), ratio, tables.verdict(ratio, 2)),
    ]
    with KafkaBroker(schema_registry=True) as large, KafkaBroker(schema_registry=True) as small:
        rows.append(row("Register a schema", fill(large, options.schemas)))
        fill(small, FEW)
        generator, times = random.Random(1), {FEW: [], options.schemas: []}
        with connect(small) as few, connect(large) as many:
            for _ in range(LOOKUPS):
                for count, connection in ((FEW, few), (options.schemas, many)):
                    times[count].append(request_ms(connection, f"/schemas/ids/{generator.randint(1, count)}"))
    for count, measured in times.items():
        ratio = median(measured) / median(times[FEW])
        rows.append(row(f"Lookup by id among {count:,}", median(measured), ratio))
    with KafkaBroker(schema_registry=True) as kafka:
        new_version_ms(kafka, 1)  # imports the Avro library
        short, long = (new_version_ms(kafka, history) for history in HISTORIES)
        for history, (first, *later) in zip(HISTORIES, (short, long), strict=True):
            usual, ratio = median(later), median(later) / median(short[1:])
            rows.append(row(f"First new version after {history}", first))
            rows.append(row(f"Later new versions after {history}", usual, ratio))
        busy = busy_lookups_ms(kafka)
    rows += [
        row("Lookup beside 4 registrations, median", median(busy)),
        row("The same, p99", busy[len(busy) * 99 // 100]),
        row("The same, longest", busy[-1], target=tables.verdict(busy[-1], 100, unit=" ms")),
    ]
    print(tables.table(rows))


if __name__ == "__main__":
    main()
