"""Topics, their partitions and configs; creating and altering a topic, and producing a record."""

import time
from collections.abc import Iterator
from contextlib import suppress

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, configs
from barnabas.client.admin import offsets_at
from barnabas.client.cluster import TopicInfo
from barnabas.client.errors import BrokerError
from barnabas.client.producer import Producer
from barnabas.client.selection import user_topic
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.web.console.groups import reading_groups
from barnabas.operations.web.console.header_lines import parse_headers
from barnabas.operations.web.console.offsets import Offsets, log_dirs
from barnabas.operations.web.console.previews import Fact, show, topic_fact
from barnabas.operations.web.console.schemas import RecordEncoder
from barnabas.operations.web.console.visit import (
    InputError,
    Row,
    Visit,
    config_value,
    integer,
    name_and_value,
    url,
)

_ENCODING_FIELDS = ("key_encoding", "value_encoding", "key_schema_message", "value_schema_message")


def _sizes(visit: Visit) -> Offsets:
    """Return each partition's size on disk, taken from its largest replica."""
    replicas = sorted(
        (one for disk in log_dirs(visit) for one in disk.replicas), key=lambda one: one.size_bytes
    )
    return {(one.topic, one.partition): one.size_bytes for one in replicas}


def topics(visit: Visit) -> Row:
    sizes = _sizes(visit)
    rows = [
        {
            "name": info.name,
            "partitions": len(info.partitions),
            "replicas": max((len(one.replicas) for one in info.partitions), default=0),
            "size": sum(sizes[info.name, one.partition] for one in info.partitions)
            if all((info.name, one.partition) in sizes for one in info.partitions)
            else None,
            "offline": sum(one.leader < 0 for one in info.partitions),
            "lagging": sum(len(one.isr) < len(one.replicas) for one in info.partitions),
        }
        for info in visit.cluster.topics()
        if visit.text("find").lower() in info.name.lower() and (visit.text("internal") or not info.internal)
    ]
    return {"topics": visit.table("topics", rows, "name")}


def topic(visit: Visit) -> Row:
    cluster, sizes = visit.cluster, _sizes(visit)
    info = cluster.topic(visit.text("topic"))
    rows = [
        {
            "info": one,
            "partition": one.partition,
            "leader": one.leader,
            "in_sync": len(one.isr),
            "size": sizes.get((one.topic, one.partition)),
        }
        for one in info.partitions
    ]
    table = visit.table("partitions", rows, "partition")
    starts = offsets_at(cluster, info.partitions, admin.EARLIEST)
    stable = offsets_at(cluster, [row["info"] for row in table.rows], committed=True)
    ends = offsets_at(cluster, info.partitions)
    held = [max(0, ends[key] - starts[key]) for key in starts.keys() & ends.keys()]
    return {
        "partitions": table,
        "starts": starts,
        "stable": stable,
        "ends": ends,
        "held": sum(held) if held else None,
        "unavailable": len(rows) - len(held),
        **reading_groups(visit, info.name),
    }


def _changed_topic(visit: Visit) -> TopicInfo:
    return user_topic(visit.cluster, visit.text("topic"))


def partition_facts(visit: Visit) -> list[Fact]:
    info = visit.cached(_changed_topic)
    return [topic_fact(info), Fact("The number of partitions has changed", len(info.partitions))]


def partitions_form(visit: Visit) -> Row:
    show(visit, partition_facts(visit))
    return {"count": len(visit.cached(_changed_topic).partitions)}


def add_partitions(visit: Visit) -> str:
    name = visit.text("topic")
    admin.create_partitions(visit.cluster, name, integer(visit.text("partitions"), "The new total", low=1))
    return url("/topic", topic=name, added=1)


def _resource(name: str) -> configs.Resource:
    return configs.Resource(kind=ConfigResourceType.TOPIC, name=name)


def topic_configs(visit: Visit) -> Row:
    found = configs.describe(visit.cluster, _resource(visit.text("topic")))
    return {"configs": sorted(found, key=lambda one: not one.is_altered(ConfigResourceType.TOPIC))}


