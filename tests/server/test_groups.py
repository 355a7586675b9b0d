"""Groups in one broker: the offsets topic, restarts and shutdown. Real sockets and files."""

import time
from pathlib import Path
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages
from barnabas.testing import KafkaBroker
from harness.threaded_broker import ThreadedBroker
from harness.waiting import poll, wait_until
from harness.wire import Wire

TOPIC = "read"
OFFSETS_TOPIC = "__consumer_offsets"
DEADLINE_S = 20


def find(running: ThreadedBroker | Wire, *groups: str) -> list[Any]:
    response: Any = running.ask(messages.FindCoordinatorRequest(coordinator_keys=list(groups)), 4)
    return list(response.coordinators)


def commit(running: ThreadedBroker | Wire, group: str, offset: int) -> int:
    partition = messages.OffsetCommitRequestOffsetCommitRequestPartition(
        partition_index=0, committed_offset=offset, committed_metadata=""
    )
    topic = messages.OffsetCommitRequestOffsetCommitRequestTopic(name=TOPIC, partitions=[partition])
    response: Any = running.ask(messages.OffsetCommitRequest(group_id=group, topics=[topic]), 9)
    return int(response.topics[0].partitions[0].error_code)


def loaded_offsets(running: ThreadedBroker, group: str) -> Any:
    request = messages.OffsetFetchRequest(
        groups=[messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=group, topics=None)]
    )
    return poll(
        lambda: running.ask(request, 8).groups,
        lambda groups: groups[0].error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        "the group is loaded",
        DEADLINE_S,
    )


def committed(running: ThreadedBroker, group: str) -> int:
    answer = loaded_offsets(running, group)
    assert [one.error_code for one in answer] == [0]
    return int(answer[0].topics[0].partitions[0].committed_offset)


def join(member_id: str = "", version: int = 3) -> messages.JoinGroupRequest:
    protocol = messages.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")
    return messages.JoinGroupRequest(
        group_id="g",
        session_timeout_ms=30_000,
        rebalance_timeout_ms=60_000,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[protocol],
    )


def test_the_first_find_coordinator_creates_the_offsets_topic_and_succeeds(tmp_path: Path) -> None:
    with ThreadedBroker(tmp_path, "offsets.topic.num.partitions=3") as running:
        (found,) = find(running, "g")
        assert (found.error_code, found.port, found.error_message) == (0, running.port, "")
        assert len(running.broker.image.topics[OFFSETS_TOPIC].partitions) == 3
        resource = messages.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=2,
            resource_name=OFFSETS_TOPIC,
            configuration_keys=["cleanup.policy", "segment.bytes", "compression.type"],
        )
        described: Any = running.ask(messages.DescribeConfigsRequest(resources=[resource]), 4)
        assert {config.name: config.value for config in described.results[0].configs} == {
            "cleanup.policy": "compact",
            "segment.bytes": "104857600",
            "compression.type": "producer",
        }


def test_a_failure_to_create_the_offsets_topic_is_returned_with_its_reason() -> None:
    config = {"offsets.topic.replication.factor": 3}
    with KafkaBroker(config=config) as broker, Wire(broker.brokers[0].port) as wire:
        (found,) = find(wire, "g")
    assert found.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert "3 time(s)" in found.error_message


def test_offsets_survive_a_restart(tmp_path: Path) -> None:
    with ThreadedBroker(tmp_path) as first:
        first.create(TOPIC)
        find(first, "g")
        assert commit(first, "g", 5) == 0
        assert commit(first, "h", 6) == 0
    with ThreadedBroker(tmp_path) as second:
        assert (committed(second, "g"), committed(second, "h")) == (5, 6)
        assert commit(second, "g", 7) == 0
    with ThreadedBroker(tmp_path, "offsets.topic.num.partitions=7") as third:
        assert (committed(third, "g"), committed(third, "h")) == (7, 6)


def test_groups_are_loaded_after_startup_without_a_request(tmp_path: Path) -> None:
    with ThreadedBroker(tmp_path) as first:
        first.create(TOPIC)
        find(first, "g")
        commit(first, "g", 5)
    with ThreadedBroker(tmp_path) as second:
        coordinators = second.broker.coordinators
        wait_until(
            lambda: coordinators.groups is not None and list(coordinators.groups.active_shards()),
            "groups load",
            DEADLINE_S,
        )


def test_a_broker_without_groups_creates_no_group_coordinator(tmp_path: Path) -> None:
    with ThreadedBroker(tmp_path) as running:
        running.create(TOPIC)
        assert running.broker.coordinators.groups is None


def test_shutdown_fails_a_pending_join_with_not_coordinator(tmp_path: Path) -> None:
    with ThreadedBroker(tmp_path, "group.initial.rebalance.delay.ms=60000") as running:
        find(running, "g")
        loaded_offsets(running, "g")  # a join is refused while the coordinator loads
        groups = running.broker.coordinators.groups
        assert groups is not None
        timers_before = groups.statistics().timers
        peer = Wire(running.port)
        peer.send(join(), 3)
        wait_until(lambda: groups.statistics().timers > timers_before, "the join waits")
        began = time.monotonic()
        running.broker.stop()
        assert peer.receive().error_code == ErrorCode.NOT_COORDINATOR
        assert time.monotonic() - began < DEADLINE_S / 2, "and not when its minute is over"
        peer.close()


def test_deleting_a_topic_drops_its_offsets() -> None:
    with KafkaBroker(topics={TOPIC: 2}) as broker, Wire(broker.brokers[0].port) as wire:
        find(wire, "g")
        assert commit(wire, "g", 5) == 0
        wire.ask(messages.DeleteTopicsRequest(topic_names=[TOPIC]), 5)
        broker.create_topic(TOPIC, partitions=2)
        request = messages.OffsetFetchRequest(
            groups=[messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id="g", topics=None)]
        )
        response: Any = wire.ask(request, 8)
        assert response.groups[0].topics == []


def test_a_malformed_share_coordinator_key_is_refused() -> None:
    with KafkaBroker() as broker, Wire(broker.brokers[0].port) as wire:
        request = messages.FindCoordinatorRequest(key_type=2, coordinator_keys=["t"])
        response: Any = wire.ask(request, 6)
        (found,) = response.coordinators
        assert found.error_code == ErrorCode.INVALID_REQUEST
        assert wire.ask(messages.MetadataRequest(topics=None), 12).topics == []
