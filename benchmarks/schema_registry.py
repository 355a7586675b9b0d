"""Startup of a test broker with a schema registry relative to `barnabas serve`, and lookups by id.

python -m benchmarks.schema_registry [--rounds 15] [--schemas 10000]
"""

import argparse
import http.client
import json
import random
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

from barnabas.client.cluster import Cluster
from barnabas.registry.model import Schema, Version
from barnabas.registry.store import Store
from barnabas.testing import KafkaBroker
from benchmarks.testing_kit import startup_ms
from harness.broker import BarnabasBroker

FEW = 100
LOOKUPS = 2000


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


def schema_text(number):
    fields = [{"name": f"field{at}", "type": "long"} for at in range(10)]
    return json.dumps({"type": "record", "name": f"R{number}", "fields": fields})


def fill(kafka, count):
    """Register the last schemas over HTTP, and return the median time. The others are written in bulk."""
    bulk = [
        Version(subject=f"s{at}", version=1, id=at + 1, schema=Schema(type="AVRO", text=schema_text(at)))
        for at in range(count - FEW)
    ]
    store = Store()
    with Cluster([("127.0.0.1", kafka.brokers[0].port)]) as cluster:
        for at in range(0, len(bulk), 1000):
            store.write(cluster, lambda _, at=at: (None, bulk[at : at + 1000]))
    with connect(kafka) as connection:
        return median(
            request_ms(
                connection, f"/subjects/s{at}/versions", json.dumps({"schema": schema_text(at)}).encode()
            )
            for at in range(len(bulk), count)
        )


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
    print(f"barnabas serve               {median(serve):7.1f} ms")
    print(f"test broker with a registry  {median(tested):7.1f} ms  {ratio:.2f} x serve (target: under 2)")
    with KafkaBroker(schema_registry=True) as large, KafkaBroker(schema_registry=True) as small:
        print(f"register a schema            {fill(large, options.schemas):7.2f} ms")
        fill(small, FEW)
        generator, times = random.Random(1), {FEW: [], options.schemas: []}
        with connect(small) as few, connect(large) as many:
            for _ in range(LOOKUPS):
                for count, connection in ((FEW, few), (options.schemas, many)):
                    times[count].append(request_ms(connection, f"/schemas/ids/{generator.randint(1, count)}"))
    for count, measured in times.items():
        ratio = median(measured) / median(times[FEW])
        print(f"lookup by id among {count:<9,} {median(measured):7.2f} ms  {ratio:.2f} x")


if __name__ == "__main__":
    main()
