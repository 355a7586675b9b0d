"""How a damaged replica gives way and is copied again, also when others are damaged or away (R26)."""

from contextlib import contextmanager

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.cluster.replica_repair import COPIES_MAX
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.quarantine import quarantined_in
from tests.cluster import requests
from tests.cluster.stage import TOPIC, Stage, values_of

VALUES = [b"value %02d" % number for number in range(30)]
PATH = f"/data/{TOPIC}-0"


@contextmanager
def filled(replicas=(1, 2, 3), **settings):
    with Stage(**settings) as stage:
        stage.create([replicas], internal_segment_bytes="800")
        assert {stage.produce(value) for value in VALUES} == {E.NONE}
        stage.run_for(1500)
        yield stage


def corrupt(stage, node_id, offset, topic=TOPIC, at=65):
    """Overwrite bytes of the batch with this offset, on the disk of a broker that may be stopped."""
    disk, folder = stage.disks[node_id], f"/data/{topic}-0"
    for name in (name for name in disk.list_dir(folder) if name.endswith(".log")):
        file = disk.open(f"{folder}/{name}")
        for position, header in iter_batches(file.read_at(0, file.size())):
            if header.base_offset == offset:
                file.write_at(position + at, [b"\xff\xfe"])
                return
    raise AssertionError(f"no batch {offset}")


def scrub(stage, *node_ids):
    for node_id in node_ids:
        stage.services(node_id).logs.scrub.begin()
        stage.services(node_id).logs.scrub.step(1 << 30)
    stage.run_for(1)


def wait_until_healed(stage):
    def is_healed():
        registries = [stage.services(node_id).logs.registry for node_id in stage.brokers]
        return stage.is_in_sync() and not any(one.damaged() or one.copying for one in registries)

    stage.run_until(is_healed)
    stage.run_for(500)
    for node_id in stage.state.replicas:
        assert stage.values(node_id) == VALUES
    assert stage.services(1).replicas.offline_replicas(stage.state) == []
    assert stage.state.leader in stage.state.replicas


def consume(stage):
    values = []
    while (result := stage.fetch(stage.state.leader, len(values))).records:
        values += values_of(result.records)
    return values, result.error_code


@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
def test_r26_a_replica_whose_scrub_finds_corruption_is_copied_again(victim, caplog):
    with filled() as stage:
        corrupt(stage, victim, 4)
        before = stage.log_bytes(victim, TOPIC)
        scrub(stage, victim)
        wait_until_healed(stage)
        disk = stage.disks[victim]
        kept = [disk.open(path).read_at(0, 1 << 20) for path in quarantined_in(disk, PATH)]
        assert b"".join(kept) == before
        assert stage.services(victim).logs.statistics()["quarantined_bytes"] == len(before)
        assert f"kept in {PATH}/{0:020d}.log.1.quarantine" in caplog.text
        assert stage.stop(victim)
        assert not [name for name in disk.list_dir(PATH) if name.endswith(("suspect", "copying"))]


def test_r26_corruption_that_a_verified_fetch_finds_does_not_block_the_partition():
    with filled(fetch_verify_crc="true") as stage:
        corrupt(stage, 1, 4)
        assert consume(stage)[0][:4] == VALUES[:4]
        wait_until_healed(stage)
        assert consume(stage) == (VALUES, E.NONE)


