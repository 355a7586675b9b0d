"""After a crash, what a power failure does not explain by itself is still reported."""

import logging

import pytest

from tests.cluster import requests
from tests.damage.world import ROOT, Standalone
from tests.power_loss.alarms import doctor_findings

ORDERS = f"{ROOT}/orders-0"


@pytest.fixture
def world():
    with Standalone() as world:
        world.create()
        world.call("orders", requests.set_config(2, "orders", "flush.messages", "1"))
        world.write()
        yield world


def segments(disk):
    return sorted(f"{ORDERS}/{name}" for name in disk.list_dir(ORDERS) if name.endswith(".log"))


def warnings_of_startup(world, caplog):
    caplog.clear()
    world.start(1)
    found = [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING]
    return "\n".join(one for one in found if one.startswith("orders-0"))


def kill_without_evidence_of_syncs(world):
    """Return the last segment, which ends with three batches, and their positions and its size."""
    disk = world.disks[1]
    world.call("orders", requests.set_config(2, "orders", "internal.segment.bytes", "100000"))
    ends = []
    for _ in range(4):
        world.produce("orders", world.batch("late"))
        ends.append(disk.size(segments(disk)[-1]))
    world.kill(1)
    for path in (f"{ORDERS}/.barnabas-synced", f"{ROOT}/replication-offset-checkpoint"):
        if disk.exists(path):
            disk.unlink(path)
    return disk.open(segments(disk)[-1]), ends


@pytest.mark.parametrize(("batch", "is_followed"), [(1, True), (2, False)])
def test_zeros_are_an_unfinished_write_only_in_the_last_batch(world, caplog, batch, is_followed):
    file, ends = kill_without_evidence_of_syncs(world)
    file.write_at(ends[batch] + 20, [bytes(ends[batch + 1] - ends[batch] - 20)])
    warnings = warnings_of_startup(world, caplog)
    assert "although intact batches follow" in warnings if is_followed else warnings == ""


@pytest.mark.parametrize(("batch", "is_followed"), [(1, True), (2, False)])
def test_doctor_fails_for_a_restorable_batch_unless_it_is_the_last(world, batch, is_followed):
    file, ends = kill_without_evidence_of_syncs(world)
    file.write_at(ends[batch] + 8, [bytes(4)])  # its length
    findings = list(doctor_findings(world.disks[1], root=ROOT))
    assert any("batch-length" in one for one in findings) == is_followed, findings


def test_a_first_segment_that_vanished_without_a_trace_is_reported(world, caplog):
    world.kill(1)
    disk = world.disks[1]
    assert len(segments(disk)) > 1
    for name in disk.list_dir(ORDERS):
        if name.startswith(("0" * 20, "leader-epoch")):
            disk.unlink(f"{ORDERS}/{name}")
    assert "check what was deleted" in warnings_of_startup(world, caplog)
