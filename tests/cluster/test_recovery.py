"""Consent, an operator's decision to lose committed records (R21), and `barnabas cluster recover` (R24)."""

import json
from types import SimpleNamespace
from unittest import mock

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode as E
from barnabas.cli import cluster as cluster_command
from barnabas.client.errors import ClientError
from barnabas.client.recovery import Choice, ReplicaLog, rank_choices
from barnabas.cluster.loss_consent import LossConsent
from barnabas.controller.config_changes import ConfigOperation
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.recovery_configs import ACCEPTED_LOSS, config_name, stored_decisions
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, SimulatedCluster
from tests.cluster.stage import TOPIC, Stage, values_of
from tests.support.efforts import seeds

UNCLEAN_ELECTION = m.ElectLeadersRequest(election_type=1, topic_partitions=None)
ALLOW_UNCLEAN = {"unclean_leader_election_enable": "true"}


@pytest.fixture
def stage():
    with Stage(metadata_max_retention_bytes=1) as made:
        made.create(flush_messages="1")
        write(made, b"a")
        yield made


def write(stage, *values):
    """Produce with acks=all, and wait for the high watermark checkpoints."""
    for value in values:
        assert stage.produce(value, to=stage.state.leader) == E.NONE
    stage.run_for(1500)


def crash(stage, *node_ids):
    """Kill brokers one after the other, so that the last is the last leader."""
    for node_id in node_ids:
        stage.kill(node_id)
        stage.run_until(lambda n=node_id: stage.image.brokers[n].fenced)


def start(stage, *node_ids):
    for node_id in node_ids:
        stage.start(node_id)
    stage.run_for(2000)


def snapshot(stage):
    """Write a metadata snapshot, so that a broker that starts later replays no earlier records."""
    stage.run_for(200)
    stage.controller.controller.log.write_snapshot(stage.image)


def restart_controller(stage, **overrides):
    stage.kill(CONTROLLER)
    stage.start(CONTROLLER, **overrides)
    stage.run_for(1000)


def assert_continues_with(stage, *values):
    stage.wait_for_isr(1, 2, 3)
    write(stage, b"next")
    assert [stage.values(node_id) for node_id in (1, 2, 3)] == [[*values, b"next"]] * 3
    assert not list(stored_decisions(stage.image))


def leave_behind(stage, node_id=3):
    """Leave only `node_id` running, without the committed record b."""
    stage.stop(node_id)
    write(stage, b"b")
    crash(stage, *sorted({1, 2, 3} - {node_id}, reverse=True))
    stage.start(node_id)


def elect_uncleanly(stage):
    leave_behind(stage)
    stage.ask(3, UNCLEAN_ELECTION)
    stage.run_for(200)
    assert stage.state.leader == 3


# Consent


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("restarts", [0, 1, 3])
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_r21_loss_consent_from_an_unclean_election_outlasts_crashes_and_snapshots(
    stage, restarts, has_snapshot
):
    elect_uncleanly(stage)
    for _ in range(restarts):
        crash(stage, 3)
        stage.start(3)
    if has_snapshot:
        snapshot(stage)
        restart_controller(stage)
    start(stage, 1, 2)
    assert_continues_with(stage, b"a")


def test_r21_followers_truncate_after_an_unclean_election_whose_leader_crashed_before_storing_consent(stage):
    leave_behind(stage)
    with stage.holding(3, CONTROLLER, ApiKey.INCREMENTAL_ALTER_CONFIGS):
        stage.ask(3, UNCLEAN_ELECTION)
        crash(stage, 3)
        stage.kill(CONTROLLER)
    stage.start(CONTROLLER)
    assert not list(stored_decisions(stage.image))
    start(stage, 3)
    snapshot(stage)
    start(stage, 1, 2)
    assert_continues_with(stage, b"a")


def test_r21_loss_consent_lets_followers_truncate_under_a_later_leader_too(stage):
    elect_uncleanly(stage)
    start(stage, 2)
    write(stage, b"c")
    stage.stop(3)
    snapshot(stage)
    start(stage, 1, 3)
    assert stage.state.leader == 2
    assert_continues_with(stage, b"a", b"c")


def test_r21_an_unclean_election_of_the_last_leader_lets_followers_discard_what_it_lost(stage):
    older = stage.backup(1)
    write(stage, b"b")
    crash(stage, 3, 2, 1)
    stage.disks[1] = older
    stage.start(1)
    assert (stage.state.leader, stage.state.eligible_leader_replicas) == (-1, (2,))
    stage.ask(1, UNCLEAN_ELECTION)
    start(stage, 2, 3)
    assert_continues_with(stage, b"a")


