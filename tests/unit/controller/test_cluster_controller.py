"""The embedded controller of a cluster, driven by requests on a simulated disk and clock."""

import random
from collections import Counter
from functools import partial

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.base.timeline import Timeline
from barnabas.base.uuids import METADATA_TOPIC_ID
from barnabas.config.settings import load_settings
from barnabas.controller.config_changes import ConfigAlteration, ResourceAlteration
from barnabas.controller.feature_changes import FeatureUpdate
from barnabas.controller.reassignments import Reassignment
from barnabas.controller.topic_changes import PartitionsCreation, TopicCreation
from barnabas.metadata.batches import read_records
from barnabas.metadata.features import SUPPORTED_FEATURES
from barnabas.metadata.image import DIRECTORY_LOST, MetadataDelta, MetadataImage
from barnabas.protocol import messages as m
from barnabas.server.controller_node import ControllerNode
from barnabas.timing.timer_wheel import TimerWheel
from harness.security import AUTHORIZER, acl_request
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from harness.wire import decode_response, frame_of
from tests.support.seeded_entropy import SeededEntropy

FEATURES = [
    m.BrokerRegistrationRequestFeature(name=name, min_supported_version=low, max_supported_version=high)
    for name, (low, high) in SUPPORTED_FEATURES.items()
]
PRINCIPAL = bytes(2) + m.DefaultPrincipalData(type="User", name="alice").encode(0)


def directory(broker, number=0):
    return bytes([broker, number]) * 8


class Cluster:
    """Four brokers in two racks, and topic `t` on brokers 1, 2 and 3 with min.insync.replicas=2."""

    def __init__(self):
        self.clock, self.wheel, self.entropy = ManualClock(), TimerWheel(0), SeededEntropy(1)
        self.disk = MemoryDisk()
        self.start()
        for broker in (1, 2, 3, 4):
            self.join(broker)
        creation = TopicCreation(name="t", assignments={0: (1, 2, 3)}, configs={"min.insync.replicas": "2"})
        self.topic_id = self.controller.create_topics([creation])[0].topic_id

    def start(self, *more):
        settings = load_settings(overrides=["process.roles=controller", "node.id=100", "log.dirs=/c", *more])
        self.node = ControllerNode(
            settings, clock=Timeline(self.clock), disk=self.disk, entropy=self.entropy, wheel=self.wheel
        )
        self.node.start()
        self.controller, self.image = self.node.controller, self.node.controller.image
        self.fence = self.node.services.members.end_session

    def ask(self, request):
        responses = []
        self.node.send(request, responses.append)
        return responses[0]

    def advance(self, milliseconds):
        self.clock.advance_ms(milliseconds)
        self.wheel.advance(self.clock.monotonic_ms())

    def sender(self, broker):
        return {"broker_id": broker, "broker_epoch": self.image.brokers[broker].broker_epoch}

    def register(self, broker, **fields):
        defaults = {
            "cluster_id": self.ask(m.DescribeClusterRequest(endpoint_type=2)).cluster_id,
            "incarnation_id": self.entropy.random_bytes(16),
            "features": FEATURES,
            "rack": "ab"[broker > 2],
            "log_dirs": [directory(broker), directory(broker, 1)],
        }
        return self.ask(m.BrokerRegistrationRequest(broker_id=broker, **defaults | fields))

    def beat(self, broker, **fields):
        defaults = self.sender(broker) | {"current_metadata_offset": self.controller.metadata_offset}
        return self.ask(m.BrokerHeartbeatRequest(**defaults | fields))

    def join(self, broker, epoch=-1):
        assert self.register(broker, previous_broker_epoch=epoch).error_code == 0
        assert not self.beat(broker).is_fenced

    def rejoin(self, broker):
        self.join(broker, self.image.brokers[broker].broker_epoch)

    @property
    def partition(self):
        return self.image.partition("t", 0)

    def isr(self, *members, sender=None, epoch=-1, **fields):
        now = self.partition
        proposal = m.AlterPartitionRequestPartitionData(
            new_isr_with_epochs=[
                m.AlterPartitionRequestBrokerState(broker_id=one, broker_epoch=epoch) for one in members
            ],
            **{"leader_epoch": now.leader_epoch, "partition_epoch": now.partition_epoch} | fields,
        )
        topic = m.AlterPartitionRequestTopicData(topic_id=self.topic_id, partitions=[proposal])
        response = self.ask(m.AlterPartitionRequest(**self.sender(sender or now.leader), topics=[topic]))
        return response.topics[0].partitions[0].error_code

    def move(self, *replicas):
        wanted = Reassignment(topic="t", partition=0, replicas=replicas or None)
        return self.controller.reassign_partitions([wanted], may_change_factor=True)[0].error

    def elect(self, kind):
        return self.controller.elect_leaders(kind, [("t", 0)])[0].error

    def configure(self, name, value):
        change = [ConfigAlteration(name=name, value=str(value))]
        self.controller.incremental_alter_configs(
            [ResourceAlteration(resource_type=2, resource_name="t", alterations=change)]
        )

    def disable_elr(self):
        update = FeatureUpdate(feature="eligible.leader.replicas.version", level=0, upgrade_type=2)
        self.controller.update_features([update])

    def unregister(self, broker):
        self.ask(m.UnregisterBrokerRequest(broker_id=broker))

    def fetch(self, offset, last_epoch=1, epoch=1):
        wanted = m.FetchRequestFetchPartition(
            fetch_offset=offset, last_fetched_epoch=last_epoch, current_leader_epoch=epoch
        )
        topic = m.FetchRequestFetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[wanted])
        results = []
        self.node.send(
            m.FetchRequest(max_wait_ms=500, topics=[topic]),
            lambda response: results.extend(response.responses[0].partitions),
        )
        return results


