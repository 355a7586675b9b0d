"""The latency of small fetches while another consumer reads from disk (KAFKA-7504)."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

from barnabas.protocol.record_batch import iter_batches
from benchmarks.compare import host
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.generators import load
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import Topic, filled_topic
from benchmarks.compare.workloads.raw import frame, sample
from benchmarks.traffic import Fetch

BACKLOG = Fetch(1, records=500, batches=2_500)


def evict(broker: Broker, topic: Topic) -> None:
    host.evict(broker.data_dir.glob(f"{topic.name}-0/*.log"))


@contextmanager
def beside_reader(broker: Broker, *, cold: bool) -> Iterator[Measure]:
    def measure(seconds: float) -> Figures:
        with ThreadPoolExecutor(1) as pool:
            polling = pool.submit(load, broker, [frame(poll)], seconds, "-r", 1000, expected=expected)
            began, offset, size = time.monotonic(), 0, 0
            while not polling.done():
                if cold and offset == 0:
                    evict(broker, backlog)
                response = backlog.send(Fetch(1, offset=offset).request(backlog.id))
                data = response.responses[0].partitions[0].records
                size += len(data)
                offset += sum(
                    header.records_count for _, header in iter_batches(data, allow_partial_tail=True)
                )
                offset %= BACKLOG.records * BACKLOG.batches
        return polling.result() | {"reader_mb_per_s": size / 1e6 / (time.monotonic() - began)}

    with filled_topic(broker, Fetch(1)) as recent, filled_topic(broker, BACKLOG) as backlog:
        poll = Fetch(1).request(recent.id)
        _, expected = sample(recent, poll)
        yield measure


WORKLOAD = Workload(
    title="Cold reads",
    method="A C client fetches one small batch 1,000 times a second while a Python client reads a backlog of"
    " 250 MB repeatedly, 1 MiB per fetch. A backlog on disk is evicted from the page cache before each pass;"
    " the host of a virtual machine may still cache it.",
    metrics={"reader_mb_per_s": "Backlog MB/s", "p99_us": "Small fetch p99 µs"},
    cases={
        "Backlog in the page cache": partial(beside_reader, cold=False),
        "Backlog on disk": partial(beside_reader, cold=True),
    },
    repeated_cases=("Backlog in the page cache",),
    warm_up_s=5,
    round_factor=2,
)
