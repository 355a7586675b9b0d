"""A test's first requests succeed on a fresh broker, on a machine whose CPUs other processes keep busy."""

import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, Producer, TopicPartition

from barnabas.testing import KafkaBroker

README = Path(__file__).parents[2] / "README.md"
RUNS = 200
BROKERS_AT_ONCE = 8
BUSY_PROCESSES = 20
PATIENCE_S = 60

SPIN = "import os, sys\nwhile os.getppid() == int(sys.argv[1]): sum(range(100_000))"
"""Ends with its parent, even if that is killed."""


@pytest.fixture
def busy_machine():
    with ExitStack() as processes:
        for _ in range(BUSY_PROCESSES):
            busy = processes.enter_context(subprocess.Popen([sys.executable, "-c", SPIN, str(os.getpid())]))
            processes.callback(busy.kill)
        yield


def readme_example():
    (source,) = [
        block
        for block in re.findall(r"```python\n(.*?)```", README.read_text(encoding="utf-8"), re.DOTALL)
        if "kafka_broker" in block
    ]
    names = {}
    exec(compile(source, str(README), "exec"), names)
    (test,) = [value for name, value in names.items() if name.startswith("test_")]
    return test


def consume_assigned(broker, group):
    """Send the broker's first group requests. The consumer starts at the log end, so records keep coming."""
    address = {"bootstrap.servers": broker.confluent_config["bootstrap.servers"]}
    producer = Producer(address)
    with closing(Consumer(address | {"group.id": group})) as consumer:
        consumer.assign([TopicPartition("orders", 0)])
        (committed,) = consumer.committed([TopicPartition("orders", 0)], timeout=PATIENCE_S)
        assert (committed.error, committed.offset) == (None, OFFSET_INVALID)
        deadline_s = time.monotonic() + PATIENCE_S
        while (record := consumer.poll(0.2)) is None:
            assert time.monotonic() < deadline_s, "the assigned consumer got no record"
            producer.produce("orders", "next order", partition=0)
        assert (record.error(), record.value()) == (None, b"next order")
    assert producer.flush(PATIENCE_S) == 0


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.usefixtures("busy_machine")
@pytest.mark.parametrize(
    "config",
    # A test broker's offsets topic has one partition, which seldom waits in the queue. Other brokers have 50.
    [{}, {"offsets.topic.num.partitions": 50}],
    ids=["test defaults", "50 offsets partitions"],
)
def test_the_readmes_example_and_an_assigned_consumer_pass_on_every_fresh_broker(config):
    example = readme_example()

    def failure_of(number):
        try:
            with KafkaBroker(config=config) as broker:
                example(broker)
                consume_assigned(broker, f"group-{number}")  # spreads the runs over the offsets partitions
        except Exception as error:
            return f"run {number}: {error!r}"  # its traceback would keep the run's clients reconnecting
        return None

    with ThreadPoolExecutor(BROKERS_AT_ONCE) as pool:
        failures = list(filter(None, pool.map(failure_of, range(RUNS))))
    assert not failures, f"{len(failures)} of {RUNS} runs failed: {failures}"
