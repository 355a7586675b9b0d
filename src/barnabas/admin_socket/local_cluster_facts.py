"""The admin socket command `cluster_facts`: what this broker's metadata says about its whole cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from barnabas.admin_socket.group_statistics import encode_json, json_rows
from barnabas.admin_socket.local_commands import WAITING
from barnabas.client.replication import Quorum, describe_quorum
from barnabas.config.definitions import MIN_INSYNC_REPLICAS, THROTTLED_REPLICAS, topic_value
from barnabas.metadata.image import ConfigResourceType, TopicImage

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices

_QUORUM_TIMEOUT_MS: Final = 2_000


def cluster_facts(local: LocalServices, _: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield the brokers, the quorum, the topics' configs and the partitions as chunks of JSON."""
    services, responses = local.services, list[Any]()
    if (replication := services.replication) is None:
        raise ValueError("this broker is in no cluster")
    replication.controller.quorum.send("health", describe_quorum(), responses.append, _QUORUM_TIMEOUT_MS)
    while not responses:
        yield WAITING
    image, brokers = services.image, services.controller.broker_configs()
    topics = list(image.topics.values())
    overall = {
        "brokers": [(one.broker_id, one.fenced) for one in image.brokers.values()],
        "quorum": Quorum() if responses[0] is None else Quorum.of(responses[0]),
        "default_min_isr": topic_value(MIN_INSYNC_REPLICAS, {}, brokers)[0],
    }

    def rules(topic: TopicImage) -> object:
        own = image.config(ConfigResourceType.TOPIC, topic.name)
        minimum = topic_value(MIN_INSYNC_REPLICAS, own, brokers)[0]
        return (
            topic.name,
            minimum,
            MIN_INSYNC_REPLICAS in own,
            [own.get(one, "") for one in THROTTLED_REPLICAS],
        )

    yield encode_json(overall)[:-1] + b',"topics":['
    yield from json_rows(map(rules, topics))
    yield b'],"partitions":['
    yield from json_rows(_partitions(topics))
    yield b"]}"


def _partitions(topics: list[TopicImage]) -> Iterator[object]:
    for topic in topics:
        for one in list(topic.partitions.values()):
            yield (
                topic.name,
                one.partition,
                one.leader,
                one.replicas,
                one.isr,
                one.adding_replicas,
                one.removing_replicas,
            )
