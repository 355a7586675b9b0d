"""A standalone broker and topics whose names differ only in case, on real volumes of both kinds."""

import shutil
import subprocess
import sys

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.cluster.stage import values_of
from tests.support.mounts import volume_that_ignores_case


@pytest.fixture
def volume(tmp_path):
    (mount := tmp_path / "volume").mkdir()
    with volume_that_ignores_case(mount):
        yield mount


def create(wire, *names):
    topics = [
        m.CreateTopicsRequestCreatableTopic(name=n, num_partitions=1, replication_factor=1) for n in names
    ]
    found = wire.ask(m.CreateTopicsRequest(topics=topics, timeout_ms=10_000), 7).topics
    return {one.name: (one.error_code, one.error_message) for one in found}


def records(wire, topic):
    return values_of(wire.fetch(topic, 0).records)


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.parametrize(("first", "second"), [("orders", "Orders"), ("Orders", "orders")])
def test_the_second_name_is_refused_and_the_first_topic_keeps_its_records(tmp_path, volume, first, second):
    with BarnabasBroker(tmp_path, data_dir=volume / "data") as broker:
        with Wire(broker.port) as wire:
            wire.make_topic(first)
            wire.produce_values(first, [b"kept"])
        for restart in (broker.kill, broker.stop):
            restart()
            broker.start()
            with Wire(broker.port) as wire:
                code, message = create(wire, second)[second]
                assert code == E.INVALID_TOPIC_EXCEPTION
                assert f"collides with existing topic: {first}" in message
                assert "ignores case" in message
                wanted = [m.MetadataRequestMetadataRequestTopic(name=second)]
                (found,) = wire.ask(
                    m.MetadataRequest(topics=wanted, allow_auto_topic_creation=True), 12
                ).topics
                assert found.error_code == E.INVALID_TOPIC_EXCEPTION
                assert records(wire, first) == [b"kept"]
    doctor = [sys.executable, "-m", "barnabas", "doctor", broker.data_dir]
    done = subprocess.run(doctor, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.extended
def test_one_request_the_metadata_log_and_a_deleted_topic_follow_the_same_rule(tmp_path, volume):
    with BarnabasBroker(tmp_path, data_dir=volume / "data") as broker, Wire(broker.port) as wire:
        results = create(wire, "orders", "ORDERS", "__Cluster_Metadata")
        assert {name: code for name, (code, _) in results.items()} == {
            "orders": E.NONE,
            "ORDERS": E.INVALID_TOPIC_EXCEPTION,
            "__Cluster_Metadata": E.INVALID_TOPIC_EXCEPTION,
        }
        assert create(wire, "orders")["orders"][0] == E.TOPIC_ALREADY_EXISTS
        wire.produce_values("orders", [b"old"])
        wire.delete_topic("orders")
        wire.make_topic("ORDERS")
        wire.produce_values("ORDERS", [b"new"])
        assert records(wire, "ORDERS") == [b"new"]


@pytest.mark.extended
def test_both_topics_stay_intact_if_they_are_in_different_log_directories(tmp_path, volume):
    """As release 0.4.0 could place them. This volume lists both as `orders-0`."""
    usual = [tmp_path / name for name in ("a", "b")]
    with (
        BarnabasBroker(tmp_path, overrides={"log.dirs": ",".join(map(str, usual))}) as broker,
        Wire(broker.port) as wire,
    ):
        for name in ("orders", "Orders"):
            wire.make_topic(name)
            wire.produce_values(name, [name.encode()])
    moved = [shutil.copytree(one, volume / one.name) for one in usual]
    with (
        BarnabasBroker(tmp_path, overrides={"log.dirs": ",".join(map(str, moved))}) as broker,
        Wire(broker.port) as wire,
    ):
        assert (records(wire, "orders"), records(wire, "Orders")) == ([b"orders"], [b"Orders"])


def test_other_volumes_keep_both_topics(tmp_path):
    (tmp_path / "probe").touch()
    if (tmp_path / "PROBE").exists():
        pytest.skip("this volume ignores case")
    with BarnabasBroker(tmp_path) as broker:
        with Wire(broker.port) as wire:
            for name in ("orders", "Orders"):
                wire.make_topic(name)
                wire.produce_values(name, [name.encode()])
        broker.kill()
        broker.start()
        with Wire(broker.port) as wire:
            assert (records(wire, "orders"), records(wire, "Orders")) == ([b"orders"], [b"Orders"])
