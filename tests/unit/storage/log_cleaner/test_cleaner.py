"""Log cleaner scheduling: which log is cleaned when, how many at once, and what aborts a cleaning."""

import errno
from dataclasses import replace
from unittest.mock import Mock

import pytest

from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE, read_offsets, write_offsets
from barnabas.storage.log_cleaner import selection
from barnabas.storage.producer_state.entry import ProducerState
from barnabas.storage.topic_partition import TopicPartition
from harness.batches import build_batch
from tests.support.cleaner_setup import BACKOFF_MS, CleanerHarness
from tests.support.slices import slow_runner


def test_the_dirtiest_log_is_cleaned_first_and_then_the_next() -> None:
    machine = CleanerHarness()
    machine.log("half", 40)
    machine.manager.registry.checkpoints.cleaner_offsets[TopicPartition("half", 0)] = 15
    machine.log("whole", 40)
    machine.log("plain", 40, cleanup_policy=frozenset({"delete"}))
    machine.start()
    assert machine.cleaned_topics == ["whole"], "one at a time"
    machine.work()
    assert machine.cleaned_topics == ["whole", "half"], "nothing rests while there is something to do"
    assert not machine.cleaner.running


def test_one_log_per_thread_is_cleaned_and_they_share_the_buffer_and_io_quota() -> None:
    machine = CleanerHarness(threads=2)
    for topic in "abc":
        machine.log(topic, 40)
    machine.start()
    assert len(machine.tasks) == 2
    assert machine.tasks[0].dedupe_buffer_bytes == machine.config.dedupe_buffer_bytes // 2
    assert machine.tasks[0].io_bytes_per_second_max == machine.config.io_bytes_per_second_max / 2
    machine.work()
    assert sorted(machine.cleaned_topics) == ["a", "b", "c"]


def test_a_cleaned_log_is_cleaned_again_only_after_new_records_and_the_backoff() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40, min_cleanable_dirty_ratio=0.5)
    machine.start()
    machine.work()
    assert machine.cleaner.statistics().cleaned == 1
    kept = log.segments.size
    machine.sleep(BACKOFF_MS)
    assert len(machine.tasks) == 1
    machine.append(log, 40)
    log.flush()
    machine.sleep(BACKOFF_MS - 1)
    assert len(machine.tasks) == 1, "it is looked at every log.cleaner.backoff.ms"
    machine.sleep(1)
    machine.work()
    assert len(machine.tasks) == 2
    assert machine.tasks[1].first_dirty_offset == machine.tasks[0].first_uncleanable_offset
    assert log.segments.size < kept + 40 * 110


def test_the_cleaner_offset_is_checkpointed_and_reloaded() -> None:
    machine = CleanerHarness(directories=("/a", "/b"))
    log = machine.log("t", 40)
    machine.start()
    machine.work()
    reached = machine.tasks[0].first_uncleanable_offset
    directory = log.directory.path
    assert machine.text(f"{directory}/cleaner-offset-checkpoint") == f"0\n1\nt 0 {reached}\n"
    assert machine.manager.shutdown()
    again = machine.make_manager(("/a", "/b"))
    assert again.registry.checkpoints.cleaner_offsets == {TopicPartition("t", 0): reached}


def test_a_recreated_log_is_dirty_from_its_start() -> None:
    machine = CleanerHarness()
    machine.log("t", 40)
    machine.start()
    machine.work()
    machine.manager.registry.delete("t", 0)
    assert machine.text("/a/cleaner-offset-checkpoint") == "0\n0\n"
    machine.log("t", 40)
    assert TopicPartition("t", 0) not in machine.manager.registry.checkpoints.cleaner_offsets


def test_a_cleaner_offset_beyond_the_log_end_is_dropped_at_startup() -> None:
    machine = CleanerHarness()
    machine.log("t", 40)
    machine.manager.registry.checkpoints.cleaned_to(
        TopicPartition("t", 0), machine.manager.directories[0], 41
    )
    assert machine.manager.shutdown()
    assert machine.make_manager(("/a",)).registry.checkpoints.cleaner_offsets == {}


def test_checkpoint_entries_of_missing_logs_are_removed_from_the_file() -> None:
    machine = CleanerHarness()
    machine.log("t", 40)
    assert machine.manager.shutdown()
    write_offsets(machine.disk, "/a/cleaner-offset-checkpoint", {TopicPartition("gone", 0): 7})
    machine.make_manager(("/a",))
    assert machine.text("/a/cleaner-offset-checkpoint") == "0\n0\n"


def test_a_truncation_lowers_the_cleaner_offset() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.start()
    machine.work()
    key = TopicPartition("t", 0)
    assert machine.manager.registry.checkpoints.cleaner_offsets[key] > 20
    log.truncation.truncate_to(20)
    assert machine.manager.registry.checkpoints.cleaner_offsets[key] <= 20