def test_r26_a_corrupt_offset_commit_does_not_rewind_its_group():
    with Stage() as stage:
        stage.create()
        stage.ask(1, requests.find_coordinator("g"))
        stage.run_for(300)
        first, second, third = stage.image.partition("__consumer_offsets", 0).replicas
        for offset in (5, 9):
            assert stage.result(first, requests.commit(stage.topic_id, "g", offset)).error_code == E.NONE
        corrupt(stage, second, 1, "__consumer_offsets")
        stage.stop(first)
        stage.run_until(lambda: stage.image.partition("__consumer_offsets", 0).leader == third)
        stage.run_for(1000)
        assert stage.result(third, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 9
        assert stage.log_bytes(second, "__consumer_offsets") == stage.log_bytes(third, "__consumer_offsets")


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


@pytest.mark.parametrize("restarts", [False, True])
def test_r26_an_emptied_replica_is_not_elected_before_it_has_caught_up(restarts):
    with filled((1, 2)) as stage:
        with stage.holding(1, 2, ApiKey.FETCH):
            corrupt(stage, 1, 4)
            scrub(stage, 1)
            stage.run_until(lambda: not stage.replica(1).log.size)
            assert stage.state.eligible_leader_replicas == (1,)
            if restarts:
                stage.stop(1), stage.start(1)
            stage.stop(2)
            stage.run_for(2000)
            assert stage.state.leader == -1
        stage.start(2)
        wait_until_healed(stage)


def test_r26_a_new_follower_that_cannot_pass_a_batch_makes_the_leader_check_it():
    with filled((1, 2)) as stage:
        corrupt(stage, 1, 4)
        stage.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
        stage.run_for(100)
        wait_until_healed(stage)


def test_r26_a_replica_is_copied_only_so_often():
    with filled() as stage:
        for _ in range(COPIES_MAX + 1):
            corrupt(stage, 2, 4)
            scrub(stage, 2)
            stage.run_for(3000)
        assert len(quarantined_in(stage.disks[2], PATH)) == COPIES_MAX * 3
        assert list(stage.services(2).logs.registry.damaged()) == [(TOPIC, 0)]


@pytest.mark.parametrize("knows_high_watermark", [True, False])
def test_r26_recover_elects_another_replica_if_the_only_eligible_one_comes_back_damaged(knows_high_watermark):
    with filled(min_insync_replicas=1) as stage:
        for node_id in (3, 2, 1):
            stage.stop(node_id)
        corrupt(stage, 1, 25)
        if not knows_high_watermark:
            stage.disks[1].unlink("/data/replication-offset-checkpoint")
        stage.disks[1].unlink(f"{PATH}/{20:020d}.index")
        for node_id in (1, 2, 3):
            stage.start(node_id)
        stage.run_for(1000)
        assert (stage.state.leader, quarantined_in(stage.disks[1], PATH)) == (-1, [])
        stage.recover(without=[1])
        wait_until_healed(stage)


def test_r21_a_damaged_replica_is_not_emptied_if_the_leader_lacks_its_committed_records(caplog):
    with filled((1, 2), min_insync_replicas=2) as stage:
        stage.run_for(6000)  # the high watermark is checkpointed
        for node_id in (2, 1):
            stage.kill(node_id)
            stage.run_for(10_000)
        for name in stage.disks[1].list_dir(PATH):
            if name.startswith(f"{20:020d}"):
                stage.disks[1].unlink(f"{PATH}/{name}")
        for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
            stage.disks[1].open(f"/data/{name}").truncate(0)
        file = stage.disks[2].open(f"{PATH}/{10:020d}.log")
        file.write_at(68, [bytes([file.read_at(68, 1)[0] ^ 1])])
        stage.start(1), stage.start(2)
        stage.run_for(5000)
        assert (stage.state.isr, quarantined_in(stage.disks[2], PATH)) == ((1,), [])
        assert caplog.text.count("broker 1 lacks its committed offsets 20 to 29") == 1
        stage.ask(1, requests.set_config(2, TOPIC, "unclean.leader.election.enable", "true"))
        stage.wait_for_isr(1, 2)
        assert stage.values(2) == VALUES[:20]


@pytest.mark.parametrize("is_open", [False, True])
def test_r26_a_copy_waits_for_room_beside_the_quarantine(is_open, caplog, monkeypatch):
    with filled() as stage:
        with monkeypatch.context() as patch:
            patch.setattr(type(stage.disks[2]), "space", lambda *_: (4000, 1500))
            if is_open:
                corrupt(stage, 2, 4)
                scrub(stage, 2)
            else:
                stage.stop(2)
                stage.disks[2].unlink(f"{PATH}/{10:020d}.log")
                stage.start(2)
            stage.run_for(4000)
        assert (2 in stage.state.isr, quarantined_in(stage.disks[2], PATH)) == (False, [])
        assert caplog.text.count("has no room for a second") == 1
        wait_until_healed(stage)


@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
def test_r26_a_replica_with_a_corrupt_batch_keeps_its_log_and_stays_in_sync(victim):
    with filled() as stage:
        corrupt(stage, victim, 4)
        size = stage.replica(victim).log.size
        scrub(stage, victim)
        for _ in range(30):
            stage.run_for(100)
            assert (stage.replica(victim).log.size, len(stage.state.isr)) == (size, 3)
