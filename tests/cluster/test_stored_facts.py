"""What a cluster that is years old has stored, and Apache Kafka 4.4 would not accept today."""

import logging
import struct

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.metadata.formatting import read_meta_properties
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import DIRECTORIES_SINCE
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.server.broker import StartError
from harness.cluster import CLUSTER_ID, topic_request
from tests.cluster import requests
from tests.cluster.simulator import Link
from tests.cluster.stage import TOPIC, Stage

TOPIC_RESOURCE = 2
REMOVED = {
    "message.format.version": "2.4-IV1",
    "message.timestamp.difference.max.ms": "86400000",
    "message.downconversion.enable": "false",
}


@pytest.fixture
def stage():
    with Stage() as made:
        made.create()
        yield made


def commit(stage, record):
    """Store what only an older controller would."""
    stage.controller.controller.commit([VersionedRecord(record)])
    stage.run_for(400)


def store_config(stage, name, value):
    commit(stage, m.ConfigRecord(resource_type=TOPIC_RESOURCE, resource_name=TOPIC, name=name, value=value))


def change(stage, name, value):
    return stage.result(1, requests.set_config(TOPIC_RESOURCE, TOPIC, name, value)).error_code


def write_version_0(stage, node_id):
    directory_id = read_meta_properties(stage.disks[node_id], "/data").directory_id
    old = stage.disks[node_id].open("/data/meta.properties")
    text = old.read_at(0, old.size()).replace(b"version=1", b"version=0").replace(b"node.id", b"broker.id")
    old.truncate(0)
    old.write_at(0, [text])
    old.sync()
    old.close()
    assert directory_id is not None
    return text


def meta_properties(stage, node_id):
    file = stage.disks[node_id].open_readonly("/data/meta.properties")
    return file.read_at(0, file.size())


def test_a_migrated_brokers_directory_is_served_and_stays_as_kafka_left_it(stage):
    assert stage.produce(b"before") == 0
    stage.stop(1)
    text = write_version_0(stage, 1)
    stage.start(1)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(1) == [b"before"]
    assert meta_properties(stage, 1) == text


@pytest.mark.parametrize("topic", ["never-migrated", TOPIC])
def test_a_zookeeper_brokers_directory_that_the_controllers_do_not_know_is_refused(stage, topic):
    disk = stage.disks[4] = type(stage.disks[1])(stage.clock)
    disk.make_dirs(f"/data/{topic}-0")
    text = f"version=0\nbroker.id=4\ncluster.id={CLUSTER_ID}\n".encode()
    disk.open("/data/meta.properties", create=True).write_at(0, [text])
    with pytest.raises(StartError, match=r"version 0, .* with ZooKeeper.* migrate it"):
        stage.start(4)
    assert 4 not in stage.image.brokers
    assert disk.is_dir(f"/data/{topic}-0")
    assert meta_properties(stage, 4) == text


@pytest.mark.parametrize("name", REMOVED)
def test_a_config_that_kafka_4_removed_blocks_no_other_change(stage, name):
    store_config(stage, name, REMOVED[name])
    assert change(stage, "leader.replication.throttled.replicas", "0:1") == 0
    assert change(stage, "retention.ms", "1000000") == 0
    assert change(stage, name, "1") == E.INVALID_CONFIG
    assert change(stage, "retention.ms", "soon") == E.INVALID_CONFIG


