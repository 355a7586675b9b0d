"""The disk that the broker uses on Windows, on a simulated one with Windows' documented rules."""

import errno
import random

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.system.windows_disk import UNLINKED_PREFIX, WindowsDisk, extended_path
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.stage import Stage, values_of
from tests.support.case_insensitive_disk import CaseInsensitiveDisk
from tests.support.windows_disk import SimulatedWindowsDisk, WindowsRules

LONG = "/d/" + "x" * 249 + "-0"


def write(disk, path, content):
    file = disk.open(path, create=True)
    file.write_at(0, [content])
    return file


@pytest.mark.parametrize(
    "change",
    [
        lambda disk: disk.rename("/d/t-0", "/d/t-0.x-delete"),
        lambda disk: disk.rename("/d/t-0/open", "/d/t-0/other"),
        lambda disk: disk.rename("/d/t-0/closed", "/d/t-0/OPEN"),
        lambda disk: disk.unlink("/d/t-0/open"),
        lambda disk: disk.make_dir("/d/con.x-0"),
        lambda disk: disk.make_dir(LONG),
    ],
    ids=["directory", "rename", "replace", "delete", "reserved name", "long path"],
)
def test_what_windows_refuses_works_and_an_open_file_keeps_its_content(change):
    def prepared(disk):
        disk.make_dirs("/d/t-0")
        write(disk, "/d/t-0/closed", b"other").close()
        return write(disk, "/d/t-0/open", b"kept")

    prepared(bare := WindowsRules(CaseInsensitiveDisk()))
    with pytest.raises(OSError, match=r"in use|invalid|too long"):
        change(bare)
    file = prepared(disk := SimulatedWindowsDisk())
    change(disk)
    assert (file.read_at(0, 10), file.path) == (b"kept", "/d/t-0/open")
    file.close()
    assert [name for name in disk.files.list_dir("/") if name != "d"] == []


@pytest.mark.repeats(cases=6)
@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("seed", range(30))
def test_any_sequence_of_changes_gives_the_results_of_a_posix_disk(seed):
    def play(disk):
        chance, files, results = random.Random(seed), [], []
        disk.make_dirs("/d")
        disk.lock("/d/.lock")
        for number in range(150):
            folder, other = (f"/d/t-{chance.randrange(3)}" for _ in range(2))
            path, target = (f"{folder}/{chance.randrange(3)}" for _ in range(2))
            file = chance.choice(files or [None])
            try:
                match chance.randrange(9):
                    case 0 | 1:
                        disk.make_dir(folder)
                        files.append(write(disk, path, b"%d" % number))
                    case 2 if path != target:
                        disk.rename(path, target)
                    case 3 if not disk.exists(other):
                        disk.rename(folder, other)
                    case 4:
                        disk.unlink(path)
                    case 5:
                        disk.remove_dir(folder)
                    case 6 if file:
                        files.remove(file)
                        file.close()
                    case 7 if file:
                        file.write_at(file.size(), [b"+"])
            except OSError as error:
                results.append(error.errno)
            results.append([one.read_at(0, 100) for one in files])
            results.append({name: disk.list_dir(f"/d/{name}") for name in disk.list_dir("/d")[1:]})
        return results

    assert play(SimulatedWindowsDisk()) == play(MemoryDisk())


def test_the_next_lock_removes_a_deleted_file_that_a_crash_left():
    disk = SimulatedWindowsDisk()
    disk.make_dirs("/d/t-0")
    disk.lock("/d/.lock")
    write(disk, "/d/t-0/log", b"being sent")
    disk.unlink("/d/t-0/log")
    disk.crash(random.Random(0), keep_all=True)
    assert [name.startswith(UNLINKED_PREFIX) for name in disk.files.list_dir("/d")] == [True, False, False]
    disk.lock("/d/.lock")
    assert disk.files.list_dir("/d") == [".lock", "t-0"]


