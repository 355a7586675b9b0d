"""`barnabas cluster convert`: from a standalone directory to a cluster."""

import random
from contextlib import closing, suppress
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.cli.root import root
from barnabas.metadata.image import Endpoint
from barnabas.metadata.records import MetadataError
from barnabas.operations.offline.conversion import convert
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, QUICK, TIMEOUT_S, Cluster, eventually
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import Stage, values_of
from tests.support.seeded_entropy import SeededEntropy


class PowerLossError(Exception):
    pass


def standalone(stage):
    """Replace the cluster with broker 1 alone, on a disk that the controller shares."""
    for node_id in (1, 2, 3, CONTROLLER):
        stage.kill(node_id)
    stage.disks = dict.fromkeys((1, CONTROLLER), MemoryDisk(stage.clock))
    stage.start(1, process_roles="broker,controller", controller_quorum_voters="")
    stage.create([(1,)])
    stage.produce(b"kept")
    return stage.disks[1]


def run(stage, target="/controller", node_id=CONTROLLER):
    endpoint = Endpoint(name="CONTROLLER", host="localhost", port=CONTROLLER)
    convert(
        "/data",
        target,
        node_id,
        endpoint,
        disk=stage.disks[1],
        clock=stage.clock,
        entropy=SeededEntropy(stage.random),
    )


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
