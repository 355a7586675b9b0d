"""What a backup holds, what it refuses, and what it leaves when it fails."""

import errno
import json
import os
import shutil
import subprocess
import time
from contextlib import ExitStack, closing

import pytest

from barnabas.net.local_client import LocalConnection, ask, socket_path
from barnabas.operations.backup.destination import Destination
from barnabas.operations.backup.source import BackupError
from barnabas.system.disk import OsDisk, OsFile
from harness import kafka
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, Cluster
from harness.releases import PREVIOUS_RELEASE, release_program
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.backup.support import (
    BATCHES,
    assert_filled,
    fill,
    findings,
    links_in,
    run,
    take,
    wait_until_released,
)

slow, extended = pytest.mark.slow, pytest.mark.extended


@pytest.fixture
def broker(tmp_path):
    with BarnabasBroker(tmp_path / "broker") as started, TieredWire(started.port) as started.wire:
        fill(started.wire, "t")
        yield started


@pytest.fixture
def copy(tmp_path):
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups/copy"


def last_backup_s(broker):
    return ask(socket_path(broker.data_dir), "statistics", {"partitions": False})["last_backup_s"]


@pytest.mark.extended
def test_a_backup_shows_its_moment_although_the_topics_change_while_it_copies(broker, copy, tmp_path):
    def change():
        wire.delete_topic("gone")
        wire.append("t", BATCHES[0])
        wire.delete_records("t", 10)
        with pytest.raises(BackupError, match="another backup"):
            take([broker.data_dir], tmp_path / "second")

    wire, began_s = broker.wire, int(time.time())
    fill(wire, "gone", preallocate="true")
    wire.make_topic("empty")
    wire.delete_records("t", 3)
    assert last_backup_s(broker) == 0
    made = take([broker.data_dir], copy, then=change)
    assert began_s <= last_backup_s(broker) == made.time_s <= time.time()
    assert (made.partitions, made.warnings, findings(copy)) == (3, [], [])
    wait_until_released(broker.data_dir)
    with BarnabasBroker(tmp_path / "restored", data_dir=copy) as restored, Wire(restored.port) as wire:
        assert_filled(wire, "gone")
        assert_filled(wire, "t", start=3)
        assert (wire.fetch("t", 2).error_code, last_backup_s(restored)) == (1, 0)
    assert "WARNING" not in restored.log_path.read_text()


@extended
def test_mistakes_are_refused_and_overwrite_nothing(broker, copy, tmp_path):
    data, kept = broker.data_dir, copy.with_name("kept")
    kept.write_text("kept")
    (tmp_path / "link").symlink_to(data)
    (tmp_path / "dangling").symlink_to(copy)
    for _ in ("running", "stopped"):
        for roots, path, message in (
            ([data], kept, "not an empty directory"),
            ([data], copy.parent, "not an empty directory"),
            ([data], tmp_path / "dangling", "not an empty directory"),
            ([data], tmp_path / "unmounted/copy", "create or mount"),
            ([data], tmp_path / "link/t-0/copy", "inside the data directory"),
            ([copy.parent], copy, "not a data directory"),
            ([data, copy.parent], copy, "not one of this broker's|not a data directory"),
        ):
            with pytest.raises(BackupError, match=message):
                take(roots, path)
            wait_until_released(data)
        broker.stop()
    assert "no broker" in run("backup", "--wait=0", data, copy).stderr
    with closing(OsDisk().lock(f"{data}/.lock")), pytest.raises(BackupError, match="in use"):
        take([data], copy)
    assert (list(copy.parent.iterdir()), kept.read_text()) == ([kept], "kept")


def test_a_destination_that_somebody_else_has_filled_is_left_alone(copy):
    copy.mkdir()
    (copy / "meta.properties").write_text("kept")
    destination = Destination(OsDisk(), str(copy))
    with pytest.raises(BackupError, match="no longer empty"):
        destination.create(0)
    destination.discard()
    assert [one.read_text() for one in copy.iterdir()] == ["kept"]


