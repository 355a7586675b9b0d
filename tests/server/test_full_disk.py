"""A standalone broker whose only disk is full to the last byte, and has no reserve or needs none."""

import errno
import os
import shutil
import time
from contextlib import suppress
from itertools import count

import pytest

from barnabas.server.broker import StartError
from harness.batches import build_batch
from harness.threaded_broker import ThreadedBroker
from harness.wire import ClosedError, Wire
from tests.support.aging import HOUR_MS, YEAR_MS, SettableClock
from tests.support.mounts import small_file_system

pytestmark = pytest.mark.extended

FOR_EVER = "log.retention.ms=-1"
NO_RESERVE = "log.dir.reserved.bytes=0"


@pytest.fixture
def disk(tmp_path):
    with small_file_system(tmp_path):
        yield tmp_path


def batch(sequence):
    recently_ms = time.time_ns() // 1_000_000 - 60_000
    return build_batch(
        [bytes(50_000)], timestamp=recently_ms, producer_id=7, producer_epoch=0, base_sequence=sequence
    )


def take_the_rest(disk):
    with pytest.raises(OSError, match=rf"Errno {errno.ENOSPC}"):
        (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).free + 1))


def produce_until_full(wire):
    """Return how many records were acknowledged."""
    for sequence in count():
        with suppress(ClosedError, ConnectionError):
            if not wire.produce("t", batch(sequence)).error_code:
                continue
        return sequence
    raise AssertionError


@pytest.mark.parametrize(
    ("segment_bytes", "retention"),
    [(1 << 30, "log.retention.ms=1"), (1 << 20, "log.retention.ms=1"), (1 << 20, "log.retention.bytes=1")],
)
def test_startup_fails_on_a_full_disk_and_succeeds_with_a_shorter_retention(disk, segment_bytes, retention):
    with ThreadedBroker(disk / "data", FOR_EVER, NO_RESERVE) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", segment_bytes=str(segment_bytes))
        wire.make_topic("kept", retention_ms="-1", retention_bytes="-1")
        wire.produce_values("kept", [b"kept"])
        acknowledged = produce_until_full(wire)
    take_the_rest(disk)
    before = {path: path.read_bytes() for path in disk.glob("data/t-0/*.log")}
    with pytest.raises(StartError, match="No space left"):
        ThreadedBroker(disk / "data", FOR_EVER)
    assert {path: path.read_bytes() for path in before} == before

    with ThreadedBroker(disk / "data", FOR_EVER, retention) as broker, Wire(broker.port) as wire:
        assert shutil.disk_usage(disk).free > 5_000_000
        assert b"kept" in bytes(wire.fetch("kept", 0).records)
        assert wire.end_offset("t") == acknowledged
        # The producer's state has outlived its records.
        assert wire.produce("t", batch(acknowledged - 2)).base_offset == acknowledged - 2
        assert wire.produce("t", batch(acknowledged)).base_offset == acknowledged


