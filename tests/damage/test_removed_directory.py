"""A partition's directory is removed under a running broker. No write is acknowledged and then lost."""

import errno
import os
import shutil
from contextlib import closing
from random import Random

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.storage.deletions import remove_tree
from barnabas.storage.notes import synced_note
from barnabas.storage.repair.write_back import write_back
from barnabas.system.disk import OsDisk, is_replaced
from barnabas.timing.steps import StepRunner
from harness.cluster import eventually
from harness.sim.disk import MemoryDisk
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.damage.replicas import PATH, VALUES, damaged, filled, stored, wait_until_healed
from tests.support.group_commit_setup import GroupCommitHarness, end_all
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.storage_setup import batch
from tests.unit.replica.flushed_setup import FlushedBroker, code


def values_on_disk(folder):
    return b"".join(path.read_bytes() for path in folder.glob("*.log"))


@pytest.mark.parametrize("flush_messages", [1, 2**63 - 1])
def test_the_records_of_its_active_segment_are_kept_and_other_partitions_go_on(tmp_path, flush_messages):
    setting, folder = f"log.flush.interval.messages={flush_messages}", tmp_path / "t-0"
    with ThreadedBroker(tmp_path, setting) as broker, Wire(broker.port) as wire:
        wire.make_topic("t"), wire.make_topic("other")
        assert wire.produce_values("t", [b"before"]) == E.NONE
        topic_id = (folder / "partition.metadata").read_bytes()
        shutil.rmtree(folder)
        assert wire.produce_values("t", [b"unnoticed"]) == E.NONE
        eventually(lambda: b"unnoticed" in values_on_disk(folder), "the copy")
        eventually(lambda: wire.produce_values("t", [b"after"]) == E.NONE, "a write")
        assert wire.produce_values("other", [b"v"]) == E.NONE
    assert (broker.clean, (folder / "partition.metadata").read_bytes()) == (True, topic_id)
    with ThreadedBroker(tmp_path, setting) as broker, Wire(broker.port) as wire:
        eventually(lambda: wire.produce_values("t", [b"restarted"]) == E.NONE, "a write")
        log = broker.broker._logs.registry.get("t", 0)
        assert (log.log_start_offset, log.log_end_offset, log.corruption) == (0, 4, None)


def test_the_only_copy_reports_its_lost_segments_and_keeps_the_active_one():
    with filled((1,)) as stage:
        remove_tree(stage.disks[1], PATH), stage.run_for(1500)
        assert stored(stage, 1) == VALUES[20:]
        assert damaged(stage, 1)
        stage.kill(1), stage.start(1), stage.run_for(1500)
        assert (stored(stage, 1), bool(damaged(stage, 1))) == (VALUES[20:], True)


@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "follower"])
def test_a_replica_gets_everything_back(node_id):
    with filled() as stage:
        remove_tree(stage.disks[node_id], PATH), stage.run_for(1500)
        wait_until_healed(stage, VALUES)
        assert stored(stage, node_id) == VALUES


def test_writes_are_refused_while_the_directory_cannot_be_made(monkeypatch):
    def refuse(_, path):
        raise OSError(errno.EACCES, "Permission denied", path)

    with filled((1,)) as stage:
        assert stage.produce(b"last") == E.NONE
        with monkeypatch.context() as patches:
            patches.setattr(MemoryDisk, "make_dir", refuse)
            remove_tree(stage.disks[1], PATH), stage.run_for(1500)
            assert stage.produce(b"refused") == E.KAFKA_STORAGE_ERROR
        stage.run_until(lambda: stage.produce(b"more") == E.NONE, every_ms=1000)
        assert stored(stage, 1) == [b"last", b"more"]


def test_nothing_is_written_into_an_empty_mount_point():
    machine = LogManagerHarness()
    log = machine.log(machine.start())
    log.append([batch()], leader_epoch=0)
    root = log.directory.path
    machine.disk.rename(root, "/unmounted"), machine.disk.make_dir(root)
    with pytest.raises(OSError, match="not the directory"):
        StepRunner().run(write_back(log))
    assert machine.disk.list_dir(root) == []


def test_a_sync_that_misses_the_directory_acknowledges_only_after_the_copy():
    broker = FlushedBroker()
    outcomes, log, disk = broker.append(), broker.partition().log, broker.logs.disk
    remove_tree(disk, log.path)
    assert broker.end_syncs() == 1, "no round is repeated while it must fail"
    assert (outcomes, log.recovery_point, log.directory.online) == ([], 0, True)
    StepRunner().run(write_back(log))
    broker.end_syncs()
    assert code(outcomes) is E.NONE
    disk.crash(Random(0))
    assert disk.size(log.segments.active.path(".log")) == log.size


