"""Joining, leaving and following the metadata, in the simulator."""

import re

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.cluster import metadata_observer
from barnabas.config.definitions import BROKER
from barnabas.config.settings import Settings, load_settings
from barnabas.config.sources import SettingsError
from barnabas.config.status import SINGLE_NODE
from barnabas.handlers.routes import ROUTES
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import image_records
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.server.broker import StartError
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage


@pytest.fixture
def stage():
    with Stage(metadata_max_retention_bytes=1, controller_quorum_fetch_snapshot_max_bytes=100) as made:
        made.create()
        yield made


@pytest.mark.parametrize(
    ("setting", "said"),
    [
        ("controller.quorum.voters=", "needs controller.quorum.bootstrap.servers"),
        ("controller.quorum.voters=host:1", "should be in the form"),
        ("controller.quorum.bootstrap.servers=host", "should be in the form"),
        ("controller.quorum.bootstrap.servers=host:0", "is not HOST:PORT"),
        ("node.id=9", "duplicate node id"),
        ("inter.broker.listener.name=INSIDE", "must be one of PLAINTEXT"),
        ("replica.selector.class=my.Selector", "only org.apache"),
        ("replica.lag.time.max.ms=1", "greater than or equal"),
    ],
)
def test_settings_that_cannot_work_are_refused(setting, said):
    with pytest.raises(SettingsError, match=said):
        load_settings(overrides=["process.roles=broker", "controller.quorum.voters=9@[::1]:1", setting])


def test_a_cluster_reads_every_cluster_only_setting_except_security_and_quota_ones(monkeypatch):
    read, value = set(), Settings.value
    monkeypatch.setattr(Settings, "value", lambda self, name: read.add(name) or value(self, name))
    with Stage(security_inter_broker_protocol="PLAINTEXT") as stage:
        stage.create()
        stage.controller.controller.log.write_snapshot(stage.image)
        stage.start(4)
        stage.ask(1, requests.find_coordinator("t", 1))
        stage.services(4).controller.directories_offline([])
        stage.kill(CONTROLLER)
        stage.stop(1)
        stage.run_for(100)
    unread = {name for name in BROKER.names() if BROKER.definition(name).status == SINGLE_NODE} - read
    assert not {name for name in unread if not re.search(r"^ssl|^sasl|throttled|quota", name)}  # off here


def test_an_unsupported_feature_level_fails_startup_before_anything_is_written(stage):
    stage.controller.controller.commit(
        [VersionedRecord(m.FeatureLevelRecord(name="group.version", feature_level=9))]
    )
    with pytest.raises(StartError, match=r"unsupported feature level: the cluster has group\.version=9"):
        stage.start(4)
    assert not stage.disks[4].exists("/data")


def test_a_broker_behind_the_metadata_log_continues_from_a_snapshot(stage, monkeypatch):
    swap, swaps = metadata_observer.swap_image, []
    monkeypatch.setattr(metadata_observer, "swap_image", lambda *images: swaps.append(1) or swap(*images))
    stage.produce(b"deleted")
    with stage.holding(CONTROLLER, 3, ApiKey.FETCH):
        stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
        stage.create(retention_ms="123456")
        for name in ("one", "two", "three"):
            stage.ask(1, topic_request(name, [(3,)]))
            stage.controller.controller.log.write_snapshot(stage.image)
        stage.run_for(1000)
    assert stage.produce(b"new", timeout_ms=9000) == E.NONE
    stage.run_for(2000)
    assert swaps
    assert list(image_records(stage.brokers[3].image)) == list(image_records(stage.image))
    assert (stage.values(3), stage.replica(3).log.config.retention_ms) == ([b"new"], 123456)


def test_without_a_controller_produce_succeeds_and_create_topics_times_out(stage):
    stage.kill(CONTROLLER)
    stage.run_for(5000)
    assert stage.produce(b"a") == E.NONE
    assert stage.result(1, topic_request("more", [(1,)])).error_code == E.REQUEST_TIMED_OUT
    assert stage.services(1).replication.problems() == ["no active controller is reachable"]
    assert stage.stop(3)


def test_a_running_broker_stops_with_an_error_when_it_is_unregistered(stage):
    stage.ask(1, m.UnregisterBrokerRequest(broker_id=3))
    assert stage.brokers[3].run() is False


def test_producer_ids_are_unique_across_brokers_and_blocks(stage):
    ids = []
    for _ in range(3):
        ids += [stage.services(node_id).producer_ids.next_id() for node_id in (1, 2, 3) for _ in range(900)]
        stage.run_for(50)
    assert len(set(ids)) == len(ids)


@pytest.mark.extended
def test_every_api_is_served_or_forwarded(stage):
    """The simulator fails on an internal error, such as a call that only a local controller has."""
    for key, route in ROUTES.items():
        assert (
            stage.ask(1, m.ProduceRequest(acks=1) if key == ApiKey.PRODUCE else route.request()) is not None
        )


def test_a_failed_log_directory_hands_its_partitions_to_other_replicas(stage):
    stage.start(4, log_dirs="/one,/two")
    stage.ask(4, topic_request("two-disks", [(4, 1, 2)] * 2))
    stage.run_for(500)
    stage.partition(4, "two-disks", 0).log.directory.failed(OSError(5, "I/O error"), "a test")
    stage.run_for(500)
    assert [one.leader for one in stage.image.topics["two-disks"].partitions.values()] == [1, 4]


def test_a_move_between_disks_that_a_crash_left_half_renamed_keeps_the_records(stage):
    stage.start(4, log_dirs="/one,/two")
    stage.produce(b"a")
    stage.ask(1, requests.reassign(TOPIC, 0, [4]))
    stage.wait_for_isr(4)
    stage.run_for(500)
    stage.kill(4)
    stage.disks[4].rename(f"/one/{TOPIC}-0", f"/two/{TOPIC}-0.{'a' * 32}-future")
    stage.start(4, log_dirs="/one,/two")
    stage.run_for(500)
    assert (stage.values(4), stage.state.directories) == ([b"a"], (stage.brokers[4].directory_ids["/two"],))


def test_a_controller_whose_metadata_version_is_too_old_is_named_as_such(stage, monkeypatch):
    def refuse(*_):
        raise ApiError(E.UNSUPPORTED_VERSION)

    monkeypatch.setattr(stage.controller.dispatcher._routes[ApiKey.DESCRIBE_CLUSTER], "handle", refuse)
    with pytest.raises(StartError, match=r"metadata\.version is too old.* 3\.7 or later") as raised:
        stage.start(4, initial_broker_registration_timeout_ms=3000)
    assert "CLUSTER_ID" not in str(raised.value)
    assert "unreachable" not in str(raised.value)


def test_a_heartbeat_that_gets_no_response_is_repeated_before_the_session_ends():
    with Stage(broker_session_timeout_ms=3000, controller_socket_timeout_ms=30_000) as stage:
        stage.create()
        stage.services(3).controller.quorum.channel("heartbeat")._link.requests.is_silent = True
        stage.run_for(6000)
        assert (stage.image.brokers[3].fenced, stage.state.partition_epoch) == (False, 0)
