"""`barnabas cluster convert`: from a standalone directory to a cluster."""

import os
import random
from contextlib import closing, suppress
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition
from cryptography.hazmat.primitives import serialization

from barnabas.cli.root import root
from barnabas.config.java_properties import format_properties, parse_properties
from barnabas.config.settings import load_settings
from barnabas.metadata.image import Endpoint
from barnabas.metadata.records import MetadataError
from barnabas.operations.offline.conversion import Conversion
from harness.broker import BarnabasBroker
from harness.certificates import Certificates
from harness.cluster import BARNABAS, KAFKA, QUICK, TIMEOUT_S, Cluster, eventually
from harness.security import AUTHORIZER
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage, values_of
from tests.support.seeded_entropy import SeededEntropy


class PowerLossError(Exception):
    pass


def standalone(stage, **settings):
    """Replace the cluster with broker 1 alone, on a disk that the controller shares."""
    for node_id in (1, 2, 3, CONTROLLER):
        stage.kill(node_id)
    stage.disks = dict.fromkeys((1, CONTROLLER), MemoryDisk(stage.clock))
    stage.start(1, process_roles="broker,controller", controller_quorum_voters="", **settings)
    stage.create([(1,)])
    stage.produce(b"kept")
    return stage.disks[1]


def run(stage, target="/controller", node_id=CONTROLLER):
    endpoint = Endpoint(name="CONTROLLER", host="localhost", port=CONTROLLER)
    conversion = Conversion("/data", target, node_id, endpoint, disk=stage.disks[1])
    conversion.run(clock=stage.clock, entropy=SeededEntropy(stage.random))


@pytest.mark.extended
def test_a_power_loss_at_any_step_never_leaves_two_controllers_and_a_rerun_completes():
    for step in count():
        with Stage(step) as stage:
            disk, steps, is_done = standalone(stage), count(-step), False
            stage.stop(1)

            def fail(what, _path, steps=steps):
                if what != "read" and next(steps) >= 0:
                    raise PowerLossError

            disk.on_operation = fail
            with suppress(PowerLossError):
                run(stage)
                is_done = True
            disk.on_operation = None
            disk.crash(random.Random(step))
            assert not (
                disk.exists("/data/__cluster_metadata-0") and disk.exists("/controller/meta.properties")
            )
            run(stage)
            stage.start(CONTROLLER, log_dirs="/controller")
            stage.start(1)
            assert values_of(stage.fetch(1).records) == [b"kept"]
        if is_done:
            assert step > 15
            return


def test_conversion_refuses_a_locked_or_crashed_source_and_an_unusable_controller_directory_or_id():
    with Stage() as stage:
        disk = standalone(stage)
        with pytest.raises(MetadataError, match="is in use"):
            run(stage)
        stage.kill(1)
        with pytest.raises(MetadataError, match="not shut down cleanly"):
            run(stage)
        stage.start(1, process_roles="broker,controller", controller_quorum_voters="")
        stage.run_for(100)
        stage.stop(1)
        disk.make_dirs("/taken/something")
        for arguments, said in (
            (["/taken"], "not empty"),
            (["/data/c"], "outside"),
            (["/c", 1], "needs another"),
        ):
            with pytest.raises(MetadataError, match=said):
                run(stage, *arguments)
        assert sorted(disk.list_dir("/")) == ["data", "taken"]


@pytest.mark.parametrize("has_config", [False, True])
def test_a_broker_without_the_nodes_retention_keeps_its_records_too(has_config):
    kept = {"log_retention_hours": -1, "log_cleaner_delete_retention_ms": 10**10}
    with Stage() as stage:
        disk = standalone(stage, **kept)
        stage.stop(1)
        endpoint = Endpoint(name="CONTROLLER", host="localhost", port=CONTROLLER)

        def convert(*overrides):
            settings = load_settings(overrides=["node.id=1", *overrides], environ={}) if has_config else None
            conversion = Conversion("/data", "/c", CONTROLLER, endpoint, settings=settings, disk=disk)
            return conversion.run(clock=stage.clock, entropy=SeededEntropy(stage.random))

        if has_config:
            with pytest.raises(MetadataError, match="older records would be deleted"):
                convert()
            assert not disk.exists("/c")
        stored = convert(*(f"{name.replace('_', '.')}={value}" for name, value in kept.items()))
        assert stored == {"log.retention.ms": "-1", "log.cleaner.delete.retention.ms": str(10**10)}
        stage.start(CONTROLLER, log_dirs="/c")
        stage.start(1, **kept)
        stage.start(2)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2]))
        stage.wait_for_isr(1, 2)
        assert stage.replica(2).log.config.retention_ms == -1