def test_r21_automatically_reelecting_the_last_leader_is_no_consent_to_lose_records(stage):
    older = stage.backup(1)
    write(stage, b"b")
    crash(stage, 3, 2, 1)
    stage.disks[1] = older
    start(stage, 1, 2, 3)
    assert (stage.state.isr, stage.values(2), stage.values(3)) == ((1,), [b"a", b"b"], [b"a", b"b"])


@pytest.mark.parametrize("is_still_allowed", [True, False])
def test_r21_followers_truncate_after_an_automatic_unclean_election_and_a_snapshot(stage, is_still_allowed):
    restart_controller(stage, **ALLOW_UNCLEAN)
    leave_behind(stage)
    assert stage.state.leader == 3
    snapshot(stage)
    if not is_still_allowed:
        restart_controller(stage)
    start(stage, 1, 2)
    assert_continues_with(stage, b"a")


def test_r21_enabling_unclean_elections_on_the_controller_lets_followers_discard_lost_records(stage):
    lose_power(stage)
    restart_controller(stage, **ALLOW_UNCLEAN)
    assert_continues_with(stage, b"a")


def test_r21_a_topic_can_override_the_controllers_unclean_election_setting(stage):
    stage.ask(1, requests.set_config(2, TOPIC, "unclean.leader.election.enable", "false"))
    lose_power(stage)
    restart_controller(stage, **ALLOW_UNCLEAN)
    stage.run_for(3000)
    assert stage.state.isr == (1,)


def test_r21_consent_from_accept_data_loss_outlasts_a_restart_without_the_flag(stage):
    crash(stage, 3, 2)
    stage.start(2)
    stage.wait_for_isr(1, 2)
    stage.stop(2)
    stage.ask(1, requests.set_config(2, TOPIC, "min.insync.replicas", "1"))
    crash(stage, 1)
    del stage.disks[1]
    stage.start(1, unsafe_accept_data_loss="true")
    stage.run_for(200)
    stage.stop(1)
    snapshot(stage)
    start(stage, 1, 2, 3)
    assert_continues_with(stage)


def test_r21_loss_consent_does_not_cover_records_written_after_the_unclean_election(stage):
    elect_uncleanly(stage)
    start(stage, 2)
    older = stage.backup(3)
    write(stage, b"c")
    crash(stage, 2, 3)
    stage.disks[3] = older
    start(stage, 2, 3)
    assert list(stored_decisions(stage.image))
    assert (stage.state.isr, stage.values(2)) == ((3,), [b"a", b"c"])


def test_r21_consent_does_not_cover_what_the_elected_leader_loses_later(stage):
    elect_uncleanly(stage)
    stage.replica(3).truncate_to(0)
    crash(stage, 3)
    start(stage, 3, 1, 2)
    assert (stage.state.isr, stage.values(1), stage.values(2)) == ((3,), [b"a", b"b"], [b"a", b"b"])


def test_r21_a_reassignment_that_replaces_the_leader_is_no_consent(stage):
    stage.start(4)
    stage.ask(1, requests.reassign(TOPIC, 0, [4, 2, 3]))
    stage.run_until(lambda: stage.state.leader == 4)
    stage.run_for(200)
    assert not stage.services(2).replication.controller.observer.unclean_elections.latest
    stage.replica(4).truncate_to(0)
    crash(stage, 3, 2, 4)
    start(stage, 2, 3, 4)
    assert (stage.state.isr, stage.values(2), stage.values(3)) == ((4,), [b"a"], [b"a"])


@pytest.mark.parametrize("is_stored", [True, False])
def test_r21_used_consent_does_not_return_when_the_metadata_is_replayed(stage, is_stored, monkeypatch):
    if not is_stored:
        monkeypatch.setattr(LossConsent, "_is_responsible", lambda *_: False)
    elect_uncleanly(stage)
    start(stage, 2)
    stage.ask(3, requests.reassign(TOPIC, 0, [3, 2]))
    stage.run_for(2000)
    assert not list(stored_decisions(stage.image))
    crash(stage, 2)
    stage.replica(3).truncate_to(0)
    crash(stage, 3)
    start(stage, 2, 3)
    assert (stage.state.isr, stage.values(2)) == ((3,), [b"a"])


