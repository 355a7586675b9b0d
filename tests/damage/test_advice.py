"""An operator runs every logged command as it stands, while the same disk has a fault that nobody has found.

No record may then leave all logs, and no replica may give up an offset that another one had intact.
"""

from contextlib import contextmanager

import pytest

from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.protocol.record_batch import parse_header
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.stage import TOPIC
from tests.damage.faults import batches_in_logs
from tests.damage.operator import Operator, copy_again, doctor, follow
from tests.damage.replicas import (
    VALUES,
    compacted,
    corrupt,
    damaged,
    filled,
    put,
    readable,
    remove_segment,
    scrub,
    stored,
    wait_until_healed,
)

OTHER = "other"
HIDDEN = 27
"""The offset of the second fault. In `orders`, no first fault is next to it."""


def blank(stage, node_id, offset, size=30):
    corrupt(stage, node_id, offset, at=0, content=bytes(size))


@contextmanager
def stopped(stage, *node_ids):
    for node_id in node_ids:
        stage.stop(node_id)
    yield
    for node_id in reversed(node_ids):
        stage.start(node_id)


def write_more(stage):
    assert not any(stage.produce(b"later %02d" % number) for number in range(25))


def bad_last_sector_and_a_follower_far_behind(stage):
    with stopped(stage, 2):
        write_more(stage)
        with stopped(stage, 1):
            blank(stage, 1, 53, 512)


def bad_sector_that_a_follower_has_not_reached(stage):
    with stopped(stage, 2):
        write_more(stage)
        blank(stage, 1, 30, 100)


def bad_sector_in_which_a_follower_ends(stage):
    assert not stage.produce(b"first")
    stage.run_for(1500)
    with stopped(stage, 2):
        write_more(stage)
        blank(stage, 1, 30, 200)


def the_same_bad_sector(stage):
    for node_id in stage.state.replicas:
        blank(stage, node_id, 3)


def the_same_bad_sector_and_a_stopped_replica(stage):
    stage.stop(3), blank(stage, 1, 3), blank(stage, 2, 3)


def different_bad_sectors(stage):
    blank(stage, 1, 3), blank(stage, 2, 9)


def overlapping_bad_sectors(stage):
    blank(stage, 1, 3, 100), blank(stage, 2, 4, 100)


def one_bad_sector(stage):
    blank(stage, 1, 3)


def the_same_segment_removed(stage, base_offset=10, suffix=".log"):
    with stopped(stage, 3, 2, 1):
        pass  # which closes the files
    stage.run_until(stage.is_in_sync)
    for node_id in (1, 2, 3):
        remove_segment(stage, node_id, base_offset, suffix)


def the_same_segment_removed_with_its_indexes(stage):
    the_same_segment_removed(stage, 10, "")


def the_first_segment_removed(stage):
    the_same_segment_removed(stage, 0, "")


def the_first_segment_deleted_while_stopped(stage):
    with stopped(stage, 2, 1):
        remove_segment(stage, 1, 0), remove_segment(stage, 2, 0)


def different_segments_lost_while_stopped(stage):
    with stopped(stage, 2, 1):
        remove_segment(stage, 1, 0, ".log"), remove_segment(stage, 2, 10, ".log")


def a_lost_end_and_a_damaged_leader(stage):
    write_more(stage)
    with stopped(stage, 1):
        remove_segment(stage, 1, 50), blank(stage, 2, 50)


CASES = [  # the fault, the log, its replicas, and the offsets that are lost once all is healed
    (bad_last_sector_and_a_follower_far_behind, filled, (1, 2), {53, 54}),
    (bad_sector_that_a_follower_has_not_reached, filled, (1, 2), {30, 31}),
    (the_same_bad_sector, filled, (1,), {3}),
    (the_same_bad_sector, filled, (1, 2, 3), {3}),
    (the_same_bad_sector, compacted, (1, 2), {3}),
    (the_same_segment_removed, filled, (1, 2, 3), set(range(10, 20))),
    (the_same_segment_removed_with_its_indexes, filled, (1, 2, 3), set(range(10, 20))),
    (the_first_segment_removed, filled, (1, 2, 3), set(range(10))),
    (the_first_segment_deleted_while_stopped, filled, (1, 2), set(range(10))),
    (different_segments_lost_while_stopped, filled, (1, 2), set()),
    # Each of these needs the operator's own decision.
    (one_bad_sector, compacted, (1, 2, 3), None),
    (different_bad_sectors, compacted, (1, 2), None),
    (overlapping_bad_sectors, filled, (1, 2), None),
    (bad_sector_in_which_a_follower_ends, filled, (1, 2), None),
    (the_same_bad_sector_and_a_stopped_replica, filled, (1, 2, 3), None),
    (a_lost_end_and_a_damaged_leader, filled, (1, 2), None),
]


def is_given_up(stage, node_id, topic, offset):
    request = requests.fetch(stage.image.topics[topic].topic_id, 0, offset)
    records = stage.result(node_id, request).records
    return bool(records) and replaces_lost_records(parse_header(records))