@pytest.mark.parametrize(
    ("name", "value", "field", "used"),
    [
        ("segment.bytes", "100000", "segment_bytes", 1024 * 1024),
        ("segment.index.bytes", "0", "segment_index_bytes", 4),
        ("compression.type", "brotli", "compression_type", "producer"),
        ("retention.ms", "a week", "retention_ms", -1),
        ("cleanup.policy", "archive", "cleanup_policy", frozenset()),
    ],
)
def test_an_invalid_stored_value_stops_no_broker_and_blocks_no_other_change(
    stage, caplog, name, value, field, used
):
    def warnings():
        lines = [one.getMessage() for one in caplog.records if one.levelno == logging.WARNING]
        return [line for line in lines if f"topic {TOPIC}" in line and name in line]

    store_config(stage, name, value)
    assert len(warnings()) == 3, "one from each broker"
    assert stage.produce(b"one") == 0
    assert getattr(stage.replica(1).log.config, field) == used
    assert change(stage, "max.message.bytes", "500000") == 0
    stage.stop(2)
    caplog.clear()
    stage.start(2)
    assert warnings()
    stage.wait_for_isr(1, 2, 3)
    described = stage.ask(
        2,
        m.DescribeConfigsRequest(
            resources=[
                m.DescribeConfigsRequestDescribeConfigsResource(
                    resource_type=TOPIC_RESOURCE, resource_name=TOPIC, configuration_keys=None
                )
            ]
        ),
    )
    assert described.results[0].error_code == 0


def test_an_invalid_stored_value_can_be_corrected_but_not_by_another_invalid_one(stage):
    store_config(stage, "segment.bytes", "100000")
    assert change(stage, "segment.bytes", "200000") == E.INVALID_CONFIG
    assert change(stage, "segment.bytes", "2000000") == 0
    assert stage.replica(1).log.config.segment_bytes == 2_000_000


def set_metadata_version(stage, level):
    commit(stage, m.FeatureLevelRecord(name="metadata.version", feature_level=level))


def test_a_broker_registers_its_directories_once_the_metadata_version_has_them(stage):
    newest = stage.image.metadata_version
    set_metadata_version(stage, DIRECTORIES_SINCE - 1)
    stage.start(4)
    before = stage.image.brokers[4]
    assert not before.log_dirs
    set_metadata_version(stage, newest)
    stage.run_for(3000)
    after = stage.image.brokers[4]
    assert list(after.log_dirs) == [read_meta_properties(stage.disks[4], "/data").directory_id]
    assert (after.broker_epoch, after.fenced) == (before.broker_epoch, False)


def test_a_broker_reports_its_replicas_directories_once_it_has_registered_them(stage):
    newest = stage.image.metadata_version
    set_metadata_version(stage, DIRECTORIES_SINCE - 1)
    stage.start(4)
    stage.ask(4, topic_request("old", [(4,)]))
    stage.run_for(500)
    set_metadata_version(stage, newest)
    stage.run_for(3000)
    assert stage.image.partition("old", 0).directories == tuple(stage.image.brokers[4].log_dirs)


def test_several_directories_are_refused_while_the_metadata_version_lacks_them(stage):
    set_metadata_version(stage, DIRECTORIES_SINCE - 1)
    with pytest.raises(StartError, match=r"several log directories need metadata\.version 3\.7-IV2"):
        stage.start(4, log_dirs="/data,/more")


def test_a_broker_offers_no_version_of_a_forwarded_request_that_its_controller_lacks(stage):
    def newest():
        return {one.api_key: one.max_version for one in stage.ask(1, versions).api_keys}

    versions = m.ApiVersionsRequest(client_software_name="test", client_software_version="1")
    before = newest()
    older = {ApiKey.UPDATE_FEATURES: range(2), ApiKey.ALTER_PARTITION_REASSIGNMENTS: range(1)}
    services = stage.controller.services
    services.advertised_apis = {**services.advertised_apis, **older, ApiKey.DESCRIBE_ACLS: range(2)}
    stage.stop(1)
    stage.start(1)
    assert {key: version for key, version in newest().items() if version != before[key]} == {
        ApiKey.UPDATE_FEATURES: 1,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS: 0,
    }


def test_a_client_id_that_cannot_be_encoded_again_does_not_stop_auto_creation(stage):
    request = m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name="wanted")])
    frame = struct.pack(">hhih", 3, 8, 1, 11_000) + b"\xff" * 11_000 + request.encode(8)
    Link(stage.client, ("localhost", 1), id, id).send(len(frame).to_bytes(4) + frame)
    stage.run_until(lambda: "wanted" in stage.image.topics)