def test_r21_followers_keep_committed_records_if_the_loss_consent_config_is_deleted(stage):
    elect_uncleanly(stage)
    ((name, _),) = stored_decisions(stage.image)
    deletion = requests.set_config(ConfigResourceType.BROKER, "", name, None)
    deletion.resources[0].configs[0].config_operation = ConfigOperation.DELETE
    stage.ask(3, deletion)
    start(stage, 1, 2)
    assert (stage.state.isr, stage.values(1)) == ((3,), [b"a", b"b"])


def test_r21_a_follower_whose_records_have_expired_needs_no_consent(stage):
    lose_power(stage)
    for node_id in (2, 3):
        stage.replica(node_id).log.advance_log_start(stage.replica(node_id).high_watermark)
    stage.wait_for_isr(1, 2, 3)
    assert stage.produce(b"next") == E.NONE


@pytest.mark.parametrize("value", ["", "yes", "epoch=-1 offset=0 replicas=2,3", f"epoch={'9' * 5000}"])
def test_r21_a_malformed_consent_allows_nothing(stage, value):
    lose_power(stage)
    name = config_name(ACCEPTED_LOSS, (stage.topic_id, 0))
    assert (
        stage.result(1, requests.set_config(ConfigResourceType.BROKER, "", name, value)).error_code == E.NONE
    )
    stage.run_for(2000)
    assert stage.state.isr == (1,)


def test_the_consent_for_a_deleted_topic_is_deleted(stage):
    elect_uncleanly(stage)
    assert list(stored_decisions(stage.image))
    topics = [m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]
    stage.ask(3, m.DeleteTopicsRequest(topics=topics, timeout_ms=1000))
    stage.run_until(lambda: not list(stored_decisions(stage.image)))


def test_another_broker_stores_the_loss_consent_if_the_leader_lacks_the_feature(stage):
    stage.start(4)
    with mock.patch("barnabas.cluster.membership.STORES_CONSENT", "another.feature"):
        elect_uncleanly(stage)
    snapshot(stage)
    start(stage, 1, 2)
    assert_continues_with(stage, b"a")


# cluster recover


def lose_power(stage, second=(b"b",)):
    """Crash all brokers so that 1 leads again with only a; 2 keeps a and `second`, and 3 a, b and c."""
    disks = {1: stage.backup(1)}
    write(stage, *second)
    disks[2] = stage.backup(2)
    write(stage, *(b"b", b"c")[len(second) :])
    crash(stage, 3, 2, 1)
    stage.disks |= disks
    start(stage, 2, 3, 1)
    assert stage.state.leader == 1


def test_r24_the_survey_shows_what_each_choice_discards_and_changes_nothing(stage):
    lose_power(stage)
    offset = stage.services(1).replication.controller.metadata_offset
    (stuck,) = stage.recovery()[0].survey()
    assert (stuck.topic, stuck.partition, stuck.leader, stuck.unavailable) == (TOPIC, 0, 1, [])
    assert stuck.choices == [
        Choice(broker=3, end_offset=3, discards=0, discards_committed=0),
        Choice(broker=2, end_offset=2, discards=1, discards_committed=1),
        Choice(broker=1, end_offset=1, discards=2, discards_committed=2),
    ]
    assert stage.services(1).replication.controller.metadata_offset == offset


def test_r24_the_most_complete_log_is_kept_without_a_restart(stage):
    lose_power(stage)
    epochs = [one.broker_epoch for one in stage.image.brokers.values()]
    assert stage.recover() == ["orders-0: keeping the log of broker 3"]
    assert [one.broker_epoch for one in stage.image.brokers.values()] == epochs
    assert_continues_with(stage, b"a", b"b", b"c")
    assert stage.result(1, m.MetadataRequest(topics=None)).offline_replicas == []


@pytest.mark.extended
@pytest.mark.parametrize(("keep", "values"), [(1, [b"a"]), (2, [b"a", b"b"])])
def test_r24_recovery_keeps_the_log_of_the_broker_that_the_operator_chooses(stage, keep, values):
    lose_power(stage)
    stage.recover(keep=keep)
    assert_continues_with(stage, *values)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("since", "values"), [([b"x"], [b"a", b"b", b"c"]), ([b"x", b"y", b"z"], [b"a", b"x", b"y", b"z"])]
)
def test_r24_recovery_counts_records_committed_after_the_loss_when_it_chooses_a_log(stage, since, values):
    lose_power(stage, second=())
    stage.wait_for_isr(1, 2)
    write(stage, *since)
    stage.recover()
    assert_continues_with(stage, *values)


