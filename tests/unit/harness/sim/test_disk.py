"""The simulated disk behaves as a file system, and a crash may lose unsynced changes."""

import ctypes
import errno
import os
import random
from contextlib import closing
from types import SimpleNamespace

import pytest

from barnabas.system import features
from barnabas.system.disk import Disk, OsDisk
from barnabas.system.volume import kernel_version
from harness.sim.disk import PAGE_BYTES, MemoryDisk


@pytest.fixture(params=["memory", "os"])
def disk_and_root(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> tuple[Disk, str]:
    if request.param == "os":
        return OsDisk(), str(tmp_path_factory.mktemp("disk"))
    return MemoryDisk(), ""


def test_the_memory_disk_behaves_like_the_os_disk(disk_and_root: tuple[Disk, str]) -> None:
    disk, root = disk_and_root
    disk.make_dirs(f"{root}/a/b")
    file = disk.open(f"{root}/a/f", create=True)
    assert file.write_at(3, [b"xy", memoryview(b"z")]) == 3
    assert file.read_at(0, 100) == b"\0\0\0xyz"
    buffer = memoryview(bytearray(10))
    assert file.read_into(4, buffer) == 2
    assert bytes(buffer[:2]) == b"yz"
    file.truncate(4)
    assert file.size() == 4
    file.truncate(6)
    assert file.read_at(3, 9) == b"x\0\0"
    disk.rename(f"{root}/a/f", f"{root}/a/b/g")
    assert file.read_at(3, 1) == b"x"
    assert disk.list_dir(f"{root}/a") == ["b"]
    assert disk.is_dir(f"{root}/a/b")
    assert not disk.exists(f"{root}/a/f")
    for wrong in (
        lambda: disk.open(f"{root}/none"),
        lambda: disk.open_readonly(f"{root}/none"),
        lambda: disk.list_dir(f"{root}/none"),
        lambda: disk.unlink(f"{root}/none"),
        lambda: disk.rename(f"{root}/none", f"{root}/x"),
        lambda: disk.open(f"{root}/none/x", create=True),
    ):
        with pytest.raises(FileNotFoundError):
            wrong()
    with pytest.raises(FileExistsError):
        disk.open(f"{root}/a/b/g", create=True, exclusive=True)
    with pytest.raises(OSError, match="not empty"):
        disk.remove_dir(f"{root}/a/b")
    disk.unlink(f"{root}/a/b/g")
    assert file.read_at(3, 1) == b"x"
    disk.remove_dir(f"{root}/a/b")
    assert disk.list_dir(f"{root}/a") == []
    lock = disk.lock(f"{root}/a/.lock")
    assert lock is not None
    assert disk.lock(f"{root}/a/.lock") is None
    lock.close()
    assert disk.lock(f"{root}/a/.lock") is not None
    file.close()
    file.close()


def crashed(seed: int) -> MemoryDisk:
    disk = MemoryDisk()
    disk.make_dirs("/d")
    disk.sync_dir("/")
    file = disk.open("/d/f", create=True)
    file.write_at(0, [b"synced"])
    file.sync()
    disk.sync_dir("/d")
    file.write_at(6, [b"lost?"])
    disk.open("/d/new", create=True).sync()
    disk.crash(random.Random(seed))
    with pytest.raises(OSError, match="crashed"):
        file.read_at(0, 1)
    return disk


def test_what_was_synced_survives_and_the_rest_may_be_kept_dropped_or_torn() -> None:
    contents, names = set(), set()
    for seed in range(200):
        disk = crashed(seed)
        content = disk.open("/d/f").read_at(0, 100)
        assert content.startswith(b"synced")
        contents.add(content)
        names.add(tuple(disk.list_dir("/d")))
    assert {b"synced", b"syncedlost?", b"syncedlo"} <= contents
    assert names == {("f",), ("f", "new")}, "a synced file whose name was not synced may vanish"


def test_the_same_seed_gives_the_same_file_content_after_a_crash() -> None:
    for seed in range(20):
        first, second = crashed(seed), crashed(seed)
        assert first.open("/d/f").read_at(0, 99) == second.open("/d/f").read_at(0, 99)


def test_a_killed_process_loses_nothing_but_its_open_files() -> None:
    disk = MemoryDisk()
    disk.make_dirs("/d")
    lock = disk.lock("/d/.lock")
    assert lock is not None
    disk.open("/d/f", create=True).write_at(0, [b"x"])
    disk.crash(random.Random(0), keep_all=True)
    assert disk.open("/d/f").read_at(0, 9) == b"x"
    assert disk.lock("/d/.lock") is not None


def test_sync_volume_makes_all_files_durable() -> None:
    disk = MemoryDisk()
    disk.make_dirs("/a/b")
    lock = disk.open("/a/lock", create=True)
    disk.open("/a/b/old", create=True).write_at(0, [b"old"])
    assert lock.sync_volume()
    disk.open("/a/b/new", create=True).write_at(0, [b"new"])
    disk.open("/a/b/old").write_at(0, [b"OLD"])
    for seed in range(20):
        disk.crash(random.Random(seed))
        assert "old" in disk.list_dir("/a/b")
        assert disk.open("/a/b/old").read_at(0, 9).lower() == b"old"
    disk.syncs_volumes = False
    assert not disk.open("/a/lock").sync_volume()


EXT4, FUSE, OVERLAY = 0xEF53, 0x65735546, 0x794C7630


def libc_with(monkeypatch, file_system, *, refusal=errno.EBADF, failure=0):
    """Stand in for the C library, and return the list of the inodes that syncfs gets."""
    synced = []

    def syncfs(fd):
        if fd != features.NO_DESCRIPTOR:
            synced.append(os.fstat(fd).st_ino)
        number = refusal if fd == features.NO_DESCRIPTOR else failure
        ctypes.set_errno(number)
        return -bool(number)

    libc = SimpleNamespace(syncfs=syncfs, fstatfs=lambda _, status: status.__setitem__(0, file_system))
    monkeypatch.setattr(features, "LINUX_LIBC", libc if file_system else None)
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release="5.8"))
    return synced


