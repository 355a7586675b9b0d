"""A partition's directory is removed under a running broker. No write is acknowledged and then lost."""

import errno
import shutil
from random import Random

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.storage import log_notes
from barnabas.storage.deletions import remove_tree
from barnabas.storage.repair.write_back import write_back
from barnabas.timing.steps import StepRunner
from harness.cluster import eventually
from harness.sim.disk import MemoryDisk
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.damage.replicas import PATH, VALUES, damaged, filled, stored, wait_until_healed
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
    log_notes.sync_start(disk, PATH, with_name=True)
    log_notes.write_synced(disk, PATH, 1, log_notes.Synced(5, 9))
    assert not caplog.text
    disk.on_operation = fail
    log_notes.sync_start(disk, PATH, with_name=True)
    assert f"cannot sync {PATH}/{log_notes.SYNCED_FILE}" in caplog.text