@pytest.mark.extended
def test_r24_recovery_chooses_again_if_the_old_leader_commits_more_records_meanwhile(stage):
    lose_power(stage, second=())
    stage.wait_for_isr(1, 2)
    recovery, step = stage.recovery()
    for node_id in (1, 2):  # a new connection for forwarding needs a fetch
        stage.ask(node_id, m.ListPartitionReassignmentsRequest())
    with stage.holding(CONTROLLER, 1, ApiKey.FETCH), stage.holding(CONTROLLER, 2, ApiKey.FETCH):
        assert step() == ["orders-0: keeping the log of broker 3"]
        for value in (b"x", b"y", b"z"):
            assert stage.produce(value) == E.NONE
    stage.run_until(lambda: step() is None or not recovery.incomplete)
    assert_continues_with(stage, b"a", b"x", b"y", b"z")


@pytest.mark.repeats(cases=3)
@pytest.mark.extended
@pytest.mark.parametrize("steps", [1, 2, 3])
@pytest.mark.parametrize("victim", [None, 1, 3, CONTROLLER])
def test_r24_an_interrupted_recovery_can_be_run_again(stage, steps, victim):
    lose_power(stage)
    _, step = stage.recovery()
    for _ in range(steps):
        step()
    if victim:
        stage.kill(victim)
        stage.start(victim)
    stage.recover()
    assert_continues_with(stage, b"a", b"b", b"c")


@pytest.mark.extended
def test_r24_a_replica_that_is_down_is_waited_for(stage):
    lose_power(stage)
    crash(stage, 3)
    _, step = stage.recovery()
    for _ in range(5):
        assert step() == ["start broker 3, or run again with --without 3 if its data is gone"]
    assert (stage.state.leader, stage.values(2)) == (1, [b"a", b"b"])
    stage.start(3)
    stage.recover()
    assert_continues_with(stage, b"a", b"b", b"c")


def test_r24_recovery_gives_a_leaderless_partition_a_leader_when_the_lost_broker_is_excluded(stage):
    stage.stop(2)
    write(stage, b"b")
    crash(stage, 3, 1)
    start(stage, 2, 3)
    assert stage.state.leader == -1
    assert stage.recover(without=[1]) == ["orders-0: keeping the log of broker 3"]
    del stage.disks[1]
    stage.start(1)
    assert_continues_with(stage, b"a", b"b")


@pytest.mark.extended
def test_r24_recovery_asks_the_operator_to_restart_a_leader_that_does_not_resign(stage):
    lose_power(stage)
    recovery, step = stage.recovery()

    def wait_for(notice):
        stage.run_until(lambda: any(one.startswith(notice) for one in step()))

    with mock.patch.object(stage.services(1).replication, "_find_awaiting_election", set):
        wait_for("stop broker 1: ")
    assert stage.state.leader == 1
    stage.stop(1)
    wait_for("start broker 1")
    stage.start(1)
    stage.run_until(lambda: step() is None or not recovery.incomplete)
    assert_continues_with(stage, b"a", b"b", b"c")


def test_r24_recovery_takes_no_action_for_a_follower_that_cannot_reach_its_leader(stage):
    with stage.holding(3, 1):
        stage.produce(b"b", acks=1)
        stage.wait_for_isr(1, 2)
        stage.run_until(stage.replica(3).is_stuck)
        recovery, step = stage.recovery()
        assert (step(), len(recovery.incomplete), stage.state.leader) == ([], 1, 1)


def test_recovery_choices_are_ranked_by_discarded_committed_records_counting_shared_ones_once():
    def log(high_watermark, end_offset):
        return ReplicaLog(start_offset=0, high_watermark=high_watermark, end_offset=end_offset)

    logs = {1: log(10, 50), 2: log(15, 20), 3: log(12, 18)}
    shared = {frozenset((1, 2)): 10, frozenset((1, 3)): 10, frozenset((2, 3)): 18}
    ranked = [(one.broker, one.discards_committed, one.discards) for one in rank_choices(logs, shared, 1)]
    assert ranked == [(2, 0, 40), (3, 0, 42), (1, 5, 10)]


def run_command(stage, *arguments):
    time = SimpleNamespace(sleep=lambda _: stage.run_for(100), monotonic=lambda: stage.now_ms / 1000)
    with mock.patch.multiple(cluster_command, connect=lambda *_: SimulatedCluster(stage), time=time):
        return CliRunner().invoke(cluster_command.recover, arguments, catch_exceptions=False)


