"""A removed active segment is written back from its descriptor, and takes no writes until then."""

import errno
from contextlib import suppress
from random import Random

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.storage.log_damage import HOLE
from barnabas.storage.repair.log_repair import LogRepair
from barnabas.storage.segment_cache import SegmentCache
from barnabas.system.region import FileSlice
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, values_of
from tests.damage.operator import doctor
from tests.damage.replicas import (
    PATH,
    VALUES,
    consume,
    corrupt,
    damaged,
    filled,
    kept,
    readable,
    remove_segment,
    scrub,
    stored,
    transaction,
    wait_until_healed,
)
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.repair_setup import content, repair
from tests.support.storage_setup import LogHarness, batch


def fail_copies(disk, operation):
    def on_operation(what, path):
        if what == operation and path.endswith(".quarantine"):
            raise OSError(errno.ENOSPC, "No space left on device", path)

    disk.on_operation = on_operation


def standalone():
    machine = LogManagerHarness(segment_bytes=1 << 30)
    manager = machine.start()
    log = machine.log(manager)
    for _ in range(5):
        log.append([batch(value_bytes=500_000)], leader_epoch=0)
    whole = content(machine)
    machine.disk.unlink(log.segments.active.path(".log"))
    return machine, manager, log, whole


@pytest.mark.parametrize("repairs", ["true", "false"])
def test_r26_the_only_copy_is_written_back_without_waiting_for_the_scrub(repairs, caplog):
    with filled((1,), log_repair_enable=repairs) as stage:
        remove_segment(stage, 1, 20), stage.run_for(1500)
        assert (stored(stage, 1), damaged(stage, 1), kept(stage, 1)) == (VALUES, {}, [])
        assert stage.produce(b"more") == E.NONE
        assert "stop the broker and" not in caplog.text


def test_a_follower_writes_it_back_and_catches_up():
    with filled() as stage:
        remove_segment(stage, 2, 20)
        assert stage.produce(b"rolls") == E.NONE
        wait_until_healed(stage, [*VALUES, b"rolls"])
        assert stored(stage, 2) == [*VALUES, b"rolls"]


def test_a_shutdown_writes_back_what_nothing_has_noticed():
    with filled((1,)) as stage:
        stage.stop(1), stage.start(1), stage.run_for(500)
        remove_segment(stage, 1, 20)
        assert stage.stop(1)
        stage.start(1), stage.run_for(500)
        assert consume(stage) == (VALUES, E.NONE)


def test_it_is_written_back_in_a_log_that_is_unused_since_its_recovery():
    with filled((1,)) as stage:
        stage.kill(1), stage.start(1)
        remove_segment(stage, 1, 20), stage.run_for(1500)
        assert stored(stage, 1) == VALUES


def test_recovery_keeps_to_the_limit_on_open_files():
    cache, harnesses = SegmentCache(files_max=2), [LogHarness(topic=topic) for topic in "abcde"]
    for harness in harnesses:
        harness.open().append([batch()], leader_epoch=0)
        harness.cache = cache
    recovered = [harness.open() for harness in harnesses]
    assert [log.log_end_offset for log in recovered] == [1] * 5
    assert sum(log.segments.active.has_descriptor for log in recovered) == 2


def test_it_is_written_back_in_a_log_that_is_unused_since_its_move():
    harness = LogHarness()
    log = harness.open()
    log.append([batch()], leader_epoch=0)
    log.continue_in(log.directory, log.path, log.log_end_offset_metadata)
    harness.disk.unlink(log.segments.active.path(".log"))
    assert log.segments.active.needs_write_back()


def test_its_indexes_come_back_too_so_aborted_records_stay_hidden(tmp_path):
    with filled((1,)) as stage:
        stage.ask(1, requests.find_coordinator("x", 1)), stage.run_for(500)
        transaction(stage, b"aborted", commit=False), transaction(stage, b"committed", commit=True)
        stage.stop(1), stage.start(1), stage.run_for(500)
        remove_segment(stage, 1, 30), stage.run_for(1500)
        assert {value for _, value in readable(stage, 34)} == {*VALUES, b"committed"}
        stage.stop(1)
        assert "no damage found" in doctor(stage, tmp_path, "lossless")[1]