@pytest.mark.parametrize(("held_s", "succeeds"), [(1, True), (60, False)])
def test_a_change_waits_a_few_seconds_for_another_process_to_close_the_file(held_s, succeeds):
    rules, waited = WindowsRules(CaseInsensitiveDisk()), []
    rules.make_dirs("/d/t-0")
    scanner = write(rules, "/d/t-0/log", b"")

    def sleep(seconds):
        waited.append(seconds)
        if sum(waited) >= held_s:
            scanner.close()

    try:
        WindowsDisk(rules, lambda: "C:\\", sleep).rename("/d/t-0", "/d/t-1")
    except PermissionError as error:
        assert error.errno == errno.EACCES  # noqa: PT017
    assert (rules.exists("/d/t-1"), round(sum(waited))) == (succeeds, min(held_s, 5))


@pytest.mark.parametrize(
    ("path", "extended"),
    [
        ("D:\\data/con.x-0", "\\\\?\\D:\\data\\con.x-0"),
        ("data/../logs", "\\\\?\\C:\\work\\logs"),
        ("\\\\server\\share\\data", "\\\\?\\UNC\\server\\share\\data"),
        ("\\\\?\\D:\\data/t-0", "\\\\?\\D:\\data\\t-0"),
    ],
)
def test_a_path_is_made_absolute_and_extended(path, extended):
    assert extended_path(path, lambda: "C:\\work") == extended


@pytest.mark.extended
@pytest.mark.parametrize("topic", ["orders", "con.x", "NUL", "x" * 249], ids=lambda name: name[:8])
def test_a_cluster_rolls_truncates_restarts_and_deletes_a_topic_of_any_name(topic):
    stage = Stage(log_segment_delete_delay_ms=100)
    stage.disks |= {node_id: SimulatedWindowsDisk(stage.clock) for node_id in (1, 2, 3, 101)}
    with stage:
        for value in (b"old", b"new"):
            made = stage.ask(1, topic_request(topic, [(1, 2, 3)], internal_segment_bytes="100")).topics[0]
            stage.run_until(lambda: all(stage.partition(node_id, topic) for node_id in (1, 2, 3)))
            batch = build_batch([value], timestamp=stage.clock.wall_ms())
            for _ in range(6):
                assert stage.result(1, requests.produce(made.topic_id, 0, batch)).error_code == E.NONE
            assert stage.result(1, requests.delete_records(topic, 4)).error_code == E.NONE
            stage.kill(2)
            stage.start(2)
            stage.run_until(stage.is_in_sync)
            stage.run_for(1000)
            assert [values_of(stage.log_bytes(node_id, topic)) for node_id in (1, 2, 3)] == [[value] * 2] * 3
            doomed = [m.DeleteTopicsRequestDeleteTopicState(name=topic)]
            assert stage.result(1, m.DeleteTopicsRequest(topics=doomed, timeout_ms=1000)).error_code == E.NONE
            stage.run_for(3000)
            left = [name for node_id in (1, 2, 3) for name in stage.disks[node_id].files.list_dir("/data")]
            assert [name for name in left if name.startswith((topic[:8], UNLINKED_PREFIX))] == []


def test_a_file_that_was_closed_after_a_rename_is_not_reopened():
    disk = SimulatedWindowsDisk()
    disk.make_dirs("/d/t-0")
    file = write(disk, "/d/t-0/log", b"")
    disk.rename("/d/t-0", "/d/t-1")
    file.close()
    with pytest.raises(OSError, match="closed"):
        file.write_at(0, [b"late"])


def test_opening_and_reopening_wait_for_another_process_to_close_the_file():
    rules, refusals = WindowsRules(CaseInsensitiveDisk()), [False, True, True] * 2
    rules.make_dirs("/d/t-0")

    def open_unless_scanned(path, real=rules.open, **options):
        if refusals.pop():
            raise PermissionError(errno.EACCES, "it is in use")
        return real(path, **options)

    rules.open = open_unless_scanned
    file = write(disk := WindowsDisk(rules, lambda: "C:\\", lambda _: None), "/d/t-0/log", b"kept")
    disk.rename("/d/t-0", "/d/t-1")
    assert (file.read_at(0, 4), refusals) == (b"kept", [])