@extended
def test_a_failed_backup_leaves_nothing(broker, copy, monkeypatch):
    def fail(*_):
        raise OSError(errno.EIO, "it broke")

    def flip():
        (segment,) = copy.parent.glob(f"*/t-0/{2:020d}.log")
        segment.write_bytes(segment.read_bytes()[:-1] + b"x")

    for at, then, message in (
        ("copying", lambda: monkeypatch.setattr(OsFile, "write_at", fail), "it broke"),
        ("syncing", lambda: monkeypatch.setattr(OsFile, "sync", fail), "it broke"),
        ("verifying", flip, "the copy is damaged: t-0"),
        ("copying", broker.kill, "the broker has stopped"),
    ):
        assert last_backup_s(broker) == 0
        with pytest.raises(BackupError, match=message):
            take([broker.data_dir], copy, at=at, then=then)
        monkeypatch.undo()
        wait_until_released(broker.data_dir)
        assert list(copy.parent.iterdir()) == []


@extended
def test_an_interrupted_or_shortened_backup_is_not_taken_for_a_whole_one(broker, copy, tmp_path):
    left = tmp_path / "left"
    copy.mkdir()
    take([broker.data_dir], copy, at="syncing", then=lambda: shutil.copytree(copy, left))
    broker.stop()
    for arguments in (
        ["serve", "--listen=127.0.0.1:0", "--data-dir", left],
        ["doctor", left, "--repair=lossless"],
        ["doctor", broker.data_dir, "--restore", left / "t-0"],
        ["backup", left, tmp_path / "again"],
    ):
        done = run(*arguments)
        assert (done.returncode > 0, "did not finish" in done.stderr) == (True, True), done
    for number, name in enumerate([*copy.glob("*/*.log"), copy / "t-0"]):
        shortened = shutil.copytree(copy, tmp_path / str(number))
        (shortened / name.relative_to(copy)).rename(tmp_path / f"removed{number}")
        assert findings(shortened), name
    assert run("doctor", broker.data_dir, "--restore", copy / "t-0").returncode == 0


@pytest.mark.parametrize("separate", [pytest.param(False, marks=extended), pytest.param(True, marks=slow)])
@pytest.mark.parametrize("state", ["running", *(pytest.param(one, marks=slow) for one in ("stop", "kill"))])
def test_all_log_directories_and_the_metadata_directory_are_copied(tmp_path, copy, state, separate):
    def on(first, second, metadata):
        overrides = {"log.dirs": f"{first},{second}", "metadata.log.dir": str(metadata)}
        return BarnabasBroker(tmp_path, data_dir=first, overrides=overrides)

    roots = [tmp_path / name for name in ("one", "two", "metadata")]
    with on(*roots) as broker, Wire(broker.port) as wire:
        fill(wire, "t", 2)
        if state != "running":
            getattr(broker, state)()
            for some, message in ((roots[:2], "no metadata log"), (roots[1:], "another log directory")):
                with pytest.raises(BackupError, match=message):
                    take(some, copy)
        made = take(roots[:1] if state == "running" else roots, copy, separate=separate)
    copies = [copy / name for name in "123"] if separate else [copy] * 3
    assert made.directories == dict(zip(map(str, roots), map(str, copies), strict=True))
    assert findings(*dict.fromkeys(copies)) == []
    with (
        on(*copies) if separate else on(copy, tmp_path / "new", copy) as restored,
        Wire(restored.port) as wire,
    ):
        assert_filled(wire, "t", 0)
        assert_filled(wire, "t", 1)
    if state == "stop":
        shutil.rmtree(next(roots[1].glob("t-?")))
        with pytest.raises(BackupError, match="is missing"):
            take(roots, tmp_path / "lacking", separate=separate)


@slow
def test_the_offsets_that_only_tiered_storage_has_are_named(tmp_path, copy):
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        fill(wire, "t", **TIERED | {"internal_segment_bytes": "2000"})
        wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == 8, "uploads")
        done = run("backup", broker.data_dir, copy)
    assert "not included: offsets 0 to 7 of t-0" in done.stdout, done
    assert [line.split(": ")[1] for line in done.stderr.splitlines()] == ["copying", "verifying", "syncing"]
    assert {one.stat().st_mode & 0o077 for one in (copy, *copy.rglob("*"))} == {0}
    report = json.loads(run("backup", broker.data_dir, tmp_path / "again", "-o", "json").stdout)
    assert report["remote_offsets"] == {"t-0": {"first": 0, "last": 7}}
    shutil.rmtree(broker.data_dir)
    copy.rename(broker.data_dir)
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port) as wire:
        assert list(wire.scan("t")) == [batch[16:] for batch in BATCHES]