@pytest.mark.parametrize("is_clock_right", [False, True])
def test_startup_on_a_full_disk_ignores_a_long_downtime_for_an_hour(disk, is_clock_right):
    def boot(ahead_ms):
        clock = SettableClock(0)
        clock.stepped_ms = ahead_ms
        return ThreadedBroker(disk / "data", NO_RESERVE, clock=clock)

    with boot(0) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        wire.produce("t", build_batch([bytes(500_000)], timestamp=int(time.time() * 1000)))
    take_the_rest(disk)
    segment = disk / "data" / "t-0" / f"{0:020}.log"
    for ahead_ms in (YEAR_MS, YEAR_MS + HOUR_MS // 2):
        with pytest.raises(StartError, match="No space left"):
            boot(ahead_ms)
        assert segment.stat().st_size > 500_000
    if is_clock_right:
        boot(YEAR_MS + HOUR_MS + 60_000).stop()
    else:
        with pytest.raises(StartError, match="No space left"):
            boot(0)
    assert segment.exists() != is_clock_right


def test_startup_on_a_full_disk_frees_the_space_of_a_deleted_topic(disk):
    with ThreadedBroker(disk / "data", FOR_EVER) as broker, Wire(broker.port) as wire:
        wire.make_topic("gone")
        wire.produce_values("gone", [bytes(500_000)])
        wire.delete_topic("gone")
    take_the_rest(disk)
    with ThreadedBroker(disk / "data", FOR_EVER) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        assert wire.produce_values("t", [b"v"]) == 0


def test_startup_on_a_full_disk_expires_known_logs_and_keeps_stray_ones(disk):
    with ThreadedBroker(disk / "data", FOR_EVER) as broker, Wire(broker.port) as wire:
        for topic in "t", "other":
            wire.make_topic(topic)
            wire.produce_values(topic, [bytes(500_000)])
    shutil.copytree(disk / "data" / "t-0", disk / "data" / "unknown-0")
    shutil.copy(disk / "data" / "t-0" / "partition.metadata", disk / "data" / "other-0")
    take_the_rest(disk)
    with ThreadedBroker(disk / "data", "log.retention.ms=1") as broker, Wire(broker.port) as wire:
        assert wire.produce("t", build_batch([b"v"])).base_offset == 1
    kept = [*disk.glob("data/unknown-0.*-stray/*.log"), *disk.glob("data/other-0/*.log")]
    assert [path.stat().st_size > 500_000 for path in kept] == [True, True]


def test_startup_on_a_full_disk_fails_instead_of_expiring_a_tiered_log(disk, tmp_path_factory):
    """Its local segments may have no remote copy yet, and the manifest must learn of its log start."""
    store = f"remote.log.storage.url=file://{tmp_path_factory.mktemp('store')}"
    tiering = "remote.log.storage.system.enable=true", store, "log.initial.task.delay.ms=600000"
    with ThreadedBroker(disk / "data", NO_RESERVE, *tiering) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", remote_storage_enable="true")
        wire.produce_values("t", [bytes(500_000)])
    take_the_rest(disk)
    with pytest.raises(StartError, match="No space left"):
        ThreadedBroker(disk / "data", "log.retention.ms=1", *tiering)
    assert (disk / "data" / "t-0" / f"{0:020}.log").stat().st_size > 500_000


def test_retention_on_a_full_disk_deletes_no_records_that_follow_a_torn_batch(disk):
    with ThreadedBroker(disk / "data", FOR_EVER, NO_RESERVE) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", segment_bytes=str(1 << 20))
        for sequence in range(50):
            assert not wire.produce("t", batch(sequence)).error_code
    for name in (".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "t-0/.barnabas-synced"):
        (disk / "data" / name).unlink(missing_ok=True)
    last = max(disk.glob("data/t-0/*.log"))
    intact = last.read_bytes()[-len(batch(0)) :]
    with last.open("r+b") as file:
        file.seek(len(intact))
        file.write(bytes(4096))
    take_the_rest(disk)
    with ThreadedBroker(disk / "data", FOR_EVER, "log.retention.ms=1"):
        assert any(intact in path.read_bytes() for path in disk.glob("data/t-0/*.quarantine"))


@pytest.mark.parametrize("lost", [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"])
def test_retention_on_a_full_disk_leaves_a_damaged_log_alone(disk, lost):
    # Without FOR_EVER, whose entry in barnabas-protections would free a block at the next startup.
    with ThreadedBroker(disk / "data", NO_RESERVE) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", segment_bytes=str(1 << 20))
        for sequence in range(50):
            assert not wire.produce("t", batch(sequence)).error_code
    (disk / "data" / lost).unlink()
    segments = sorted(disk.glob("data/t-0/*.log"))
    os.truncate(segments[1], 70_000)
    take_the_rest(disk)
    with pytest.raises(StartError, match="No space left"):
        ThreadedBroker(disk / "data", FOR_EVER, "log.retention.ms=1")
    assert sorted(disk.glob("data/t-0/*.log")) == segments
