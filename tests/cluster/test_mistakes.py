"""An operator's mistakes with disks, backups and controllers destroy no committed record (R21, R22)."""

import errno

import pytest

from barnabas.base import broker_files
from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.server.broker import StartError
from barnabas.storage.deletions import remove_tree
from barnabas.system.disk import write_file_durably
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, SESSION_MS
from tests.cluster.stage import TOPIC, Stage, values_of
from tests.damage.operator import copy_again, follow

ACCEPT = {"unsafe_accept_data_loss": "true"}
PARTITION = f"/data/{TOPIC}-0"
UNCLEAN_ELECTION = m.ElectLeadersRequest(election_type=1, topic_partitions=None)


@pytest.fixture
def stage():
    """Broker 1 leads, and has a backup from before its last run that lacks the second record."""
    with Stage(metadata_max_retention_bytes=1) as made:
        made.create(flush_messages="1")
        assert made.produce(b"a") == E.NONE
        made.stop(1)
        made.old_disk = made.backup(1)
        made.start(1)
        made.wait_for_isr(1, 2, 3)
        made.ask(1, m.ElectLeadersRequest(topic_partitions=None))
        made.run_for(1500)
        made.running_copy = made.backup(1)
        assert made.produce(b"b") == E.NONE
        made.run_for(1500)  # for the high watermark checkpoints
        yield made


def crash_all(stage):
    """Kill all brokers, with broker 1 as the last leader, and restart the other two."""
    for node_id in (2, 3):
        stage.kill(node_id)
    stage.wait_for_isr(1)
    stage.kill(1)
    for node_id in (2, 3):
        stage.start(node_id)


def names(disk):
    return disk.list_dir("/data") if disk.exists("/data") else []


def assert_nothing_is_lost(stage):
    stage.wait_for_isr(1, 2, 3)
    assert [stage.values(node_id) for node_id in (1, 2, 3)] == [[b"a", b"b"]] * 3


def unmount(stage):
    stage.disks[1] = MemoryDisk(stage.clock)
    stage.disks[1].make_dirs("/data")


def restore(stage):
    stage.disks[1] = stage.old_disk


def remove_partition(stage):
    remove_tree(stage.disks[1], PARTITION)


def remove_topic_id(stage):
    stage.disks[1].unlink(f"{PARTITION}/partition.metadata")


def remove_segments(stage):
    stage.disks[1].unlink(f"{PARTITION}/{0:020d}.log")


def restore_with_corrupt_last_run(stage):
    restore(stage)
    write_file_durably(stage.disks[1], f"/data/{broker_files.LAST_RUN.name}", bytes(100))


def swap(disk, one, other):
    for source, target in ((one, "/x"), (other, one), ("/x", other)):
        disk.rename(source, target)


LOSSES = {
    remove_segments: "has no segments",
    unmount: "/data is empty",
    restore: "older than this broker's last run",
    restore_with_corrupt_last_run: "older than this broker's last run",
    remove_partition: "the directory of orders-0 is missing",
    remove_topic_id: "has no topic id",
}


@pytest.mark.parametrize("mistake", LOSSES)
def test_r22_the_last_leader_does_not_join_without_its_data(stage, mistake):
    crash_all(stage)
    right = stage.backup(1)
    mistake(stage)
    before, epoch = names(stage.disks[1]), stage.image.brokers[1].broker_epoch
    for _ in range(2):
        with pytest.raises(StartError, match=f"{LOSSES[mistake]}.* of orders-0.*--accept-data-loss"):
            stage.start(1)
    assert (names(stage.disks[1]), stage.image.brokers[1].broker_epoch) == (before, epoch)
    stage.disks[1] = right
    stage.start(1)
    assert_nothing_is_lost(stage)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("mistake", LOSSES)
def test_r22_a_broker_that_lost_its_data_rejoins_without_loss_if_another_replica_leads(stage, mistake):
    stage.kill(1)
    mistake(stage)
    stage.start(1)
    assert_nothing_is_lost(stage)


def test_r22_no_records_are_lost_when_dead_replicas_are_not_yet_fenced(stage):
    stage.kill(1)
    unmount(stage)
    stage.run_for(SESSION_MS - 100)
    for node_id in (2, 3):
        stage.kill(node_id)
    for node_id in (1, 2, 3):
        stage.start(node_id)
    assert_nothing_is_lost(stage)