@pytest.mark.extended
def test_convert_changes_nothing_before_it_can_write_files_that_work(tmp_path):
    certificates, config = Certificates(tmp_path / "tls"), tmp_path / "server.properties"
    key = serialization.load_pem_private_key(certificates.server.private_key_pem.bytes(), None)
    with BarnabasBroker(tmp_path) as alone:
        pass

    def convert(*options):
        settings = AUTHORIZER | {"ssl.keystore.type": "PEM", "ssl.keystore.location": certificates.keystore}
        config.write_text(
            format_properties(settings | {"listeners": "SSL://127.0.0.1:9093", "num.partitions": 7})
        )
        own = "--config", config, "--controller-dir", tmp_path / "c", "--execute"
        line = ["cluster", "convert", alone.data_dir, *own, "--controller-address=127.0.0.1:9094", *options]
        return CliRunner().invoke(root, list(map(str, line)), catch_exceptions=False)

    assert "PKCS #8" in convert().stderr
    pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    certificates.keystore.write_bytes(
        key.private_bytes(*pkcs8) + certificates.server.cert_chain_pems[0].bytes()
    )
    for options, said in (
        (["--controller-address=localhost:9093"], "port 9093 is that of listener SSL"),
        (["--replication-port=9094"], "port 9094"),
        (["--broker=kafka2"], "other machines cannot reach 127.0.0.1"),
        (["--broker=127.0.0.1"], "a host of its own"),
        (["--broker=127.0.0.2", "--controller-id=2"], "node id 2"),
        (["--controller-address=other.example:9094"], "certificate for other.example"),
    ):
        assert said in convert(*options).stderr
        assert not {"c", "cluster"} & set(os.listdir(tmp_path))
    if os.geteuid() == 0:
        os.chown(alone.data_dir, 4242, 4242)
    done = convert("--broker=127.0.0.2")
    assert (done.exit_code, "not valid for 127.0.0.2" in done.stdout) == (0, True), done.output
    written = {path.name: path.read_text() for path in (tmp_path / "cluster").iterdir()}
    assert sorted(written) == [
        "broker-1.properties",
        "broker-2.properties",
        "controller-101.properties",
        "trusted.pem",
    ]
    assert "PRIVATE" not in written["trusted.pem"]
    controller = parse_properties(written["controller-101.properties"])
    assert (controller["num.partitions"], controller["default.replication.factor"]) == ("7", "2")
    assert controller["super.users"].startswith(f"{AUTHORIZER['super.users']};User:node-")
    for path in (*tmp_path.glob("c/**"), *tmp_path.glob("cluster/**")):
        assert (path.stat().st_uid, path.stat().st_mode & 0o007) == (alone.data_dir.stat().st_uid, 0), path
    assert convert("--broker=127.0.0.2").exit_code == 0
    assert "exists with other content" in convert("--broker=127.0.0.3").stderr
    assert {path.name: path.read_text() for path in (tmp_path / "cluster").iterdir()} == written


@pytest.fixture
def converting(tmp_path):
    """Return a function that converts a stopped node with the log directories `data` and `more`."""
    with BarnabasBroker(tmp_path) as alone:
        pass
    (tmp_path / "more").mkdir()
    own = {"log.dirs": f"{alone.data_dir},{tmp_path / 'more'}", "listeners": "PLAINTEXT://kafka1:9092"}

    def convert(*options, settings=(), env=None):
        (config := tmp_path / "server.properties").write_text(format_properties(own | dict(settings)))
        line = ["cluster", "convert", alone.data_dir, "--config", config, "--controller-dir", tmp_path / "c"]
        line += ["--controller-address=kafka1:9094", "--broker=kafka2", "--execute", *options]
        return CliRunner().invoke(root, list(map(str, line)), env=env, catch_exceptions=False)

    return convert


