"""A failed sync is never a success, on real files: the system call itself fails, once, as on Linux."""

import errno
import stat
import subprocess
import threading
import time

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.server.broker import StartError
from barnabas.system import file_calls
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import eventually
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.support.mounts import small_file_system, thin_ext4, volume_that_ignores_case
from tests.support.sync_hooks import before_sync, failing_once

__all__ = ["before_sync"]

SYNCS = "log.flush.interval.messages=1"
NO_SYNCS = f"log.flush.interval.messages={2**63 - 1}"
SEGMENT = f"t-0/{0:020}.log"
MARKER = ".kafka_cleanshutdown"


@pytest.mark.parametrize("name", ["EIO", "ENOMEM", "EPERM", "EINVAL", "EOPNOTSUPP", "ENOENT"])
@pytest.mark.parametrize("path", [SEGMENT, "t-0"], ids=["segment", "directory"])
def test_a_sync_that_fails_once_is_neither_repeated_nor_acknowledged(tmp_path, before_sync, path, name):
    broker, now_ms = ThreadedBroker(tmp_path, SYNCS), int(time.time() * 1000)
    with broker, Wire(broker.port) as wire:
        wire.make_topic("t", segment_ms="1")
        wire.append("t", build_batch([b"first"], timestamp=now_ms))
        before_sync.append(failing_once(tmp_path / path, getattr(errno, name)))
        rolling = build_batch([b"v"], timestamp=now_ms + 10)
        assert wire.produce("t", rolling).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert (broker.clean, (tmp_path / MARKER).exists()) == (False, False)


@pytest.mark.parametrize("setting", [SYNCS, "log.flush.interval.ms=1"], ids=["awaited", "background"])
def test_a_shutdown_during_a_sync_that_then_fails_is_not_clean(tmp_path, before_sync, setting):
    broker, has_begun = ThreadedBroker(tmp_path, NO_SYNCS, setting), threading.Event()

    def wait_for_the_shutdown():
        has_begun.set()
        broker.broker.stop()
        eventually(lambda: broker.broker._logs.registry.group_commit._is_stopping, "the shutdown")
        has_begun.clear()
        has_begun.wait(0.2)  # time for a second sync to overtake this one

    with Wire(broker.port) as wire:
        wire.make_topic("t")
        before_sync.append(failing_once(tmp_path / SEGMENT, errno.EIO, wait_for_the_shutdown))
        error_code = wire.produce_values("t", [b"v"])
    assert error_code == (ErrorCode.KAFKA_STORAGE_ERROR if setting == SYNCS else 0)
    assert (broker.wait(), (tmp_path / MARKER).exists()) == (False, False)


@pytest.mark.parametrize("name", ["EINVAL", "EOPNOTSUPP"])
def test_a_volume_that_cannot_sync_directories_serves_with_one_warning(tmp_path, before_sync, caplog, name):
    def refuse(status):
        if stat.S_ISDIR(status.st_mode):
            raise OSError(getattr(errno, name), name)

    before_sync.append(refuse)
    file_calls._warn_of_directories.cache_clear()
    with ThreadedBroker(tmp_path / "data", SYNCS) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        assert wire.produce_values("t", [b"v"]) == 0
    assert broker.clean
    assert caplog.text.count("cannot sync directories") == 1


def test_a_directory_sync_that_keeps_failing_for_another_reason_stops_startup(tmp_path, before_sync):
    def fail(_status):
        raise OSError(errno.EPERM, "Operation not permitted")

    before_sync.append(fail)
    with pytest.raises(StartError, match="the sync failed: Operation not permitted"):
        ThreadedBroker(tmp_path / "data", SYNCS)


@pytest.mark.extended
@pytest.mark.parametrize("when", ["at a shutdown", "after a kill"])
def test_many_changed_logs_on_fuse_are_synced_one_by_one(tmp_path, before_sync, when):
    (mount := tmp_path / "volume").mkdir()
    synced = set()
    with volume_that_ignores_case(mount):
        overrides = dict([NO_SYNCS.split("=")])
        with BarnabasBroker(tmp_path, data_dir=mount / "data", overrides=overrides) as first:
            with Wire(first.port) as wire:
                wire.make_topic("t", 40)
                assert not any(wire.produce_values("t", [b"v"], number) for number in range(40))
            first.kill()
        before_sync.append(lambda status: synced.add(status.st_ino))
        with ThreadedBroker(mount / "data", NO_SYNCS if when == "at a shutdown" else SYNCS) as broker:
            if when == "at a shutdown":
                assert broker.stop()
            segments = {path.stat().st_ino for path in mount.glob("data/t-*/*.log")}
            assert (len(segments), segments - synced) == (40, set())


def numbered_batches(count):
    """Return the batches of an idempotent producer. Their timestamps are recent, so it does not expire."""
    producer = {"producer_id": 7, "producer_epoch": 0, "timestamp": int(time.time() * 1000)}
    return [build_batch([b"%x" % one * 200_000], base_sequence=one, **producer) for one in range(count)]


@pytest.mark.slow
def test_records_whose_sync_failed_on_a_full_thin_volume_are_on_the_disk_once_acknowledged(tmp_path):
    pool, mount = tmp_path / "pool", tmp_path / "volume"
    pool.mkdir(), mount.mkdir()
    batches = numbered_batches(15)
    broker = BarnabasBroker(tmp_path, data_dir=mount / "data", overrides=dict([SYNCS.split("=")]))
    with small_file_system(pool, "size=96m"), thin_ext4(mount, pool / "image", 1024) as remount, broker:
        with Wire(broker.port) as wire:
            wire.make_topic("t")
            for sequence in range(5):
                wire.append("t", batches[sequence])
            subprocess.run(
                ["dd", "if=/dev/zero", f"of={pool}/filler", "bs=4k"], capture_output=True, check=False
            )
            assert wire.produce("t", batches[5]).error_code == ErrorCode.KAFKA_STORAGE_ERROR
        eventually(lambda: not broker.running, "the broker to stop")
        broker.kill()
        (pool / "filler").unlink()
        broker.start()
        with Wire(broker.port) as wire:
            for sequence in range(5, 15):
                wire.append("t", batches[sequence])
        broker.kill()
        remount()
        stored = (mount / "data" / SEGMENT).read_bytes()
        assert [sequence for sequence in range(15) if batches[sequence][21:] not in stored] == []
