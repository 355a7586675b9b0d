"""Whatever brokers and tools leave in a log directory has a row in the table of the broker's files."""

import os
import shutil

import pytest

from barnabas.base import broker_files
from barnabas.base.broker_files import Backup, Place
from barnabas.protocol import messages as m
from barnabas.system.disk import OsDisk
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, Cluster
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.backup.support import assert_filled, fill, run, take
from tests.support.left_files import undeclared_files

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def assert_declared(*roots):
    undeclared = [path for root in roots for path in undeclared_files(OsDisk(), str(root))]
    assert not undeclared, "add a row to base/broker_files.py"


def test_a_standalone_broker_its_backups_and_its_repairs_leave_only_declared_files(tmp_path):
    broker = tiered_broker(tmp_path / "broker", overrides=AUTHORIZER)
    data = broker.data_dir
    with broker, TieredWire(broker.port) as wire:
        fill(wire, "plain")
        fill(wire, "tiered", **TIERED | {"internal_segment_bytes": "2000"})
        fill(wire, "gone", **TIERED)
        producer_id = wire.ask(m.InitProducerIdRequest(transactional_id=None), 4).producer_id
        wire.append("plain", build_batch([b"v"], producer_id=producer_id, producer_epoch=0, base_sequence=0))
        wait_until(lambda: wire.lookup("tiered", EARLIEST_LOCAL).offset > 2, "the uploads")
        wire.delete_records("tiered", 2)
        wire.delete_topic("gone")
        take([data], tmp_path / "running")
        broker.kill()
        assert_declared(data, tmp_path / "running")
        broker.start()
    assert_declared(data)
    take([data], tmp_path / "stopped")
    with (data / f"plain-0/{2:020d}.log").open("r+b") as file:
        file.seek(100)
        file.write(b"corrupt")
    assert "plain-0" in run("doctor", data, "--repair", "drop-batches").stdout
    assert list(data.glob("plain-0/*.quarantine"))
    assert_declared(data, tmp_path / "stopped")
    assert run("restore", tmp_path / "running", data).returncode == 0
    assert_declared(data)


@pytest.mark.extended
def test_a_cluster_leaves_only_declared_files(tmp_path):
    with Cluster(tmp_path, [BARNABAS, BARNABAS]) as cluster:
        cluster.create_topic("t", [[1, 2]])
        cluster.wait_in_sync("t")
        with Wire(cluster.leader("t").port) as wire:
            wire.append("t", build_batch([b"v"]))
        cluster.brokers[2].stop()
    assert_declared(*(node.data_dir for node in (*cluster.controllers, *cluster.brokers.values())))


@pytest.mark.parametrize("is_running", [True, False])
def test_a_backup_carries_the_files_that_the_table_says(tmp_path, is_running):
    with BarnabasBroker(tmp_path / "broker", overrides=AUTHORIZER) as broker, Wire(broker.port) as wire:
        fill(wire, "t")
        broker.stop()
        data, copy = broker.data_dir, tmp_path / "copy"
        (data / f"t-0/{0:020d}.log.1.quarantine").write_bytes(b"x")
        (data / broker_files.KERBEROS_PAUSE.name).write_text("{}")
        (data / broker_files.CORRUPT_TIERED_PURGES.name).write_text("x")
        if is_running:
            broker.start()
        take([data], copy)
        carried = {Backup.COPIED, Backup.FROM_MEMORY, *([] if is_running else [Backup.IF_STOPPED])}
        for folder, place in ("", Place.ROOT), ("t-0", Place.PARTITION):
            for name in os.listdir(data / folder):
                kind = broker_files.kind_of(name, place)
                if kind.backup is not Backup.REWRITTEN:
                    assert (copy / folder / name).exists() == (kind.backup in carried), name


@pytest.mark.extended
def test_missing_first_segments_can_be_put_back_into_the_backup_of_a_running_broker(tmp_path):
    with BarnabasBroker(tmp_path / "broker") as broker, Wire(broker.port) as wire:
        fill(wire, "t")
    (tmp_path / "away").mkdir()
    for path in broker.data_dir.glob(f"t-0/{0:020d}.*"):
        shutil.move(path, tmp_path / "away")
    with broker:
        take([broker.data_dir], tmp_path / "copy")
    shutil.copytree(tmp_path / "away", tmp_path / "copy/t-0", dirs_exist_ok=True)
    with BarnabasBroker(tmp_path / "next", data_dir=tmp_path / "copy") as broker, Wire(broker.port) as wire:
        assert_filled(wire, "t")