@pytest.mark.repeats(cases=7)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("fault", "log", "replicas", "lost", "hidden_in"),
    [(*case, topic) for case in CASES for topic in (OTHER, TOPIC) if topic == OTHER or len(case[2]) > 1],
)
def test_r26_no_logged_command_costs_a_record_that_a_replica_has(
    *, fault, log, replicas, lost, hidden_in, tmp_path, caplog, monkeypatch
):
    with log(replicas, min_insync_replicas=1, log_initial_task_delay_ms=10**9 * (log is filled)) as stage:
        other_id = (
            stage.ask(1, topic_request(OTHER, [(1, 2, 3)], internal_segment_bytes="800")).topics[0].topic_id
        )
        stage.run_for(200)
        for value in VALUES + [value.upper() for value in VALUES]:
            batch = build_batch([value], timestamp=stage.clock.wall_ms())
            assert not stage.result(1, requests.produce(other_id, 0, batch)).error_code
        stage.run_for(1500)
        written = {offset for offset, _ in readable(stage, 30)}
        operator = Operator(stage, tmp_path, caplog, monkeypatch)
        fault(stage)
        scrub(stage, *stage.brokers)
        stage.run_for(4000)
        assert operator.messages
        corrupt(stage, 1, HIDDEN, hidden_in)
        before = {topic: batches_in_logs(stage, topic) for topic in (TOPIC, OTHER)}
        while operator.follow_next():
            stage.run_for(2000), scrub(stage, *stage.brokers), stage.run_for(4000)
            for topic, batches in before.items():
                assert batches <= batches_in_logs(stage, topic), operator.commands
            assert not is_given_up(stage, 1, hidden_in, HIDDEN), operator.commands
        if lost is None:
            assert {command[4] for _, command in operator.commands} <= {"lossless"}
            return
        assert [damaged(stage, one) for one in stage.brokers] == [{}] * 3, operator.messages
        commands = [(node_id, *command) for node_id, command in operator.commands]
        assert len(set(commands)) == len(commands), "a command had to be repeated"
        assert stage.is_in_sync()
        end = stage.replica(1).log.log_end_offset
        assert {offset for offset, _ in readable(stage, end)} == {*written, *range(30, end)} - lost


def test_r26_no_logged_command_empties_the_only_replica_with_a_record(tmp_path, caplog, monkeypatch):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        operator = Operator(stage, tmp_path, caplog, monkeypatch)
        expected = stage.values(1)
        blank(stage, 2, 3), scrub(stage, 2), stage.run_for(2000)
        corrupt(stage, 1, HIDDEN)
        before = batches_in_logs(stage, TOPIC)
        while operator.follow_next():
            stage.run_for(4000)
        assert before <= batches_in_logs(stage, TOPIC), operator.commands
        assert "broker 1 is in sync and knows of no damage" in caplog.text
        # The guide has the leader checked and repaired first.
        command = copy_again(caplog.text, f"{TOPIC}-0")
        scrub(stage, 1), stage.run_until(lambda: not damaged(stage, 1))
        follow(stage, 2, command)
        wait_until_healed(stage, expected)


def supersede(stage, *numbers):
    """Replace the records of a `compacted` log at these offsets, and let the cleaner merge its segments."""
    for number in numbers:
        put(stage, b"k%02d" % number, b"newer %02d" % number)
    for number in range(12):
        put(stage, b"k--", b"fill %03d" % number)
    stage.run_for(4000)


def compact_without_the_first_segment(stage):
    the_first_segment_deleted_while_stopped(stage)
    stage.run_until(stage.is_in_sync)
    supersede(stage)
    log = stage.replica(1).log
    assert log.damage.hole_end() > 0
    assert log.segments.first.size, "compaction has not merged the empty segment"


@pytest.mark.extended
@pytest.mark.parametrize("has_second_fault", [False, True])
def test_the_logged_command_clears_missing_first_segments_after_a_compaction(
    has_second_fault, tmp_path, caplog, monkeypatch
):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        operator = Operator(stage, tmp_path, caplog, monkeypatch)
        compact_without_the_first_segment(stage)
        expected = stage.values(1)
        if has_second_fault:
            corrupt(stage, 1, HIDDEN)
        while operator.follow_next():
            stage.run_for(2000), scrub(stage, *stage.brokers), stage.run_for(4000)
        assert [damaged(stage, one) for one in (1, 2)] == [{}, {}], operator.messages
        assert [stage.values(one) for one in (1, 2)] == [expected, expected]


@pytest.mark.extended
def test_first_offsets_that_compaction_removed_are_not_given_up_as_lost(tmp_path):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        supersede(stage, 0)
        assert min(readable(stage, 30))[0] == 3
        with stopped(stage, 1):
            assert doctor(stage, tmp_path, "drop-batches")[0] == 0
        stage.run_until(stage.is_in_sync)
        assert not is_given_up(stage, 1, TOPIC, 0)


@pytest.mark.extended
@pytest.mark.parametrize("has_second_fault", [False, True])
def test_a_compacted_log_is_not_truncated_at_its_missing_first_offsets(has_second_fault, tmp_path):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        compact_without_the_first_segment(stage)
        expected = stage.values(1)
        stage.stop(1)
        if has_second_fault:
            corrupt(stage, 1, HIDDEN)
            expected = expected[: expected.index(VALUES[HIDDEN])]
        code, output = doctor(stage, tmp_path, "truncate")
        assert stored(stage, 1) == expected
        assert "would end it at offset 0" not in output
        if not has_second_fault:
            assert code == 1, "the loss is no longer reported"


@pytest.mark.extended
def test_missing_first_offsets_are_no_torn_end_without_a_recovery_point(tmp_path):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        compact_without_the_first_segment(stage)
        stage.kill(1)
        stage.disks[1].unlink("/data/recovery-point-offset-checkpoint")
        code, output = doctor(stage, tmp_path, "lossless")
        assert (code, "never synced" in output) == (1, False), output


@pytest.mark.extended
def test_missing_first_offsets_below_the_log_start_are_no_loss(tmp_path):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        compact_without_the_first_segment(stage)
        stage.ask(1, requests.set_config(2, TOPIC, "cleanup.policy", "compact,delete"))
        stage.run_for(200)
        leader = stage.state.leader
        assert not stage.result(leader, requests.delete_records(TOPIC, 16)).error_code
        stage.kill(leader)
        code, output = doctor(stage, tmp_path, "lossless", leader)
        assert code == 0, output
