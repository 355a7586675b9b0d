"""Log compaction in a child process: its result, its termination, and what remains when it is killed."""

import os
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from barnabas.storage.compaction import cleaning_process
from barnabas.storage.compaction.cleaning_process import ProcessCleaning
from barnabas.storage.compaction.task import CleaningResult, CleaningTask, FailureKind
from barnabas.storage.compaction.task_json import decode_reply, decode_task, encode_result, encode_task
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.child_process import ChildProcess
from barnabas.system.disk import OsDisk
from harness.waiting import wait_until
from tests.support.compaction_setup import PATH, CompactedLog, LogMaker
from tests.support.processes import is_running

DEADLINE_S = 30


def on_disk(log: CompactedLog, folder: Path) -> CleaningTask:
    """Copy an in-memory log to a real folder and return a cleaning task for the copy."""
    for name in log.disk.list_dir(PATH):
        file = log.disk.open_readonly(f"{PATH}/{name}")
        (folder / name).write_bytes(file.read_at(0, file.size()))
    return replace(log.task(), path=str(folder))


def names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


def run_aside(cleaning: ProcessCleaning) -> Callable[[], CleaningResult]:
    """Run a cleaning on a thread; return a function that waits for its result."""
    results: list[CleaningResult] = []
    thread = threading.Thread(target=lambda: results.append(cleaning.run()))
    thread.start()

    def result() -> CleaningResult:
        thread.join(DEADLINE_S)
        return results[0]

    return result


def test_a_child_process_writes_the_same_files_as_an_in_process_cleaning(tmp_path: Path) -> None:
    log = CompactedLog(LogMaker(7).make())
    task = on_disk(log, tmp_path)
    result = ProcessCleaning(task, OsDisk()).run()
    here = log.cleaning().run()
    assert result.failure is None
    assert result.cleaned_to_offset == here.cleaned_to_offset
    assert result.groups == here.groups
    made = [name for name in names(tmp_path) if name.endswith(".cleaned")]
    assert len(made) == 4
    for name in made:
        file = log.disk.open_readonly(f"{PATH}/{name}")
        assert (tmp_path / name).read_bytes() == file.read_at(0, file.size())
    stated = (tmp_path / made[0].replace(".index", ".log")).stat()
    assert stated.st_mtime_ns // 1_000_000 == result.groups[0].last_modified_ms


def test_tasks_and_results_round_trip_through_json() -> None:
    log = CompactedLog(LogMaker(7).make())
    task = log.task(aborted_beyond=(AbortedTransaction(1, 2, 3, 4),), hash_seed=2**64 - 1, high_watermark=99)
    assert decode_task(encode_task(task)) == task
    result = log.cleaning().run()
    assert result.groups
    assert decode_reply(encode_result(result)) == result
    failed = log.cleaning(path="/nowhere").run()
    assert failed.failure is not None
    assert decode_reply(encode_result(failed)) == failed


def test_an_abort_kills_the_process_and_removes_its_cleaned_files(tmp_path: Path) -> None:
    log = CompactedLog(LogMaker(7).make())
    # So slow that it would take days.
    task = replace(on_disk(log, tmp_path), io_bytes_per_second_max=0.5, io_buffer_bytes=100)
    before = names(tmp_path)
    cleaning = ProcessCleaning(task, OsDisk())
    result = run_aside(cleaning)
    wait_until(lambda: cleaning.progress.bytes_done > 0, "it has begun")
    (tmp_path / "00000000000000000000.log.cleaned").touch()
    pid = cleaning.pid
    cleaning.abort()
    failure = result().failure
    assert failure is not None
    assert failure.kind is FailureKind.ABORTED
    assert names(tmp_path) == before
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


def test_the_cleaner_has_its_own_process_group_so_ctrl_c_reaches_only_the_broker(tmp_path: Path) -> None:
    task = replace(
        on_disk(CompactedLog(LogMaker(7).make()), tmp_path), io_bytes_per_second_max=0.5, io_buffer_bytes=100
    )
    cleaning = ProcessCleaning(task, OsDisk())
    result = run_aside(cleaning)
    wait_until(lambda: cleaning.pid > 0, "it has started")
    group = os.getpgid(cleaning.pid)
    cleaning.abort()
    result()
    assert group != os.getpgid(0)