@pytest.mark.parametrize("failing", ["create", "write", "sync", "rename"])
def test_r26_writes_are_refused_while_the_copy_fails_and_no_advice_stops_the_broker(failing, caplog):
    with filled((1,)) as stage:
        assert stage.produce(b"last") == E.NONE
        fail_copies(stage.disks[1], failing)
        remove_segment(stage, 1, 30), scrub(stage, 1), stage.run_for(1000)
        assert stage.produce(b"refused") == E.KAFKA_STORAGE_ERROR
        assert (consume(stage), kept(stage, 1)) == (([*VALUES, b"last"], E.NONE), [])
        assert ("keep the broker running" in caplog.text, "doctor" in caplog.text) == (True, False)
        stage.disks[1].on_operation = None
        stage.run_until(lambda: not damaged(stage, 1))
        assert stage.produce(b"more") == E.NONE
        assert stored(stage, 1) == [*VALUES, b"last", b"more"]


def test_a_leader_that_cannot_write_it_back_hands_over():
    with filled() as stage:
        fail_copies(stage.disks[1], "write")
        remove_segment(stage, 1, 20)
        stage.run_until(lambda: stage.state.leader == 2)
        stage.run_for(100)
        assert stage.produce(b"more", to=2, acks=1) == E.NONE
        stage.run_for(500)
        stage.disks[1].on_operation = None
        wait_until_healed(stage, [*VALUES, b"more"])


def test_corruption_in_the_removed_file_is_repaired_afterwards():
    with filled() as stage:
        corrupt(stage, 2, 20), remove_segment(stage, 2, 20), stage.run_for(3000)
        wait_until_healed(stage)
        assert stored(stage, 2) == VALUES


def test_a_kill_during_the_copy_leaves_it_in_the_quarantine(monkeypatch):
    with filled((1,)) as stage:
        stage.stop(1), stage.start(1), stage.run_for(500)
        remove_segment(stage, 1, 20), fail_copies(stage.disks[1], "rename")
        with monkeypatch.context() as patch:
            patch.setattr(stage.disks[1], "unlink", lambda _: None)
            stage.run_for(1500), stage.kill(1)
        stage.disks[1].on_operation = None
        stage.start(1), stage.run_for(2000)
        assert list(map(values_of, kept(stage, 1))) == [VALUES[20:]]
        assert list(damaged(stage, 1)) == [(TOPIC, 0)]


def test_a_healthy_log_is_not_written_to():
    with filled((1,)) as stage:
        paths = []
        stage.disks[1].on_operation = lambda _, path: paths.append(path)
        stage.run_for(3000)
        assert not [path for path in paths if path.startswith(PATH)]


def test_a_slice_and_a_sync_in_flight_outlast_the_copy_and_the_copy_a_power_failure():
    machine, manager, log, whole = standalone()
    in_flight, work = FileSlice(log.segments.active.leased, 0, 100, log), log.begin_flush()
    assert not repair(machine, manager)
    log.finish_flush(work, work.try_run())
    assert in_flight.read() == whole[:100]
    in_flight.release()
    assert in_flight.leased.holders == 0
    machine.disk.crash(Random(0))
    assert content(machine) == whole


