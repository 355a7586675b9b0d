"""Open files keep their content when their descriptors are reclaimed."""

import errno
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from barnabas.storage.log_directory import LogDirectory
from barnabas.system import descriptors
from barnabas.system.disk import OsDisk

DISK = OsDisk()


def suspend_all():
    descriptors.TABLE.relieve(OSError(errno.EMFILE, "injected"))


def make(path, content):
    file = DISK.open(str(path), create=True, exclusive=True)
    file.write_at(0, [content])
    return file


@pytest.mark.parametrize("seed", range(10))
def test_open_files_survive_renames_deletions_and_reused_names(tmp_path, seed):
    draw, files, directory = random.Random(seed), {}, f"{tmp_path}/start"
    DISK.make_dir(directory)
    for step in range(100):
        path, other = (f"{directory}/{name}" for name in draw.sample("abcd", 2))
        action = draw.choice(("rename", "unlink", "move", "suspend", "suspend"))
        if not DISK.exists(path):
            files[b"%d" % step] = make(path, b"%d" % step)
        elif action == "rename":
            DISK.rename(path, other)
        elif action == "unlink":
            DISK.unlink(path)
        elif action == "move":
            DISK.rename(directory, directory := f"{tmp_path}/{step}")
        else:
            suspend_all()
    for content, file in files.items():
        assert file.read_at(0, 10) == content
        file.close()


def test_an_open_file_deleted_when_descriptors_are_scarce_reads_as_empty(tmp_path, monkeypatch):
    file = make(tmp_path / "a", b"old")
    monkeypatch.setattr(descriptors, "limit", lambda: 15)
    DISK.unlink(file.path)
    make(file.path, b"new").close()
    file.sync()
    assert file.read_at(0, 3) == b""
    file.close()


def test_threads_read_their_own_file_while_descriptors_are_closed_and_reused(tmp_path):
    def read(number):
        file, seen = make(tmp_path / str(number), bytes([number])), set()
        for _ in range(500):
            seen |= {file.read_at(0, 1), os.pread(file.fileno(), 1, 0)}
            suspend_all()
        file.close()
        return seen

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(read, range(4))) == [{bytes([number])} for number in range(4)]


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EIO])
def test_only_a_disk_failure_takes_a_directory_offline(code):
    directory = LogDirectory(DISK, "/data")
    directory.failed(OSError(code, "injected"), "appending")
    assert directory.online is (code != errno.EIO)
