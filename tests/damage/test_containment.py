"""One replica's damage costs the others nothing: no record, no election and no disk."""

import errno

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage, values_of
from tests.damage.operator import doctor
from tests.damage.replicas import (
    PATH,
    VALUES,
    compacted,
    corrupt,
    damaged,
    filled,
    put,
    remove_segment,
    scrub,
)

UNCLEAN = {"unclean_leader_election_enable": "true", "min_insync_replicas": 1}


def restart_all(stage):
    """Leave the closed segments' files unopened, as most are on a broker with many."""
    for node_id in (1, 2, 3):
        stage.stop(node_id), stage.start(node_id)
        stage.run_until(stage.is_in_sync)


def set_config(stage, name, value):
    assert not stage.result(1, requests.set_config(2, TOPIC, name, value)).error_code


# Handovers


@pytest.mark.extended
def test_r26_an_unclean_election_prefers_a_replica_that_has_handed_over_to_one_out_of_sync():
    with compacted(**UNCLEAN) as stage:
        corrupt(stage, 1, 3, at=0, content=bytes(30)), scrub(stage, 1), stage.run_for(1000)
        assert stage.state.leader == 2
        with stage.holding(3, 2, ApiKey.FETCH):
            stage.send(2, requests.produce(stage.topic_id, 0, build_batch([b"first"], key=b"first")))
            stage.wait_for_isr(1, 2)
            for number in range(40):
                put(stage, b"new %d" % number, b"later")
            stage.kill(2)
            stage.run_for(5000)
        assert stage.values(3).count(b"later") == 40


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("set_on", ["all", "the controller", "none"])
def test_r26_no_handover_leaves_one_replica_between_the_partition_and_an_unclean_election(set_on):
    with compacted(**UNCLEAN if set_on == "all" else {"min_insync_replicas": 1}) as stage:
        if set_on == "the controller":
            stage.kill(CONTROLLER), stage.start(CONTROLLER, **UNCLEAN), stage.run_for(1000)
        stage.stop(1)
        corrupt(stage, 2, 3, at=0, content=bytes(30)), scrub(stage, 2), stage.run_for(3000)
        assert stage.state.leader == (3 if set_on == "none" else 2)
        stage.start(1)
        stage.run_until(lambda: stage.state.leader == (3 if set_on == "none" else 1))


def test_r26_a_successor_that_dies_during_a_handover_causes_no_unclean_election():
    with compacted(**UNCLEAN) as stage:
        stage.stop(3), put(stage, b"new", b"later")
        corrupt(stage, 1, 3, at=0, content=bytes(30)), scrub(stage, 1)
        until_ms = stage.now_ms + 1000
        stage.run_until(lambda: stage.state.leader == 2 or stage.now_ms > until_ms)
        with stage.holding(1, CONTROLLER, ApiKey.ASSIGN_REPLICAS_TO_DIRS):
            stage.kill(2), stage.start(3), stage.run_for(3000)
        stage.wait_for_isr(1, 3)
        assert b"later" in stage.values(3)


@pytest.mark.extended
def test_r26_a_replica_that_is_elected_again_hands_over_before_a_consumer_skips_its_hole():
    with compacted() as stage:
        stage.stop(1), remove_segment(stage, 1, 0), stage.start(1), stage.wait_for_isr(1, 2, 3)
        epoch, first_values = stage.state.leader_epoch, set()
        stage.ask(2, m.ElectLeadersRequest(topic_partitions=None)), stage.run_for(1000)
        stage.send(2, m.ElectLeadersRequest(topic_partitions=None))
        for _ in range(100):
            led = stage.replica(1).is_leader
            values = values_of(stage.fetch(1).records)
            if led and stage.replica(1).is_leader:
                first_values.add(tuple(values[:1]))
        assert (first_values, stage.state.leader, stage.state.leader_epoch) == ({()}, 2, epoch + 4)
        stage.stop(2), stage.stop(3), stage.run_for(1000)
        assert stage.fetch(1).records


# Removed files


@pytest.mark.extended
@pytest.mark.parametrize("suffix", [".log", ""], ids=["log file", "all files"])
def test_r26_a_segment_that_is_removed_on_every_machine_fails_no_disk(suffix):
    with filled() as stage:
        restart_all(stage)
        for node_id in (1, 2, 3):
            remove_segment(stage, node_id, 10, suffix)
        scrub(stage, 1), stage.run_for(3000)
        for node_id in (1, 2, 3):
            assert [stage.fetch(node_id, at).error_code for at in (0, 10, 20)] == [0, E.CORRUPT_MESSAGE, 0]
            assert list(damaged(stage, node_id)) == [(TOPIC, 0)]
        put(stage, None, b"more")
        assert stage.stop(1)