def test_a_cleaning_that_is_aborted_before_it_runs_starts_no_process(tmp_path: Path) -> None:
    task = on_disk(CompactedLog(LogMaker(7).make()), tmp_path)
    cleaning = ProcessCleaning(task, OsDisk())
    cleaning.abort()
    failure = cleaning.run().failure
    assert failure is not None
    assert failure.kind is FailureKind.ABORTED
    assert cleaning.pid == 0


def test_a_killed_process_is_reported_as_crashed(tmp_path: Path) -> None:
    log = CompactedLog(LogMaker(7).make())
    task = replace(on_disk(log, tmp_path), io_bytes_per_second_max=0.5, io_buffer_bytes=100)
    cleaning = ProcessCleaning(task, OsDisk())
    result = run_aside(cleaning)
    wait_until(lambda: cleaning.progress.bytes_done > 0, "it has begun")
    os.kill(cleaning.pid, 9)
    failure = result().failure
    assert failure is not None
    assert failure.kind is FailureKind.CRASHED


def test_a_process_that_cannot_start_is_reported_as_crashed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cleaning_process, "MODULE", "barnabas.storage.nothing_of_that_name")
    task = on_disk(CompactedLog(LogMaker(7).make()), tmp_path)
    failure = ProcessCleaning(task, OsDisk()).run().failure
    assert failure is not None
    assert failure.kind is FailureKind.CRASHED


def test_corruption_is_reported_by_the_child_process(tmp_path: Path) -> None:
    log = CompactedLog(LogMaker(7).make())
    task = on_disk(log, tmp_path)
    before = names(tmp_path)
    segment = tmp_path / f"{log.bases[0]:020d}.log"
    segment.write_bytes(segment.read_bytes()[:-1])
    failure = ProcessCleaning(task, OsDisk()).run().failure
    assert failure is not None
    assert failure.kind is FailureKind.CORRUPT
    assert names(tmp_path) == before


def test_an_orphaned_cleaner_process_exits_and_leaves_other_cleaned_files_alone(tmp_path: Path) -> None:
    """The cleaner of a killed broker must not write or delete files while the next broker runs."""
    log = CompactedLog(LogMaker(7).make())
    # So slow that it would take an hour, so it is sleeping when the broker dies.
    task = replace(on_disk(log, tmp_path), io_bytes_per_second_max=10.0, io_buffer_bytes=100)
    pid_file = tmp_path / "pid"
    others = tmp_path / f"{10**9:020d}.log.cleaned"
    broker = os.fork()
    if broker == 0:
        try:
            child = ChildProcess("barnabas.storage.compaction")
            lines = child.run(encode_task(task))
            next(lines)
            pid_file.write_text(str(child.pid))
            others.write_bytes(b"of the next broker")
        finally:
            os._exit(9)  # without notifying the child
    os.waitpid(broker, 0)
    pid = int(pid_file.read_text())
    wait_until(lambda: not is_running(pid), "its process is gone")
    assert others.exists()


def test_small_cleanings_reuse_one_child_process_that_has_normal_priority(tmp_path: Path) -> None:
    task, idle = on_disk(CompactedLog(LogMaker(7).make()), tmp_path), []
    first = ProcessCleaning(task, OsDisk(), idle)
    groups = first.run().groups
    pid = idle[0].pid
    try:
        first.abort()  # too late to affect the process
        assert ProcessCleaning(task, OsDisk(), idle).run().groups == groups != ()
        assert [child.pid for child in idle] == [pid]
        assert os.getpriority(os.PRIO_PROCESS, pid) == os.getpriority(os.PRIO_PROCESS, 0)
    finally:
        idle.pop().close()
    assert not is_running(pid)


def test_no_child_process_is_kept_for_reuse_after_a_large_or_failed_cleaning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    task, idle = on_disk(CompactedLog(LogMaker(7).make()), tmp_path), []
    assert ProcessCleaning(replace(task, path="/nowhere"), OsDisk(), idle).run().failure is not None
    monkeypatch.setattr("barnabas.storage.compaction.task.SMALL_TASK_BYTES_MAX", 100)
    assert ProcessCleaning(task, OsDisk(), idle).run().failure is None
    assert idle == []
