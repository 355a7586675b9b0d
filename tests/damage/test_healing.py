"""How a damaged replica is repaired, also when others are damaged or away (R26, R27)."""

import errno
import random

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.notes import damage_marks
from barnabas.storage.quarantine import quarantine, quarantined_in
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC, Stage, values_of
from tests.damage.operator import advice, copy_again, doctor, follow
from tests.damage.replicas import (
    PATH,
    VALUES,
    compacted,
    consume,
    corrupt,
    damaged,
    filled,
    flip,
    kept,
    locate,
    put,
    remove_segment,
    scrub,
    stored,
    wait_until_healed,
)
from tests.support.efforts import seeds


@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
def test_r26_a_corrupt_batch_is_replaced_while_its_replica_stays_in_sync(victim, caplog):
    with filled() as stage:
        sound, epoch = stage.log_bytes(victim, TOPIC), stage.state.partition_epoch
        corrupt(stage, victim, 4)
        file, position, size = locate(stage, victim, 4)
        bad = file.read_at(position, size)
        scrub(stage, victim)
        wait_until_healed(stage)
        assert (stage.log_bytes(victim, TOPIC), kept(stage, victim)) == (sound, [bad])
        assert stage.state.partition_epoch == epoch
        statistics = stage.services(victim).logs.statistics()
        assert (statistics["quarantined_bytes"], statistics["repairs"]) == (size, 1)
        assert f"is repaired from broker {1 + (victim == 1)}: offsets 4 to 4" in caplog.text
        assert stage.stop(victim)
        assert not [
            name for name in stage.disks[victim].list_dir(PATH) if name.endswith(("suspect", "damaged"))
        ]


def test_r26_a_flipped_bit_needs_no_other_replica():
    with filled() as stage:
        stage.stop(2), stage.stop(3)
        flip(stage, 1, 4)
        scrub(stage, 1)
        stage.run_until(lambda: not damaged(stage, 1))
        assert consume(stage) == (VALUES, E.NONE)


@pytest.mark.parametrize("failures", [1, 1000], ids=["once", "until it is written"])
def test_r26_a_failed_read_is_repeated_and_costs_at_most_its_range(failures):
    with filled() as stage:
        sound, left, writes = stage.log_bytes(2, TOPIC), [failures], []

        def fail(what, path):
            if path == f"{PATH}/{10:020d}.log" and what == "write":
                writes.append(path)
            elif path == f"{PATH}/{10:020d}.log" and what == "read" and left[0] and not writes:
                left[0] -= 1
                raise OSError(errno.EIO, "Input/output error", path)

        stage.disks[2].on_operation = fail
        scrub(stage, 2)
        assert left[0] < failures
        wait_until_healed(stage)
        assert (stage.log_bytes(2, TOPIC), len(writes), kept(stage, 2)) == (sound, failures > 1, [])


def test_r26_corruption_that_a_verified_fetch_finds_does_not_block_the_partition():
    with filled(fetch_verify_crc="true") as stage:
        corrupt(stage, 1, 4)
        assert consume(stage)[0][:4] == VALUES[:4]
        wait_until_healed(stage)
        assert consume(stage) == (VALUES, E.NONE)


def test_r26_a_verified_fetch_refuses_a_recent_batch_whose_length_is_destroyed():
    with filled((1,), fetch_verify_crc="true") as stage:
        corrupt(stage, 1, 29, at=8, content=bytes(4))
        assert stage.fetch(1, 29).error_code == E.CORRUPT_MESSAGE


