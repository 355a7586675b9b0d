"""F43: a disk failure takes only its own log directory offline.

A script of log operations uses two directories. Each run fails a disk operation on one of them with one of
ERRORS; only slow runs cover every operation. Acknowledged records must survive a restart.
"""

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.storage.notes.synced_note import SYNCED_FILE
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk, MemoryFile
from tests.support.seeded_entropy import ZeroEntropy
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch

SIZE = len(batch())
MINUTE_MS = 60_000
ERRORS = {"EIO": 5, "EACCES": 13, "ENOSPC": 28, "EROFS": 30, "ESTALE": 116}
RETRIED = pytest.mark.posix_disk("on Windows a refused rename is retried")


class ReadObservingDisk(MemoryDisk):
    """Also calls `on_operation` for read-only operations."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> MemoryFile:
        self.operation("open", path)
        return super().open(path, create=create, exclusive=exclusive)

    def open_readonly(self, path: str) -> MemoryFile:
        self.operation("open", path)
        return super().open_readonly(path)

    def list_dir(self, path: str) -> list[str]:
        self.operation("list_dir", path)
        return super().list_dir(path)

    def size(self, path: str) -> int:
        self.operation("size", path)
        return super().size(path)

    def mtime_ms(self, path: str) -> int:
        self.operation("mtime", path)
        return super().mtime_ms(path)

    def identity(self, path: str) -> tuple[int, int]:
        self.operation("identity", path)
        return super().identity(path)


class TwoDirectories:
    """Runs a script of log operations in /a and /b, and records what was acknowledged.

    Attributes:
        acknowledged: by log, the end offset of the acknowledged appends.
    """

    def __init__(self) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = ReadObservingDisk(self.clock)
        self.config = LogConfig(
            segment_bytes=3 * SIZE, retention_ms=10 * MINUTE_MS, file_delete_delay_ms=1000, flush_messages=5
        )
        self.failed: list[LogDirectory] = []
        self.acknowledged: dict[str, int] = {}
        self.deleted: set[str] = set()
        self.manager: LogManager
        self.manager = self.make()
        # A read that fails in the scrub marks only its log, which test_scrub.py checks.
        self.manager.registry.config = replace(self.manager.registry.config, scrub_bytes_per_second=0)
        self.manager.start()

    def make(self) -> LogManager:
        return LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=ZeroEntropy(), directories=["/a", "/b"],
            config_for=lambda _: self.config, on_directory_failure=self.failed.append,
        )  # fmt: skip

    def run(self) -> None:
        """Run the script. The only error allowed is KAFKA_STORAGE_ERROR."""
        manager = self.manager
        manager.registry.retention_high_watermark = lambda key: manager.registry.logs[key].log_end_offset
        for number in range(4):
            self.attempt(
                lambda number=number: manager.registry.get_or_create("t", number, TOPIC_ID, self.config)
            )  # type: ignore[misc]
        for _ in range(3):
            for log in list(manager.registry.logs.values()):
                for _ in range(3):
                    self.attempt(lambda log=log: self.append(log))  # type: ignore[misc]
                self.attempt(lambda log=log: log.offset_for_timestamp(FIRST_TIMESTAMP + MINUTE_MS))  # type: ignore[misc]
                self.attempt(lambda log=log: self.read(log))  # type: ignore[misc]
            self.clock.advance_ms(4 * MINUTE_MS)
            manager.handle_timer(self.clock.monotonic_ms())
            manager.registry.checkpoint_high_watermarks(
                {key: log.log_end_offset for key, log in manager.registry.logs.items()}
            )
        for log in list(manager.registry.logs.values()):
            self.attempt(log.roll)
            self.attempt(lambda log=log: log.delete_records(min(5, log.log_end_offset), log.log_end_offset))  # type: ignore[misc]
            self.attempt(log.flush)
        self.attempt(lambda: self.delete("t", 2))
        self.attempt(lambda: self.delete("t", 3))
        for _ in range(3):
            self.clock.advance_ms(6 * MINUTE_MS)
            manager.handle_timer(self.clock.monotonic_ms())
        for log in list(manager.registry.logs.values()):
            self.attempt(lambda log=log: self.append(log))  # type: ignore[misc]
        manager.flush()

    def attempt(self, call: Callable[[], Any]) -> None:
        try:
            call()
        except ApiError as error:
            if error.code is not ErrorCode.KAFKA_STORAGE_ERROR:
                raise

    def append(self, log: Log) -> None:
        info = log.append([batch(timestamp=self.clock.wall_ms())], leader_epoch=1)
        self.acknowledged[log.name] = info.last_offset + 1

    def read(self, log: Log) -> None:
        data = log.read(log.log_start_offset, log.log_end_offset_metadata, SIZE)
        if data.records is not None:
            try:
                data.records.read()
            except OSError as error:  # on its way to a socket: see SliceErrors
                log.directory.failed(error, "sending")
            data.records.release()

    def delete(self, topic: str, number: int) -> None:
        self.deleted.add(f"{topic}-{number}")
        self.manager.registry.delete(topic, number)

    def check_after_restart(self) -> None:
        """Restart after a kill; check that all acknowledged records exist and that appends work."""
        self.disk.crash(random.Random(0), keep_all=True)
        manager = self.make()
        manager.start()
        for name, end_offset in self.acknowledged.items():
            topic, _, number = name.partition("-")
            log = manager.registry.get(topic, int(number))
            if log is None:
                assert name in self.deleted
                continue
            assert log.log_end_offset >= end_offset, name
            offset = log.log_start_offset
            while offset < log.log_end_offset:
                data = log.read(offset, log.log_end_offset_metadata, 1 << 20)
                assert data.records is not None, (name, offset)
                offset += data.records.length // SIZE
                data.records.release()
            log.append([batch()], leader_epoch=2)
        assert manager.shutdown()


def operations() -> list[tuple[str, str]]:
    """Return the script's disk operations in /b as (operation, path), in order."""
    scene = TwoDirectories()
    done: list[tuple[str, str]] = []
    scene.disk.on_operation = lambda what, path: done.append((what, path)) if path.startswith("/b") else None
    scene.run()
    scene.disk.on_operation = None
    assert not scene.failed
    scene.check_after_restart()
    return done