@pytest.mark.parametrize(
    ("release", "file_system", "refusal", "is_synced"),
    [
        ("5.8", EXT4, errno.EBADF, True),
        ("5.7", EXT4, errno.EBADF, False),
        ("5.8", None, errno.EBADF, False),
        ("5.8", EXT4, errno.EPERM, False),
        ("5.8", FUSE, errno.EBADF, False),
        ("5.8", OVERLAY, errno.EBADF, False),
    ],
)
def test_sync_volume_uses_syncfs_only_where_it_is_reliable(
    tmp_path, monkeypatch, release, file_system, refusal, is_synced
) -> None:
    file, synced = (
        OsDisk().open(str(tmp_path / "f"), create=True),
        libc_with(monkeypatch, file_system, refusal=refusal),
    )
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=release))
    assert file.sync_volume() is is_synced
    assert synced == [(tmp_path / "f").stat().st_ino] * is_synced
    file.close()
    if is_synced:
        with pytest.raises(OSError, match="Bad file descriptor"):
            file.sync_volume()


@pytest.mark.parametrize("failure", [errno.EIO, errno.ENOMEM, errno.EPERM, errno.EINVAL])
def test_a_failed_syncfs_is_neither_repeated_nor_taken_for_a_missing_call(
    tmp_path, monkeypatch, failure
) -> None:
    synced = libc_with(monkeypatch, EXT4, failure=failure)
    with closing(OsDisk().open(str(tmp_path / "f"), create=True)) as file, pytest.raises(OSError) as raised:
        file.sync_volume()
    assert (raised.value.errno, len(synced)) == (errno.EIO, 1)


def fail_one_sync(disk):
    def fail(what, path):
        if what.startswith("sync"):
            disk.on_operation = None
            raise OSError(errno.EIO, "injected", path)

    disk.on_operation = fail


@pytest.mark.parametrize("call", ["sync", "sync_volume"])
@pytest.mark.parametrize("is_written_again", [False, True])
def test_the_pages_of_a_failed_sync_stay_readable_and_reach_the_disk_only_if_written_again(
    call, is_written_again
):
    disk, old, new = MemoryDisk(), b"o" * 100, b"n" * (2 * PAGE_BYTES - 100)
    file = disk.open("/f", create=True)
    file.write_at(0, [old]), file.sync(), disk.sync_dir("/")
    file.write_at(100, [new])
    fail_one_sync(disk)
    with pytest.raises(OSError, match="injected"):
        getattr(file, call)()
    disk.crash(random.Random(0), keep_all=True)
    file = disk.open("/f")
    assert file.read_at(0, 1 << 20) == old + new
    if is_written_again:
        file.write_again(100, file.size())
    file.write_at(file.size(), [b"later"])
    getattr(file, call)()
    disk.crash(random.Random(0))
    assert (
        disk.open("/f").read_at(0, 1 << 20) == old + (new if is_written_again else bytes(len(new))) + b"later"
    )


@pytest.mark.parametrize(
    ("release", "version"),
    [("6.18.44-fc", (6, 18)), ("5.8-rc1", (5, 8)), ("4.4.0", (4, 4)), ("", (0, 0)), ("weird", (0, 0))],
)
def test_the_kernel_version_is_parsed_from_its_release(release: str, version: tuple[int, int]) -> None:
    assert kernel_version(release) == version