def test_a_log_is_synced_to_its_end_before_it_is_cleaned() -> None:
    """Once a record is removed, the record or marker that justified it must survive a crash."""
    machine = CleanerHarness()
    log = machine.log("t")
    machine.append(log, 40)
    assert log.recovery_point == 0
    machine.start()
    assert machine.tasks == []
    sync, done = machine.syncs.pop()
    machine.append(log, 1)
    sync()
    done(None)
    machine.turn()
    assert machine.cleaned_topics == ["t"]
    assert log.recovery_point >= machine.tasks[0].first_uncleanable_offset


def test_no_cleaning_starts_if_its_sync_fails_or_the_log_is_truncated_first() -> None:
    machine = CleanerHarness(directories=("/a", "/b"))
    log, other = machine.log("t"), machine.log("u")
    for one in (log, other):
        machine.append(one, 40)
    machine.start()
    for one, error in ((log, None), (other, OSError(errno.EIO, "input/output error"))):
        _, done = machine.syncs.pop()
        if error is None:
            one.truncation.truncate_to(0)
        done(error)
        machine.turn()
    assert machine.tasks == []
    assert [directory.path for directory in machine.offline] == [other.directory.path]


def test_a_partition_that_is_not_hosted_is_not_cleaned() -> None:
    machine = CleanerHarness()
    machine.log("t", 40)
    machine.manager.registry.retention_high_watermark = lambda _: None
    machine.start()
    assert machine.tasks == []


def test_a_log_with_only_an_active_segment_is_skipped() -> None:
    machine = CleanerHarness()
    machine.log("t", 2)
    machine.start()
    assert machine.tasks == []
    assert machine.cleaner.statistics().max_dirty_ratio == 0.0


def test_the_cleaner_triggers_retention_for_its_logs() -> None:
    machine = CleanerHarness()
    machine.log("both", 40, cleanup_policy=frozenset({"compact", "delete"}))
    machine.log("compacted", 40)
    machine.start()
    assert machine.expired == [("both", 0)]
    machine.work()
    assert ("compacted", 0) in machine.expired, "what had to wait for the cleaning"


# Concurrent changes to logs ------------------------------------------------------------------------


@pytest.mark.parametrize("stage", ["before", "during", "swapping"])
def test_the_deletion_of_a_topic_ends_its_cleaning(stage: str) -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.log("u", 40)
    machine.start()
    if stage != "before":
        work, done = machine.works.pop()
        work()
        if stage == "swapping":
            done(None)
            machine.turn()
            assert machine.syncs, "the names are being synced"
        else:
            machine.works.append((lambda: None, done))
    machine.manager.registry.delete("t", 0)
    machine.work()
    assert machine.cleaned_topics == ["t", "u"]
    assert not machine.cleaner.running
    assert log.cleaning is None
    assert TopicPartition("t", 0) not in machine.manager.registry.checkpoints.cleaner_offsets
    assert machine.offline == []


def test_a_truncation_ends_the_cleaning_and_the_log_is_cleaned_again() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.start()
    work, done = machine.works.pop()
    work()
    log.truncation.truncate_to(30)
    done(None)
    machine.turn()
    machine.work()
    assert len(machine.tasks) == 2
    assert not [name for name in machine.names(log) if name.endswith((".cleaned", ".swap"))]
    assert machine.tasks[1].first_uncleanable_offset < machine.tasks[0].first_uncleanable_offset


def test_a_moving_log_is_not_cleaned() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.start()
    machine.cleaner.abort(TopicPartition("t", 0))
    assert log.cleaning is None

    class Moves:
        moves = (TopicPartition("t", 0),)

    machine.manager.registry.made_future_logs = Moves()  # type: ignore[assignment]
    machine.work()
    machine.sleep(BACKOFF_MS)
    assert len(machine.tasks) == 1
    machine.manager.registry.made_future_logs = None
    machine.sleep(BACKOFF_MS)
    machine.work()
    assert machine.cleaner.statistics().cleaned == 1


def test_a_directory_that_fails_ends_its_cleanings() -> None:
    machine = CleanerHarness(directories=("/a", "/b"), threads=2)
    logs = [machine.log("t", 40), machine.log("u", 40)]
    assert {log.directory.path for log in logs} == {"/a", "/b"}
    machine.start()
    failed = logs[0].directory
    failed.failed(OSError(errno.EIO, "input/output error"), "appending")
    machine.cleaner.directory_failed(failed)
    machine.work()
    assert machine.cleaner.statistics().cleaned == 1
    machine.sleep(10 * BACKOFF_MS)
    assert len(machine.tasks) == 2


