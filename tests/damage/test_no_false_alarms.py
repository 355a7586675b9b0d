"""Without damage, nothing is offline, corrupt or repaired, whatever operators and crashes do."""

import logging
import os
from contextlib import ExitStack
from random import Random
from types import SimpleNamespace

import pytest

from barnabas.admin_socket.local_health import health
from barnabas.system import reserve
from tests.cluster import requests
from tests.damage.world import ROOT, Standalone, UnavailableError, World, lose_unsynced_writes
from tests.support.efforts import seeds

QUICK = {
    "log.retention.check.interval.ms": 500,
    "log.scrub.interval.ms": 2000,
    "log.segment.delete.delay.ms": 700,
}


def set_config(world, topic, name, value):
    world.call(topic, requests.set_config(2, topic, name, value))


def restart(world, node_id, chance):
    how = chance.choice(["stop", "kill", "power"])
    world.stop(node_id) if how == "stop" else world.kill(node_id, power=how == "power")
    world.run_for(1500 * (len(world.replicas) > 1))
    world.start(node_id)
    world.run_until(world.is_in_sync)


def read(world, topic):
    """Read all records, and again if retention overtakes the reader."""
    start = world.offset(topic, -2)
    try:
        world.records(topic)
    except UnavailableError:
        if world.offset(topic, -2) <= start:
            raise
        read(world, topic)


def assert_no_alarm(world, caplog):
    for node_id in world.replicas:
        logs = world.services(node_id).logs
        assert (
            logs.registry.damaged.reasons(),
            logs.registry.damaged.problems,
            logs.registry.damaged.repairs,
        ) == ({}, {}, 0)
    assert not [
        one.getMessage() for one in caplog.records if one.levelno >= logging.ERROR and "corrupt" in one.msg
    ]
    assert "not fit" not in caplog.text


@pytest.mark.extended
@pytest.mark.parametrize("kind", [Standalone, World])
@pytest.mark.parametrize("seed", seeds(1, 20, 200))
def test_retention_compaction_policy_changes_and_kills_raise_no_alarm(kind, seed, caplog):
    chance, world = Random(seed), kind()
    world.settings |= QUICK | {"fetch.verify.crc": str(seed % 2 == 0).lower()}
    with world:
        world.create()
        world.write()
        for _ in range(12):
            action = chance.choice(["write", "policy", "policy", "retention", "delete", "restart", "restart"])
            if action == "write":
                world.write()
            elif action == "policy":
                set_config(
                    world, "table", "cleanup.policy", chance.choice(["compact", "delete", "compact,delete"])
                )
            elif action == "retention":
                set_config(
                    world, chance.choice(["orders", "table"]), "retention.bytes", chance.choice(["900", "-1"])
                )
            elif action == "delete":
                world.delete_records(chance.randint(0, world.offset("orders", -1)))
            else:
                restart(world, chance.choice(world.replicas), chance)
            world.run_for(chance.choice([0, 50, 1000]))
            read(world, "table"), read(world, "orders")
            assert_no_alarm(world, caplog)
        world.run_for(4000)
        assert_no_alarm(world, caplog)


@pytest.mark.extended
def test_a_new_replica_of_a_topic_that_is_no_longer_compacted_copies_and_serves_its_gaps(caplog):
    world = World()
    world.settings |= QUICK | {"fetch.verify.crc": "true"}
    with world:
        world.create()
        world.call("table", requests.reassign("table", 0, [1, 2]))
        world.write(), world.write()
        set_config(world, "table", "cleanup.policy", "delete")
        expected = world.records("table")
        assert len(expected) < world.offset("table", -1)
        world.call("table", requests.reassign("table", 0, [3, 1, 2]))
        world.run_until(lambda: len(world.image.partition("table", 0).isr) == 3)
        for node_id in (3, 1, 2):
            world.kill(node_id), world.run_for(1500), world.start(node_id), world.run_until(world.is_in_sync)
        world.run_for(4000)
        assert (world.leader("table"), world.records("table")) == (3, expected)
        assert_no_alarm(world, caplog)


@pytest.fixture
def world():
    with ExitStack() as stack:
        world = stack.enter_context(Standalone())
        world.create()
        world.write()
        yield world


def problems(world):
    reactor = SimpleNamespace(state=SimpleNamespace(name="running"))
    local = SimpleNamespace(tls={}, services=world.services(1), reactor=reactor, login_problems=list)
    return health(local, {})["problems"]


def test_the_rest_is_served_after_an_operator_deletes_the_oldest_segments(world, caplog):
    second = world.services(1).logs.registry.get("orders", 0).segments.base_offsets[1]
    expected = [one for one in world.records("orders") if one[0] >= second]
    world.stop(1)
    for name in world.disks[1].list_dir(f"{ROOT}/orders-0"):
        if name.startswith(f"{0:020d}"):
            world.disks[1].unlink(f"{ROOT}/orders-0/{name}")
    world.start(1)
    assert world.records("orders") == expected
    assert f"offsets 0 to {second - 1} are missing" in caplog.text
    assert [f"offsets 0 to {second - 1} are missing" in one for one in problems(world)] == [True]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", ["orders-0/leader-epoch-checkpoint", "log-start-offset-checkpoint"])
@pytest.mark.parametrize("digit", [b"1", b"7"])
def test_one_bit_in_a_copy_of_the_log_start_offset_changes_no_record(world, name, digit):
    world.delete_records(3)
    expected = world.records("orders")
    world.stop(1)
    file = world.disks[1].open(f"{ROOT}/{name}")
    file.write_at(file.read_at(0, 1000).index(b" 3\n") + 1, [digit])
    world.start(1)
    assert (world.offset("orders", -2), world.records("orders"), problems(world)) == (3, expected, [])


def test_a_power_failure_after_delete_records_and_a_startup_raises_no_alarm(world, caplog):
    world.disks[1].keep_all()
    world.stop(1), world.start(1)
    world.delete_records(1)
    world.disks[1].keep_all()
    world.delete_records(3)
    with caplog.at_level(logging.INFO, "barnabas"):
        lose_unsynced_writes(world)
        lose_unsynced_writes(world)
    assert world.offset("orders", -2) == 3
    warnings = [one for one in caplog.records if one.levelno >= logging.WARNING]
    assert [one.getMessage() for one in warnings if one.name != "barnabas.config.settings"] == []
    assert "another broker" not in caplog.text


@pytest.mark.parametrize(("free", "is_counted"), [(-1, False), (2**64 - 1, False), (0, True), (1000, True)])
def test_only_figures_that_make_sense_show_a_full_disk(free, is_counted, monkeypatch):
    found = SimpleNamespace(f_blocks=1000, f_bavail=free, f_frsize=1, f_files=1000, f_favail=free)
    monkeypatch.setattr(os, "statvfs", lambda _: found, raising=False)
    assert reserve.volume_room("/")[1] == (
        reserve.Room(free, free) if is_counted else (reserve.UNLIMITED,) * 2
    )
