"""Startup, idle memory and recovery after a crash."""

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.compare.brokers import Barnabas, Broker, Kafka
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.host import children, resident_mb
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import create_topic, wait_for_success, wait_until
from benchmarks.traffic import BenchmarkError, Fetch
from harness.console import Visitor
from harness.kafka import is_serving
from harness.ports import reserved_port
from harness.wire import Wire

CASE = "Single node"
LOG = Fetch(12, records=80, batches=2_600)


def memory_with_web_mb(plain: Barnabas) -> float:
    """Return the resident memory of another broker and its web process, after a page and a scrape."""
    with reserved_port() as console, reserved_port() as metrics:
        settings = {"console.listener": f"127.0.0.1:{console}", "metrics.listener": f"127.0.0.1:{metrics}"}
        with Barnabas(plain.environment, plain.directory / "web", settings, shared=False) as broker:
            for address, path in zip(settings.values(), ("/", "/metrics"), strict=True):
                if (status := Visitor(address)(path)[0]) != 200:
                    raise BenchmarkError(f"{path} has the status {status}")
            time.sleep(1)
            return sum(map(resident_mb, (broker.pid, *children(broker.pid))))


@contextmanager
def lifecycle(broker: Broker) -> Iterator[Measure]:
    def measure(_seconds: float) -> Figures:
        shutil.rmtree(broker.data_dir, ignore_errors=True)
        if isinstance(broker, Kafka):
            broker.format()
        os.sync()
        began = time.monotonic()
        broker.start()
        wait_until(lambda: is_serving(broker.port), "a Metadata response")
        figures = {"startup_s": time.monotonic() - began}
        time.sleep(1)
        figures["idle_mb"] = resident_mb(broker.pid)
        with Wire(broker.port) as wire:
            topic = create_topic(wire, LOG.partitions)
            for request in LOG.contents(topic.id):
                topic.send(request)
        broker.kill()
        os.sync()
        began = time.monotonic()
        broker.start()
        with Wire(broker.port) as wire:
            wait_for_success(wire, LOG.request(topic.id))
            figures["recovery_s"] = time.monotonic() - began
            ends = {wire.end_offset(topic.name, index) for index in range(LOG.partitions)}
        broker.kill()
        if ends != {LOG.records * LOG.batches}:
            raise BenchmarkError(f"records were lost: the end offsets are {ends}")
        if isinstance(broker, Barnabas):
            figures["web_mb"] = memory_with_web_mb(broker) - figures["idle_mb"]
        return figures

    yield measure


WORKLOAD = Workload(
    title="Startup, memory and recovery",
    method="Startup runs from launching the process with an empty log directory (already formatted for Apache"
    " Kafka) to the first Metadata response. Resident memory is read one second later. The broker then"
    " receives 500 MB in 16 KB batches on 12 partitions and is killed. The restart lasts until each partition"
    " serves a fetch, with the logs in the page cache. Apache Kafka's restart includes a wait for the killed"
    " broker's controller session to expire. The console and the metrics share a second process; their memory"
    " is read after one page view and one scrape.",
    metrics={
        "startup_s": "Startup, s",
        "idle_mb": "Idle memory, MB",
        "recovery_s": "Restart after kill -9, s",
    },
    own_metrics={"web_mb": "Memory that the console and metrics add, MB"},
    cases={CASE: lifecycle},
    starts_brokers=True,
    rounds=3,
)
