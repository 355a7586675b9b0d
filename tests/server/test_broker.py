"""Startup, topic metadata and restarts of one broker, with real sockets and files."""

import shutil
import socket

import pytest

from barnabas.net.local_listener import SOCKET_FILE
from barnabas.protocol import messages
from barnabas.server.broker import StartError
from barnabas.testing import KafkaBroker
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire


def test_a_clean_shutdown_writes_its_marker_file_and_topic_ids_survive_the_restart(tmp_path):
    with ThreadedBroker(tmp_path) as first:
        first.create("kept")
        before = first.topic_ids()
    assert first.clean is True
    assert (tmp_path / ".kafka_cleanshutdown").exists()
    with ThreadedBroker(tmp_path) as second:
        assert not (tmp_path / ".kafka_cleanshutdown").exists()
        assert second.topic_ids() == before


def ask(broker, request, version):
    with Wire(broker.brokers[0].port) as wire:
        return wire.ask(request, version)


def topic_ids(broker):
    return {
        one.name: bytes(one.topic_id) for one in ask(broker, messages.MetadataRequest(topics=None), 12).topics
    }


def test_deleted_topics_stay_deleted_and_a_recreated_topic_gets_a_new_id():
    with KafkaBroker(topics={"again": 2}) as broker:
        first_id = topic_ids(broker)["again"]
        gone = ask(broker, messages.DeleteTopicsRequest(topic_names=["again", "never"]), 5)
        assert {r.name: r.error_code for r in gone.responses} == {"again": 0, "never": 3}
        assert topic_ids(broker) == {}
        broker.create_topic("again", partitions=2)
        second_id = topic_ids(broker)["again"]
        assert second_id != first_id
        broker.restart()
        assert topic_ids(broker) == {"again": second_id}


def test_producer_ids_are_never_reused_across_restarts():
    seen = []
    with KafkaBroker() as broker:
        for start in range(3):
            if start:
                broker.restart()
            request = messages.InitProducerIdRequest(transactional_id=None)
            seen += [ask(broker, request, 4).producer_id for _ in range(2)]
    assert len(set(seen)) == len(seen)


def test_two_brokers_in_one_process_do_not_share_topics(tmp_path):
    with ThreadedBroker(tmp_path / "a") as one, ThreadedBroker(tmp_path / "b") as other:
        one.create("only-here")
        assert set(one.topic_ids()) == {"only-here"}
        assert other.topic_ids() == {}


def test_a_directory_in_use_fails_startup_with_a_clear_error(tmp_path):
    with ThreadedBroker(tmp_path), pytest.raises(StartError, match="in use by another process"):
        ThreadedBroker(tmp_path)


def test_a_port_in_use_fails_startup_and_leaves_the_directory_unlocked(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(StartError, match=str(port)):
            ThreadedBroker(tmp_path, f"listeners=PLAINTEXT://127.0.0.1:{port}")
    with ThreadedBroker(tmp_path):
        pass


def test_a_directory_of_another_node_id_fails_startup_and_keeps_its_meta_properties(tmp_path):
    with ThreadedBroker(tmp_path):
        pass
    before = (tmp_path / "meta.properties").read_bytes()
    with pytest.raises(StartError, match=r"node"):
        ThreadedBroker(tmp_path, "node.id=7")
    assert (tmp_path / "meta.properties").read_bytes() == before
    with ThreadedBroker(tmp_path):
        pass


def test_partitions_are_spread_over_the_log_directories(tmp_path):
    with ThreadedBroker(tmp_path, f"log.dirs={tmp_path / 'a'},{tmp_path / 'b'}") as running:
        running.create("spread")
    homes = {path.parent.name for path in tmp_path.glob("*/spread-*")}
    assert homes == {"a", "b"}


def test_metadata_creates_a_missing_topic_unless_auto_creation_is_disabled():
    asked = messages.MetadataRequest(topics=[messages.MetadataRequestMetadataRequestTopic(name="auto")])
    with KafkaBroker(config={"auto.create.topics.enable": False}) as broker:
        assert ask(broker, asked, 9).topics[0].error_code == 3
        assert topic_ids(broker) == {}
    with KafkaBroker(config={"num.partitions": 3}) as broker:
        answer = ask(broker, asked, 9).topics[0]
        assert (answer.error_code, len(answer.partitions)) == (0, 3)


@pytest.mark.parametrize("name", ["", ".", "..", "a" * 250, "white space", "slash/y"])
def test_metadata_rejects_invalid_topic_names(name):
    with KafkaBroker() as broker:
        asked = messages.MetadataRequest(topics=[messages.MetadataRequestMetadataRequestTopic(name=name)])
        assert ask(broker, asked, 9).topics[0].error_code == 17


def test_the_metadata_records_each_partitions_directory(tmp_path):
    with ThreadedBroker(tmp_path, f"log.dirs={tmp_path / 'a'},{tmp_path / 'b'}") as running:
        running.create("spread")
        ids = running.broker.directory_ids
    with ThreadedBroker(tmp_path, f"log.dirs={tmp_path / 'a'},{tmp_path / 'b'}") as running:
        topic = running.broker.image.topics["spread"]
        told = {number: partition.directories[0] for number, partition in topic.partitions.items()}
    for number, directory_id in told.items():
        (home,) = tmp_path.glob(f"*/spread-{number}")
        assert directory_id == ids[str(home.parent)]


def test_a_clean_restart_keeps_leader_epochs_and_a_crash_bumps_them(tmp_path):
    def epoch_after(stop: str) -> int:
        with ThreadedBroker(tmp_path) as running:
            epoch = running.broker.image.topics["counted"].partitions[0].leader_epoch
            if stop == "crash":
                # A copy of the running broker's directory is what a crash would leave.
                # Sockets cannot be copied; a broker finds none that it needs.
                without = shutil.ignore_patterns(SOCKET_FILE)
                shutil.copytree(tmp_path, tmp_path.with_name("crashed"), ignore=without)
        return epoch

    with ThreadedBroker(tmp_path) as running:
        running.create("counted")
    first = epoch_after("clean")
    assert epoch_after("crash") == first
    tmp_path = tmp_path.with_name("crashed")
    assert epoch_after("clean") == first + 1