@pytest.fixture
def cluster():
    return Cluster()


def replayed(batches):
    image = MetadataImage()
    for entry in read_records(batches, where="response"):
        if entry.record:
            image.replay(entry.record, MetadataDelta())
    return image


ALL_DOWN = "fence 3; fence 2; fence 1"


@pytest.mark.parametrize(
    ("steps", "leader", "isr", "elr", "recovering"),
    [
        ("fence 1", 2, (2, 3), (), 0),
        ("fence 3; fence 2", 1, (1,), (2,), 0),
        ("isr 1; isr 1 3", 1, (1, 3), (), 0),
        ("isr 1; fence 1", 2, (2,), (1, 3), 0),
        ("isr 1; configure min.insync.replicas 1; fence 1", -1, (), (1,), 0),
        (f"{ALL_DOWN}; rejoin 3", -1, (), (1, 2), 0),
        (f"{ALL_DOWN}; rejoin 2", 2, (2,), (1,), 0),
        (f"{ALL_DOWN}; join 2", -1, (), (1,), 0),
        (f"{ALL_DOWN}; join 1", -1, (), (2,), 0),
        (f"{ALL_DOWN}; join 2; join 1", 1, (1,), (), 1),
        (f"{ALL_DOWN}; join 1; join 2; isr 1", 1, (1,), (), 0),
        (f"{ALL_DOWN}; join 3; elect 1", 3, (3,), (), 1),
        (f"configure unclean.leader.election.enable true; {ALL_DOWN}; join 3", 3, (3,), (), 1),
        (f"configure unclean.leader.election.enable true; {ALL_DOWN}; move 4 1", -1, (), (1, 2), 0),
        (f"disable_elr; {ALL_DOWN}; rejoin 2", -1, (1,), (), 0),
        (f"disable_elr; {ALL_DOWN}; join 1", 1, (1,), (), 0),
        ("fence 1; join 1; elect 0", 2, (2, 3), (), 0),
        ("fence 1; join 1; isr 2 3 1; elect 0", 1, (2, 3, 1), (), 0),
        ("unregister 1", 2, (2, 3), (), 0),
    ],
)
def test_leader_isr_and_elr_follow_fencing_rejoining_and_elections(
    cluster, steps, leader, isr, elr, recovering
):
    for name, *arguments in map(str.split, steps.split(";")):
        getattr(cluster, name)(*(int(one) if one.isdigit() else one for one in arguments))
    now = cluster.partition
    assert (now.leader, now.isr, now.eligible_leader_replicas) == (leader, isr, elr)
    assert now.leader_recovery_state == recovering


