"""Checkpoints are written off the event loop; writes are coalesced and the newest content wins."""

import errno
from collections.abc import Callable

import pytest

from barnabas.storage.checkpoints import checkpoint_file, checkpoint_writes
from barnabas.storage.checkpoints.checkpoint_writes import WRITES_MAX, CheckpointWrites
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from harness.sim.disk import MemoryDisk

KEY = TopicPartition("t", 0)
NAME = checkpoint_file.RECOVERY_POINT_FILE
DIRECTORY = LogDirectory(MemoryDisk(), "/logs")


class Thread:
    def __init__(self) -> None:
        self.given: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []

    def run(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self.given.append((work, done))

    def work(self) -> None:
        work, done = self.given.pop(0)
        try:
            work()
        except OSError as error:
            done(error)
        else:
            done(None)


@pytest.fixture
def written(monkeypatch: pytest.MonkeyPatch) -> list[dict[TopicPartition, int]]:
    found: list[dict[TopicPartition, int]] = []

    def write(_disk, _path, content):
        found.append({KEY: int(content.split()[-1])})

    monkeypatch.setattr(checkpoint_writes, "write_file_durably", write)
    return found


def test_checkpoints_are_written_by_a_worker_and_the_last_has_the_newest_offsets(
    written: list[dict[TopicPartition, int]],
) -> None:
    thread = Thread()
    writes = CheckpointWrites(thread.run)
    for offset in range(10):
        writes.write_later(DIRECTORY, NAME, {KEY: offset})
    assert written == []
    assert len(thread.given) == WRITES_MAX
    while thread.given:
        thread.work()
    assert written[-1] == {KEY: 9}
    writes.write_later(DIRECTORY, NAME, {KEY: 10})
    thread.work()
    assert written[-1] == {KEY: 10}


def test_a_queued_checkpoint_write_does_not_overwrite_a_newer_synchronous_one(
    written: list[dict[TopicPartition, int]],
) -> None:
    thread = Thread()
    writes = CheckpointWrites(thread.run)
    writes.write_later(DIRECTORY, NAME, {KEY: 100})
    writes.write_now(DIRECTORY, NAME, {KEY: 7})
    assert written == [{KEY: 7}], "the log is cut when this returns"
    thread.work()
    assert written[-1] == {KEY: 7}
    writes.write_later(DIRECTORY, "another", {KEY: 1})
    thread.work()
    assert written[-1] == {KEY: 1}, "files do not wait for each other"


def test_writes_are_synchronous_during_shutdown(written: list[dict[TopicPartition, int]]) -> None:
    thread = Thread()
    writes = CheckpointWrites(thread.run)
    writes.write_later(DIRECTORY, NAME, {KEY: 1})
    writes.stop()
    writes.write_later(DIRECTORY, NAME, {KEY: 2})
    assert written == [{KEY: 2}]
    thread.work()
    assert written == [{KEY: 2}]


def test_a_write_that_fails_takes_the_directory_offline(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(checkpoint_writes, "write_file_durably", fail)
    thread = Thread()
    directory = LogDirectory(MemoryDisk(), "/logs")
    CheckpointWrites(thread.run).write_later(directory, NAME, {KEY: 1})
    assert directory.online
    thread.work()
    assert not directory.online


def test_new_offsets_are_written_although_the_loop_has_not_heard_that_earlier_writes_ended(written) -> None:
    thread, durable = Thread(), []
    writes = CheckpointWrites(thread.run)
    for offset in range(WRITES_MAX):
        writes.write_later(DIRECTORY, NAME, {KEY: offset})
    ended, thread.given = thread.given, []
    for work, _ in ended:
        work()
    writes.write_later(DIRECTORY, NAME, {KEY: 9}, lambda: durable.append(written[-1]))
    for _, done in ended:
        done(None)
    while thread.given:
        thread.work()
    assert durable == [{KEY: 9}]
