"""Page cache residency checks on a real file system, and their fallbacks."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from barnabas import native
from barnabas.system import disk, features, page_cache
from barnabas.system.disk import OsDisk, OsFile
from barnabas.system.page_cache import STRETCH_BYTES, PageCache

SIZE = 4 * STRETCH_BYTES

needs_nowait = pytest.mark.skipif(not features.RWF_NOWAIT, reason="this platform has no RWF_NOWAIT")


@pytest.fixture
def file(tmp_path: Path) -> OsFile:
    made = OsDisk().open(str(tmp_path / "file"), create=True)
    made.write_at(0, [os.urandom(SIZE)])
    return made


def test_f44_freshly_written_data_is_cached(file: OsFile) -> None:
    assert file.is_cached(0, SIZE)
    assert file.is_cached(SIZE - 1, 1)
    assert file.try_read_at(100, 1000) == file.read_at(100, 1000)


def test_f44_a_nonblocking_read_at_the_end_of_the_file_is_short_and_not_a_miss(file: OsFile) -> None:
    assert file.try_read_at(SIZE - 10, 100) == file.read_at(SIZE - 10, 100)
    assert file.try_read_at(SIZE + 10, 100) == b""


def test_f44_loading_into_the_page_cache_stops_at_the_end_of_the_file(file: OsFile) -> None:
    assert file.bring_in(0, 10 * SIZE) == SIZE
    assert file.bring_in(2 * SIZE, 100) == 0


def replace_reads(monkeypatch: pytest.MonkeyPatch, read: Callable[..., int]) -> list[int]:
    """Return the list to which each non-blocking read adds its position."""
    calls: list[int] = []

    def counted(fd: int, buffer: bytearray, position: int) -> int:
        calls.append(position)
        return read(fd, buffer, position)

    monkeypatch.setattr(features, "read_nowait", counted)
    monkeypatch.setattr(disk, "read_nowait", counted)
    return calls


def refuse(code: int) -> Callable[..., int]:
    def read(*_: object) -> int:
        raise OSError(code, os.strerror(code))

    return read


@needs_nowait
def test_f44_eagain_means_not_cached(file: OsFile, monkeypatch: pytest.MonkeyPatch) -> None:
    replace_reads(monkeypatch, refuse(errno.EAGAIN))
    assert not file.is_cached(0, SIZE)
    assert file.try_read_at(0, 100) is None


@needs_nowait
def test_f44_a_file_system_without_rwf_nowait_counts_as_cached(
    file: OsFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = replace_reads(monkeypatch, refuse(errno.EOPNOTSUPP))
    assert file.is_cached(0, SIZE)
    calls.clear()
    assert file.try_read_at(0, 100) == file.try_read_at(0, 100) == file.read_at(0, 100)
    assert calls == [0], "asked once"


@needs_nowait
def test_f48_a_read_of_an_evicted_page_is_a_miss_however_fast_the_disk_is(tmp_path: Path) -> None:
    small = OsDisk().open(str(tmp_path / "small"), create=True)
    small.write_at(0, [b"record"])
    small.sync()
    for _ in range(200):
        os.posix_fadvise(small.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if small.is_cached(0, 6):
            pytest.skip("this file system has no page cache that can be emptied")
        assert small.try_read_at(0, 6) is None
        assert small.read_at(0, 6) == small.try_read_at(0, 6) == b"record"
    small.close()


@pytest.mark.skipif(not features.IS_LINUX, reason="counts the blocks that a thread reads")
def test_f48_without_the_extension_a_read_that_loads_a_block_is_a_miss_too(tmp_path, monkeypatch) -> None:
    preadv = os.preadv
    monkeypatch.setattr(os, "preadv", lambda fd, buffers, position, _flag: preadv(fd, buffers, position))
    with (tmp_path / "small").open("w+b", buffering=0) as small:
        small.write(b"record")
        os.fsync(small.fileno())
        os.posix_fadvise(small.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if PageCache().holds(small.fileno(), 0, 6):
            pytest.skip("this file system has no page cache that can be emptied")
        with pytest.raises(BlockingIOError):
            features._read_nowait(small.fileno(), bytearray(6), 0)
        assert features._read_nowait(small.fileno(), bytearray(6), 0) == 6


@needs_nowait
def test_f44_without_cachestat_residency_is_probed_at_fixed_intervals_and_at_the_last_byte(
    file: OsFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache = PageCache()
    assert cache.holds(file.fileno(), 0, SIZE)
    cache._call = lambda *_: -1  # a kernel or sandbox without this system call
    calls = replace_reads(monkeypatch, features.read_nowait)
    assert cache.holds(file.fileno(), 0, SIZE)
    assert calls == [*range(0, SIZE, STRETCH_BYTES), SIZE - 1]
    assert cache._call is None, "asked once"


def test_f44_bring_in_falls_back_to_reading_without_splice(
    file: OsFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_splice(*_: int) -> int:
        raise OSError(errno.EINVAL, "no splice")

    monkeypatch.setattr(os, "sendfile", no_splice)
    assert page_cache.PageCache.bring_in(file.fileno(), 10, 10 * SIZE) == SIZE - 10


def test_f44_an_error_of_the_disk_is_raised(file: OsFile, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: int) -> int:
        raise OSError(errno.EIO, "dying")

    monkeypatch.setattr(os, "sendfile" if features.IS_LINUX else "preadv", fail)
    with pytest.raises(OSError, match="dying"):
        file.bring_in(0, SIZE)


@pytest.mark.skipif(not (features.IS_LINUX and native.extension), reason="needs the extension on Linux")
def test_f44_the_extension_supplies_rwf_nowait_to_a_python_without_it(
    file: OsFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    known = getattr(os, "RWF_NOWAIT", 8)
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    flag, read = features._find_nowait()
    assert (flag, read) == (known, native.extension.read_nowait)
    empty, writer = os.pipe()
    with pytest.raises(OSError, match=r"Illegal seek"):
        read(empty, bytearray(1), 0)
    with pytest.raises(OSError, match=r"temporarily unavailable|not supported"):
        read(empty, bytearray(1), -1)  # without the flag, this would block
    os.close(empty)
    os.close(writer)
    into = memoryview(bytearray(100))
    try:
        assert read(file.fileno(), into[50:], SIZE - 10) == 10
    except OSError as error:
        pytest.skip(f"this file system refuses the flag: {error}")
    assert into == bytes(50) + file.read_at(SIZE - 10, 10) + bytes(40)