OPERATIONS = operations()


def test_the_fault_injection_script_uses_the_expected_disk_operations_and_file_types() -> None:
    wanted = {
        "create",
        "write",
        "sync",
        "sync_dir",
        "rename",
        "unlink",
        "open",
        "list_dir",
        "identity",
        "read",
    }
    assert wanted <= {what for what, _ in OPERATIONS}
    parts = (
        ".log", ".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint", "partition.metadata",
        "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint",
        ".deleted", "-delete",
    )  # fmt: skip
    for part in parts:
        assert any(part in path for _, path in OPERATIONS), part


@pytest.mark.repeats(cases=2)
@pytest.mark.extended
@pytest.mark.parametrize("name", [pytest.param(one, marks=[RETRIED] * (one == "EACCES")) for one in ERRORS])
@pytest.mark.parametrize("lasting", [True, False], ids=["for-good", "once"])
def test_f43_any_failed_operation_takes_only_its_directory_offline(
    name: str, lasting: bool, slow: bool
) -> None:
    every = 1 if slow else 8 if name == "EIO" else 40
    first = 7 * list(ERRORS).index(name) % every
    for number in range(first, len(OPERATIONS), every):
        scene = TwoDirectories()
        left = number
        failing: tuple[str, str] | None = None

        def on_operation(what: str, path: str) -> None:
            nonlocal left, failing
            if not path.startswith("/b"):
                return
            left -= 1
            if left == -1 or (lasting and left < 0):
                failing = failing or (what, path)
                raise OSError(ERRORS[name], "injected", path)

        scene.disk.on_operation = on_operation
        scene.run()
        where = (number, failing)
        assert failing is not None
        what, path = OPERATIONS[number - 1] if failing[0] == "sync_dir" else failing
        is_note = path.endswith(SYNCED_FILE) and (what == "sync" or failing[0] not in ("unlink", "sync_dir"))
        if is_note and name == "ENOSPC" and not lasting:  # retention must work on a full disk
            assert not scene.failed, where
            scene.check_after_restart()
            continue
        assert [directory.path for directory in scene.failed] == ["/b"], where
        a = scene.manager.directories[0]
        assert a.online, where
        for log in scene.manager.registry.logs.values():
            if log.directory is a:
                assert scene.acknowledged[log.name] == log.log_end_offset == 10, where
        assert scene.manager.shutdown() is False
        assert scene.disk.exists("/a/.kafka_cleanshutdown"), where
        assert not scene.disk.exists("/b/.kafka_cleanshutdown"), where
        scene.disk.on_operation = None
        scene.check_after_restart()


