"""Random group scenarios, run against both brokers at once."""

from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from harness import broker as barnabas
from harness import kafka
from tests.scenarios.groups.at_random import ComparedBroker, Conversation
from tests.scenarios.groups.streams_at_random import INTERNAL, StreamsConversation
from tests.scenarios.groups.suite import GROUPS, TOPICS, prepare
from tests.support.recording_client import RecordingClient

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.java, pytest.mark.timeout(400)]

SEEDS = range(100)
TURNS = 40

CONVERTED = (57, 95)
"""Seeds that meet a documented difference: conversion to a classic group stores current assignments."""


def learn_topics(asker: RecordingClient) -> None:
    wanted = [m.MetadataRequestMetadataRequestTopic(name=name) for name in TOPICS]
    answer = asker.exchange(12, m.MetadataRequest(topics=wanted))
    assert isinstance(answer, m.MetadataResponse)
    for topic in answer.topics:
        asker.learn_topic(topic.name or "", bytes(topic.topic_id))


def test_both_brokers_respond_alike_to_random_consumer_group_requests(tmp_path: Path) -> None:
    with (
        GROUPS.running(tmp_path / "kafka", on_kafka=True) as theirs,
        GROUPS.running(tmp_path / "barnabas") as ours,
    ):
        brokers = [ComparedBroker(RecordingClient(one.port)) for one in (theirs, ours)]
        for broker in brokers:
            learn_topics(broker.client)
        for seed in SEEDS:
            difference = Conversation(brokers, seed).run(TURNS)
            if seed in CONVERTED:
                assert f"group 'at-random-{seed}': downgraded to a classic group" in ours.log_path.read_text()
                for response in difference.theirs, difference.ours:
                    for member in response["groups"][0]["members"]:
                        if member["member_type"] == 0:
                            del member["assignment"]
                assert difference.theirs == difference.ours
                continue
            assert difference is None, (
                f"seed {seed}: asked {difference.asked}\n"
                f"Apache Kafka: {difference.theirs}\nBarnabas: {difference.ours}\n"
                f"error messages: {[broker.wordings for broker in brokers]}"
            )


@pytest.mark.parametrize("standbys", [0, 1])
def test_both_brokers_respond_alike_to_random_streams_group_requests(tmp_path: Path, standbys: int) -> None:
    overrides = {
        "offsets.topic.num.partitions": "1",
        "group.streams.initial.rebalance.delay.ms": "0",
        "group.streams.assignment.interval.ms": "0",
        "group.streams.num.standby.replicas": str(standbys),
        # Otherwise a refused request with a taken instance id makes Kafka revoke the tasks of its holder.
        "group.streams.num.warmup.replicas": "0",
    }
    with (
        kafka.running(tmp_path / "kafka", overrides=overrides) as theirs,
        barnabas.running(tmp_path / "barnabas", overrides) as ours,
    ):
        brokers = [ComparedBroker(RecordingClient(one.port)) for one in (theirs, ours)]
        for broker in brokers:
            prepare(broker.client)
            for name, partitions in INTERNAL.items():
                broker.client.make_topic(name, partitions)
        differences = {seed: StreamsConversation(brokers, seed).run(2 * TURNS) for seed in SEEDS}
    assert not any(differences.values()), "\n\n".join(
        f"seed {seed}: asked {one.asked}\nApache Kafka: {one.theirs}\nBarnabas: {one.ours}"
        for seed, one in differences.items()
        if one
    )
