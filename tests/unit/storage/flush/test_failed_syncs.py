"""After a failed sync and a restart, nothing that is only in the page cache counts as synced."""

import errno
import random

import pytest

from barnabas.base.errors import ApiError
from barnabas.controller.topic_changes import TopicCreation
from barnabas.metadata.metadata_log import MetadataLogConfig
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from harness.sim.disk import PAGE_BYTES
from tests.support.broker_node import DIRECTORY, Node
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.storage_setup import batch

LARGE = batch(value_bytes=3 * PAGE_BYTES)


def fail_next_sync(disk, suffix):
    def fail(what, path):
        if what == "sync" and path.endswith(suffix):
            disk.on_operation = None
            raise OSError(errno.EIO, "injected", path)

    disk.on_operation = fail


def paths_with_lost_pages(disk, folder):
    return [name for name in disk.list_dir(folder) if disk.has_lost_pages(f"{folder}/{name}")]


@pytest.mark.parametrize("failures", [1, 2])
@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex", ".snapshot"])
def test_a_log_is_on_the_disk_once_a_later_run_has_synced_it(suffix, failures):
    machine = LogManagerHarness(segment_bytes=2 * len(LARGE), index_interval_bytes=1)
    for _ in range(failures):
        log = machine.log(machine.start())
        while log.log_end_offset < 3:
            log.append([LARGE], leader_epoch=0)
        fail_next_sync(machine.disk, suffix)
        with pytest.raises(ApiError, match="injected"):
            log.flush()
        assert paths_with_lost_pages(machine.disk, log.path)
        machine.disk.crash(random.Random(0), keep_all=True)
    machine.log(machine.start()).flush()
    assert not paths_with_lost_pages(machine.disk, log.path)
    machine.disk.crash(random.Random(0))
    assert machine.log(machine.start()).log_end_offset == 3


def test_recovery_writes_only_the_batches_after_the_recovery_point_again_and_keeps_the_mtime():
    machine = LogManagerHarness(segment_bytes=1 << 20)
    manager = machine.start()
    log = machine.log(manager)
    for _ in range(2):
        manager.flush()
        manager.registry.checkpoints.write_recovery_points()
        log.append([LARGE], leader_epoch=0)
    path = log.segments.active.path(".log")
    mtime_ms = machine.disk.mtime_ms(path)
    machine.disk.crash(random.Random(0), keep_all=True)
    machine.clock.advance_ms(5000)
    machine.start()
    assert [(position, len(data)) for position, data in machine.disk._file(path).pending] == [
        (len(LARGE), len(LARGE))
    ]
    assert machine.disk.mtime_ms(path) == mtime_ms


def test_a_flush_does_not_succeed_after_another_has_failed_on_its_thread():
    machine = LogManagerHarness()
    log = machine.log(machine.start(), batches=1)
    first, second = log.begin_flush(), log.begin_flush()
    fail_next_sync(machine.disk, ".log")
    assert first.try_run() is second.try_run() is not None


def test_a_clean_shutdown_marker_does_not_vouch_for_metadata_of_the_next_startup():
    """The marker stays until the partitions are loaded, and a roll writes a snapshot as a shutdown does."""
    node = Node(config=MetadataLogConfig(segment_bytes=1000))
    log = node.start().log
    node.disk.open(f"{DIRECTORY}/{CLEAN_SHUTDOWN_FILE}", create=True)
    segments = log._opened.segments
    before = len(segments)
    while len(segments) < before + 2:
        log.write([VersionedRecord(messages.NoOpRecord())])
    fail_next_sync(node.disk, ".log")
    with pytest.raises(ApiError, match="injected"):
        log.flush()
    node.disk.crash(random.Random(0), keep_all=True)
    node.start().create_topics([TopicCreation(name="t")])
    assert not paths_with_lost_pages(node.disk, f"{DIRECTORY}/__cluster_metadata-0")
