"""The periodic checkpoints cover every log, and a queued one never replaces a newer one."""

from unittest import mock

import pytest

from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import run_inline
from tests.support.log_manager_setup import LogManagerHarness

POINTS = checkpoint_file.RECOVERY_POINT_FILE
STARTS = checkpoint_file.LOG_START_OFFSET_FILE
MARKS = checkpoint_file.HIGH_WATERMARK_FILE


class Logs:
    """Six synced logs in two directories, with the offsets 2 to 7."""

    def __init__(self):
        self.machine = LogManagerHarness("/a", "/b")
        self.queued, self.is_slow = [], False
        self.manager = self.machine.start(run_blocking=self.run_blocking)
        self.checkpoints = self.manager.registry.checkpoints
        self.logs = [self.machine.log(self.manager, partition=number, batches=7) for number in range(6)]
        for log in self.logs:
            log.flush()
            log.advance_log_start(2)

    def run_blocking(self, work, done):
        if self.is_slow:
            self.queued.append((work, done))
        else:
            run_inline(work, done)

    def write(self, name):
        if name == MARKS:
            logs = self.manager.registry.logs
            self.checkpoints.write_high_watermarks({key: log.log_end_offset for key, log in logs.items()})
        elif name == STARTS:
            self.checkpoints.write_log_starts()
        else:
            self.checkpoints.write_recovery_points()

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


@pytest.mark.parametrize(("name", "offset"), [(POINTS, 7), (STARTS, 2), (MARKS, 7)])
def test_a_checkpoint_has_each_log_and_those_that_could_not_be_opened(name, offset):
    logs = Logs()
    logs.checkpoints.unopened_starts["/b"]["t", 9] = offset
    logs.checkpoints.unopened_points["/b"]["t", 9] = offset
    logs.checkpoints.unopened_marks["t", 9] = offset
    logs.write(name)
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
    logs = Logs()
    logs.is_slow = True
    logs.write(name)
    event(logs)
    while logs.queued:
        run_inline(*logs.queued.pop(0))
    assert logs.stored(name).get(0, 0) in safe


@pytest.mark.parametrize("name", [POINTS, STARTS, MARKS])
def test_a_failing_directory_does_not_keep_the_other_from_its_checkpoint(name):
    logs = Logs()
    logs.machine.break_directory("/a")
    logs.write(name)
    assert [directory.path for directory in logs.machine.failed] == ["/a"]
    assert logs.stored(name).keys() == {1, 3, 5}


@pytest.mark.parametrize(("name", "offset"), [(POINTS, 7), (STARTS, 2), (MARKS, 7)])
def test_a_log_stays_in_the_checkpoint_while_a_repair_closes_and_opens_it(name, offset):
    logs = Logs()
    logs.write(name)
    registry, key, log = logs.manager.registry, TopicPartition("t", 0), logs.logs[0]
    registry.damaged.close_as_damaged(key, "damaged")
    logs.checkpoints.unopened_marks[key] = 7
    logs.write(name)
    assert logs.stored(name).get(0) == offset
    opened = registry.open_in(log.directory, key, log.path, log.config, log_start_offset=2)
    opened.flush()
    registry.damaged.adopt_repaired(key, opened)
    logs.write(name)
    assert logs.stored(name).get(0) == offset


def test_calls_that_arrive_during_a_write_of_the_log_starts_share_one_listing_of_the_logs():
    logs, written = Logs(), []
    logs.write(STARTS)
    logs.is_slow = True
    with mock.patch.object(logs.checkpoints, "logs_of", wraps=logs.checkpoints.logs_of) as listing:
        for start in range(3, 8):
            logs.logs[0].advance_log_start(start)
            logs.checkpoints.when_log_starts_are_written(
                [logs.logs[0].directory] * 2, lambda: written.append(logs.stored(STARTS)[0])
            )
        while logs.queued:
            run_inline(*logs.queued.pop(0))
    assert (written, listing.call_count) == ([3, 7, 7, 7, 7], 2)
