"""A broker that has named itself the coordinator does not deny it, however slowly it opens partitions."""

from contextlib import closing

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, TopicPartition

from barnabas.base.errors import ErrorCode as E
from barnabas.base.uuids import uuid_text
from barnabas.operations.backup.restoring import restore
from barnabas.protocol import messages as m
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.produce import OFFSETS_TOPIC
from barnabas.storage.log_directory import DiskFullError, LogDirectory
from harness.cluster import topic_request
from harness.streams import subtopology, topology
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.backup.support import take
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage
from tests.support.stalled_queue import StalledQueues

GROUP, TRANSACTION, SHARE = 0, 1, 2
KINDS = [
    "offsets", "classic group", "consumer group", "share group", "streams group", "transaction", "share state"
]  # fmt: skip


def first_requests(kind, topic_id):
    """Return a FindCoordinator, the request that follows it, and that request's version."""
    member = {"group_id": "k", "member_id": "a"}
    find = requests.find_coordinator("k", GROUP)
    match kind:
        case "offsets":
            return find, requests.offsets_of("k"), 8
        case "classic group":
            protocols = [m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")]
            join = m.JoinGroupRequest(
                group_id="k",
                session_timeout_ms=10_000,
                rebalance_timeout_ms=1,
                group_instance_id="a",
                protocol_type="other",
                protocols=protocols,
            )
            return find, join, 9
        case "consumer group":
            heartbeat = m.ConsumerGroupHeartbeatRequest(
                rebalance_timeout_ms=1000, subscribed_topic_names=[TOPIC], topic_partitions=[], **member
            )
            return find, heartbeat, 1
        case "share group":
            return find, m.ShareGroupHeartbeatRequest(subscribed_topic_names=[TOPIC], **member), 1
        case "streams group":
            heartbeat = m.StreamsGroupHeartbeatRequest(
                rebalance_timeout_ms=1000,
                process_id="p",
                topology=topology(subtopology("0", [TOPIC])),
                active_tasks=[],
                standby_tasks=[],
                warmup_tasks=[],
                **member,
            )
            return find, heartbeat, 0
        case "transaction":
            init = m.InitProducerIdRequest(transactional_id="k", transaction_timeout_ms=1000)
            return requests.find_coordinator("k", TRANSACTION), init, 4
    entry = m.InitializeShareGroupStateRequestPartitionData(partition=0, state_epoch=1, start_offset=0)
    topics = [m.InitializeShareGroupStateRequestInitializeStateData(topic_id=topic_id, partitions=[entry])]
    find = requests.find_coordinator(f"k:{uuid_text(topic_id)}:0", SHARE)
    return find, m.InitializeShareGroupStateRequest(group_id="k", topics=topics), 0


def error_of(response):
    if isinstance(response, m.InitializeShareGroupStateResponse):
        return response.results[0].partitions[0].error_code
    return requests.result(response).error_code


def find_coordinator(stage, find):
    stage.run_until(lambda: not stage.result(1, find).error_code)
    return stage.result(1, find).node_id


@pytest.mark.parametrize("kind", KINDS)
def test_a_standalone_broker_serves_a_key_whose_partition_is_still_queued(tmp_path, monkeypatch, kind):
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        find, request, version = first_requests(kind, wire.make_topic(TOPIC))
        StalledQueues(monkeypatch)
        assert error_of(wire.ask(find, 6)) == E.NONE
        assert error_of(wire.ask(request, version)) == E.NONE


@pytest.mark.parametrize("kind", KINDS)
def test_a_broker_of_a_cluster_does_so_too(monkeypatch, kind):
    with Stage() as stage:
        stage.create()
        find, request, _ = first_requests(kind, bytes(stage.topic_id))
        queues = StalledQueues(monkeypatch)
        node_id = find_coordinator(stage, find)
        queues.resume(stage, *{1, 2, 3} - {node_id})
        for _ in range(2):  # the first request fetches a block of producer ids
            stage.ask(node_id, m.InitProducerIdRequest(transactional_id=None))
            stage.run_for(100)
        assert stage.result(node_id, find).node_id == node_id
        assert error_of(stage.ask(node_id, request)) == E.NONE


def test_a_follower_denies_it_and_leaves_the_partition_in_its_queue(monkeypatch):
    with Stage() as stage:
        StalledQueues(monkeypatch)
        follower = find_coordinator(stage, requests.find_coordinator("k")) % 3 + 1
        stage.run_for(100)
        assert stage.result(follower, requests.offsets_of("k")).error_code == E.NOT_COORDINATOR
        assert stage.partition(follower, OFFSETS_TOPIC) is None


def test_a_broker_that_only_another_has_named_denies_it_until_the_metadata_arrives_as_in_kafka():
    with Stage() as stage:
        with stage.holding(CONTROLLER, 2):
            stage.ask(1, topic_request(OFFSETS_TOPIC, [(2, 3, 1)], cleanup_policy="compact"))
            assert find_coordinator(stage, requests.find_coordinator("k")) == 2
            assert stage.result(2, requests.offsets_of("k")).error_code == E.NOT_COORDINATOR
        stage.run_until(lambda: OFFSETS_TOPIC in stage.services(2).image.topics)
        assert stage.result(2, requests.offsets_of("k")).error_code == E.NONE


def test_a_request_for_many_groups_opens_few_partitions_at_once_and_its_retries_succeed(monkeypatch):
    with Stage(offsets_topic_num_partitions=100, offsets_topic_replication_factor=1) as stage:
        StalledQueues(monkeypatch)
        node_id = find_coordinator(stage, requests.find_coordinator("k"))
        stage.run_for(100)
        services = stage.services(node_id)
        names = [name for name in map(str, range(300)) if services.groups.leader_of(name) == node_id]
        request = m.OffsetFetchRequest(groups=[requests.offsets_of(name).groups[0] for name in names])

        def errors():
            return {group.error_code for group in stage.ask(node_id, request).groups}

        assert errors() == {E.NONE, E.COORDINATOR_LOAD_IN_PROGRESS}
        assert len(services.replicas.partitions) == 8
        stage.run_until(lambda: errors() == {E.NONE})


def test_a_coordinator_on_a_full_disk_is_loading_until_there_is_room(monkeypatch):
    def refuse(directory, **_):
        raise DiskFullError(directory.path)

    with Stage() as stage:
        monkeypatch.setattr(LogDirectory, "require_room", refuse)
        node_id = find_coordinator(stage, requests.find_coordinator("k"))
        stage.run_for(100)
        assert stage.result(node_id, requests.offsets_of("k")).error_code == E.COORDINATOR_LOAD_IN_PROGRESS
        monkeypatch.undo()
        stage.services(node_id).replicas.partitions.open_awaiting_space()
        assert stage.result(node_id, requests.offsets_of("k")).error_code == E.NONE


@pytest.mark.extended
def test_a_backup_of_a_broker_with_queued_partitions_is_restored_with_a_coordinator(tmp_path, monkeypatch):
    with ThreadedBroker(tmp_path / "data") as broker:
        StalledQueues(monkeypatch)
        assert error_of(broker.ask(requests.find_coordinator("k"), 6)) == E.NONE
        take([tmp_path / "data"], tmp_path / "backup")
    restore(str(tmp_path / "backup"), [str(tmp_path / "new")], owner=None, on_progress=lambda *_: None)
    with ThreadedBroker(tmp_path / "new") as broker:
        assert error_of(broker.ask(requests.offsets_of("k"), 8)) == E.NONE


@pytest.mark.extended
def test_librdkafka_retries_an_offset_fetch_until_its_partition_is_open(tmp_path, monkeypatch):
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        wire.make_topic(TOPIC)
        wire.produce_values(TOPIC, [b"a"])
        StalledQueues(monkeypatch)
        tries, open_if_waiting = [], HostedPartitions.open_if_waiting

        def open_on_every_fifth_try(hosted, *partition):
            tries.append(partition)
            if len(tries) % 5 == 0:
                open_if_waiting(hosted, *partition)

        monkeypatch.setattr(HostedPartitions, "open_if_waiting", open_on_every_fifth_try)
        config = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "auto.offset.reset": "earliest"}
        with closing(Consumer(config | {"group.id": "assigns"})) as consumer:
            consumer.assign([TopicPartition(TOPIC, 0)])
            assert consumer.poll(30).value() == b"a"
        with closing(Consumer(config | {"group.id": "asks"})) as consumer:
            assert consumer.committed([TopicPartition(TOPIC, 0)], timeout=30)[0].offset == OFFSET_INVALID
        assert len(tries) == 10