def _chosen_config(visit: Visit) -> configs.Config:
    name = visit.cached(_changed_topic).name
    for config in configs.describe(visit.cluster, _resource(name), documentation=True):
        if config.name == visit.text("name"):
            return config
    raise InputError(f"The topic has no config {visit.text('name')[:100]!r}. Choose one under Configs.")


def config_facts(visit: Visit) -> Iterator[Fact]:
    yield topic_fact(visit.cached(_changed_topic))
    config = visit.cached(_chosen_config)
    yield Fact(f"The config {config.name} has changed", (config.value, config.source))


def config_form(visit: Visit) -> Row:
    show(visit, config_facts(visit))
    return {"config": visit.cached(_chosen_config)}


def change_config(visit: Visit) -> str:
    name = visit.cached(_chosen_config).name
    if visit.choice("operation", "set", "delete") == "set":
        operation, value = configs.Operation.SET, config_value(name, visit.text("value"))
    else:
        operation, value = configs.Operation.DELETE, None
    change = configs.Alteration(operation=operation, name=name, value=value)
    configs.alter(visit.cluster, _resource(visit.text("topic")), [change])
    return url("/configs", topic=visit.text("topic"), changed=1)


def cluster_facts(visit: Visit) -> list[Fact]:
    """A new topic has no id yet, and the broker refuses a name that was taken meanwhile."""
    return [Fact("Another cluster has taken over this address", visit.described.cluster_id)]


def new_topic_form(visit: Visit) -> Row:
    show(visit, cluster_facts(visit))
    return {}


def create(visit: Visit) -> str:
    name, lines = visit.text("topic"), filter(str.strip, visit.text("configs").split("\n"))
    pairs = [name_and_value(line, "configs") for line in lines]
    admin.create_topic(
        visit.cluster,
        name,
        partitions=visit.number("partitions", -1, low=1),
        replication_factor=visit.number("replicas", -1, low=1, bits=16),
        configs={key.strip(): config_value(key.strip(), value) for key, value in pairs},
    )

    def look_up() -> None:  # in a cluster, this broker learns of the topic a moment later
        try:
            visit.cluster.refresh([name])
        except BrokerError as error:
            raise BrokerError(
                error.code, name, retriable=error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            ) from None

    with suppress(BrokerError):
        visit.cluster.retry.run(look_up, lambda: None)
    return url("/topic", topic=name)


def produce_facts(visit: Visit) -> Iterator[Fact]:
    yield topic_fact(visit.cached(_changed_topic))
    for part in ("key", "value"):
        yield Fact(
            f"The {part}'s schema has changed", visit.cached(RecordEncoder).choices(part).get("schema")
        )


def produce_form(visit: Visit) -> Row:
    show(visit, produce_facts(visit))
    return {}


def produce(visit: Visit) -> str:
    form = visit.choice("format", "text", "hex")
    if visit.text("value") and visit.text("tombstone"):
        raise InputError("A tombstone has no value. Clear one of the two.")
    encoder = visit.cached(RecordEncoder)
    key = encoder.encode("key") if visit.text("key") else None
    value = None if visit.text("tombstone") else encoder.encode("value")
    info, links = visit.cached(_changed_topic), []
    chosen = (
        visit.cluster.leader_of(info.name, visit.number("partition")).partition
        if visit.text("partition")
        else None
    )

    def delivered(partition: int, offset: int, _count: int) -> None:
        kept = {"topic": info.name, "format": form, "partitioner": visit.text("partitioner")}
        kept |= {name: text[:200] for name, text in visit.form.items() if name in _ENCODING_FIELDS}
        links.append(url("/produce", **kept, to_partition=partition, at_offset=offset))

    producer = Producer(visit.cluster, info, on_delivered=delivered, partitioner=visit.partitioner("java"))
    producer.send(
        key,
        value,
        timestamp_ms=time.time_ns() // 1_000_000,
        headers=parse_headers(visit.text("headers")),
        partition=chosen,
    )
    producer.flush()
    return links[0]
