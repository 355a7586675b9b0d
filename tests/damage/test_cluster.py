"""No consumer notices a fault in one file of a cluster's broker. It heals, or names a command that works."""

from functools import cache
from random import Random

import pytest

from barnabas.server.broker import StartError
from barnabas.storage.deletions import remove_tree
from tests.cluster.simulator import CONTROLLER
from tests.damage.faults import FILES, METADATA, batches_in_logs, campaign, damaged, intact_batches, name_of
from tests.damage.operator import copy_again, follow
from tests.damage.replicas import corrupt
from tests.damage.world import ROOT, World, files_of, resumed

VICTIM = 1
DELETED_TO = 3
SAMPLE = 24
KINDS = [kind for kind in FILES if not kind.startswith(METADATA)]


@cache
def history(stop):
    """Return the victim's files after a first run, every node's after a second, and what clients saw."""
    with World() as world:
        world.create()
        world.write()
        world.delete_records(1)
        world.stop(VICTIM)
        earlier = files_of(world.disks[VICTIM])
        world.start(VICTIM)
        world.run_until(world.is_in_sync)
        world.write()
        world.delete_records(DELETED_TO)
        world.run_for(1500)
        seen = world.observe()
        world.stop(VICTIM) if stop == "clean" else world.kill(VICTIM)
        world.run_until(lambda: world.image.brokers[VICTIM].fenced)
        world.stop(2), world.stop(3)
        return earlier, {node: files_of(disk) for node, disk in world.disks.items()}, seen, world.saved()


def try_to_start(world):
    try:
        return world.start(VICTIM)
    except StartError as error:
        return str(error)


def is_unprovable(kind, fault):
    """Whether compaction, a lost topic id or outdated leader epochs may leave a fault without a proof."""
    return (
        kind.startswith(("table", "__"))
        or kind.endswith("partition.metadata")
        or (kind, fault) == ("orders directory", "stale")
    )


def follow_with_a_second_fault(world, key, command):
    """Corrupt another log of the disk just before the command. Rarer cases are in test_advice.py."""
    other = "__consumer_offsets" if key.topic == "orders" else "orders"
    corrupt(world, VICTIM, DELETED_TO + 1, other)
    before = {topic: batches_in_logs(world, topic, DELETED_TO) for topic in (key.topic, other)}
    follow(world, VICTIM, command)
    logs = world.services(VICTIM).logs
    world.run_until(lambda: logs.statistics()["scrub_passes"] and world.is_in_sync(), every_ms=500)
    for topic, batches in before.items():
        assert batches <= batches_in_logs(world, topic), f"records have left every log of {topic}"


def run_case(case, caplog):
    stop, kind, fault, _ = case
    earlier, files, expected, saved = history(stop)
    after = damaged(files[VICTIM], earlier, kind, fault, Random(str(case)))
    if after is None:
        return "no such fault"
    with resumed(World, saved, files | {VICTIM: after}) as world:
        for node_id in (CONTROLLER, 3, 2):
            world.start(node_id)
        if refusal := try_to_start(world):
            assert kind == "meta.properties", refusal
            assert "move the directory away" in refusal or "belong to cluster" in refusal
            world.disks[VICTIM].crash(world.random, keep_all=True)
            remove_tree(world.disks[VICTIM], ROOT)
            world.start(VICTIM)
            after = {}
        logs = world.services(VICTIM).logs
        world.run_until(lambda: logs.statistics()["scrub_passes"], every_ms=500)
        world.run_until(
            lambda: not logs.registry.damaged.reasons() or "is not repaired" in caplog.text, every_ms=100
        )
        world.run_for(1000)
        left, repairs = logs.registry.damaged.reasons(), logs.registry.damaged.repairs
        for key in left:
            assert is_unprovable(kind, fault), left
            assert world.observe() == expected
            world.check_served()
            command = copy_again(caplog.text, key)
            assert command[0] == "mv"
            follow_with_a_second_fault(world, key, command)
        world.run_until(
            lambda: world.is_in_sync() and not world.services(VICTIM).logs.registry.damaged.conditions
        )
        world.check_served(), world.check_derived()
        world.run_for(200)
        assert world.observe() == expected
        world.stop(2), world.stop(3)
        assert world.leader("orders") == VICTIM
        world.start(2)
        world.run_until(lambda: len(world.image.partition("orders", 0).isr) == 2)
        assert world.observe() == expected, "the victim serves something else"
        world.check_producers(is_complete=True)
        now = files_of(world.disks[VICTIM])
        # A replacement begins at the log start, so retention then removes what a client has deleted.
        log_start = DELETED_TO * (kind == "orders first log" and repairs > 0)
        assert intact_batches(after, "orders", log_start) <= intact_batches(now, "orders"), "destroyed"
    return "moved away" if left else "repaired" if repairs else "served"


@pytest.mark.repeats(cases=5)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("case", campaign(KINDS, SAMPLE), ids=name_of)
def test_r26_a_cluster_heals_any_fault_in_one_file(case, caplog, record_property):
    record_property("outcome", run_case(case, caplog))