@pytest.mark.parametrize(
    ("broker", "fields", "error"),
    [
        (1, {}, E.DUPLICATE_BROKER_REGISTRATION),
        (5, {"cluster_id": "other"}, E.INCONSISTENT_CLUSTER_ID),
        (5, {"features": FEATURES[1:]}, E.UNSUPPORTED_VERSION),
        (5, {"log_dirs": []}, E.INVALID_REGISTRATION),
        (5, {"log_dirs": [directory(1), directory(5)]}, E.INVALID_REGISTRATION),
        (100, {}, E.INVALID_REGISTRATION),
    ],
)
def test_invalid_broker_registrations_get_their_error_codes(cluster, broker, fields, error):
    assert cluster.register(broker, **fields).error_code == error


def test_a_repeated_registration_keeps_its_epoch_and_the_broker_is_unfenced_when_caught_up(cluster):
    [epoch] = {cluster.register(5, incarnation_id=b"i" * 16).broker_epoch for _ in range(2)}
    assert cluster.beat(5, current_metadata_offset=epoch).is_fenced
    assert cluster.beat(5, want_fence=True).is_fenced
    assert cluster.beat(5, broker_epoch=epoch - 1).error_code == E.STALE_BROKER_EPOCH
    assert not cluster.beat(5).is_fenced


def test_brokers_without_heartbeats_are_fenced_after_a_controller_restart(cluster):
    cluster.node.stop()
    cluster.start()
    cluster.advance(8000)
    cluster.beat(3)
    assert cluster.partition.isr == (1, 2, 3)
    cluster.advance(2000)
    assert [node for node, broker in cluster.image.brokers.items() if not broker.fenced] == [3]
    assert cluster.partition.leader == 3


def test_controlled_shutdown_waits_until_the_other_brokers_have_the_new_metadata(cluster):
    for other in (2, 3, 4):
        assert not cluster.beat(1, want_shut_down=True).should_shut_down
        assert cluster.partition.leader == 2
        cluster.beat(other)
    assert cluster.beat(1, want_shut_down=True).should_shut_down
    cluster.rejoin(1)


@pytest.mark.parametrize(
    ("members", "fields", "error"),
    [
        ((2,), {"partition_epoch": 0}, E.INVALID_UPDATE_VERSION),
        ((2,), {"leader_epoch": 0}, E.FENCED_LEADER_EPOCH),
        ((2,), {"leader_epoch": 2}, E.NOT_CONTROLLER),
        ((2,), {"sender": 3}, E.INVALID_REQUEST),
        ((2,), {"leader_recovery_state": 1}, E.INVALID_REQUEST),
        ((2,), {"partition_index": 1}, E.UNKNOWN_TOPIC_OR_PARTITION),
        ((2,), {"epoch": 0}, E.INELIGIBLE_REPLICA),
        ((2, 1), {}, E.INELIGIBLE_REPLICA),
        ((3,), {}, E.INVALID_REQUEST),
        ((2, 2), {}, E.INVALID_REQUEST),
        ((2, 4), {}, E.INVALID_REQUEST),
    ],
)
def test_invalid_alter_partition_requests_fail_and_leave_the_partition_unchanged(
    cluster, members, fields, error
):
    cluster.fence(1)
    before = cluster.partition
    assert cluster.isr(*members, **fields) == error
    assert cluster.partition == before


def test_a_reassignment_can_be_cancelled_and_completes_when_the_new_replica_joins_the_isr(cluster):
    assert [cluster.move(4), cluster.move(), cluster.move()] == [0, 0, E.NO_REASSIGNMENT_IN_PROGRESS]
    assert cluster.partition.replicas == (1, 2, 3)
    for _ in range(2):
        cluster.move(4, 2, 3)
        assert (cluster.partition.adding_replicas, cluster.partition.removing_replicas) == ((4,), (1,))
    assert cluster.isr(1, 2, 3, 4) == E.NEW_LEADER_ELECTED
    assert (cluster.partition.replicas, cluster.partition.leader) == ((4, 2, 3), 4)


