"""After a slice fails to send, reading it again decides whether the disk has failed (F43)."""

import errno
from collections.abc import Callable

import pytest

from barnabas.server.slice_errors import PIECE_BYTES, SliceErrors
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.disk import OsDisk
from barnabas.system.region import FileSlice, LeasedFile
from tests.unit.net.doubles import MemoryFile

CONTENT = bytes(3 * PIECE_BYTES)


class SliceHarness:
    def __init__(self, path: str = "/logs/t-0/0.log") -> None:
        self.directory = LogDirectory(OsDisk(), "/logs")
        self.file = MemoryFile(CONTENT)
        self.file.path = path
        self.leased = LeasedFile(self.file)  # type: ignore[arg-type]
        self.slice = FileSlice(self.leased, 10, len(CONTENT) - 10)
        self.given: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []
        self.errors = SliceErrors(
            lambda work, done: self.given.append((work, done)), lambda: [self.directory]
        )

    def work(self) -> None:
        for work, done in self.given:
            error = None
            try:
                work()
            except OSError as raised:
                error = raised
            done(error)


EIO = OSError(errno.EIO, "Input/output error")


def test_f43_a_readable_range_leaves_the_directory_online() -> None:
    scene = SliceHarness()
    scene.errors.failed(scene.slice, EIO)
    scene.slice.release()
    assert scene.leased.holders == 2, "the file might close under the thread"
    scene.work()
    assert scene.directory.online
    assert scene.leased.holders == 1


def test_f48_a_corrupt_batch_is_not_called_readable(caplog: pytest.LogCaptureFixture) -> None:
    scene = SliceHarness()
    scene.errors.failed(scene.slice, OSError(errno.EBADMSG, "a batch with a wrong checksum at byte 10"))
    scene.work()
    assert scene.directory.online
    assert "is readable" not in caplog.text
    assert "failed its check" in caplog.text


def test_f43_a_range_that_cannot_be_read_takes_the_directory_offline() -> None:
    scene = SliceHarness()
    scene.file.error = EIO
    scene.errors.failed(scene.slice, EIO)
    assert scene.directory.online, "nothing is known yet"
    scene.work()
    assert scene.directory.failure is EIO
    scene.errors.failed(scene.slice, EIO)
    assert len(scene.given) == 1, "an offline directory is not asked again"


def test_f43_a_truncated_file_is_not_a_disk_failure() -> None:
    scene = SliceHarness()
    scene.file.content = CONTENT[:1000]
    scene.errors.failed(scene.slice, EIO)
    scene.work()
    assert scene.directory.online


def test_repeated_failures_of_one_range_cause_one_reread() -> None:
    scene = SliceHarness()
    for _ in range(5):
        scene.errors.failed(scene.slice, EIO)
    assert len(scene.given) == 1


@pytest.mark.parametrize("path", ["/elsewhere/t-0/0.log", "/logs-2/t-0/0.log"])
def test_a_file_outside_the_log_directories_is_not_reread(path: str) -> None:
    scene = SliceHarness(path)
    scene.errors.failed(scene.slice, EIO)
    assert scene.given == []