def test_r22_an_unclean_election_rescues_the_records_of_a_lost_disk(stage):
    crash_all(stage)
    unmount(stage)
    stage.run_until(lambda: stage.state.leader == -1)
    stage.ask(2, UNCLEAN_ELECTION)
    stage.start(1)
    assert_nothing_is_lost(stage)


def test_r22_accept_data_loss_makes_followers_discard_what_the_leader_lost(stage, caplog):
    crash_all(stage)
    unmount(stage)
    stage.start(1, **ACCEPT)
    stage.wait_for_isr(1, 2, 3)
    assert stage.produce(b"c") == E.NONE
    assert stage.values(2) == [b"c"]
    assert "discarding the committed offsets 0 to 1" in caplog.text


def test_r22_the_last_leader_refuses_to_start_on_a_disk_that_was_since_replaced(stage):
    stage.kill(1)
    replaced = stage.disks.pop(1)
    stage.start(1)
    stage.wait_for_isr(1, 2, 3)
    crash_all(stage)
    stage.disks[1] = replaced
    with pytest.raises(StartError, match="older than this broker's last run"):
        stage.start(1)


def test_r22_a_broker_refuses_to_start_without_the_directory_of_an_only_replica(stage):
    stage.start(4, log_dirs="/one,/two")
    stage.ask(4, topic_request("single", [(4,)] * 2))
    stage.run_for(500)
    stage.stop(4)
    with pytest.raises(StartError, match=r"none of log\.dirs has the directory\.id .* of single-1\."):
        stage.start(4, log_dirs="/one")
    stage.start(4, log_dirs="/two,/one")


def test_r22_a_cleanly_stopped_broker_with_a_missing_log_is_no_longer_an_eligible_leader(stage):
    stage.stop(3)
    stage.stop(2)
    assert stage.state.eligible_leader_replicas == (2,)
    remove_tree(stage.disks[2], PARTITION)
    with stage.holding(2, 1):
        stage.start(2)
        assert stage.state.eligible_leader_replicas == ()


def test_r22_the_last_leader_refuses_swapped_topic_directories_and_another_brokers_disk(stage):
    other = stage.ask(1, topic_request("other", [(1, 2, 3)]))
    stage.run_for(500)
    stage.ask(1, requests.produce(other.topics[0].topic_id, 0, build_batch([b"x"])))
    crash_all(stage)
    right = stage.backup(1)
    swap(stage.disks[1], PARTITION, "/data/other-0")
    with pytest.raises(StartError, match="orders-0 belongs to the topic other"):
        stage.start(1)
    stage.disks[1] = stage.backup(2)
    with pytest.raises(StartError, match=r"belongs to node\.id 2"):
        stage.start(1)
    stage.disks[1] = right
    stage.start(1)
    assert_nothing_is_lost(stage)


def test_r22_a_follower_whose_partition_directories_were_swapped_replicates_both_again(caplog):
    with Stage() as stage:
        stage.create([(1, 2, 3)] * 2)
        for number, value in ((0, b"a"), (0, b"b"), (1, b"x"), (1, b"y"), (1, b"z")):
            stage.ask(1, requests.produce(stage.topic_id, number, build_batch([value])))
        stage.stop(2)
        swap(stage.disks[2], PARTITION, f"/data/{TOPIC}-1")
        stage.start(2)
        stage.run_for(1000)
        assert stage.partition(2, TOPIC, 1) is None
        follow(stage, 2, copy_again(caplog.text, f"{TOPIC}-1"))
        stage.run_until(stage.is_in_sync)
        assert [values_of(stage.log_bytes(2, TOPIC, n)) for n in (0, 1)] == [[b"a", b"b"], [b"x", b"y", b"z"]]


def test_the_checkpoint_of_one_topic_does_not_empty_the_log_of_another(stage):
    other = stage.ask(1, topic_request("other", [(1, 2, 3)])).topics[0].topic_id
    stage.run_for(500)
    stage.ask(1, requests.produce(other, 0, build_batch([b"x"] * 9)))
    stage.ask(1, requests.delete_records("other", 9))
    log = stage.log_bytes(2, TOPIC)
    stage.stop(2)
    swap(stage.disks[2], PARTITION, "/data/other-0")
    stage.start(2)
    (stray,) = (name for name in names(stage.disks[2]) if name.startswith("other-0."))
    assert stage.disks[2].size(f"/data/{stray}/{0:020d}.log") == len(log)


