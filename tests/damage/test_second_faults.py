"""Repair never ends worse than doing nothing: each fault, in a second circumstance, with and without it.

Both runs write with acks=all throughout, and then read all that a consumer can get.
"""

import errno
from itertools import product
from random import Random
from typing import NamedTuple

import pytest

from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.stage import Stage
from tests.damage import replicas
from tests.damage.replicas import PATH, corrupt, flip, readable, remove_segment, scrub
from tests.support.efforts import seeds

OFFSET = 12
"""Of the damaged batch. It is in the second segment, and survives compaction."""

ELECTION_MS = 150
"""A handover makes a producer send again, once. Doing nothing refuses that leader's consumers instead."""

WHILE_RUNNING = {
    "bit": lambda stage, node: flip(stage, node, OFFSET),
    "base offset": lambda stage, node: flip(stage, node, OFFSET, at=7, bit=1),
    "length": lambda stage, node: flip(stage, node, OFFSET, at=11, bit=4),
    "leader epoch": lambda stage, node: flip(stage, node, OFFSET, at=15, bit=2),
    "bytes": lambda stage, node: corrupt(stage, node, OFFSET),
    "zeros": lambda stage, node: corrupt(stage, node, OFFSET, at=0, content=bytes(100)),
}


def cut_last_segment(stage, node):
    names = [name for name in stage.disks[node].list_dir(PATH) if name.endswith(".log")]
    file = stage.disks[node].open(f"{PATH}/{names[-1]}")
    file.truncate(file.size() // 2)


def second_segment(stage, node):
    return [int(name[:20]) for name in stage.disks[node].list_dir(PATH) if name.endswith(".log")][1]


WHILE_STOPPED = {
    "lost segment": lambda stage, node: remove_segment(stage, node, second_segment(stage, node), ".log"),
    "cut end": cut_last_segment,
    "bytes, and no index": lambda stage, node: (
        corrupt(stage, node, OFFSET),
        remove_segment(stage, node, 0, ".index"),
    ),
}
STEPS = 12
CIRCUMSTANCES = [
    "nothing else",
    "a broker is down",
    "the disk is 90% full",
    "another replica has the same fault",
    "another replica is damaged elsewhere",
    "a read fails",
    *(f"the leader's disk dies at step {step}" for step in range(STEPS)),
    *(f"the power fails at step {step}" for step in range(STEPS)),
]


class Outcome(NamedTuple):
    lost: int
    wrong: int
    refused_ms: int


def fill(stage, kind):
    configs = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0"} if kind == "compacted" else {}
    stage.create(internal_segment_bytes="800", index_interval_bytes="100", **configs)
    if kind == "transactional":
        stage.ask(1, requests.find_coordinator("x", 1))
        stage.run_for(500)
    for number, value in enumerate(replicas.VALUES):
        if kind == "transactional" and number % 3 == 0:
            replicas.transaction(stage, value, commit=number % 2 == 0)
        elif kind != "transactional" or number % 3 == 1:
            replicas.put(stage, b"k--" if number % 3 else b"k%02d" % number, value)
    stage.run_for(2500)


def arrange(stage, victim, fault, circumstance, monkeypatch):
    if circumstance == "a broker is down":
        stage.stop(3)
    elif circumstance == "the disk is 90% full":
        monkeypatch.setattr(stage.disks[victim], "space", lambda _: (100_000, 10_000))
    elif circumstance == "another replica has the same fault":
        WHILE_RUNNING.get(fault, WHILE_RUNNING["bytes"])(stage, 3 - victim)
        scrub(stage, 3 - victim)
    elif circumstance == "another replica is damaged elsewhere":
        corrupt(stage, 3 - victim, OFFSET + 3)
        scrub(stage, 3 - victim)


def count_steps(stage, victim, circumstance, reached):
    """A step is a use of the victim's log for anything but an append, which only a repair makes."""
    seen, step = [], int(circumstance.rpartition(" ")[2]) if "step" in circumstance else 1

    def on_operation(what, path):
        if path.startswith(PATH) and (what != "read" or circumstance == "a read fails"):
            seen.append(what)
            if len(seen) == step + 1:
                reached.append(stage.now_ms)
                if circumstance == "a read fails" and what == "read":
                    raise OSError(errno.EIO, "Input/output error", path)

    stage.disks[victim].on_operation = on_operation


def write_for(stage, duration_ms, acknowledged):
    """Produce with retries; return the longest time without an acknowledgement."""
    longest, since_ms, end_ms = 0, stage.now_ms, stage.now_ms + duration_ms
    while stage.now_ms < end_ms:
        value, leader = b"later %d" % stage.now_ms, stage.state.leader
        batch = build_batch([value], key=value, timestamp=stage.clock.wall_ms())
        response = (
            stage.ask(leader, requests.produce(stage.topic_id, 0, batch)) if leader in stage.brokers else None
        )
        if response and not (result := requests.result(response)).error_code:
            acknowledged.add((result.base_offset, value))
            longest, since_ms = max(longest, stage.now_ms - since_ms), stage.now_ms
        stage.run_for(100)
    return max(longest, stage.now_ms - since_ms)


def run_case(case, monkeypatch, *, repairs, at_ms=None):
    """Return the outcome, and when the second fault came. The run without repair is given that time."""
    kind, fault, victim, circumstance = case
    with Stage(log_repair_enable=str(repairs).lower(), **replicas.CLEANER) as stage:
        fill(stage, kind)
        expected, end = readable(stage, 40), stage.replica(1).log.log_end_offset
        written = {one for one in expected if kind != "compacted" or one[0] % 3 == 0}
        arrange(stage, victim, fault, circumstance, monkeypatch)
        reached = []
        if fault in WHILE_STOPPED:
            stage.stop(victim)
            WHILE_STOPPED[fault](stage, victim)
            stage.start(victim)
            count_steps(stage, victim, circumstance, reached)
        else:
            WHILE_RUNNING[fault](stage, victim)
            count_steps(stage, victim, circumstance, reached)
            scrub(stage, victim)
        if "step" in circumstance:
            deadline_ms = at_ms or stage.now_ms + 8000
            while stage.now_ms < deadline_ms and not (repairs and reached):
                stage.step()
            at_ms, leader = stage.now_ms, stage.state.leader
            stage.disks[victim].on_operation = None
            if "power" in circumstance:
                stage.kill(victim, power=True)
                stage.run_for(1500)
                stage.start(victim)
            else:
                stage.kill(leader)
        refused_ms = write_for(stage, 8000, written)
        found = readable(stage, end + 100)
        later = {one for one in found if one[1].startswith(b"later")}
        return Outcome(len(written - found), len(found - expected - later), refused_ms), at_ms


EVERY = list(
    product(["plain", "transactional", "compacted"], [*WHILE_RUNNING, *WHILE_STOPPED], [1, 2], CIRCUMSTANCES)
)
Random(1).shuffle(EVERY)
EVERY.sort(key=lambda case: "step" in case[3] and Random(str(case)).random() < 0.85)


@pytest.mark.extended
@pytest.mark.parametrize(
    "number", seeds(6, 300, len(EVERY)), ids=lambda number: " / ".join(map(str, EVERY[number % len(EVERY)]))
)
def test_r26_no_repair_ends_worse_than_none(number, monkeypatch, record_property):
    case = EVERY[number % len(EVERY)]
    repaired, at_ms = run_case(case, monkeypatch, repairs=True)
    left, _ = run_case(case, monkeypatch, repairs=False, at_ms=at_ms)
    record_property("outcome", str((repaired, left)))
    assert (repaired.lost <= left.lost, repaired.wrong <= left.wrong) == (True, True), (repaired, left)
    assert repaired.refused_ms <= left.refused_ms + ELECTION_MS, (repaired, left)
    if case[0] != "compacted" and "power" not in case[3]:
        assert repaired[:2] == (0, 0)