def test_r26_a_corrupt_offset_commit_does_not_rewind_its_group():
    with Stage() as stage:
        stage.create()
        stage.ask(1, requests.find_coordinator("g"))
        stage.run_for(300)
        first, second, third = stage.image.partition("__consumer_offsets", 0).replicas
        for offset in (5, 9):
            assert stage.result(first, requests.commit(stage.topic_id, "g", offset)).error_code == E.NONE
        stage.run_for(1000)
        corrupt(stage, second, 1, "__consumer_offsets")
        stage.stop(first)
        stage.run_for(1000)
        assert stage.image.partition("__consumer_offsets", 0).leader == second
        assert stage.result(second, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 9
        assert stage.log_bytes(second, "__consumer_offsets") == stage.log_bytes(third, "__consumer_offsets")


@pytest.mark.repeats(cases=5)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("at", [65, 10], ids=["records", "length"])
@pytest.mark.parametrize("offsets", [(4, 25), (25, 4), (4, 5), (5, 4)], ids=str)
@pytest.mark.parametrize("found_by", [(1,), (2,), (1, 2)], ids=str)
def test_r26_two_replicas_with_corruption_in_different_places_heal_each_other(found_by, offsets, at):
    with filled((1, 2)) as stage:
        for node_id, offset in enumerate(offsets, 1):
            corrupt(stage, node_id, offset, at=at)
        scrub(stage, *found_by)
        stage.run_for(3000)
        scrub(stage, 1, 2)
        wait_until_healed(stage)


def test_r26_a_replica_that_lost_a_segment_fills_in_the_leaders_corrupt_batch():
    with filled((1, 2)) as stage:
        stage.stop(1)
        stage.disks[1].unlink(f"{PATH}/{10:020d}.log")
        corrupt(stage, 2, 25)
        stage.start(1)
        stage.wait_for_isr(1, 2)
        scrub(stage, 2)
        wait_until_healed(stage)


@pytest.mark.parametrize(("offset", "bit"), [(4, 1), (4, 8), (9, 16), (3, 4)])
def test_r27_a_shifted_batch_of_the_leader_replaces_no_good_one(offset, bit):
    with filled((1, 2)) as stage:
        corrupt(stage, 2, offset ^ bit)
        flip(stage, 1, offset, at=7, bit=bit)
        scrub(stage, 2)
        stage.run_for(2000)
        scrub(stage, 1)
        wait_until_healed(stage)


@pytest.mark.repeats(cases=4)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(("offset", "bit"), [(4, 1), (4, 64), (9, 16), (9, 64), (19, 4), (29, 2)])
@pytest.mark.parametrize("fetch_bytes", [1, 150, 1 << 20])  # 150 ends within the second batch
def test_r27_a_new_follower_does_not_copy_a_shifted_batch(offset, bit, fetch_bytes):
    with filled((1, 2), replica_fetch_max_bytes=fetch_bytes) as stage:
        flip(stage, 1, offset, at=7, bit=bit)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(100)
        wait_until_healed(stage)
        assert stage.log_bytes(3, TOPIC) == stage.log_bytes(2, TOPIC)


def test_r26_the_only_in_sync_replica_keeps_its_log_and_serves_no_corrupt_batch():
    with filled() as stage:
        stage.stop(2), stage.stop(3)
        corrupt(stage, 1, 4)
        scrub(stage, 1)
        stage.run_for(2000)
        assert (stage.state.leader, quarantined_in(stage.disks[1], PATH)) == (1, [])
        assert consume(stage) == (VALUES[:4], E.CORRUPT_MESSAGE)
        assert values_of(stage.fetch(1, 5).records)[0] == VALUES[5]
        stage.start(2), stage.start(3)
        wait_until_healed(stage)


def test_r26_a_range_that_nobody_has_keeps_no_replica_offline_after_a_restart(caplog):
    with filled((1, 2)) as stage:
        corrupt(stage, 1, 4), corrupt(stage, 2, 4)
        scrub(stage, 1, 2)
        stage.run_for(3000)
        assert caplog.text.count("is not repaired") == 2
        assert "offsets 4 to 4" in caplog.text
        for node_id in (1, 2):
            stage.stop(node_id), stage.start(node_id)
            stage.wait_for_isr(1, 2)
        assert consume(stage) == (VALUES[:4], E.CORRUPT_MESSAGE)
        assert stage.produce(b"more", to=stage.state.leader) == E.NONE


@pytest.mark.parametrize("is_open", [False, True])
def test_r26_corruption_before_the_log_start_offset_needs_no_source(is_open):
    with filled() as stage:
        stage.ask(1, requests.delete_records(TOPIC, 6))
        stage.run_for(500)
        if not is_open:
            stage.stop(2)
            remove_segment(stage, 2, 0, ".index")
        corrupt(stage, 2, 4, at=0, content=bytes(200))
        scrub(stage, 2) if is_open else stage.start(2)
        stage.run_until(lambda: stage.is_in_sync() and not damaged(stage, 2))
        assert values_of(stage.fetch(2, 6).records) == VALUES[6:10]
        assert len(kept(stage, 2)) == 1


def test_r26_a_damaged_replica_whose_range_the_leader_has_deleted_is_told_to_copy_it(caplog):
    with filled() as stage:
        stage.stop(2)
        stage.ask(1, requests.delete_records(TOPIC, 20))
        remove_segment(stage, 2, 10, ".log")
        stage.start(2)
        stage.run_for(1000)
        assert stored(stage, 2) == VALUES[:10] + VALUES[20:]
        follow(stage, 2, copy_again(caplog.text, f"{TOPIC}-0"))
        wait_until_healed(stage, VALUES[20:])


@pytest.mark.parametrize("others", [(2, 3), (2,)], ids=["enough others", "one other"])
def test_r26_a_leader_that_cannot_write_its_repair_hands_over_unless_writes_would_stop(others):
    with filled() as stage:
        if 3 not in others:
            stage.stop(3)
        corrupt(stage, 1, 4)

        def refuse(what, path):
            if what == "write" and path.endswith(f"{0:020d}.log"):
                raise OSError(errno.EIO, "Input/output error", path)

        stage.disks[1].on_operation = refuse
        scrub(stage, 1)
        stage.run_for(8000)
        assert (stage.state.leader, set(stage.state.isr)) == (2 if 3 in others else 1, {1, *others})
        assert stage.replica(1).log.directory.online


def test_r26_a_leader_whose_handover_does_not_reach_the_controller_serves_consumers_again(caplog):
    with filled() as stage, stage.holding(1, CONTROLLER, ApiKey.ASSIGN_REPLICAS_TO_DIRS):
        corrupt(stage, 1, 4)

        def refuse(what, path):
            if what == "write" and path.endswith(f"{0:020d}.log"):
                raise OSError(errno.EIO, "Input/output error", path)

        stage.disks[1].on_operation = refuse
        scrub(stage, 1)
        stage.run_until(lambda: "hands over" in caplog.text)
        assert stage.fetch(1, 20).error_code == E.NOT_LEADER_OR_FOLLOWER
        stage.run_for(4000)
        assert (stage.state.leader, stage.fetch(1, 20).error_code) == (1, E.NONE)


def test_r26_a_new_follower_that_cannot_pass_a_batch_makes_the_leader_check_it():
    with filled((1, 2)) as stage:
        corrupt(stage, 1, 4)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(100)
        wait_until_healed(stage)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("knows_high_watermark", [True, False])
def test_r26_the_only_eligible_replica_is_repaired_from_the_others_and_leads(knows_high_watermark):
    with filled(min_insync_replicas=1) as stage:
        for node_id in (3, 2, 1):
            stage.stop(node_id)
        corrupt(stage, 1, 25)
        if not knows_high_watermark:
            stage.disks[1].unlink("/data/replication-offset-checkpoint")
        stage.disks[1].unlink(f"{PATH}/{20:020d}.index")
        for node_id in (1, 2, 3):
            stage.start(node_id)
        wait_until_healed(stage)


@pytest.mark.parametrize("restarts", [False, True])
def test_r26_a_replica_that_lost_its_end_is_not_elected_before_it_is_repaired(restarts):
    with filled((1, 2)) as stage:
        stage.stop(1)
        remove_segment(stage, 1, 20)
        corrupt(stage, 2, 20)
        stage.start(1)
        stage.run_for(2000)
        assert (stage.state.eligible_leader_replicas, stored(stage, 1)) == ((1,), VALUES[:20])
        if restarts:
            stage.stop(1), stage.start(1)
        stage.stop(2)
        stage.run_for(2000)
        assert stage.state.leader == -1


@pytest.mark.extended
def test_r21_a_damaged_replica_is_not_given_up_if_the_leader_lacks_its_committed_records(caplog):
    with filled(min_insync_replicas=2) as stage:
        stage.run_for(6000)  # the high watermark is checkpointed
        for node_id in (2, 3, 1):
            stage.kill(node_id)
            stage.run_for(10_000)
        for node_id in (1, 3):
            remove_segment(stage, node_id, 20)
            for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
                stage.disks[node_id].open(f"/data/{name}").truncate(0)
        stage.disks[2].open(f"{PATH}/partition.metadata").truncate(5)
        stage.start(1), stage.start(3), stage.start(2)
        stage.run_for(5000)
        assert (set(stage.state.isr), kept(stage, 2)) == ({1, 3}, [])
        assert (stored(stage, 2), "is not repaired" in caplog.text, "Copying a replica" in caplog.text) == (
            VALUES,
            True,
            False,
        )


# Missing first segments


@pytest.mark.extended
@pytest.mark.parametrize("has_room", [False, True])
def test_r26_deleted_first_segments_make_no_other_replica_drop_records(has_room, monkeypatch):
    with filled(min_insync_replicas=3) as stage:
        for node_id in (3, 2, 1):
            stage.stop(node_id)
        remove_segment(stage, 1, 0), remove_segment(stage, 1, 10)
        monkeypatch.setattr(stage.disks[1], "space", lambda _: (100_000, 90_000 if has_room else 3_500))
        for node_id in (1, 2, 3):
            stage.start(node_id)
        stage.run_until(stage.is_in_sync)
        stage.stop(1), stage.start(1)
        stage.stop(2), stage.start(2)
        stage.stop(3), stage.start(3)
        stage.run_until(stage.is_in_sync)
        # If broker 1 was elected meanwhile, it stays leader, because writes need all three replicas.
        stage.stop(1), stage.start(1)
        stage.run_until(stage.is_in_sync)
        stage.run_for(3000)
        assert (consume(stage), stage.values(2), stage.values(3)) == ((VALUES, E.NONE), VALUES, VALUES)
        assert stage.values(1) == (VALUES if has_room else VALUES[20:])
        assert values_of(stage.fetch(1, 0).records)[0] == VALUES[0 if has_room else 20]
        assert bool(damaged(stage, 1)) is not has_room


# Compacted logs


def unprovable(stage, node_id):
    """Destroy the header of a compacted batch, so that nothing shows which batches were there."""
    corrupt(stage, node_id, 3, at=0, content=bytes(30))
    scrub(stage, node_id)


def test_r26_a_compacted_batch_is_replaced_by_one_with_its_crc():
    with compacted() as stage:
        sound, epoch = stage.log_bytes(2, TOPIC), stage.state.partition_epoch
        corrupt(stage, 2, 3)
        scrub(stage, 2)
        stage.run_until(lambda: not damaged(stage, 2))
        assert (stage.log_bytes(2, TOPIC), stage.state.partition_epoch) == (sound, epoch)


def test_r26_a_less_compacted_source_brings_back_no_deleted_key():
    with Stage() as stage:
        stage.stop(2)
        stage.start(
            2, log_cleaner_enable="true", log_cleaner_backoff_ms=300, log_cleaner_dedupe_buffer_size=1 << 20
        )
        stage.create(
            [(1, 2)], internal_segment_bytes="800", cleanup_policy="compact", min_cleanable_dirty_ratio="0",
            delete_retention_ms="1",
        )  # fmt: skip
        for key, value in [(b"a", b"1"), (b"gone", b"old"), (b"b", b"2"), (b"c", b"3"), (b"gone", None)]:
            put(stage, key, value)
        for number in range(400):
            put(stage, b"hot", b"%d" % number)
            stage.run_for(100)
            if number >= 40 and b"gone" not in stage.log_bytes(2, TOPIC):
                break
        assert b"gone" not in stage.log_bytes(2, TOPIC)
        corrupt(stage, 2, 2, at=0, content=bytes(30))
        scrub(stage, 2)
        stage.run_for(8000)
        assert b"gone" not in stage.log_bytes(2, TOPIC)
        assert (list(damaged(stage, 2)), stage.state.isr) == ([(TOPIC, 0)], (1, 2))


@pytest.mark.extended
@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
def test_r26_an_unprovable_range_stays_until_the_operator_follows_the_advice(victim, caplog):
    with compacted() as stage:
        expected = stage.values(3)
        unprovable(stage, victim)
        before = stage.log_bytes(victim, TOPIC)
        stage.run_for(15_000)
        assert (stage.log_bytes(victim, TOPIC), set(stage.state.isr)) == (before, {1, 2, 3})
        assert (stage.state.leader, caplog.text.count("is not repaired")) == (3 - victim, 1)
        follow(stage, victim, copy_again(caplog.text, f"{TOPIC}-0"))
        wait_until_healed(stage, expected)


@pytest.mark.extended
def test_r26_two_damaged_replicas_pass_the_partition_to_the_intact_one_and_stay_in_sync(caplog):
    with compacted() as stage:
        corrupt(stage, 2, 6, at=0, content=bytes(30))
        scrub(stage, 2), unprovable(stage, 1)
        stage.run_for(20_000)
        assert (stage.state.leader, set(stage.state.isr), caplog.text.count("hands over")) == (
            3,
            {1, 2, 3},
            2,
        )
        stage.stop(3)
        stage.run_for(1000)
        assert stage.state.leader in (1, 2)
        put(stage, b"k", b"v")


def test_r26_no_partition_is_handed_to_a_replica_that_would_serve_the_same_corruption():
    with compacted() as stage:
        assert stage.result(2, requests.fetch(stage.topic_id, 0, 0)).records  # it trusts them from now on
        corrupt(stage, 2, 3, at=70)
        unprovable(stage, 1)
        stage.run_for(5000)
        assert stage.state.leader == 1


def test_f48_a_follower_checks_what_it_serves_and_repairs_itself_from_another_replica():
    with compacted() as stage:
        sound = stage.log_bytes(2, TOPIC)
        corrupt(stage, 2, 3, at=70)
        assert stage.result(2, requests.fetch(stage.topic_id, 0, 3)).error_code == E.CORRUPT_MESSAGE
        stage.run_until(lambda: stage.log_bytes(2, TOPIC) == sound, every_ms=200)
        assert stage.result(2, requests.fetch(stage.topic_id, 0, 3)).records


@pytest.mark.extended
def test_r26_no_partition_is_handed_to_replicas_that_lack_their_first_segments(caplog):
    with Stage() as stage:
        keyed(stage, (1, 2, 3), "compact")
        for node_id in (2, 3):
            stage.stop(node_id), remove_segment(stage, node_id, 0), stage.start(node_id)
            stage.wait_for_isr(1, 2, 3)
        corrupt(stage, 1, 3, at=0, content=bytes(30))
        scrub(stage, 1)
        stage.run_for(15_000)
        assert (stage.state.leader, values_of(stage.fetch(1, 4).records)[0]) == (1, VALUES[4])
        assert "broker 1 has offset 0" in caplog.text


def test_r26_a_leader_that_blocks_a_follower_hands_over_although_writes_need_it():
    with compacted() as stage:
        stage.stop(3)
        unprovable(stage, 1)
        stage.run_for(3000)
        assert stage.state.leader == 1
        del stage.disks[3]
        stage.start(3)
        stage.wait_for_isr(1, 2, 3)
        assert (stage.state.leader, stage.values(3)) == (2, stage.values(2))


# The advice


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(("policy", "end"), [("delete", 5), ("compact", 5), ("delete", 9)])
def test_r26_a_follower_that_ends_within_the_leaders_hole_gets_in_sync(policy, end):
    with Stage(min_insync_replicas=1) as stage:
        stage.create([(1, 2)], internal_segment_bytes="800", cleanup_policy=policy)
        for number, value in enumerate(VALUES):
            if number == end:
                stage.run_for(1500), stage.stop(2), stage.run_for(500)
            put(stage, b"%02d" % number, value)
        stage.stop(1), remove_segment(stage, 1, 0)
        stage.start(1), stage.start(2)
        stage.wait_for_isr(1, 2)


@pytest.mark.extended
def test_r26_the_last_message_has_the_current_advice(caplog):
    with compacted((1, 2), min_insync_replicas=1) as stage:
        stage.stop(2), unprovable(stage, 1), stage.run_for(2000)
        for act, words in ((stage.start, ["mv"]), (stage.kill, []), (stage.start, ["mv"])):
            act(2), stage.run_for(12_000)
            assert copy_again(caplog.text, f"{TOPIC}-0")[:1] == words
            assert advice(caplog.text, f"{TOPIC}-0") == []


def test_r26_two_offline_replicas_are_told_to_copy_from_each_other(caplog):
    with filled((1, 2)) as stage:
        stage.stop(2), stage.stop(1)
        remove_segment(stage, 1, 0, ".log"), remove_segment(stage, 2, 10, ".log")
        stage.start(1), stage.start(2), stage.run_for(3000)
        assert (advice(caplog.text, f"{TOPIC}-0")[4:6], "drop-batches" in caplog.text) == (
            ["lossless", "--copy-from"],
            False,
        )


@pytest.mark.extended
def test_r26_the_only_eligible_replica_is_not_told_to_drop_what_the_others_have(caplog):
    with compacted(min_insync_replicas=1) as stage:
        expected = stage.values(2)
        stage.stop(3), stage.stop(2), stage.stop(1)
        corrupt(stage, 1, 3, at=0, content=bytes(30)), remove_segment(stage, 1, 0, ".index")
        stage.start(1), stage.start(2), stage.start(3), stage.run_for(3000)
        assert advice(caplog.text, f"{TOPIC}-0") == []
        assert "broker 2 has offset 3; broker 3 has offset 3" in caplog.text
        stage.stop(1), stage.recover(without=[1])
        assert stage.values(stage.state.leader) == expected


def test_r26_a_replica_that_lost_its_end_keeps_what_its_damaged_leader_needs(caplog, tmp_path):
    with filled((1, 2)) as stage:
        stage.stop(1), remove_segment(stage, 1, 20)
        corrupt(stage, 2, 20), corrupt(stage, 2, 4), scrub(stage, 2)
        stage.start(1), stage.run_for(3000)
        assert "Copying a replica" not in caplog.text
        assert "--repair" not in caplog.text
        stage.stop(1), doctor(stage, tmp_path, "truncate", 1, ["--partition", f"{TOPIC}-0"]), stage.start(1)
        stage.run_for(3000)
        assert consume(stage) == (VALUES[:20], E.CORRUPT_MESSAGE)


def test_r26_a_full_disk_is_not_told_to_take_a_second_copy(caplog, monkeypatch):
    with filled() as stage:
        stage.stop(2), remove_segment(stage, 2, 0)
        monkeypatch.setattr(stage.disks[2], "space", lambda _: (100_000, 3_500))
        stage.start(2), stage.run_for(3000)
        assert ("free some disk space" in caplog.text, "Copying a replica" in caplog.text) == (True, False)


def test_r26_a_damaged_log_of_a_deleted_topic_is_reported_once(caplog):
    with filled() as stage:
        stage.stop(2)
        stage.disks[2].open(f"{PATH}/partition.metadata").truncate(5)
        stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
        stage.start(2), stage.run_for(3000)
        assert caplog.text.count("no longer has that replica") == 1


# Removed segments


@pytest.mark.parametrize("is_known", [True, False])
def test_r26_a_replica_is_not_closed_for_a_removed_segment_if_it_could_not_open_again(is_known):
    with filled((1, 2), min_insync_replicas=1) as stage:
        corrupt(stage, 1, 25), corrupt(stage, 2, 25), remove_segment(stage, 2, 10)
        scrub(stage, 2) if is_known else stage.replica(2).log.report_damage("gone", at=(10, 0))
        stage.run_for(5000)
        assert set(stage.state.isr) == {1, 2}


@pytest.mark.repeats(cases=1)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
@pytest.mark.parametrize(("bases", "suffix"), [([10], ".log"), ([10], ""), ([0], ""), ([0, 10], ".log")])
def test_r26_segments_that_are_removed_under_a_running_replica_are_fetched_once(
    victim, bases, suffix, caplog
):
    with filled() as stage:
        for base_offset in bases:
            remove_segment(stage, victim, base_offset, suffix)
        scrub(stage, victim)
        wait_until_healed(stage)
        assert caplog.text.count("is repaired from") == len(bases)


def test_r26_a_replica_that_writes_need_is_not_closed_for_a_removed_segment():
    with filled() as stage:
        stage.stop(3)
        remove_segment(stage, 2, 10)
        scrub(stage, 2)
        for _ in range(50):
            stage.run_for(50)
            assert set(stage.state.isr) == {1, 2}
        stage.start(3)
        wait_until_healed(stage)


# Copies that 0.5.0 or 0.6.0 left unfinished


def begin_copy_as_release_0_5(stage, node_id, copied):
    """Leave a stopped replica as that release did, with a copy of so many batches."""
    disk = stage.disks[node_id]
    start = disk.open(f"{PATH}/{0:020d}.log").read_at(0, copied and locate(stage, node_id, copied)[1])
    stage.stop(node_id)
    for name in disk.list_dir(PATH):
        if name.endswith(".log"):
            quarantine(disk, f"{PATH}/{name}")
        elif name != "partition.metadata":
            disk.unlink(f"{PATH}/{name}")
    disk.open(f"{PATH}/{0:020d}.log", create=True).write_at(0, [start])
    damage_marks.mark(disk, PATH, damage_marks.COPYING_FILE)
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
        disk.open(f"/data/{name}").truncate(0)


def test_r26_recover_counts_and_keeps_the_records_of_an_interrupted_copy():
    with filled((1, 2)) as stage:
        flip(stage, 2, 14)
        begin_copy_as_release_0_5(stage, 2, copied=2)
        stage.kill(1)
        del stage.disks[1]
        stage.start(2)
        recovery, _ = stage.recovery(without=[1])
        stage.run_until(lambda: [one for one in recovery.survey() if one.choices])
        assert [one.choices[0].end_offset for one in recovery.survey()] == [30]
        stage.recover(without=[1])
        stage.start(1)
        wait_until_healed(stage)


@pytest.mark.extended
def test_r26_an_interrupted_copy_that_is_stuck_at_the_leaders_corrupt_batch_heals_both():
    with filled((1, 2)) as stage:
        corrupt(stage, 2, 14)
        begin_copy_as_release_0_5(stage, 2, copied=2)
        corrupt(stage, 1, 4)
        stage.start(2)
        wait_until_healed(stage)


def test_r26_records_that_are_put_back_are_quarantined_again_if_the_leader_lacks_them():
    with filled((1, 2), min_insync_replicas=1) as stage:
        begin_copy_as_release_0_5(stage, 2, copied=2)
        stage.kill(1)
        stage.start(2)
        stage.run_until(lambda: stage.replica(2) and stage.replica(2).log.log_end_offset == 30)
        remove_segment(stage, 1, 20)
        for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
            stage.disks[1].open(f"/data/{name}").truncate(0)
        stage.start(1)
        wait_until_healed(stage, VALUES[:20])
        stage.run_for(2000)
        assert VALUES[20:] in [values_of(one) for one in kept(stage, 2)]


@pytest.mark.parametrize("restarts", [False, True])
def test_r26_an_unfinished_copy_is_not_elected_before_it_has_caught_up(restarts):
    with filled() as stage:
        stage.stop(3)
        begin_copy_as_release_0_5(stage, 2, copied=2)
        with stage.holding(2, 1, ApiKey.FETCH):
            stage.start(2)
            if restarts:
                stage.stop(2), stage.start(2)
            stage.stop(1)
            stage.run_for(2000)
            assert (stage.state.eligible_leader_replicas, stage.state.leader) == ((1, 2), -1)
            assert stage.values(2) == VALUES, "its segments are put back"
        stage.start(1), stage.start(3)
        wait_until_healed(stage)


@pytest.mark.parametrize("has_leader", [True, False])
def test_r26_an_unfinished_copy_of_an_unprovable_range_comes_back_whole(has_leader):
    with compacted() as stage:
        expected = stage.values(1)
        corrupt(stage, 2, 6, at=0, content=bytes(30))
        begin_copy_as_release_0_5(stage, 2, copied=0)
        if not has_leader:
            stage.stop(3), stage.stop(1)
        stage.start(2)
        stage.run_for(2000)
        if not has_leader:
            stage.start(1), stage.start(3)
        wait_until_healed(stage, expected)
        assert damage_marks.COPYING_FILE not in stage.disks[2].list_dir(PATH)


def test_r26_without_repairs_recover_does_not_count_half_a_copy():
    with filled((1, 2), log_repair_enable="false") as stage:
        begin_copy_as_release_0_5(stage, 2, copied=2)
        stage.kill(1), stage.start(2), stage.run_for(5000)
        assert [one.choices for one in stage.recovery(without=[1])[0].survey() if one.choices] == []


def test_r26_no_quarantine_is_deleted():
    with filled() as stage:
        begin_copy_as_release_0_5(stage, 2, copied=2)
        before = kept(stage, 2)
        stage.start(2)
        wait_until_healed(stage)
        stage.stop(2), stage.start(2)
        stage.run_for(5000)
        assert kept(stage, 2) == before


# Misleading files and peers


def keyed(stage, replicas, policy):
    stage.create([replicas], internal_segment_bytes="800", cleanup_policy=policy)
    for number, value in enumerate(VALUES):
        put(stage, b"%02d" % number, value)
    stage.run_for(1500)


def test_r26_a_stray_segment_costs_no_intact_batch(caplog):
    with filled() as stage:
        stage.stop(2)
        stage.disks[2].open(f"{PATH}/{5:020d}.log", create=True)
        stage.start(2)
        stage.run_for(1000)
        assert stored(stage, 2) == VALUES
        follow(stage, 2, copy_again(caplog.text, f"{TOPIC}-0"))
        wait_until_healed(stage)


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_r26_segments_that_every_replica_lacks_cause_no_handover_and_stop_no_new_follower(policy, caplog):
    with Stage(min_insync_replicas=1) as stage:
        keyed(stage, (1, 2), policy)
        for node_id in (2, 1):
            stage.stop(node_id), remove_segment(stage, node_id, 0)
        stage.start(1), stage.start(2)
        stage.run_until(stage.is_in_sync)
        stage.run_for(12_000)
        assert "hands over" not in caplog.text
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.wait_for_isr(1, 2, 3)
        assert [stage.values(one) for one in (1, 2, 3)] == [VALUES[10:]] * 3


@pytest.mark.extended
def test_r26_a_follower_does_not_copy_the_gap_of_segments_that_a_stopped_replica_has():
    with filled((1, 2), min_insync_replicas=1) as stage:
        stage.stop(2), stage.stop(1)
        remove_segment(stage, 1, 0)
        stage.start(1)
        stage.run_until(lambda: stage.state.leader == 1)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(5000)
        assert stage.values(3) == []
        stage.start(2)
        wait_until_healed(stage)


def test_r27_a_new_follower_of_a_compacted_topic_does_not_copy_a_shifted_batch():
    with Stage() as stage:
        keyed(stage, (1, 2), "compact")
        flip(stage, 1, 9, at=7, bit=16)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(100)
        wait_until_healed(stage)
        assert stage.log_bytes(3, TOPIC) == stage.log_bytes(2, TOPIC)


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("seed", seeds(20, 300, 3000))
def test_r27_a_follower_that_catches_up_copies_no_hole_and_no_flipped_header(seed):
    source = random.Random(seed)
    at = source.choice((7, 8, 11, 15, source.randrange(16), source.randrange(HEADER_BYTES)))
    with filled((1, 2), replica_fetch_max_bytes=source.choice((1, 150, 1 << 20))) as stage:
        stage.run_for(VERIFIED_FOR_MS)
        flip(stage, 1, source.randrange(len(VALUES)), at=at, bit=1 << source.randrange(8))
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(100)
        wait_until_healed(stage)
        assert stage.log_bytes(3, TOPIC) == stage.log_bytes(2, TOPIC)


@pytest.mark.parametrize("fetch_bytes", [1, 1 << 20])
def test_r27_a_new_follower_copies_the_gaps_of_a_topic_that_is_no_longer_compacted(fetch_bytes):
    with compacted((1, 2), replica_fetch_max_bytes=fetch_bytes) as stage:
        stage.ask(1, requests.set_config(2, TOPIC, "cleanup.policy", "delete"))
        stage.run_until(lambda: not stage.replica(1).log.config.compact)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.wait_for_isr(1, 2, 3)
        assert stage.values(3) == stage.values(1) != VALUES


def test_r26_a_segments_first_batch_that_flips_to_an_earlier_epoch_is_repaired():
    with Stage() as stage:
        stage.create([(1, 2)], internal_segment_bytes="800")
        stage.produce(VALUES[0])
        stage.stop(1), stage.start(1)
        stage.wait_for_isr(1, 2)
        for value in VALUES[1:]:
            put(stage, None, value)
        stage.run_for(1500)
        sound, log = stage.log_bytes(1, TOPIC), stage.replica(1).log
        epoch = log.leader_epochs.latest_epoch
        flip(stage, 1, log.segments.base_offsets[1], at=15, bit=epoch)
        scrub(stage, 1)
        wait_until_healed(stage)
        assert (epoch, stage.log_bytes(1, TOPIC)) == (1, sound)
