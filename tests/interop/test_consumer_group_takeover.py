"""A live consumer or streams group moves to Apache Kafka and back, and its members notice only the reconnect.

Members keep their epochs and assignments, which shows that records, epochs, target assignments and the topic
hash are read correctly.
"""

from pathlib import Path
from typing import Any

import pytest

from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka, running
from harness.streams import StreamsMember, describe, round_is_quiet, subtopology, topology
from harness.waiting import wait_until
from tests.support.recording_client import RecordingClient

pytestmark = [pytest.mark.interop, pytest.mark.java, pytest.mark.slow, pytest.mark.timeout(300)]

GROUP = "living"
TOPICS = {"first": 5, "second": 3}
DEADLINE_S = 60
RETRIABLE = (14, 15, 16)

Owned = dict[bytes, list[int]]


class Member:
    def __init__(self, member_id: str, *topics: str, regex: str | None = None) -> None:
        self.member_id = member_id
        self.epoch = 0
        self.owned: Owned = {}
        self._topics = list(topics)
        self._regex = regex

    def beat(self, asker: RecordingClient) -> m.ConsumerGroupHeartbeatResponse:
        """Heartbeat and adopt the assignment, retrying while the coordinator loads."""
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id=self.member_id,
            member_epoch=self.epoch,
            topic_partitions=[
                m.ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic_id, partitions=numbers)
                for topic_id, numbers in self.owned.items()
            ],
        )
        if self.epoch == 0:
            request.rebalance_timeout_ms = 60_000
            request.subscribed_topic_names = self._topics
            request.subscribed_topic_regex = self._regex
        answer: Any = None

        def is_answered() -> bool:
            nonlocal answer
            answer = asker.exchange(1, request)
            return answer is not None and answer.error_code not in RETRIABLE

        asker.until(is_answered)
        assert answer.error_code == 0, answer
        self.epoch = answer.member_epoch
        if answer.assignment is not None:
            self.owned = {
                bytes(topic.topic_id): sorted(topic.partitions)
                for topic in answer.assignment.topic_partitions
            }
        return answer  # type: ignore[no-any-return]


def settle(asker: RecordingClient, members: list[Member], partitions: int) -> None:
    """Heartbeat in rounds until all members share one epoch and every partition is assigned."""

    def is_settled() -> bool:
        for member in members:
            member.beat(asker)
        owned = sum(len(numbers) for member in members for numbers in member.owned.values())
        return owned == partitions and len({member.epoch for member in members}) == 1

    wait_until(is_settled, lambda: [(member.epoch, member.owned) for member in members], DEADLINE_S)


def go_on(broker: BarnabasBroker | ApacheKafka, members: list[Member]) -> RecordingClient:
    """Heartbeat on the new broker and check that epochs and assignments are unchanged."""
    asker = RecordingClient(broker.port)
    epochs = {member.epoch for member in members}
    for _ in range(2):
        for member in members:
            assert member.beat(asker).assignment is None
    assert {member.epoch for member in members} == epochs
    return asker


def test_a_live_consumer_group_moves_to_apache_kafka_and_back(tmp_path: Path) -> None:
    data = tmp_path / "data"
    overrides = {"offsets.topic.num.partitions": "5", "group.consumer.assignment.interval.ms": "0"}
    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides=overrides | {"node.id": "1"})
    ours.start()
    try:
        asker = RecordingClient(ours.port)
        for name, partitions in TOPICS.items():
            asker.make_topic(name, partitions)
        find = m.FindCoordinatorRequest(key_type=0, coordinator_keys=[GROUP])
        asker.until(lambda: asker.exchange(4, find).coordinators[0].error_code == 0)  # type: ignore[union-attr]
        members = [Member("a", "first", "second"), Member("b", "first"), Member("c", regex="sec.*")]
        settle(asker, members, sum(TOPICS.values()))
        ours.stop()
        with running(tmp_path / "kafka", data_dir=data, overrides=overrides) as theirs:
            asker = go_on(theirs, members)
            members.append(Member("d", "first", "second"))
            settle(asker, members, sum(TOPICS.values()))
        ours.start()
        asker = go_on(ours, members)
        members.append(Member("e", "second"))
        settle(asker, members, sum(TOPICS.values()))
    finally:
        ours.kill()


def test_a_live_streams_group_moves_to_apache_kafka_and_back(tmp_path: Path) -> None:
    """Each broker hands the group over both in the middle of a rebalance and when it is stable."""
    data = tmp_path / "data"
    overrides = {"offsets.topic.num.partitions": "5", "group.streams.num.standby.replicas": "1"}
    overrides |= {
        "group.streams.assignment.interval.ms": "0",
        "group.streams.initial.rebalance.delay.ms": "0",
    }
    graph = topology(
        subtopology("0", ["first"], writes=["words"]),
        subtopology("1", ["second"], reads={"words": 0}, changelogs=["counts"], copartitioned=True),
    )
    members: list[StreamsMember] = []

    def add_member(ask: Any) -> None:
        name = f"m{len(members)}"
        endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host=name, port=80)
        tags = [m.StreamsGroupHeartbeatRequestKeyValue(key="zone", value=name)]
        instance_id = name if len(members) % 2 else None
        members.append(
            StreamsMember(GROUP, name, graph, instance_id, user_endpoint=endpoint, client_tags=tags)
        )
        wait_until(lambda: not members[-1].beat(ask).error_code, "a join")

    def snapshot(ask: Any) -> Any:
        found = wait_until(
            lambda: (one := describe(ask, GROUP)).error_code not in RETRIABLE and one, "loading"
        )
        found.members.sort(key=lambda member: member.member_id)
        return found.group_state, found.group_epoch, found.assignment_epoch, found.members

    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides=overrides | {"node.id": "1"})
    with ours:
        client = RecordingClient(ours.port)
        for name, partitions in TOPICS.items():
            client.make_topic(name, partitions)
        client.wait_for_coordinator(0)
        add_member(client.wire.ask)
        wait_until(lambda: round_is_quiet(client.wire.ask, members), "an assignment")
        before = snapshot(client.wire.ask)
    theirs = ApacheKafka(tmp_path / "kafka", data_dir=data, overrides=overrides)
    for broker, leaves_stable in (theirs, False), (ours, False), (theirs, True), (ours, True):
        with broker:
            ask = RecordingClient(broker.port).wire.ask
            assert snapshot(ask) == before
            wait_until(lambda: round_is_quiet(ask, members), "a stable group")  # noqa: B023
            assert {member.epoch for member in members} == {before[1]}, "the move caused a rebalance"
            assert sum(len(member.active) for member in members) == sum(TOPICS.values())
            add_member(ask)
            for member in members:
                member.beat(ask)
            if leaves_stable:
                wait_until(lambda: round_is_quiet(ask, members), "a stable group")  # noqa: B023
            before = snapshot(ask)
            assert before[0] == ("Stable" if leaves_stable else "Reconciling")
