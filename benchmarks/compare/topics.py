"""Topics that exist for one measurement and then leave the disk."""

import contextlib
import os
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from barnabas.protocol import messages as m
from benchmarks.compare.brokers import Broker
from benchmarks.traffic import VERSIONS, BenchmarkError, Fetch, checked, error_codes
from harness.wire import Wire

TIMEOUT_S = 60
PARTITIONS_PER_REQUEST = 5000
"""One request may not create 10,000."""


@dataclass(frozen=True)
class Topic:
    name: str
    id: bytes
    wire: Wire

    def send(self, request: m.Message) -> Any:
        """Return the response, which must not contain an error."""
        return checked(self.wire.ask(request, VERSIONS[request.api_key]))


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise BenchmarkError(f"timed out waiting for {what}")
        time.sleep(0.02)


def wait_for_success(wire: Wire, request: m.Message) -> None:
    """Repeat a request until its leader or coordinator is ready."""
    wait_until(lambda: not error_codes(wire.ask(request, VERSIONS[request.api_key])), type(request).__name__)


def create_topic(wire: Wire, partitions: int, configs: Mapping[str, str] | None = None) -> Topic:
    name = uuid.uuid4().hex[:12]
    first, *later = [*range(PARTITIONS_PER_REQUEST, partitions, PARTITIONS_PER_REQUEST), partitions]
    wanted = m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=first, replication_factor=1)
    wanted.configs = [
        m.CreateTopicsRequestCreatableTopicConfig(name=key, value=value)
        for key, value in (configs or {}).items()
    ]
    topic_id = bytes(checked(wire.ask(m.CreateTopicsRequest(topics=[wanted]), 7)).topics[0].topic_id)
    for count in later:
        grown = m.CreatePartitionsRequestCreatePartitionsTopic(name=name, count=count, assignments=None)
        wire.ask(m.CreatePartitionsRequest(topics=[grown], timeout_ms=TIMEOUT_S * 1000), 3)
    wait_for_success(wire, Fetch(partitions).request(topic_id))
    return Topic(name, topic_id, wire)


def set_config(topic: Topic, name: str, value: str, group: str | None = None) -> None:
    """Change a config of the topic, or of a group."""
    config = m.IncrementalAlterConfigsRequestAlterableConfig(name=name, value=value)
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=32 if group else 2, resource_name=group or topic.name, configs=[config]
    )
    topic.send(m.IncrementalAlterConfigsRequest(resources=[resource]))


@contextlib.contextmanager
def broker_config(broker: Broker, name: str, value: str) -> Iterator[None]:
    """Override a dynamic broker config for a while."""

    def alter(config: m.IncrementalAlterConfigsRequestAlterableConfig) -> None:
        resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=4, resource_name="", configs=[config]
        )
        with Wire(broker.port, TIMEOUT_S) as wire:
            checked(wire.ask(m.IncrementalAlterConfigsRequest(resources=[resource]), 1))

    alter(m.IncrementalAlterConfigsRequestAlterableConfig(name=name, value=value))
    try:
        yield
    finally:
        alter(m.IncrementalAlterConfigsRequestAlterableConfig(name=name, config_operation=1, value=None))


@contextlib.contextmanager
def temporary_topic(
    broker: Broker, partitions: int, configs: Mapping[str, str] | None = None
) -> Iterator[Topic]:
    """Deleting the files discards their dirty pages, so no later run pays for their writeback."""
    with Wire(broker.port, TIMEOUT_S) as wire:
        topic = create_topic(wire, partitions, configs)
        try:
            yield topic
        finally:
            checked(wire.ask(m.DeleteTopicsRequest(topic_names=[topic.name], timeout_ms=30_000), 5))
            wait_until(lambda: not any(broker.data_dir.glob(f"{topic.name}-*")), "topic deletion")
            os.sync()


@contextlib.contextmanager
def filled_topic(broker: Broker, shape: Fetch) -> Iterator[Topic]:
    with temporary_topic(broker, shape.partitions) as topic:
        for request in shape.contents(topic.id):
            topic.send(request)
        os.sync()
        yield topic