def test_placement_spans_racks_and_uses_fenced_brokers_last(cluster):
    create = cluster.controller.create_topics
    create([TopicCreation(name="p", num_partitions=3, replication_factor=2)])
    cluster.controller.create_partitions([PartitionsCreation(name="p", count=8)])
    placed = cluster.image.topics["p"].partitions.values()
    assert Counter(one.leader for one in placed) == dict.fromkeys((1, 2, 3, 4), 2)
    assert all(min(one.replicas) <= 2 < max(one.replicas) for one in placed)
    cluster.fence(1)
    cluster.beat(2, cordoned_log_dirs=[directory(2), directory(2, 1)])
    results = create([TopicCreation(name=f"rf{factor}", replication_factor=factor) for factor in (3, 4)])
    assert [one.error for one in results] == [0, E.INVALID_REPLICATION_FACTOR]
    partition = cluster.image.partition("rf3", 0)
    assert (partition.replicas[-1], sorted(partition.isr)) == (1, [3, 4])


def test_replicas_in_failed_directories_leave_the_isr(cluster):
    partitions = [m.AssignReplicasToDirsRequestPartitionData()]
    topics = [m.AssignReplicasToDirsRequestTopicData(topic_id=cluster.topic_id, partitions=partitions)]
    for broker, where in ((1, directory(1)), (2, DIRECTORY_LOST), (3, directory(3, 1))):
        directories = [m.AssignReplicasToDirsRequestDirectoryData(id=where, topics=topics)]
        cluster.ask(m.AssignReplicasToDirsRequest(**cluster.sender(broker), directories=directories))
        cluster.beat(broker, offline_log_dirs=[directory(broker)])
    assert (cluster.partition.leader, cluster.partition.isr) == (3, (3,))
    cluster.fence(3)
    assert cluster.partition.leader == -1


def test_producer_id_blocks_do_not_overlap(cluster):
    blocks = [cluster.ask(m.AllocateProducerIdsRequest(**cluster.sender(broker))) for broker in (1, 2)]
    assert [(one.producer_id_start, one.producer_id_len) for one in blocks] == [(0, 1000), (1000, 1000)]


def test_a_metadata_log_fetch_checks_epochs_and_waits_for_records_or_max_wait(cluster):
    [first] = cluster.fetch(0, 0, 0)
    assert (first.error_code, first.current_leader.leader_id) == (E.FENCED_LEADER_EPOCH, 100)
    end = cluster.controller.log.end_offset
    assert cluster.fetch(end + 1)[0].diverging_epoch.end_offset == end
    expired = cluster.fetch(end)
    cluster.advance(499)
    woken = cluster.fetch(end)
    assert not expired
    cluster.advance(1)
    cluster.fence(1)
    cluster.advance(1)
    assert not expired[0].records
    assert next(read_records(woken[0].records, where="response")).offset == end


def test_a_metadata_fetch_from_offset_0_names_a_snapshot_that_can_be_fetched_in_chunks(cluster):
    cluster.controller.log.write_snapshot(cluster.image)
    named = cluster.fetch(0, 0)[0].snapshot_id
    wanted = m.FetchSnapshotRequestPartitionSnapshot(current_leader_epoch=1, snapshot_id=named)
    topic = m.FetchSnapshotRequestTopicSnapshot(name="__cluster_metadata", partitions=[wanted])
    request, content = m.FetchSnapshotRequest(max_bytes=100, topics=[topic]), b""
    while not (piece := cluster.ask(request).topics[0].partitions[0]).error_code:
        content += piece.unaligned_records
        wanted.position = len(content)
    assert piece.error_code == E.POSITION_OUT_OF_RANGE
    assert replayed(content).topics == cluster.image.topics