def test_r22_a_directory_that_was_full_in_one_run_is_not_taken_for_a_stale_copy(stage, monkeypatch):
    def refuse(_disk, what, path):
        if path.startswith("/two/.barnabas"):
            raise OSError(errno.ENOSPC, what)

    stage.start(4, log_dirs="/one,/two")
    stage.ask(4, topic_request("single", [(4,)] * 2))
    stage.run_for(500)
    stage.stop(4)
    with monkeypatch.context() as patch:
        patch.setattr(MemoryDisk, "operation", refuse)
        stage.start(4, log_dirs="/one,/two")
        stage.run_for(500)
        stage.stop(4)
    stage.start(4, log_dirs="/one,/two")
    assert [one.leader for one in stage.image.topics["single"].partitions.values()] == [4, 4]


def test_r22_a_topic_recreated_while_its_only_broker_was_down_is_not_taken_for_data_loss(stage):
    single = stage.ask(1, topic_request("single", [(1,)])).topics[0].topic_id
    stage.run_for(500)
    stage.ask(1, requests.produce(single, 0, build_batch([b"x"])))
    stage.services(1).logs.registry.checkpoints.write_recovery_points()
    stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name="single")]))
    stage.run_for(500)
    stage.kill(1)
    stage.ask(2, topic_request("single", [(1,)]))
    stage.start(1, log_dirs="/data,/new")
    assert stage.image.partition("single", 0).leader == 1


def test_r21_an_unclean_election_of_a_shorter_log_does_not_truncate_a_live_replica(stage):
    stage.stop(2)
    assert stage.produce(b"c") == E.NONE
    stage.run_for(1500)
    stage.kill(3)
    stage.wait_for_isr(1)
    stage.kill(1)
    for node_id in (2, 3):
        stage.start(node_id)
    stage.run_until(lambda: stage.state.leader == -1)
    stage.ask(2, UNCLEAN_ELECTION)
    stage.run_for(2000)
    assert (stage.state.leader, stage.values(3)) == (2, [b"a", b"b", b"c"])
    stage.stop(2)
    stage.ask(3, UNCLEAN_ELECTION)
    for node_id in (1, 2):
        stage.start(node_id)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(2) == [b"a", b"b", b"c"]


@pytest.mark.extended
def test_r21_followers_keep_records_that_an_uncleanly_elected_leader_loses_later(stage):
    crash_all(stage)
    stage.stop(3)
    stage.run_until(lambda: stage.state.leader == -1)
    stage.ask(2, UNCLEAN_ELECTION)
    for node_id in (1, 3):
        stage.start(node_id)
    assert_nothing_is_lost(stage)
    stage.replica(2).log.truncation.truncate_to(1)
    stage.run_for(2000)
    assert stage.values(1) == stage.values(3) == [b"a", b"b"]


@pytest.mark.extended
def test_r21_followers_keep_committed_records_that_the_last_leader_silently_lost(stage, caplog):
    crash_all(stage)
    stage.disks[1] = stage.running_copy
    stage.start(1)
    stage.run_for(3000)
    assert (stage.state.isr, stage.values(1), stage.values(2)) == ((1,), [b"a"], [b"a", b"b"])
    assert stage.produce(b"c") == E.NOT_ENOUGH_REPLICAS
    assert caplog.text.count("the leader lacks the committed offsets 1 to 1") == 2
    assert stage.services(2).replication.statistics()["failed_partitions"] == 1
    stage.stop(1)
    stage.ask(2, UNCLEAN_ELECTION)
    stage.start(1)
    assert_nothing_is_lost(stage)


def test_r21_a_topic_that_allows_unclean_elections_discards_records_that_the_leader_lost(stage):
    crash_all(stage)
    stage.disks[1] = stage.running_copy
    stage.start(1)
    stage.ask(1, requests.set_config(2, TOPIC, "unclean.leader.election.enable", "true"))
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(2) == [b"a"]


