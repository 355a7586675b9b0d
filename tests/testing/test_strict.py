"""Strict mode waits or fails where Apache Kafka does. tests/golden compares the recorded scenarios."""

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.client import configs, transactions
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.processes import wait_while
from harness.batches import build_batch
from harness.kafka import running as running_kafka
from harness.wire import Wire, fetch_request, produce_request

FEW_PARTITIONS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


@pytest.fixture
def kafka():
    with KafkaBroker(topics="a", strict=True, config=FEW_PARTITIONS) as started:
        started.records("a")  # waits until the log is open
        yield started
        assert "Traceback" not in started.brokers[0].log


@pytest.fixture
def wire(kafka):
    with Wire(kafka.brokers[0].port) as connected:
        yield connected


@pytest.mark.extended
def test_strict_mode_uses_kafkas_config_defaults():
    with KafkaCluster(2, strict=True) as cluster, cluster._internal.connect() as client:
        cluster.produce("created", "x")
        described = configs.describe(client, configs.Resource(kind=ConfigResourceType.BROKER, name="1"))
    expected = {
        "offsets.topic.num.partitions": "50",
        "transaction.state.log.min.isr": "2",
        "group.consumer.heartbeat.interval.ms": "5000",
        "group.min.session.timeout.ms": "6000",
        "group.initial.rebalance.delay.ms": "3000",
        "log.retention.hours": "168",
    }
    assert {one.name: one.value for one in described if one.name in expected} == expected


def test_serve_with_strict_sets_connections_parked_fetch_to_mute():
    printed = CliRunner().invoke(root, ["serve", "--strict", "--print-config"]).stdout
    assert ["connections.parked.fetch", "mute"] in [line.split()[:2] for line in printed.splitlines()]


@pytest.mark.extended
def test_in_strict_mode_a_pipelined_request_does_not_complete_a_parked_fetch(kafka, wire):
    request = fetch_request("a", 0)
    request.max_wait_ms = 600_000
    wire.send(request, 12)
    wire.send(m.ApiVersionsRequest(), 0)
    assert not wire.is_readable(0.2)
    kafka.produce("a", "x")
    assert wire.receive().responses[0].partitions[0].high_watermark == 1


@pytest.mark.extended
def test_a_request_that_auto_creates_a_topic_fails_and_succeeds_on_retry(wire):
    metadata = m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name="new")])
    assert wire.ask(metadata, 9).topics[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    wait_while(lambda: wire.ask(metadata, 9).topics[0].error_code)
    for key_type in (0, 1):
        find = m.FindCoordinatorRequest(key="g", key_type=key_type)
        assert [wire.ask(find, 3).error_code for _ in "12"] == [ErrorCode.COORDINATOR_NOT_AVAILABLE, 0]


def test_a_duplicate_produce_partition_keeps_its_last_batch_and_malformed_fetches_and_joins_fail(kafka, wire):
    twice = produce_request("a", build_batch([b"first"]))
    twice.topic_data[0].partition_data += (
        produce_request("a", build_batch([b"last"])).topic_data[0].partition_data
    )
    wire.ask(twice, 9)
    assert [one.value for one in kafka.records("a")] == [b"last"]
    assert wire.fetch("a", 0, max_bytes=-1).error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    protocol = m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")
    join = m.JoinGroupRequest(group_id="g", group_instance_id="i" * 32_767, protocols=[protocol])
    assert wire.ask(join, 5).error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    wire.send(m.JoinGroupRequest(group_id="g", protocols=[protocol, protocol]), 5)
    assert wire.receive_or_none() is None


@pytest.mark.extended
def test_back_to_back_transactions_get_concurrent_transactions_errors(kafka):
    producer = Producer(kafka.confluent_config | {"transactional.id": "t", "linger.ms": 0})
    producer.init_transactions()

    def unseen():
        for _ in range(3):
            producer.begin_transaction()
            producer.produce("a", "x")
            producer.commit_transaction()
        return "CONCURRENT_TRANSACTIONS" not in kafka.report()

    wait_while(unseen, 60)


def test_a_transaction_times_out_at_the_next_ten_second_check(kafka):
    producer = Producer(kafka.confluent_config | {"transactional.id": "t", "transaction.timeout.ms": 600_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("a", "x")
    producer.flush()
    with kafka._internal.connect() as client:
        deadline_ms = transactions.describe_transaction(client, "t").start_ms + 600_000
        check_ms = deadline_ms + -deadline_ms % 10_000
        kafka.faults.advance_clock((deadline_ms - now_ms(kafka)) / 1000)
        state = transactions.describe_transaction(client, "t").state
        assert state == "Ongoing" or now_ms(kafka) >= check_ms - 100
        kafka.faults.advance_clock(10)
        wait_while(lambda: transactions.describe_transaction(client, "t").state != "CompleteAbort")


def now_ms(kafka):
    return kafka.brokers[0]._admin_command("faults")["now_ms"]


def controller_writes(timeout_ms):
    partitions = [m.AlterPartitionReassignmentsRequestReassignablePartition(partition_index=0, replicas=[1])]
    requests = [
        m.CreateTopicsRequest(
            topics=[m.CreateTopicsRequestCreatableTopic(name="new", num_partitions=1, replication_factor=1)]
        ),
        m.CreatePartitionsRequest(
            topics=[m.CreatePartitionsRequestCreatePartitionsTopic(name="kept", count=2, assignments=None)]
        ),
        m.ElectLeadersRequest(topic_partitions=None),
        m.AlterPartitionReassignmentsRequest(
            topics=[m.AlterPartitionReassignmentsRequestReassignableTopic(name="kept", partitions=partitions)]
        ),
        m.DeleteTopicsRequest(topic_names=["kept"]),
    ]
    for request, version in zip(requests, (7, 3, 2, 0, 5), strict=True):
        request.timeout_ms = timeout_ms
        yield request, version


@pytest.fixture(
    params=["standalone", "cluster", pytest.param("kafka", marks=[pytest.mark.slow, pytest.mark.java])]
)
def strict_port(request, tmp_path):
    if request.param == "kafka":
        with running_kafka(tmp_path) as started:
            yield started.port
    else:
        with (
            KafkaCluster(2, strict=True)
            if request.param == "cluster"
            else KafkaBroker(strict=True) as started
        ):
            yield started.brokers[0].port


@pytest.mark.quick(cases=1)
def test_topic_and_partition_changes_with_a_zero_timeout_time_out_and_are_not_applied(strict_port):
    def errors(timeout_ms):
        created, grown, elected, moved, deleted = (wire.ask(*one) for one in controller_writes(timeout_ms))
        results = created.topics[0], grown.results[0], elected, moved, deleted.responses[0]
        return {one.error_code for one in results}

    with Wire(strict_port) as wire:
        wire.make_topic("kept")
        assert errors(0) == errors(-1) == {ErrorCode.REQUEST_TIMED_OUT}
        for unaffected in (
            m.ElectLeadersRequest(timeout_ms=0, topic_partitions=[]),
            m.AlterPartitionReassignmentsRequest(timeout_ms=0),
            m.ListPartitionReassignmentsRequest(timeout_ms=0),
            m.UpdateFeaturesRequest(timeout_ms=0),
        ):
            assert (
                wire.ask(unaffected, 1 if unaffected.api_key == ApiKey.ELECT_LEADERS else 0).error_code == 0
            )
        assert errors(30_000) == {0}  # each would fail if it had been applied before