@pytest.mark.extended
def test_the_command_lists_the_choices_and_recovers_only_with_execute(stage):
    lose_power(stage)
    assert [line.split() for line in run_command(stage).stdout.splitlines()] == [
        ["1", "partition", "stuck"],
        [],
        ["Topic", "Partition", "Broker", "End", "Discards", "Committed", "Note"],
        ["orders", "0", "3", "3", "0", "0", "kept"],
        ["orders", "0", "2", "2", "1", "1", "-"],
        ["orders", "0", "1", "1", "2", "2", "leader"],
    ]
    (listed,) = json.loads(run_command(stage, "--keep", "2", "--output", "json").stdout)
    assert (listed["keep"], listed["choices"][0]["broker"]) == (2, 3)
    with pytest.raises(ClientError, match="there is no partition 1"):
        run_command(stage, "--topic", TOPIC, "--partition", "1")
    assert stage.state.isr == (1,)
    done = run_command(stage, "--execute")
    assert (done.exit_code, done.stderr.splitlines()[-1]) == (0, "barnabas: all replicas are in sync")
    assert_continues_with(stage, b"a", b"b", b"c")


def test_a_command_that_gives_up_leaves_the_partition_writable(stage):
    lose_power(stage, second=())
    stage.wait_for_isr(1, 2)
    assert run_command(stage, "--execute", "--wait", "0").exit_code == 1
    stage.wait_for_isr(1, 2)
    write(stage, b"x")
    assert (stage.values(3), list(stored_decisions(stage.image))) == ([b"a", b"b", b"c"], [])


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [((), "start broker 3"), (("--without", "3", "--keep", "9"), "broker 9 has no log")],
)
def test_the_command_fails_if_a_partition_stays_stuck(stage, arguments, reason):
    lose_power(stage)
    crash(stage, 3)
    done = run_command(stage, "--execute", "--wait", "2", *arguments)
    assert done.exit_code == 1
    assert done.stderr.count(reason) == 1
    assert stage.values(2) == [b"a", b"b"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(6, 60, 300))
def test_r24_after_power_failures_and_elections_one_command_ends_with_full_isrs(seed):
    """Without an unclean election, whatever any replica still knows to be committed is kept."""
    with Stage(seed, metadata_max_retention_bytes=1) as stage:
        stage.create([(1, 2, 3), (2, 3, 1), (3, 1, 2)])
        chance = stage.random

        def logs(number):
            return [values_of(stage.log_bytes(node_id, TOPIC, number)) for node_id in (1, 2, 3)]

        for outage in range(3):
            for count in range(chance.randint(10, 40)):
                number = chance.randrange(3)
                batch = build_batch([b"%d:%d" % (outage, count)], timestamp=stage.clock.wall_ms())
                leader = stage.image.partition(TOPIC, number).leader
                assert stage.result(leader, requests.produce(stage.topic_id, number, batch)).error_code == 0
                stage.run_for(chance.randrange(200))
            stage.ask(1, requests.reassign(TOPIC, 0, chance.sample([1, 2, 3], 2)))
            stage.ask(1, requests.reassign(TOPIC, 0, chance.sample([1, 2, 3], 3)))
            stage.run_for(500)
            for node_id in (1, 2, 3, CONTROLLER):
                stage.kill(node_id, power=True)
            stage.start(CONTROLLER)
            first, *others = chance.sample([1, 2, 3], 3)
            stage.start(first)
            if is_unclean := chance.random() < 0.3:
                stage.ask(first, UNCLEAN_ELECTION)
                stage.run_for(chance.choice([0, 100]))
                stage.kill(first, power=chance.random() < 0.5)
                others.insert(chance.randrange(3), first)
            if chance.random() < 0.5:
                snapshot(stage)
            known = {number: set() for number in range(3)}
            for node_id in (first, *others):
                if node_id not in stage.brokers:
                    stage.start(node_id)
                for number, values in known.items():
                    committed = stage.partition(node_id, TOPIC, number).high_watermark
                    values.update(values_of(stage.log_bytes(node_id, TOPIC, number))[:committed])
            stage.recover()
            stage.run_for(1000)
            assert stage.is_in_sync()
            assert not list(stored_decisions(stage.image))
            for number, values in known.items():
                kept, *copies = logs(number)
                assert copies == [kept, kept]
                assert is_unclean or values <= set(kept)
