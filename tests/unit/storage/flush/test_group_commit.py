"""Group commit in the log manager: which thread syncs, syncs at startup, and the cost of a roll."""

import random

import pytest

from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE, read_lines, write_offsets
from tests.support.group_commit_setup import SIZE, GroupCommitHarness, end, end_all
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch


def test_appends_and_rolls_above_the_checkpointed_recovery_point_do_not_sync_on_the_event_loop() -> None:
    machine = GroupCommitHarness()
    log = machine.log(batches=1)  # its partition.metadata is synced at once
    for number in range(10):
        machine.watch()
        log.append([batch()], leader_epoch=0)
        assert not [what for what in machine.operations if "sync" in what]
        machine.disk.on_operation = None
        if number % 2:
            end_all(machine.syncs)
    assert len(log.segments) == 4
    assert log.recovery_point == log.log_end_offset == 11
    assert log.durability.held is None


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("before", ["a checkpoint", "a shutdown", "a crash of another broker"])
def test_a_roll_at_a_checkpointed_recovery_point_needs_no_sync_to_survive_a_power_loss(before, seed) -> None:
    machine = GroupCommitHarness(segment_bytes=5 * SIZE, preallocate=True, index_interval_bytes=1)
    log = machine.log(batches=3)
    end_all(machine.syncs)
    if before == "a checkpoint":
        machine.checkpoint()
    elif before == "a shutdown":
        assert machine.manager.shutdown()
    else:
        write_offsets(machine.disk, f"/a/{RECOVERY_POINT_FILE}", {("t", 0): 3})
        machine.disk.crash(random.Random(0), keep_all=True)
    if before != "a checkpoint":
        machine.start()
        log = machine.log()
    machine.watch()
    log.roll()
    assert not [what for what in machine.operations if "sync" in what]
    machine.disk.sync_dir(log.path)  # the new segment's name outlasts the sealed one's indexes
    machine.disk.crash(random.Random(seed))
    machine.start()
    log = machine.log()
    sealed = log.segments.first
    assert (sealed.size, sealed.largest_timestamp, log.log_end_offset) == (3 * SIZE, FIRST_TIMESTAMP, 3)
    assert [sealed.offset_index.lookup(offset)[1] for offset in range(3)] == [0, SIZE, 2 * SIZE]


def test_a_running_brokers_checkpoint_still_vouches_for_its_last_batch() -> None:
    machine = GroupCommitHarness()
    path = machine.log(batches=3).segments.active.path(".log")
    end_all(machine.syncs)
    machine.checkpoint()
    assert read_lines(machine.disk, f"/a/{RECOVERY_POINT_FILE}") == ["t 0 +2"]
    machine.disk.open(path).truncate(3 * SIZE - 1)
    machine.disk.crash(random.Random(0), keep_all=True)
    machine.start()
    assert list(machine.manager.registry.damaged.unopened) == [("t", 0)], "damage was taken for a torn end"
    assert machine.disk.size(path) == 3 * SIZE - 1


def test_a_record_that_was_synced_just_before_a_kill_is_not_taken_for_a_torn_end() -> None:
    """This is why each sync is noted. With one note a second, startup would cut off the last two records."""
    machine = GroupCommitHarness(run=1, segment_bytes=9 * SIZE)
    for _ in range(3):
        path = machine.log(batches=1).segments.active.path(".log")
        end_all(machine.syncs)
    machine.disk.open(path).write_at(2 * SIZE - 1, [b"\xff"])
    machine.disk.crash(random.Random(0), keep_all=True)
    machine.start(run=2)
    assert machine.disk.size(path) == 3 * SIZE
    assert "wrong checksum" in machine.manager.registry.damaged.reasons()["t", 0]


def test_a_deletion_that_was_never_noted_is_not_taken_for_a_loss_after_a_second_crash() -> None:
    machine = GroupCommitHarness(run=1, file_delete_delay_ms=0)
    log = machine.log(batches=5)
    end_all(machine.syncs)
    machine.run_periodic_tasks()
    end_all(machine.others)
    machine.checkpoint()  # or startup would sync the log, and note its start with that
    note = machine.disk.open(f"{log.path}/.barnabas-synced")
    before = note.read_at(0, note.size())
    log.advance_log_start(3)
    note.write_at(0, [before])  # a power failure keeps the renames, but not the new note
    machine.others.clear()
    for run in (2, 3):
        machine.disk.crash(random.Random(0), keep_all=True)
        machine.start(run)
        machine.run_periodic_tasks()
        end_all(machine.others)
        assert machine.log().log_start_offset == 3
        assert not [name for name in machine.disk.list_dir(log.path) if name.endswith((".deleted", "-start"))]