def test_shutdown_aborts_all_cleanings_and_the_logs_reopen() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.start()
    work, done = machine.works.pop()
    work()
    done(None)
    machine.turn()
    _, checkpointed = machine.syncs.pop()
    assert not [name for name in machine.names(log) if name.endswith(".swap")], "no checkpoint tells of it"
    checkpointed(None)
    machine.turn()
    assert machine.syncs
    machine.cleaner.stop()
    assert not [name for name in machine.names(log) if name.endswith((".cleaned", ".swap"))]
    assert machine.manager.shutdown()
    again = machine.make_manager(("/a",))
    assert again.registry.logs["t", 0].segments.base_offsets == log.segments.base_offsets  # type: ignore[index]


def test_removing_the_compact_policy_aborts_the_cleaning() -> None:
    machine = CleanerHarness()
    log = machine.log("t", 40)
    machine.start()
    log.config = replace(log.config, cleanup_policy=frozenset({"delete"}))
    machine.cleaner.policies_changed()
    machine.work()
    assert machine.cleaner.statistics().cleaned == 0
    assert log.cleaning is None
    assert not [name for name in machine.names(log) if name.endswith(".cleaned")]


def test_a_changed_config_restarts_running_cleanings() -> None:
    machine = CleanerHarness()
    machine.log("t", 40)
    machine.start()
    machine.cleaner.reconfigure(machine.config)
    assert machine.cleaner.statistics().running, "nothing has changed"
    machine.cleaner.reconfigure(replace(machine.config, io_bytes_per_second_max=1000.0, threads=2))
    machine.work()
    assert [task.io_bytes_per_second_max for task in machine.tasks][-1] == 500.0
    assert machine.cleaner.statistics().cleaned == 1


def test_zero_threads_disable_cleaning() -> None:
    machine = CleanerHarness(threads=0)
    machine.log("t", 40)
    machine.start()
    machine.sleep(10 * BACKOFF_MS)
    assert machine.tasks == []


def test_dirty_logs_are_not_all_measured_again_before_each_cleaning(monkeypatch: pytest.MonkeyPatch) -> None:
    machine, measure = CleanerHarness(), Mock(wraps=selection.measure)
    monkeypatch.setattr(selection, "measure", measure)
    logs = [machine.log(f"t{number}", 10) for number in range(20)]
    machine.start()
    logs[5].config = replace(logs[5].config, cleanup_policy=frozenset({"delete"}))
    machine.work()
    assert sorted(machine.cleaned_topics) == sorted(log.topic for log in logs if log is not logs[5])
    assert measure.call_count <= 3 * len(logs)


@pytest.mark.parametrize("is_truncated", [False, True])
def test_many_active_producers_are_collected_in_steps_before_a_cleaning(is_truncated: bool) -> None:
    machine = CleanerHarness()
    log = machine.log("t", 10)
    log.producers.producers.update({one: ProducerState(one) for one in range(20_000)})
    machine.cleaner._steps = slow_runner(machine._soon.append, 1000)
    machine.cleaner.start()
    machine._soon.pop(0)()
    assert machine.cleaner.running
    assert machine.tasks == []
    if is_truncated:
        log.truncation.truncate_to(0)
    machine.turn()
    assert [len(task.active_producers) for task in machine.tasks] == ([] if is_truncated else [20_000])
    machine.work()
    assert not machine.cleaner.running


def test_compacted_segments_are_discarded_if_a_shortage_kept_the_recovery_point_from_its_checkpoint() -> None:
    def refuse(_what: str, path: str) -> None:
        if RECOVERY_POINT_FILE in path:
            raise OSError(errno.EMFILE, "too many open files")

    machine = CleanerHarness()
    log = machine.log("t", 40)
    before = machine.names(log), log.segments.size
    machine.disk.on_operation = refuse
    machine.start()
    machine.work()
    assert (machine.names(log), log.segments.size) == before
    assert (machine.cleaned_topics, machine.offline) == (["t"], [])
    machine.disk.on_operation = None
    machine.sleep(BACKOFF_MS)
    machine.work()
    assert log.segments.size < before[1]


def test_the_checkpoint_before_a_compaction_neither_writes_nor_passes_the_epochs_of_other_logs() -> None:
    machine = CleanerHarness()
    others = [machine.log(f"other{n}", 1, cleanup_policy=frozenset({"delete"})) for n in range(5)]
    machine.log("t", 40)
    for other in others:
        other.append([build_batch([b"v"])], leader_epoch=1)
        other.durability.recovery_point = other.log_end_offset
    machine.cleaner.start()
    while machine._soon:
        machine._soon.pop(0)()
    points = read_offsets(machine.disk, f"/a/{RECOVERY_POINT_FILE}")
    for other in others:
        assert other.leader_epochs.dirty
        assert points[other.topic, 0] == other.leader_epochs.unwritten_from < other.recovery_point
    assert points["t", 0] >= machine.manager.registry.get("t", 0).segments.active.base_offset > 0
    assert machine.cleaned_topics == ["t"]