@pytest.mark.parametrize("mistake", ["reset", "restored", "restored and overtaken", "reset and snapshot"])
def test_r22_brokers_refuse_controllers_that_have_lost_metadata(stage, mistake):
    old = stage.backup(CONTROLLER) if "restored" in mistake else MemoryDisk(stage.clock)
    stage.ask(1, topic_request("later", [(1, 2, 3)]))
    stage.run_for(500)
    for node_id in (1, 2, 3, CONTROLLER):
        stage.kill(node_id)
    right, stage.disks[CONTROLLER], before = stage.disks[CONTROLLER], old, names(stage.disks[1])
    stage.start(CONTROLLER)
    if " and " in mistake:
        stage.start(4)
        stage.ask(4, topic_request("filler", [(4,)] * 100))
    if "snapshot" in mistake:
        stage.controller.controller.log.write_snapshot(stage.image)
    with pytest.raises(StartError, match=r"reset or restored.*--accept-data-loss"):
        stage.start(1)
    assert names(stage.disks[1]) == before
    for node_id in {4, CONTROLLER} & set(stage.loops):
        stage.kill(node_id)
    stage.disks[CONTROLLER] = right
    for node_id in (CONTROLLER, 1, 2, 3):
        stage.start(node_id)
    assert_nothing_is_lost(stage)


@pytest.mark.parametrize("restarts", [True, False])
def test_r22_restored_controllers_that_lack_a_registration_or_a_record_are_refused(stage, restarts):
    """Each case leaves one sign: a snapshot hides the missing record; without a restart, epochs agree."""
    old = stage.backup(CONTROLLER)
    if restarts:
        stage.stop(1)
        stage.start(1)
    stage.ask(1, topic_request("later", [(1, 2, 3)]))
    stage.run_for(500)
    for node_id in (1, 2, 3, CONTROLLER):
        stage.kill(node_id)
    stage.disks[CONTROLLER] = old
    stage.start(CONTROLLER)
    if restarts:
        stage.start(4)
        stage.ask(4, topic_request("filler", [(4,)] * 100))
        stage.controller.controller.log.write_snapshot(stage.image)
    with pytest.raises(StartError, match="they have broker epoch" if restarts else "they lack the record"):
        stage.start(1)


def test_r22_accept_data_loss_keeps_logs_unknown_to_a_reset_controller_as_strays(stage):
    for node_id in (1, 2, 3, CONTROLLER):
        stage.kill(node_id)
    del stage.disks[CONTROLLER]
    stage.start(CONTROLLER)
    stage.start(1, **ACCEPT)
    assert [name for name in names(stage.disks[1]) if name.startswith(TOPIC) and name.endswith("-stray")]


def test_r22_a_running_broker_does_not_load_the_snapshot_of_a_reset_controller(stage, caplog):
    with stage.holding(1, CONTROLLER):
        for node_id in (2, 3, CONTROLLER):
            stage.kill(node_id)
        del stage.disks[CONTROLLER]
        for _ in range(3):  # for an epoch above the old one
            stage.start(CONTROLLER)
            stage.kill(CONTROLLER)
        stage.start(CONTROLLER)
        stage.start(4)
        stage.ask(4, topic_request("filler", [(4,)] * 100))
        stage.controller.controller.log.write_snapshot(stage.image)
    with stage.holding(1, CONTROLLER, ApiKey.BROKER_HEARTBEAT):
        assert stage.brokers[1].run() is False
    assert "lost committed metadata" in caplog.text
    assert f"{TOPIC}-0" in names(stage.disks[1])


def test_a_broker_that_learns_of_a_topic_deletion_from_a_snapshot_keeps_the_log_as_a_stray(stage):
    with stage.holding(CONTROLLER, 3, ApiKey.FETCH):
        stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
        for name in ("one", "two", "three"):
            stage.ask(1, topic_request(name, [(1,)]))
            stage.controller.controller.log.write_snapshot(stage.image)
        stage.run_for(1000)
    stage.run_for(2000)
    suffixes = [[n.rpartition("-")[2] for n in names(stage.disks[b]) if TOPIC in n] for b in (1, 3)]
    assert suffixes == [["delete"], ["stray"]]


@pytest.mark.parametrize("has_topic_id", [True, False], ids=["now", "as an earlier release left it"])
def test_a_recreated_topic_does_not_reuse_the_old_topics_empty_log_with_a_nonzero_start(stage, has_topic_id):
    stage.ask(1, requests.delete_records(TOPIC, 2))
    stage.kill(3)
    del stage.disks[3]
    stage.start(3)
    stage.run_until(lambda: stage.replica(3).log.log_start_offset == 2)
    stage.kill(3)
    assert stage.disks[3].exists(f"{PARTITION}/partition.metadata")
    if not has_topic_id:
        stage.disks[3].unlink(f"{PARTITION}/partition.metadata")
    stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
    stage.create()
    assert stage.produce(b"a", b"b", timeout_ms=9000) == stage.produce(b"c") == E.NONE
    stage.start(3)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(3) == [b"a", b"b", b"c"]
