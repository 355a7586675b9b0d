"""The commands and steps of docs/guides/backup.md restore what was backed up."""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster import requests
from tests.support.globbing import files

PAGE = Path(__file__).parents[2] / "docs/guides/backup.md"
BACK_UP, RESTORE, END_HOLD, PACK, UNPACK = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
BATCHES = [build_batch([bytes([number]) * 3000]) for number in range(18)]


def run(block, data_dir):
    script = block.replace("/var/lib/barnabas", str(data_dir)).replace("/var/backups", str(data_dir.parent))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["sh", "-ec", script], env=os.environ | {"PATH": path}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.extended
def test_a_standalone_broker_with_a_tiered_topic_is_restored_from_a_backup(tmp_path):
    def append(wire, batches, local_start):
        assert {wire.produce("t", batch).error_code for batch in batches} == {0}
        wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == local_start, "uploads")

    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wire.make_topic("t", 1, **TIERED)
        append(wire, BATCHES[:9], 6)
    run(BACK_UP, broker.data_dir)
    shutil.copytree(tmp_path / "store", tmp_path / "copy")
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        wire.delete_records("t", 9)
        wait_until(lambda: not files(tmp_path, "store/**/*.log"), "the deletion")
    owner = broker.data_dir.stat().st_uid
    run(RESTORE + "barnabas doctor /var/lib/barnabas", broker.data_dir)
    assert {path.lstat().st_uid for path in broker.data_dir.rglob("*")} == {owner}
    shutil.rmtree(tmp_path / "store")
    (tmp_path / "copy").rename(tmp_path / "store")
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        append(wire, BATCHES[9:], 15)
        assert list(wire.scan("t")) == [batch[16:] for batch in BATCHES]


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_a_restore_keeps_expired_records_until_the_guides_step_ends_the_hold(tmp_path, policy):
    prompt = {"log.initial.task.delay.ms": "100", "log.retention.check.interval.ms": "100"}
    # Each batch fills a segment. The cleaner, which applies retention too, starts only for a sealed one.
    batches = [build_batch([bytes(3000)], key=key) for key in (b"a", b"b")]
    without_cleaner = {"log.cleaner.enable": "false"}
    with BarnabasBroker(tmp_path, overrides=without_cleaner) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", retention_ms="1", cleanup_policy=policy, internal_segment_bytes="4000")
        assert {wire.produce("t", batch).error_code for batch in batches} == {0}
    run(BACK_UP + RESTORE, broker.data_dir)
    with BarnabasBroker(tmp_path, overrides=prompt) as broker, Wire(broker.port) as wire:
        time.sleep(2)
        assert bytes(wire.fetch("t", 0).records)[16:] == batches[0][16:]
        run(END_HOLD, broker.data_dir)
        wait_until(lambda: wire.fetch("t", 0).error_code, "retention after the hold")


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "controller", [BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.slow, pytest.mark.java])]
)
def test_a_restored_cluster_has_the_records_of_its_backup_and_accepts_new_ones(tmp_path, controller):
    def append(batch):
        request = requests.produce(topic_id, 0, batch, timeout_ms=30_000)
        cluster.wait_in_sync()
        eventually(lambda: not requests.result(cluster.leader("t").ask(request)).error_code, "an append")

    def while_stopped(block):
        nodes = [*cluster.brokers.values(), *cluster.controllers]
        for node in nodes:
            node.stop()
        for node in nodes:
            run(block, node.data_dir)
        for node in reversed(nodes):
            node.start()

    with Cluster(tmp_path, controllers=[controller]) as cluster:
        topic_id = cluster.create_topic("t")
        append(BATCHES[0])
        while_stopped(PACK)
        append(BATCHES[1])
        while_stopped(UNPACK)
        append(BATCHES[2])
        for node in cluster.live:
            assert (node.data_dir / "barnabas-expiry-hold").read_text(), "the broker has not begun the hold"
            log = node.log_bytes("t", 0)
            found = [log[at + 16 : at + header.size_bytes] for at, header in iter_batches(log)]
            assert found == [BATCHES[0][16:], BATCHES[2][16:]]
