"""Files scheduled for deletion are unlinked when due, on a worker thread, in bounded batches."""

from collections import deque

import pytest

from barnabas.storage.deletions import PATHS_AT_ONCE, PendingDeletions
from barnabas.system.worker import Done, Work
from harness.sim.disk import MemoryDisk


class Host:
    def __init__(self) -> None:
        self.disk = MemoryDisk()
        self.disk.make_dirs("/a")
        self.given: deque[tuple[Work, Done]] = deque()
        self.deletions = PendingDeletions(self.disk, lambda work, done: self.given.append((work, done)))

    def file(self, name: str, due_ms: int) -> None:
        self.disk.open(f"/a/{name}", create=True)
        self.deletions.add(f"/a/{name}", due_ms)

    def help(self) -> None:
        work, done = self.given.popleft()
        work()
        done(None)


def test_only_due_files_are_deleted() -> None:
    host = Host()
    host.file("late", 200)
    host.file("early", 100)
    assert host.deletions.next_deadline_ms() == 100
    host.deletions.run(99)
    assert not host.given
    host.deletions.run(100)
    assert host.disk.list_dir("/a") == ["early", "late"], "nothing is unlinked on the loop"
    host.help()
    assert host.disk.list_dir("/a") == ["late"]
    assert host.deletions.next_deadline_ms() == 200


def test_due_files_are_deleted_in_one_worker_job_at_a_time_until_none_is_left() -> None:
    host = Host()
    for number in range(2 * PATHS_AT_ONCE + 1):
        host.file(f"{number:03}", number % 2)
    host.file("later", 50)
    host.deletions.run(1)
    assert len(host.given) == 1
    assert host.deletions.next_deadline_ms() is None, "the timer need not come back for what is under way"
    host.deletions.run(2)
    for left in (PATHS_AT_ONCE + 2, 2, 1):
        host.help()
        assert len(host.disk.list_dir("/a")) == left
    assert not host.given
    assert host.deletions.next_deadline_ms() == 50
    assert len(host.deletions) == 1


def test_thousands_of_files_are_deleted_without_a_worker_and_without_deep_recursion() -> None:
    disk = MemoryDisk()
    disk.make_dirs("/a")
    deletions = PendingDeletions(disk)
    for number in range(50 * PATHS_AT_ONCE):
        disk.open(f"/a/{number}", create=True)
        deletions.add(f"/a/{number}", 0)
    deletions.run(0)
    assert disk.list_dir("/a") == []


def test_a_directory_is_deleted_recursively() -> None:
    host = Host()
    host.disk.make_dirs("/a/t-0.x-delete/below")
    host.disk.open("/a/t-0.x-delete/file", create=True)
    host.disk.open("/a/t-0.x-delete/below/file", create=True)
    host.deletions.add("/a/t-0.x-delete", 0)
    host.deletions.run(0)
    host.help()
    assert host.disk.list_dir("/a") == []


@pytest.mark.posix_disk("it keeps the file open, which is then renamed instead")
def test_a_failed_deletion_is_logged_and_does_not_block_the_others(caplog: pytest.LogCaptureFixture) -> None:
    host = Host()
    for name in ("gone", "stuck", "good"):
        host.file(name, 0)
    host.disk.unlink("/a/gone")

    def refuse(what: str, path: str) -> None:
        if what == "unlink" and path == "/a/stuck":
            raise OSError(1, "operation not permitted", path)

    host.disk.on_operation = refuse
    host.deletions.run(0)
    host.help()
    assert host.disk.list_dir("/a") == ["stuck"]
    assert [r.getMessage().split(":")[0] for r in caplog.records] == ["/a/stuck was not deleted"]