def test_an_envelope_runs_a_valid_forwarded_request_and_rejects_malformed_ones(cluster):
    def forward(data, principal=PRINCIPAL, address=bytes(4)):
        return cluster.ask(
            m.EnvelopeRequest(request_data=data, request_principal=principal, client_host_address=address)
        )

    inner = frame_of(m.DeleteTopicsRequest(topic_names=["t"]), 3, correlation_id=7)[4:]
    for bad in (frame_of(m.BrokerHeartbeatRequest(), 0)[4:], *(inner[:cut] for cut in range(len(inner)))):
        assert forward(bad).error_code == E.INVALID_REQUEST
    for cut in range(len(PRINCIPAL)):
        assert forward(inner, PRINCIPAL[:cut]).error_code == E.PRINCIPAL_DESERIALIZATION_FAILURE
    assert forward(inner, address=b"x").error_code == E.INVALID_REQUEST
    frame = bytes(forward(inner).response_data)
    assert (frame[3], decode_response(frame, 20, 3).responses[0].error_code, cluster.partition) == (
        7,
        0,
        None,
    )


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(10))
def test_a_cleanly_elected_leader_has_every_committed_record(cluster, seed):
    rng, complete = random.Random(seed), {1, 2, 3}
    for _ in range(150):
        broker, now, action = rng.randint(1, 4), cluster.partition, rng.randrange(5)
        if action == 0:
            cluster.move(*rng.sample((1, 2, 3, 4), rng.choice((0, 2, 3))))
        elif action <= 2 and now.leader >= 0:
            members = {now.leader, *rng.sample(now.replicas, rng.randint(0, len(now.replicas)))}
            complete |= members
            cluster.isr(*members)
        elif not cluster.image.brokers[broker].fenced:
            cluster.fence(broker)
        elif action == 3:
            cluster.rejoin(broker)
        else:
            complete.discard(broker)
            cluster.join(broker)
        now = cluster.partition
        if now.leader >= 0:
            assert now.leader in complete or now.leader_recovery_state
            assert not cluster.image.brokers[now.leader].fenced
            assert {now.leader} <= set(now.isr) <= set(now.replicas)
            if len(now.isr) >= 2 or now.leader_recovery_state:  # the high watermark advances
                complete = set(now.isr)
    assert replayed(cluster.fetch(0, 0)[0].records).topics == cluster.image.topics


def test_the_quorum_remembers_only_the_latest_thousand_observers(cluster):
    wanted = m.FetchRequestFetchPartition(fetch_offset=0, last_fetched_epoch=0, current_leader_epoch=1)
    topics = [m.FetchRequestFetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[wanted])]
    for replica_id in (*range(1000), 0, 1000):
        state = m.FetchRequestReplicaState(replica_id=replica_id)
        cluster.ask(m.FetchRequest(replica_state=state, topics=topics))
    partitions = [m.DescribeQuorumRequestPartitionData()]
    topic = m.DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=partitions)
    observers = cluster.ask(m.DescribeQuorumRequest(topics=[topic])).topics[0].partitions[0].observers
    assert {one.replica_id for one in observers} == set(range(1001)) - {1}


def _read_metadata_log(cluster):
    partition = m.FetchRequestFetchPartition(current_leader_epoch=-1, partition_max_bytes=1000)
    topic = m.FetchRequestFetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[partition])
    return cluster.ask(m.FetchRequest(topics=[topic])).error_code


def _describe_controllers(cluster):
    return cluster.ask(m.DescribeClusterRequest(endpoint_type=2)).error_code


def _alter(resource_type, name, value, cluster):
    config = m.IncrementalAlterConfigsRequestAlterableConfig(name=name, value=value)
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=resource_type, resource_name="100" if resource_type == 8 else "", configs=[config]
    )
    request = m.IncrementalAlterConfigsRequest(resources=[resource], validate_only=True)
    return cluster.ask(request).responses[0].error_code


@pytest.mark.parametrize("granted", ["alter", "alter_configs", "cluster_action", "describe"])
@pytest.mark.parametrize(
    ("ask", "needed"),
    [
        (_read_metadata_log, "cluster_action"),
        (_describe_controllers, "alter"),
        (partial(_alter, 8, "root", "INFO"), "cluster_action"),
        (partial(_alter, 4, "log.retention.ms", "1"), "alter_configs"),
    ],
    ids=["Fetch", "DescribeCluster", "logger", "broker default"],
)
def test_the_controller_needs_the_permissions_that_kafkas_controller_needs(ask, needed, granted):
    cluster = Cluster()
    cluster.node.stop()
    cluster.start(
        *(f"{key}={value}" for key, value in AUTHORIZER.items() if key != "super.users"),
        "allow.everyone.if.no.acl.found=true",
    )
    (result,) = cluster.ask(acl_request(f"* allow {granted} cluster")).results
    assert result.error_code == E.NONE
    assert ask(cluster) == (E.NONE if granted == needed else E.CLUSTER_AUTHORIZATION_FAILED)
