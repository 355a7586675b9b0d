"""Edge values of the applied broker configs, and a short workload that uses most parts of a broker."""

import time
from collections.abc import Callable, Iterator
from typing import Any

from barnabas.config.definitions import BROKER, ConfigDefinition
from barnabas.config.status import APPLIED, SINGLE_NODE
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from harness import streams
from harness.batches import build_batch
from harness.share import ShareRequests
from harness.waiting import poll
from harness.wire import Wire

STEP_TIMEOUT_S = 20
INTEGER_BITS = {"SHORT": 16, "INT": 32, "LONG": 64}
DOUBLES = ["-Infinity", "-1", "0", "1e-9", "0.5", "1", "1.5", "Infinity", "NaN"]


def edge_values(definition: ConfigDefinition) -> list[str]:
    """Return malformed texts, the limits of the type and of the range, and each choice."""
    validator = definition.validator
    if definition.type in INTEGER_BITS:
        top = 2 ** (INTEGER_BITS[definition.type] - 1)
        bounds = [int(bound) for bound in validator.split("..") if bound] if ".." in validator else []
        numbers = {-top, -2, -1, 0, 1, top - 1, top} | {one + step for one in bounds for step in (-1, 0, 1)}
        return ["", "x", *map(str, sorted(numbers))]
    if definition.type == "DOUBLE":
        return ["", "x", *DOUBLES]
    if definition.type == "BOOLEAN":
        return ["", "x", "true", "false"]
    choices = validator.rpartition(" ")[2].split(",") if "," in validator else []
    return ["", "x", "x,x", "*", *choices]


def applied_definitions() -> Iterator[ConfigDefinition]:
    """Yield the configs of Apache Kafka that take effect here, standalone or in a cluster."""
    for definition in map(BROKER.definition, BROKER.names()):
        if definition.status in (APPLIED, SINGLE_NODE) and "own" not in definition.flags:
            yield definition


def alter_broker(wire: Wire, resource: str, values: dict[str, str | None], **fields: bool) -> str | None:
    """Set broker configs, or delete those that are None. Return the reason for a refusal."""
    make = m.IncrementalAlterConfigsRequestAlterableConfig
    entry = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=ConfigResourceType.BROKER,
        resource_name=resource,
        configs=[make(name=n, config_operation=int(text is None), value=text) for n, text in values.items()],
    )
    response = wire.ask(m.IncrementalAlterConfigsRequest(resources=[entry], **fields), 1).responses[0]
    return f"{response.error_code}: {response.error_message}" if response.error_code else None


def produce_and_fetch(wire: Wire, topic: str) -> None:
    wire.make_topic(topic)
    batch = build_batch([b"value"], key=b"key", timestamp=int(time.time() * 1000))
    wire.append(topic, batch)
    assert wire.fetch(topic, 0).high_watermark == 1


def assert_kept(wire: Wire, topic: str) -> None:
    """Assert that the record of `produce_and_fetch` is still there."""
    fetched = wire.fetch(topic, 0)
    assert (fetched.log_start_offset, bool(fetched.records)) == (0, True), fetched


def compact(wire: Wire, topic: str) -> None:
    """Write one key to three segments, and wait until the first record is gone."""
    wire.make_topic(topic, cleanup_policy="compact", segment_ms="1")
    now_ms = int(time.time() * 1000)
    # The second is larger, so that the log is dirty enough even if the first was compacted alone.
    for age_ms, value in ((30, b"superseded"), (20, bytes(200)), (10, b"active")):
        wire.append(topic, build_batch([value], key=b"key", timestamp=now_ms - age_ms))
    records = poll(
        lambda: bytes(wire.fetch(topic, 0).records),
        lambda records: b"superseded" not in records,
        "compaction",
        STEP_TIMEOUT_S,
    )
    assert records


def _succeed(send: Callable[[], Any], what: str) -> Any:
    """Return the first response that is not a retriable error, and assert that it is no error at all."""
    response = poll(send, lambda one: one.error_code not in streams.RETRIABLE, what, STEP_TIMEOUT_S)
    assert response.error_code == 0, response
    return response


def _find_coordinator(wire: Wire, key: str, key_type: int) -> None:
    _succeed(lambda: wire.ask(m.FindCoordinatorRequest(key=key, key_type=key_type), 3), "a coordinator")


def join_groups(wire: Wire, name: str) -> None:
    """Join a consumer, a share and a streams group, and commit an offset."""
    topic_id = wire.make_topic(name)
    _find_coordinator(wire, name, 0)
    partition = m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=0, committed_offset=0)
    topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name=name, partitions=[partition])
    commit = m.OffsetCommitRequest(group_id=name, topics=[topic])
    _succeed(lambda: wire.ask(commit, 8).topics[0].partitions[0], "a commit")
    join = m.ConsumerGroupHeartbeatRequest(
        group_id=name,
        member_id="member",
        rebalance_timeout_ms=1000,
        subscribed_topic_names=[name],
        topic_partitions=[],
    )
    _succeed(lambda: wire.ask(join, 1), "a consumer")
    share = ShareRequests(f"{name}-share", "member", topic_id)
    _succeed(lambda: wire.ask(share.heartbeat(0, [name]), 1), "a share consumer")
    _succeed(lambda: wire.ask(share.fetch(epoch=0, max_wait_ms=0), 1), "a share fetch")
    _succeed(lambda: wire.ask(share.acknowledge(epoch=-1), 1), "the end of the share session")
    graph = streams.topology(streams.subtopology("0", [name]))
    member = streams.StreamsMember(f"{name}-streams", "member", graph)
    _succeed(lambda: member.beat(wire.ask), "a stream thread")


def init_transactions(wire: Wire, name: str) -> None:
    _find_coordinator(wire, name, 1)
    request = m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=1)
    _succeed(lambda: wire.ask(request, 2), "a producer id")
