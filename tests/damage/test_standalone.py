"""No fault in one file ends in silent loss, wrong data, destroyed records or a dead end."""

import logging
import re
from functools import cache
from random import Random

import pytest

from barnabas.protocol import messages as m
from barnabas.server.broker import StartError
from tests.damage.faults import FILES, METADATA, campaign, damaged, intact_batches, name_of
from tests.damage.operator import doctor
from tests.damage.replicas import locate
from tests.damage.world import ROOT, Standalone, UnavailableError, files_of, resumed

SAMPLE = 36
UNSYNCED = ("table", "__consumer_offsets", "__transaction_state")


@cache
def history(stop):
    """Return the files after a first run and after a second, and what clients wrote and saw."""
    with Standalone() as world:
        world.create()
        world.write()
        world.delete_records(1)
        controller = world.services(1).controller
        controller.log.write_snapshot(controller.image)
        world.stop(1)
        earlier = files_of(world.disks[1])
        world.start(1)
        world.write()
        world.delete_records(3)
        seen = world.observe()
        world.stop(1) if stop == "clean" else world.kill(1)
        return earlier, files_of(world.disks[1]), seen, world.saved()


def attempt(world, caplog):
    """Start the broker and let it scrub. Return what clients see, or else what the operator is told."""
    caplog.clear()
    try:
        world.start(1)
    except StartError as error:
        world.disks[1].crash(world.random, keep_all=True)
        return None, str(error)
    world.run_until(lambda: world.services(1).logs.statistics()["scrub_passes"], every_ms=500)
    try:
        if not world.services(1).logs.registry.damaged.reasons():
            return world.observe(), ""
    except UnavailableError:
        pass
    world.stop(1)
    return None, "\n".join(one.getMessage() for one in caplog.records if one.levelno >= logging.ERROR)


def run_case(case, tmp_path, caplog):
    """Damage one file, follow the broker's advice, and check the outcome. Return a word for it."""
    stop, kind, fault, _ = case
    earlier, files, expected, saved = history(stop)
    after = damaged(files, earlier, kind, fault, Random(str(case)))
    if after is None:
        return "no such fault"
    topic = kind.split()[0]
    with resumed(Standalone, saved, {1: after}) as world:
        (seen, told), outcome = attempt(world, caplog), "served"
        warned = caplog.text
        for mode in ("lossless", "truncate" if topic == METADATA else "drop-batches"):
            if seen is None:
                assert re.search(f"barnabas doctor {ROOT} .*--repair", told), f"no advice: {told}"
                code, output = doctor(world, tmp_path, mode)
                (seen, told), outcome = attempt(world, caplog), mode
                assert seen is not None or code == 1, f"doctor sees nothing wrong: {output}\n{told}"
                outcome = "older copy" if (mode, code) == ("lossless", 1) else outcome
        assert seen is not None, f"a dead end: {told}"
        for name in ("orders", METADATA, "__consumer_offsets"):
            assert intact_batches(after, name) <= intact_batches(files_of(world.disks[1]), name), "destroyed"
        if seen != expected:
            outcome = check_loss(case, seen, expected, outcome, warned)
        if "orders" in seen:
            world.check_served()
            world.check_producers(is_complete=seen == expected)
    return outcome


def check_loss(case, seen, expected, outcome, warned):
    """Fail unless the operator agreed to the difference, or a power failure explains it and it is logged."""
    stop, kind, _, _ = case
    topic = kind.split()[0]
    if topic == METADATA:
        assert outcome == "truncate", "the metadata was rolled back"
        return outcome
    if outcome == "served" and "log start offset" in warned:
        shorter, longer = sorted((one["orders"]["records"] for one in (seen, expected)), key=len)
        assert longer[len(longer) - len(shorter) :] == shorter
        assert longer == seen["orders"]["records"] or stop == "killed", "a clean shutdown has two copies"
        return "another log start, with a warning"
    if outcome == "served" and kind == "orders first segment":
        first = int(re.search(r"offsets \d+ to (\d+) are missing before the first segment", warned)[1]) + 1
        assert seen["orders"]["records"] == [one for one in expected["orders"]["records"] if one[0] >= first]
        return "the rest, with a warning"
    if topic == "__transaction_state":  # its coordinator may end a transaction once more
        seen = seen | {topic: "older", "orders": seen["orders"] | {"end": expected["orders"]["end"]}}
        expected = expected | {topic: "current"}
    assert {name for name in seen if seen[name] != expected[name]} == {topic}, "wrong data"
    if outcome == "served":
        assert (stop, topic in UNSYNCED) == ("killed", True), "synced records are lost"
        assert re.search(f"{topic}-0: .*(are truncated|are lost)", warned), "silent loss"
        return "as after a power failure"
    assert outcome != "lossless", "a lossless repair lost records"
    if topic in ("orders", "table"):
        assert seen[topic]["end"] == expected[topic]["end"], "offsets are used again"
    return outcome


@pytest.mark.repeats(cases=8)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("case", campaign(FILES, SAMPLE), ids=name_of)
def test_no_fault_in_one_file_of_a_standalone_broker_goes_wrong(case, tmp_path, caplog, record_property):
    record_property("outcome", run_case(case, tmp_path, caplog))


@pytest.mark.parametrize("lost", ["the marker", "its segment"])
def test_dropping_an_abort_marker_shows_no_aborted_record(lost, tmp_path):
    with Standalone() as world:
        world.create()
        for text, count in (("aborted", 10), ("committed", 10)):
            producer = world.new_producer("txn")
            for sequence in range(count):
                batch = world.batch(text, base_sequence=sequence, is_transactional=True, **producer)
                world.produce("orders", batch, transactional_id="txn")
            end = m.EndTxnRequest(transactional_id="txn", committed=text == "committed", **producer)
            world.call("__transaction_state", end)
            world.run_for(100)
        segment = world.partition(1, "orders").log.segments.floor(10)
        path, (position, _) = segment.path(".log"), segment.find(10)
        world.stop(1)
        if lost == "the marker":
            world.disks[1].open(path).write_at(position, [bytes(40)])
        else:
            world.disks[1].unlink(path)
        assert doctor(world, tmp_path, "drop-batches")[0] == 0
        world.start(1)
        assert {value.split()[0] for _, _, value in world.records("orders")} == {b"committed"}
        world.check_served()


def test_dropping_a_commit_marker_and_a_whole_aborted_transaction_hides_no_committed_record(tmp_path):
    with Standalone() as world:
        world.create()
        for text in ("committed", "aborted", "committed"):
            producer = world.new_producer("txn")
            batch = world.batch(text, base_sequence=0, is_transactional=True, **producer)
            world.produce("orders", batch, transactional_id="txn")
            end = m.EndTxnRequest(transactional_id="txn", committed=text == "committed", **producer)
            world.call("__transaction_state", end)
            world.run_for(100)
        world.stop(1)
        (file, start, _), (_, end, _) = locate(world, 1, 1), locate(world, 1, 4)
        file.write_at(start, [bytes(end - start)])
        doctor(world, tmp_path, "drop-batches")
        world.start(1)
        assert [offset for offset, _, _ in world.records("orders")] == [0, 4]
