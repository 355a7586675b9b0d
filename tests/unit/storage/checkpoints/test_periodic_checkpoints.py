"""Periodic tasks visit the logs in steps. Nothing between two steps can make a checkpoint unsafe."""

import pytest

from barnabas.storage.checkpoints import checkpoint_file, log_checkpoints
from barnabas.storage.flush import scheduler
from barnabas.storage.topic_partition import TopicPartition
from tests.support.log_manager_setup import LogManagerHarness

POINTS = checkpoint_file.RECOVERY_POINT_FILE
STARTS = checkpoint_file.LOG_START_OFFSET_FILE
MARKS = checkpoint_file.HIGH_WATERMARK_FILE


class Logs:
    """Six synced logs in two directories, with the offsets 2 to 7."""

    def __init__(self):
        self.machine = LogManagerHarness("/a", "/b")
        self.manager = self.machine.start()
        self.checkpoints = self.manager.registry.checkpoints
        self.logs = [self.machine.log(self.manager, partition=number, batches=7) for number in range(6)]
        for log in self.logs:
            log.flush()
            log.advance_log_start(2)

    def steps(self, name):
        if name == MARKS:
            return self.checkpoints.write_high_watermarks_in_steps(
                lambda logs: {key: log.log_end_offset for key, log in logs.items()}
            )
        if name == STARTS:
            return self.checkpoints.write_log_starts_in_steps()
        return self.checkpoints.write_recovery_points_in_steps()

    def stored(self, name):
        files = [checkpoint_file.read_offsets(self.machine.disk, f"{path}/{name}") for path in ("/a", "/b")]
        return {key.partition: offset for offsets in files for key, offset in offsets.items()}

    def truncate(self):
        self.logs[0].truncation.truncate_to(3)

    def create_again(self):
        self.manager.registry.delete("t", 0)
        self.machine.log(self.manager, partition=0)

    def delete_records(self):
        self.logs[0].advance_log_start(5)
        self.checkpoints.when_log_starts_are_written([self.logs[0].directory], lambda: None)


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch):
    monkeypatch.setattr(log_checkpoints, "_LOGS_PER_STEP", 1)
    monkeypatch.setattr(scheduler, "_LOGS_PER_STEP", 1)


@pytest.mark.parametrize(("name", "offset"), [(POINTS, 7), (STARTS, 2), (MARKS, 7)])
def test_a_checkpoint_in_steps_has_each_log_and_those_that_could_not_be_opened(name, offset):
    logs = Logs()
    logs.checkpoints.unopened_starts["/b"]["t", 9] = offset
    logs.checkpoints.unopened_points["/b"]["t", 9] = offset
    logs.checkpoints.unopened_marks["t", 9] = offset
    assert len(list(logs.steps(name))) >= 5
    assert logs.stored(name) == dict.fromkeys((*range(6), 9), offset)


@pytest.mark.parametrize(
    ("name", "event", "safe"),
    [
        (POINTS, Logs.truncate, range(4)),
        (POINTS, Logs.create_again, [0]),
        (STARTS, Logs.create_again, [0]),
        (MARKS, Logs.create_again, [0]),
        (STARTS, Logs.delete_records, [5]),
    ],
)
def test_offsets_collected_before_a_change_do_not_replace_its_checkpoint(name, event, safe):
    for pause in range(len(list(Logs().steps(name))) + 1):
        logs = Logs()
        steps = logs.steps(name)
        for _ in range(pause):
            next(steps)
        event(logs)
        list(steps)
        assert logs.stored(name).get(0, 0) in safe, pause


@pytest.mark.parametrize("name", [POINTS, STARTS, MARKS])
def test_a_failing_directory_does_not_keep_the_other_from_its_checkpoint(name):
    logs = Logs()
    steps = logs.steps(name)
    next(steps)
    logs.machine.break_directory("/a")
    list(steps)
    assert [directory.path for directory in logs.machine.failed] == ["/a"]
    assert logs.stored(name).keys() == {1, 3, 5}


def test_the_search_for_due_flushes_pauses_although_it_finds_none():
    logs = Logs()
    steps = logs.manager._flushes.flush_due_in_steps(logs.manager.registry.logs, 0)
    assert len(list(steps)) == 5


@pytest.mark.parametrize(("name", "offset"), [(POINTS, 7), (STARTS, 2), (MARKS, 7)])
def test_a_log_that_a_repair_opens_between_two_steps_stays_in_the_checkpoint(name, offset):
    for pause in range(len(list(Logs().steps(name))) - 1):
        logs = Logs()
        list(logs.steps(name))
        registry, key, log = logs.manager.registry, TopicPartition("t", 0), logs.logs[0]
        registry.close_as_damaged(key, "damaged")
        logs.checkpoints.unopened_marks[key] = 7
        steps = logs.steps(name)
        for _ in range(pause):
            next(steps, None)
        opened = registry.open_in(log.directory, key, log.path, log.config, log_start_offset=2)
        opened.flush()
        registry.adopt_repaired(key, opened)
        list(steps)
        assert logs.stored(name).get(0) == offset, pause