def test_a_roll_at_an_uncheckpointed_recovery_point_lowers_that_point_instead_of_syncing() -> None:
    machine = GroupCommitHarness()
    log = machine.log(batches=3)
    end_all(machine.syncs)
    machine.watch()
    log.append([batch()], leader_epoch=0)
    assert "sync" not in machine.operations
    assert log.recovery_point == 2
    end_all(machine.syncs)
    assert log.recovery_point == 4


def test_group_commit_syncs_do_not_queue_behind_background_flushes() -> None:
    machine = GroupCommitHarness(flush_messages=4)
    log = machine.log(batches=3)
    log.roll()
    machine.run_periodic_tasks()
    assert len(machine.others) == 1, "the sealed segment"
    log.append([batch()], leader_epoch=0)
    assert len(machine.syncs) == 1
    end(machine.syncs)
    assert (log.recovery_point, log.durability.held) == (4, None)
    assert machine.released == [log]
    end(machine.others)
    assert log.recovery_point == 4


def test_topic_ids_and_appends_together_take_only_their_directorys_threads() -> None:
    machine, stored = GroupCommitHarness(), []
    registry = machine.manager.registry
    busy = [registry.get_or_create("busy", number, TOPIC_ID, machine.config) for number in range(30)]
    new = [registry.get_or_create("new", number, TOPIC_ID, machine.config) for number in range(30)]
    for log in new:
        registry.store_topic_id(log, stored.append)
    for log in busy:
        log.append([batch()], leader_epoch=0)
    while machine.syncs:
        assert len(machine.syncs) <= registry.config.flush_threads_per_data_dir
        end(machine.syncs)
    assert len(stored) == len(new)
    assert all(log.topic_id_durable for log in new)
    assert set(machine.released) == set(busy)


def test_the_periodic_flush_skips_a_log_that_is_being_synced() -> None:
    machine = GroupCommitHarness(flush_ms=0)
    machine.log(batches=4)
    machine.run_periodic_tasks()
    assert machine.others == []
    end_all(machine.syncs)
    assert machine.manager.statistics()["logs"] == 1


def test_a_scheduled_flush_releases_waiting_appends_once_fewer_than_flush_messages_are_unsynced() -> None:
    machine = GroupCommitHarness(flush_messages=3, flush_ms=0)
    log = machine.log(batches=2)
    machine.run_periodic_tasks()
    log.append([batch()], leader_epoch=0)
    assert log.durability.held is not None
    end(machine.others)
    assert log.recovery_point == 2
    assert log.durability.held is None, "one message is unsynced, and two may be"
    assert machine.released == [log]


@pytest.mark.parametrize("flush_messages", [1, 3, 4])
def test_startup_after_a_kill_syncs_a_log_with_at_least_flush_messages_unsynced_records(
    flush_messages: int,
) -> None:
    machine = GroupCommitHarness(flush_messages=flush_messages)
    machine.log(batches=3)
    machine.disk.crash(random.Random(0), keep_all=True)
    machine.start()
    log = machine.log()
    assert log.log_end_offset == 3
    assert log.recovery_point == (3 if flush_messages <= 3 else 0)
    if flush_messages == 1:
        for seed in range(20):
            machine.disk.crash(random.Random(seed))
            machine.start()
            assert machine.log().log_end_offset == 3


def test_shutdown_frees_the_leases_of_unfinished_syncs_and_syncs_their_data() -> None:
    machine = GroupCommitHarness(flush_messages=3)
    log = machine.log(batches=2)
    log.roll()
    machine.run_periodic_tasks()
    log.append([batch()], leader_epoch=0)
    assert len(machine.others) == len(machine.syncs) == 1
    files = [segment.leased for segment in log.segments]
    assert machine.manager.shutdown()
    assert [leased.holders for leased in files] == [0, 0]
    machine.disk.crash(random.Random(1))
    machine.start()
    assert machine.log().log_end_offset == 3


def test_sync_durations_and_counts_are_recorded() -> None:
    machine = GroupCommitHarness()
    machine.log(batches=2)
    work, done = machine.syncs.pop()
    machine.disk.on_operation = lambda what, _: machine.clock.advance_ms(5) if what == "sync" else None
    work()
    done(None)
    end_all(machine.syncs)
    times = machine.manager.registry.flush_times.statistics()
    assert sum(count for _, count in times.buckets) == 2
    assert times.sum_us == 10_000
    told = machine.manager.registry.group_commit.statistics()
    assert (told.appends, told.syncs, told.syncing, told.due) == (2, 2, 0, 0)
    assert told.files == 4, "the first time the names of the partition and of its file, too"