def test_a_truncation_during_the_copy_brings_no_record_back():
    machine, manager, log, whole = standalone()

    def truncate(what, path):
        if what == "sync" and path.endswith(".quarantine"):
            machine.disk.on_operation = None
            log.truncation.truncate_to(1)

    machine.disk.on_operation = truncate
    assert not repair(machine, manager)
    assert content(machine) == whole[: len(whole) // 5]


def test_it_is_not_rolled_before_the_copy_unless_it_has_expired():
    _, _, log, _ = standalone()
    with pytest.raises(ApiError, match="is missing"):
        log.roll()
    log.deleter.delete_oldest_segments(list(log.segments))
    assert log.append([batch()], leader_epoch=0).first_offset == log.segments.first.base_offset == 5


def test_a_shutdown_that_cannot_write_it_back_is_not_clean(caplog):
    machine, manager, _, _ = standalone()
    fail_copies(machine.disk, "write")
    assert not manager.shutdown()
    assert "offsets 0 to 4" in caplog.text


def test_a_shutdown_that_is_out_of_time_still_writes_it_back():
    machine, manager, _, whole = standalone()
    manager.shutdown(deadline_ms=0)
    assert content(machine) == whole


def test_the_limit_on_open_files_does_not_close_the_only_copy():
    cache = SegmentCache(files_max=2)
    harness = LogHarness(cache=cache)
    log = harness.open()
    log.append([batch()], leader_epoch=0)
    harness.disk.unlink(log.segments.active.path(".log"))
    for topic in "abcde":
        LogHarness(topic=topic, cache=cache).open()
    assert (log.segments.active.leased.file.size(), cache.statistics()["files"]) == (log.size, 2)


@pytest.mark.parametrize("then", ["an append", "a failed copy"])
def test_the_metadata_log_is_written_back_too(then):
    with filled((1,)) as stage:
        disk, change = stage.disks[CONTROLLER], requests.set_config(2, TOPIC, "retention.ms", "-1")
        path = f"/data/__cluster_metadata-0/{0:020d}.log"
        whole = disk.open(path).read_at(0, 1 << 20)
        disk.unlink(path)
        if then == "a failed copy":
            fail_copies(disk, "write")
            assert stage.result(1, change).error_code
            stage.run_for(2000)
            disk.on_operation = None
        assert not stage.result(1, change).error_code
        assert disk.open(path).read_at(0, len(whole)) == whole


def test_a_copy_that_the_repair_of_missing_first_segments_begins_loses_no_append():
    machine, manager, log, whole = standalone()
    log.report_damage("its first segments were deleted", at=(0, HOLE))  # which refuses no append

    def append(what, path):
        if what == "sync" and path.endswith(".quarantine"):
            machine.disk.on_operation = None
            with suppress(ApiError):
                log.append([batch()], leader_epoch=0)

    machine.disk.on_operation = append
    LogRepair(manager, machine.clock, lambda *_: None)._begin_due()
    assert (content(machine) == whole, log.log_end_offset) == (True, 5)


def test_a_copy_is_not_installed_if_the_file_was_back_for_an_append():
    machine, manager, log, whole = standalone()
    path = log.segments.active.path(".log")

    def append(what, synced):
        if what == "sync" and synced.endswith(".quarantine"):
            machine.disk.on_operation = None
            machine.disk.open(path, create=True).close()
            log.append([batch()], leader_epoch=0)
            machine.disk.unlink(path)

    machine.disk.on_operation = append
    repair(machine, manager)
    assert not repair(machine, manager)
    assert len(content(machine)) == log.size > len(whole)


@pytest.mark.parametrize("is_open", [True, False])
def test_r26_a_leader_that_can_store_no_write_hands_over_even_at_min_insync_replicas(is_open):
    with filled((1, 2)) as stage:
        if is_open:
            fail_copies(stage.disks[1], "write")
        else:  # no other replica serves the deleted batches, so the segment cannot be fetched
            stage.ask(1, requests.delete_records(TOPIC, 25)), stage.run_for(1000)
            stage.replica(1).log.segments.active.close_file()
        remove_segment(stage, 1, 20), scrub(stage, 1), stage.run_for(5000)
        assert stage.state.leader == 2
        assert values_of(stage.fetch(2, 25).records) == VALUES[25:]
        assert stage.produce(b"more", to=2, acks=1) == E.NONE