def broker_file(tmp_path, node_id):
    return parse_properties((tmp_path / "cluster" / f"broker-{node_id}.properties").read_text())


@pytest.mark.extended
def test_naming_the_first_log_directory_keeps_the_others(converting, tmp_path):
    assert converting().exit_code == 0
    assert broker_file(tmp_path, 1)["log.dirs"].endswith(f",{tmp_path / 'more'}")


@pytest.mark.extended
def test_convert_puts_nothing_into_a_directory_of_a_node(converting, tmp_path):
    for option, path in (("--controller-dir", "more/c"), ("--write-to", "more/f"), ("--write-to", "c/f")):
        assert f"choose another {option}" in converting(option, tmp_path / path).stderr
        assert not (tmp_path / path).exists()


@pytest.mark.extended
def test_a_further_broker_listens_on_no_address_of_the_first_machine(converting, tmp_path):
    kept = {"console.listener": "8080", "schema.registry.listener": "0.0.0.0:8081"}
    done = converting(settings=kept | {"metrics.listener": "10.0.0.1:9308", "broker.rack": "a"})
    assert "broker.rack=a" in done.stdout, done.output
    assert broker_file(tmp_path, 1)["metrics.listener"] == "10.0.0.1:9308"
    assert (kept | {"metrics.listener": "kafka2:9308"}).items() <= broker_file(tmp_path, 2).items()


@pytest.mark.extended
def test_convert_refuses_a_variable_that_would_override_the_nodes_login(converting, tmp_path):
    authorizer = {"authorizer.class.name": AUTHORIZER["authorizer.class.name"]}
    refused = converting(settings=authorizer, env={"KAFKA_SUPER_USERS": "User:admin"})
    assert (refused.exit_code, "a variable sets super.users" in refused.stderr) == (1, True), refused.output
    assert not (tmp_path / "cluster").exists()
    done = converting(env={"KAFKA_HOME": "/opt/kafka"})
    assert (done.exit_code, "variables" in done.stdout) == (0, False)


@pytest.mark.interop
@pytest.mark.timeout(400)
@pytest.mark.parametrize("first", [BARNABAS, pytest.param(KAFKA, marks=pytest.mark.slow)])
def test_after_conversion_records_offsets_and_an_open_transaction_can_move_to_another_broker(tmp_path, first):
    cluster = Cluster(tmp_path, [first, BARNABAS], [KAFKA])
    (controller,), old = cluster.controllers, cluster.brokers[1]
    for node in (controller, *cluster.brokers.values()):
        del node.properties["controller.quorum.voters"]
        node.properties["controller.quorum.bootstrap.servers"] = controller.bootstrap
    config = {"bootstrap.servers": cluster.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
    alone = BarnabasBroker(old.directory, overrides=QUICK)
    alone.port = old.port
    with alone, closing(Consumer(config | {"group.id": "g"})) as consumer:
        producer = Producer(config | {"transactional.id": "t", "transaction.timeout.ms": 300_000})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        for value in (b"consumed", b"next"):
            producer.produce("t", value)
        producer.flush(TIMEOUT_S)
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
    options = f"--controller-dir={controller.data_dir}", f"--controller-address={controller.bootstrap}"
    assert CliRunner().invoke(root, ["cluster", "convert", str(old.data_dir), *options]).exit_code == 0
    with cluster:
        for topic, partitions in (("t", 1), ("__consumer_offsets", 3), ("__transaction_state", 3)):
            for number in range(partitions):
                old.ask(requests.reassign(topic, number, [2]))
        eventually(lambda: all(one.replica_nodes == [2] for one in cluster.partitions()), "the reassignment")
        old.stop()
        producer.commit_transaction(TIMEOUT_S)
        with closing(Consumer(config | {"group.id": "g"})) as consumer:
            consumer.subscribe(["t"])
            assert consumer.poll(TIMEOUT_S).value() == b"next"
