"""Parked fetches: how soon an append reaches every consumer that waits for it."""

import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from barnabas.protocol import messages as m
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import temporary_topic
from benchmarks.compare.workloads.raw import frame, sample
from benchmarks.traffic import BenchmarkError, Fetch, Produce
from harness.wire import Wire

PARKING_S = 0.0001
"""Time allowed for the broker to park one fetch."""


@contextmanager
def wake(count: int, broker: Broker) -> Iterator[Measure]:
    def once() -> float:
        request = Fetch(1, offset=topic.wire.end_offset(topic.name)).request(topic.id, max_wait_ms=30_000)
        fetch, append = frame(request), frame(Produce(1, 1).request(topic.id))
        for consumer in consumers:
            consumer.sock.sendall(fetch)
        time.sleep(0.002 + count * PARKING_S)
        began = time.perf_counter()
        topic.wire.sock.sendall(append)
        responses = {consumer.receive_frame() for consumer in consumers}
        took_s = time.perf_counter() - began
        topic.wire.receive_frame()
        response, expected = sample(topic, request)
        if responses != {expected} or not response.responses[0].partitions[0].records:
            raise BenchmarkError("a consumer did not receive the record")
        return took_s

    def measure(seconds: float) -> Figures:
        deadline = time.monotonic() + seconds
        times = [once()]
        while time.monotonic() < deadline:
            times.append(once())
        return {"wake_ms": statistics.median(times) * 1000}

    with temporary_topic(broker, 1) as topic, ExitStack() as stack:
        consumers = []
        for _ in range(count):
            consumers.append(stack.enter_context(Wire(broker.port)))
            consumers[-1].ask(m.ApiVersionsRequest(), 0)
        yield measure


WORKLOAD = Workload(
    title="Parked fetches",
    method="Each consumer has its own connection and waits at the end of one partition. The figure is the"
    " median time from sending one record until a Python client has read every consumer's response.",
    metrics={"wake_ms": "Milliseconds"},
    cases={f"{count:,} waiting": partial(wake, count) for count in (1, 5_000)},
    repeated_cases=("1 waiting",),
    warm_up_s=5,
)