@pytest.mark.extended
@pytest.mark.posix_disk("Windows does not let a directory with an open lock file vanish")
@pytest.mark.parametrize("replaced", [False, True], ids=["gone", "another"])
def test_f43_a_directory_that_vanishes_at_any_moment_is_not_recreated(replaced: bool, slow: bool) -> None:
    for number in range(replaced, len(OPERATIONS), 1 if slow else 11):
        scene = TwoDirectories()
        vanish(scene.disk, number, replaced=replaced)
        scene.run()
        where = (number, OPERATIONS[number])
        assert [directory.path for directory in scene.failed] == ["/b"], where
        if replaced:
            # Only the entry that was being created at that moment may exist.
            made = OPERATIONS[number][1].removesuffix(".tmp").removeprefix("/b/").partition("/")[0]
            assert set(scene.disk.list_dir("/b")) <= {made}, where
        else:
            assert not scene.disk.exists("/b"), where


def vanish(disk: MemoryDisk, number: int, *, replaced: bool) -> None:
    """Move /b away before its operation `number`; with `replaced`, create an empty one in its place."""
    left = number

    def on_operation(_: str, path: str) -> None:
        nonlocal left
        left -= path.startswith("/b")
        if left < 0:
            disk.on_operation = None
            disk.rename("/b", "/away")
            if replaced:
                disk.make_dirs("/b")

    disk.on_operation = on_operation


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", ERRORS)
def test_f43_a_directory_that_fails_during_loading_does_not_affect_the_other(name: str) -> None:
    loading = 0

    def count(what: str, path: str) -> None:
        nonlocal loading
        loading += path.startswith("/b")

    scene = TwoDirectories()
    scene.run()
    scene.disk.crash(random.Random(1), keep_all=True)
    scene.disk.on_operation = count
    scene.make().start()
    for number in range(list(ERRORS).index(name), loading, 5):
        scene = TwoDirectories()
        scene.run()
        scene.disk.crash(random.Random(1), keep_all=True)
        left = number

        def on_operation(what: str, path: str) -> None:
            nonlocal left
            left -= path.startswith("/b")
            if left < 0 and path.startswith("/b"):
                raise OSError(ERRORS[name], "injected", path)

        scene.disk.on_operation = on_operation
        manager = scene.make()
        manager.start()
        a, b = manager.directories
        assert a.online
        assert not b.online, number
        assert {log.directory.path for log in manager.registry.logs.values()} == {"/a"}
        with pytest.raises(ApiError, match="may be in a directory that is offline"):
            manager.registry.get_or_create("unseen", 0, TOPIC_ID, scene.config, is_new=False)
        assert manager.registry.get_or_create("new", 0, TOPIC_ID, scene.config).directory is a
        manager.shutdown()
        scene.disk.on_operation = None
        scene.check_after_restart()


@pytest.mark.posix_disk("Windows does not let a directory with an open lock file vanish")
def test_f43_an_idle_directory_that_vanishes_goes_offline_at_the_next_timer() -> None:
    scene = TwoDirectories()
    scene.disk.rename("/b", "/away")
    scene.manager.handle_timer(0)
    assert [directory.path for directory in scene.failed] == ["/b"]


@pytest.mark.posix_disk("Windows does not let a directory with an open lock file vanish")
def test_f43_a_segment_is_not_reported_as_missing_if_its_whole_log_directory_is_replaced() -> None:
    scene = TwoDirectories()
    logs = [scene.manager.registry.get_or_create("t", number, TOPIC_ID, scene.config) for number in range(2)]
    (log,) = (one for one in logs if one.directory.path == "/b")
    scene.append(log)
    scene.disk.rename("/b", "/away")
    scene.disk.make_dirs("/b")
    assert log.report_if_removed(log.segments.active)
    assert ([directory.path for directory in scene.failed], log.damage) == (["/b"], None)