@pytest.mark.parametrize("limit", ["retention.ms", "retention.bytes"])
def test_retention_passes_a_removed_segment(limit):
    with filled(
        (1,), log_retention_check_interval_ms=500, log_initial_task_delay_ms=0, log_retention_ms=-1
    ) as stage:
        restart_all(stage), stage.run_for(3000), remove_segment(stage, 1, 0)
        set_config(stage, limit, "600000"), stage.run_for(3000)
        assert stage.replica(1).log.log_start_offset == 0
        set_config(stage, limit, "1")
        stage.run_until(lambda: stage.replica(1).log.log_start_offset >= 20 and not damaged(stage, 1))
        assert stage.produce(b"more") == E.NONE


def test_a_segment_whose_stat_fails_is_not_taken_for_removed_and_is_still_synced(monkeypatch):
    with filled((1,)) as stage:
        log, disk, synced = stage.replica(1).log, stage.disks[1], []
        path, exists, size = log.segments.active.path(".log"), disk.exists, disk.size

        def failing_size(one):
            if one == path:
                raise OSError(errno.EIO, "Input/output error", one)
            return size(one)

        monkeypatch.setattr(disk, "exists", lambda one: one != path and exists(one))
        monkeypatch.setattr(disk, "size", failing_size)
        disk.on_operation = lambda *operation: synced.append(operation)
        log.roll(), log.flush()
        assert ("sync", path) in synced


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("holds", ["nothing", "records", "deleted records"])
def test_r26_a_leader_whose_active_segment_is_removed_does_not_block_writes(holds):
    with filled((1, 2)) as stage:
        put(stage, None, b"starts a segment")
        log = stage.replica(1).log
        if holds == "nothing":
            log.roll()
        elif holds == "deleted records":
            stage.ask(1, requests.delete_records(TOPIC, 31))
        stage.run_for(1000)
        log.segments.active.close_file(), remove_segment(stage, 1, log.segments.active.base_offset)
        assert stage.produce(b"refused") == E.KAFKA_STORAGE_ERROR
        stage.run_for(2000)
        assert stage.produce(b"more", to=stage.state.leader, acks=1) == E.NONE
        stage.run_for(1000), stage.stop(1), stage.start(1)
        stage.run_until(lambda: stage.is_in_sync() and not damaged(stage, 1))
        assert stage.values(1)[-1] == b"more"


def test_compaction_reports_a_removed_segment_and_fails_no_disk():
    with compacted((1,)) as stage:
        remove_segment(stage, 1, 0)
        for value in VALUES:
            put(stage, b"k--", value), stage.run_for(100)
        assert (list(damaged(stage, 1)), stage.replica(1).log.directory.online) == ([(TOPIC, 0)], True)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("leftover_of", ["compact", "compact,delete", "retention", "a repair"])
def test_r26_a_leftover_does_not_pass_deleted_segments_off_as_expired(leftover_of):
    with (compacted if "compact" in leftover_of else filled)(min_insync_replicas=1) as stage:
        if leftover_of == "retention":
            stage.ask(1, requests.delete_records(TOPIC, 10))
        elif leftover_of == "a repair":
            stage.disks[1].open(f"{PATH}/{0:020d}.repair.deleted", create=True)
        else:
            set_config(stage, "cleanup.policy", leftover_of)
        stage.run_for(1000)
        expected, log = stage.values(2), stage.replica(1).log
        stage.stop(3), stage.stop(2), stage.kill(1), stage.run_for(1500)
        assert any(name.endswith(".deleted") for name in stage.disks[1].list_dir(PATH))
        for suffix in (".log", ".index", ".timeindex"):
            stage.disks[1].unlink(log.segments.first.path(suffix))
        stage.start(1), stage.start(2), stage.start(3), stage.run_for(5000)
        assert (stage.values(2), stage.replica(2).log.log_start_offset) == (expected, log.log_start_offset)


# Dropped ranges


@pytest.mark.parametrize("end", [13, 14])
def test_r10_a_follower_that_ends_within_a_dropped_range_keeps_its_part_and_gets_in_sync(
    end, tmp_path, caplog
):
    with Stage(min_insync_replicas=1) as stage:
        stage.create([(1, 2)])
        for number, value in enumerate(VALUES):
            if number == end:
                stage.run_for(1500), stage.stop(2)
            put(stage, None, value)
        stage.stop(1), corrupt(stage, 1, 12, at=0, content=bytes(200))
        doctor(stage, tmp_path, "drop-batches")
        stage.start(1), stage.start(2), stage.wait_for_isr(1, 2)
        assert stage.values(2) == VALUES[:end] + VALUES[15:]
        assert "the leader has given up offsets 12 to 14" in caplog.text
        stage.stop(2)
        assert "no damage found" in doctor(stage, tmp_path, "lossless", 2)[1]
