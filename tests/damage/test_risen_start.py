"""A log start offset that has risen only in its checkpoint deletes nothing, and a real purge holds."""

import errno
import os
from unittest.mock import patch

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.loading.evidence import DirectoryEvidence, with_own_evidence
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log import Log
from barnabas.storage.notes.synced_note import NO_RUN, SYNCED_FILE, Synced, write_synced
from barnabas.storage.topic_partition import TopicPartition
from harness.sim.disk import MemoryDisk, MemoryFile
from tests.damage.world import ROOT, Standalone, World, lose_unsynced_writes
from tests.power_loss.alarms import doctor_findings

CHECKPOINT, ORDERS = f"{ROOT}/log-start-offset-checkpoint", TopicPartition("orders", 0)
REFUSED = "which no other file confirms"


def filled(kind):
    world = kind()
    world.settings |= {"log.retention.check.interval.ms": 500, "log.segment.delete.delay.ms": 700}
    return world


def raise_checkpoint(disk, offset):
    checkpoint_file.write_offsets(
        disk, CHECKPOINT, checkpoint_file.read_offsets(disk, CHECKPOINT) | {ORDERS: offset}
    )


def restart_all(world, between=lambda: None, *, power=False):
    for node_id in world.replicas:
        world.kill(node_id, power=power)
    between()
    world.run_for(1500)
    for node_id in world.replicas:
        world.start(node_id)
    world.run_until(world.is_in_sync)


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("kind", [Standalone, World])
@pytest.mark.parametrize("was_idle", [False, True])
@pytest.mark.parametrize("risen", [3, 17, 9001])
def test_a_checkpoint_that_has_risen_by_itself_deletes_nothing_after_a_crash(kind, was_idle, risen, caplog):
    with filled(kind) as world:
        world.create()
        world.write()
        world.delete_records(1)
        world.run_for(1000)
        expected = world.records("orders")
        if was_idle:
            restart_all(world)
        restart_all(world, lambda: [raise_checkpoint(world.disks[one], risen) for one in world.replicas])
        assert f"gives the log start offset {risen}, {REFUSED}; it starts at 1" in caplog.text
        restart_all(world, power=True)
        world.run_for(3000)
        assert (world.offset("orders", -2), world.records("orders")) == (1, expected)


def test_doctor_reports_a_risen_checkpoint_after_a_crash():
    with filled(Standalone) as world:
        world.create()
        world.write()
        world.kill(1)
        assert not list(doctor_findings(world.disks[1], root=ROOT))
        raise_checkpoint(world.disks[1], 3)
        assert [REFUSED in one for one in doctor_findings(world.disks[1], root=ROOT)] == [True]


@pytest.mark.parametrize("kind", [Standalone, World])
def test_a_purge_survives_a_power_failure_that_keeps_only_what_was_synced(kind, caplog):
    with filled(kind) as world:
        world.create()
        world.write()
        world.delete_records(1)
        leader = world.leader("orders")
        world.disks[leader].keep_all()
        world.delete_records(2)
        assert leader == 1
        lose_unsynced_writes(world)
        assert world.services(1).logs.registry.get("orders", 0).log_start_offset == 2
        assert REFUSED not in caplog.text


@pytest.mark.parametrize("call", ["write_at", "sync"])
def test_a_purge_survives_a_crash_although_a_full_disk_had_no_room_for_its_note(call, caplog):
    real = getattr(MemoryFile, call)

    def without_room(file, *arguments):
        if file.path.endswith(f"orders-0/{SYNCED_FILE}") and file.size():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return real(file, *arguments)

    with filled(Standalone) as world:
        world.create()
        world.write()
        world.disks[1].keep_all()
        with patch.object(MemoryFile, call, without_room):
            world.delete_records(2)
        lose_unsynced_writes(world)
        assert world.offset("orders", -2) == 2
        assert REFUSED not in caplog.text


def test_a_purge_survives_a_crash_although_its_first_try_failed_before_the_note():
    with filled(Standalone) as world:
        world.create()
        world.write()
        world.disks[1].keep_all()
        failure = ApiError(ErrorCode.CORRUPT_MESSAGE, "a corrupt header")
        with patch.object(Log, "update_first_unstable_offset", side_effect=[failure, None, None]):
            world.delete_records(2)
        lose_unsynced_writes(world)
        assert world.offset("orders", -2) == 2


def test_a_purge_by_apache_kafka_survives_two_crashes_although_only_its_checkpoint_has_it():
    read = DirectoryEvidence.read
    with filled(Standalone) as world:
        world.create()
        world.write()
        world.kill(1)
        raise_checkpoint(world.disks[1], 3)
        world.disks[1].keep_all()
        with patch.object(DirectoryEvidence, "read", lambda *a, **k: read(*a, **k | {"is_foreign": True})):
            world.start(1)
        lose_unsynced_writes(world)
        assert world.offset("orders", -2) == 3


@pytest.mark.parametrize(
    ("facts", "epochs_start", "start"),
    [
        ({}, 2, 2),
        ({}, None, 2),
        ({}, 50, 50),
        ({"is_own_checkpoint": False}, 2, 50),  # Apache Kafka writes no note
        ({"tiered": True}, 2, 50),  # see test_only_copy.py
        ({"log_start": 5}, 2, 5),  # it deletes nothing, because the first segment begins at 10
    ],
)
def test_only_a_checkpoint_that_would_delete_without_a_second_copy_is_refused(facts, epochs_start, start):
    disk = MemoryDisk()
    disk.make_dir("/log")
    disk.open(f"/log/{10:020d}.log", create=True).close()
    write_synced(disk, "/log", NO_RUN, Synced(2, 0))
    if epochs_start is not None:
        disk.open("/log/leader-epoch-checkpoint", create=True).write_at(0, [b"0\n1\n0 %d\n" % epochs_start])
    given = Evidence(**{"log_start": 50, "is_own_checkpoint": True} | facts)
    assert with_own_evidence(given, disk, "/log", disk.list_dir("/log"), None).log_start == start