@slow
def test_the_nodes_of_a_cluster_refuse_and_name_the_procedure(tmp_path, copy):
    with Cluster(tmp_path, controllers=[BARNABAS]) as cluster:
        for node in (cluster.live[0], *cluster.controllers):
            for _ in ("running", "stopped"):
                with pytest.raises(BackupError, match="Stop all brokers and then all controllers"):
                    take([node.data_dir], copy)
                node.kill()


@slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("reader", ["this", "previous", pytest.param("kafka", marks=pytest.mark.java)])
def test_other_brokers_open_a_backup_and_remove_the_links_that_two_kills_left(broker, copy, tmp_path, reader):
    take([broker.data_dir], copy)
    with closing(LocalConnection(socket_path(broker.data_dir), 60)) as connection:
        connection.ask("backup_begin")
        broker.kill()
    assert links_in(broker.data_dir)
    program = release_program(PREVIOUS_RELEASE, tmp_path / "release") if reader == "previous" else None
    overrides = {
        "log.retention.ms": "-1",
        "log.segment.delete.delay.ms": "1",
        "log.initial.task.delay.ms": "1",
    }
    for data_dir in (copy, broker.data_dir):
        if reader == "kafka":
            other = kafka.running(tmp_path, data_dir=data_dir, overrides=overrides)
        else:
            other = BarnabasBroker(tmp_path, data_dir=data_dir, program=program)
        with other as started, Wire(started.port) as wire:
            wait_until_released(data_dir)
            assert_filled(wire, "t")


@slow
def test_a_backup_that_hangs_loses_its_hold(tmp_path, copy):
    with (
        BarnabasBroker(tmp_path, overrides={"connections.max.idle.ms": "1000"}) as broker,
        pytest.raises(BackupError),
    ):
        take([broker.data_dir], copy, then=lambda: wait_until_released(broker.data_dir))
    assert list(copy.parent.iterdir()) == []


@slow
def test_a_disk_that_fills_ends_the_backup_and_a_small_destination_is_refused(tmp_path, copy):
    def fill_disk():
        (small / "filler").write_bytes(bytes(shutil.disk_usage(small).free - 100_000))
        wait_until_released(broker.data_dir)

    small = tmp_path / "small"
    small.mkdir()
    with ExitStack() as stack:
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", small], check=False).returncode:
            pytest.skip("cannot mount a file system")
        stack.callback(subprocess.run, ["umount", small], check=True)
        broker = stack.enter_context(BarnabasBroker(tmp_path, data_dir=small / "data"))
        take([broker.data_dir], tmp_path / "elsewhere")
        with pytest.raises(BackupError, match="nearly full"):
            take([broker.data_dir], copy, then=fill_disk)
        with pytest.raises(BackupError, match="free bytes"):
            Destination(OsDisk(), str(small / "copy")).create(shutil.disk_usage(small).free)
        assert os.listdir(copy.parent) == []


@slow
def test_a_backup_by_root_leaves_a_lock_file_that_the_brokers_user_can_open(broker, copy):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    broker.stop()
    lock = broker.data_dir / ".lock"
    lock.unlink()
    os.chown(broker.data_dir, 10001, 10002)
    broker.data_dir.chmod(0o770)
    assert run("backup", broker.data_dir, copy).returncode == 0
    assert (lock.stat().st_uid, lock.stat().st_gid, lock.stat().st_mode & 0o777) == (10001, 10002, 0o660)


@slow
@pytest.mark.java
@pytest.mark.timeout(600)
def test_a_directory_that_apache_kafka_wrote_is_backed_up_before_and_after_its_takeover(tmp_path):
    data, copies = tmp_path / "data", [tmp_path / "stopped", tmp_path / "running"]
    with (
        kafka.running(tmp_path, data_dir=data, overrides={"log.retention.ms": "-1"}) as other,
        Wire(other.port) as wire,
    ):
        wire.make_topic("t", internal_segment_bytes="2000")
        wait_until(lambda: not wire.fetch("t", 0).error_code, "the partition")
        for batch in BATCHES:
            wire.append("t", batch)
        other.stop()
    assert take([data], copies[0]).warnings == []
    with BarnabasBroker(tmp_path, data_dir=data):
        assert take([data], copies[1]).warnings == []
    for one in copies:
        with BarnabasBroker(tmp_path, data_dir=one) as restored, Wire(restored.port) as wire:
            assert_filled(wire, "t")