def test_a_removal_among_many_logs_is_noticed_within_five_seconds():
    machine = LogManagerHarness()
    manager = machine.start()
    logs = [manager.registry.get_or_create("t", number, None, machine.config) for number in range(700)]
    logs[0].append([batch()], leader_epoch=0)
    remove_tree(machine.disk, logs[0].path)
    for _ in range(5):
        machine.clock.advance_ms(1000)
        manager.handle_timer(machine.clock.monotonic_ms())
    assert logs[0].lacks_active_file()


@pytest.mark.parametrize("failing", ["sync", "sync_dir"])
def test_a_full_disk_fails_the_sync_of_a_log_start_only_with_a_warning(failing, caplog):
    def fail(what, path):
        if what == failing:
            raise OSError(errno.ENOSPC, "No space left on device", path)

    disk = MemoryDisk()
    disk.make_dirs(PATH)
    synced_note.sync_start(disk, PATH)
    synced_note.write_synced(disk, PATH, 1, synced_note.Synced(5, 9))
    assert not caplog.text
    disk.on_operation = fail
    synced_note.sync_start(disk, PATH)
    assert f"cannot sync {PATH}/{synced_note.SYNCED_FILE}" in caplog.text


@pytest.mark.parametrize("way", ["after the write-back", "file by file", "before it is noticed"])
def test_a_directory_that_is_put_back_does_not_take_the_open_files_place(tmp_path, way):
    data, away = tmp_path / "data", tmp_path / "away"
    folder = data / "t-0"
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        assert wire.produce_values("t", [b"before"]) == E.NONE
        if way == "before it is noticed":
            shutil.copytree(folder, away)
        else:
            folder.rename(away)
            eventually(lambda: b"before" in values_on_disk(folder), "the copy")
        eventually(lambda: wire.produce_values("t", [b"meanwhile"]) == E.NONE, "a write")
        if way == "file by file":
            for path in away.iterdir():
                path.replace(folder / path.name)
        else:
            folder.rename(tmp_path / "replaced"), away.rename(folder)
        eventually(lambda: wire.produce_values("t", [b"unnoticed"]) == E.NONE, "a write")
        eventually(lambda: b"unnoticed" in values_on_disk(folder), "the second copy")
        assert [b"before" in path.read_bytes() for path in folder.glob("*.quarantine")] == [True]
    with ThreadedBroker(data) as broker, Wire(broker.port) as wire:
        eventually(lambda: wire.produce_values("t", [b"restarted"]) == E.NONE, "a write")
        assert broker.broker._logs.registry.get("t", 0).log_end_offset == 4


def test_a_volume_with_unstable_inode_numbers_has_no_replaced_files(tmp_path, monkeypatch):
    with closing(OsDisk().open(path := str(tmp_path / "file"), create=True)) as file:
        monkeypatch.setattr(os.path, "samestat", lambda *_: False)
        file.write_at(0, [b"appended"])
        assert not is_replaced(file, path)


def test_withheld_records_are_released_if_the_directory_returns_by_itself():
    machine = GroupCommitHarness()
    log = machine.log(batches=1)
    machine.disk.rename(log.path, "/away")
    end_all(machine.syncs)
    assert log.durability.held is not None
    machine.disk.rename("/away", log.path)
    machine.run_periodic_tasks()
    end_all(machine.syncs)
    assert (log.durability.held, log.recovery_point) == (None, 1)


def test_its_topic_can_be_deleted_before_the_broker_notices():
    machine = GroupCommitHarness()
    log = machine.log(batches=1)
    remove_tree(machine.disk, log.path)
    machine.manager.registry.delete("t", 0)
    assert log.directory.online


@pytest.mark.parametrize("is_back", [False, True])
@pytest.mark.parametrize("name", ["", "/partition.metadata.tmp"])
def test_work_that_misses_it_does_not_take_the_log_directory_offline(name, is_back):
    machine = GroupCommitHarness()
    log = machine.log(batches=1)
    if not is_back:
        remove_tree(machine.disk, log.path)
    error = log.directory.failed(FileNotFoundError(errno.ENOENT, "missing", log.path + name), "working")
    assert (error.code, log.directory.online) == (E.KAFKA_STORAGE_ERROR, True)
    assert log.lacks_active_file() != is_back


def test_a_note_that_cannot_be_written_does_not_cost_the_only_copy():
    def fail(_, path):
        if path.endswith(synced_note.SYNCED_FILE):
            raise OSError(errno.EIO, "Input/output error", path)

    machine = GroupCommitHarness()
    log = machine.log(batches=2)
    end_all(machine.syncs)
    path, size = log.segments.active.path(".log"), log.size
    remove_tree(machine.disk, log.path)
    machine.disk.on_operation = fail
    assert not machine.manager.shutdown()
    assert machine.disk.size(path) == size
