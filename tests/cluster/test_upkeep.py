"""`cluster health`, `balance` and `remove` on a simulated cluster."""

import json
from collections import Counter
from contextlib import ExitStack
from itertools import count
from types import SimpleNamespace
from unittest import mock

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli import cluster as cluster_command
from barnabas.cli import cluster_health, cluster_moves
from barnabas.client.errors import BrokerError
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol.api_keys import ApiKey
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulator import CONTROLLER, SimulatedCluster
from tests.cluster.stage import TOPIC, Stage


class KilledError(BaseException):
    """Ends a command without its clean-up."""


def run(stage, *words, on_sleep=lambda: None, client=SimulatedCluster):
    def sleep(seconds):
        on_sleep()
        stage.run_for(int(seconds * 1000))

    time = SimpleNamespace(sleep=sleep, monotonic=lambda: stage.now_ms / 1000)
    with ExitStack() as patches:
        for module in (cluster_command, cluster_health, cluster_moves):
            patches.enter_context(mock.patch.multiple(module, connect=lambda *_: client(stage), time=time))
        return CliRunner().invoke(cluster_command.command, list(map(str, words)), catch_exceptions=False)


def kinds(stage):
    return {one["kind"] for one in json.loads(run(stage, "health", "-o", "json").stdout)["reasons"]}


def partitions(stage):
    return list(stage.image.topics[TOPIC].partitions.values())


def throttles(stage):
    return [name for configs in stage.image.configs.values() for name in configs if "throttled" in name]


@pytest.fixture
def grown():
    """Six partitions on broker 1, as after a conversion. The first takes ten seconds at 0.01 MB/s."""
    with Stage(min_insync_replicas=1, replica_fetch_max_bytes=5100) as stage:
        stage.create([(1,)] * 6)
        stage.ask(1, topic_request("_schemas", [(1,)], min_insync_replicas="1"))
        assert not any(stage.produce(bytes(5000)) for _ in range(10))
        yield stage


SLOWLY = "balance", "--replicas", 3, "--throttle", 0.01, "--at-once", 2, "--execute"


def assert_replicated(stage):
    assert all(set(one.isr) == {1, 2, 3} and one.leader == one.replicas[0] for one in partitions(stage))
    assert max(Counter(one.leader for one in partitions(stage)).values()) <= 3
    assert [len(stage.values(node_id)) for node_id in (1, 2, 3)] == [10] * 3
    assert not throttles(stage)
    assert stage.partition(2, "_schemas").log.config.min_insync_replicas == 2
    assert stage.replica(2).log.config.min_insync_replicas == 2
    assert kinds(stage) == {"no_spare_controller"}


def test_balance_shows_its_plan_and_then_replicates_a_few_partitions_at_a_time_under_a_throttle(grown):
    assert "single_replica" in kinds(grown)
    planned = run(grown, "balance", "--replicas", 3)
    assert "Copy 14 replicas." in planned.stdout
    assert "Set min.insync.replicas=2 for _schemas." in planned.stdout
    assert [one.replicas for one in partitions(grown)] == [(1,)] * 6

    moving, began_ms = [], grown.now_ms
    done = run(
        grown,
        *SLOWLY,
        on_sleep=lambda: moving.append(sum(bool(p.adding_replicas) for p in partitions(grown))),
    )
    assert done.exit_code == 0, done.output
    assert max(moving) == 2
    assert grown.now_ms - began_ms > 5000
    assert_replicated(grown)
    assert run(grown, "balance", "--replicas", 3).stdout == "There is nothing to do.\n"


@pytest.mark.extended
def test_balance_that_is_killed_at_any_change_resumes(grown):
    def killed_after(changes):
        class Client(SimulatedCluster):
            def request_controller(self, api_key, request, *more):
                response = super().request_controller(api_key, request, *more)
                if "List" not in type(request).__name__ and next(changes) >= 0:
                    raise KilledError
                return response

        return Client

    for kills in count():
        try:
            done = run(grown, *SLOWLY, client=killed_after(count(-(kills % 3))))
            break
        except KilledError:
            grown.run_for(1000)
            assert kills < 100
    assert (done.exit_code, kills > 10) == (0, True), done.output
    assert_replicated(grown)


def test_ctrl_c_cancels_the_moves_and_removes_the_throttle(grown):
    def interrupt():
        if partitions(grown)[0].adding_replicas:
            assert throttles(grown)
            raise KeyboardInterrupt

    assert run(grown, *SLOWLY, on_sleep=interrupt).exit_code != 0
    assert partitions(grown)[0].replicas == (1,)
    assert not throttles(grown)
    assert len(grown.values(1)) == 10


def test_cancel_undoes_what_a_killed_run_left_but_keeps_a_standing_throttle(grown):
    leave_a_move(grown)
    standing = "leader.replication.throttled.replicas"
    grown.ask(1, topic_request("slow", [(1,)], **{standing: "*"}))
    assert run(grown, "balance", "--cancel", "--execute").exit_code == 0
    assert partitions(grown)[0].replicas == (1,)
    assert not grown.image.config(ConfigResourceType.TOPIC, TOPIC)
    assert grown.image.config(ConfigResourceType.TOPIC, "slow") == {standing: "*"}


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_r16_a_throttled_move_does_not_stall_the_producers_of_its_partition(side):
    """The new replica gets all there is, which leaves the throttle in debt. A burst then puts it behind."""
    with Stage(
        replica_fetch_max_bytes=50_000, replica_lag_time_max_ms=30_000, min_insync_replicas=1
    ) as stage:
        stage.create([(1,)], **{f"{side}_replication_throttled_replicas": "*"})
        stage.produce(bytes(40_000))
        rate = f"{side}.replication.throttled.rate"
        stage.ask(1, requests.set_config(ConfigResourceType.BROKER, "", rate, "5000"))
        stage.run_for(30_000)  # a new follower last caught up at the time 0
        stage.send(1, requests.reassign(TOPIC, 0, [1, 2]))
        leader = stage.replica(1)
        while not (stage.replica(2) and stage.replica(2).log.log_end_offset):
            stage.step()
        with stage.holding(2, 1):
            assert not any(stage.produce(bytes(40_000)) for _ in range(3))
        stage.run_until(lambda: leader.replica_set.followers[2].log_end_offset > 0, every_ms=1)
        began_ms = stage.now_ms
        assert not stage.produce(b"v", timeout_ms=30_000)
        assert stage.now_ms - began_ms < 2500


def test_with_two_brokers_down_health_and_describe_name_them_and_the_minimum():
    with Stage() as stage:
        stage.create(min_insync_replicas="2")
        assert run(stage, "health", "--without", 2).exit_code == 0
        assert run(stage, "describe").exit_code == 0
        stage.kill(3)
        assert run(stage, "health").exit_code == 3
        assert run(stage, "health", "--without", 2).exit_code == 4
        assert run(stage, "health", "--without", CONTROLLER).exit_code == 4
        assert run(stage, "health", "--without", 7).exit_code == 1
        stage.kill(2)
        for command in ("health", "describe"):
            done = run(stage, command)
            assert done.exit_code == 4
            assert "min.insync.replicas=2" in done.stdout
            assert "Start brokers 2 and 3." in done.stdout
        down = [2, 3]
        waited = run(
            stage, "health", "--without", 1, "--wait", on_sleep=lambda: down and stage.start(down.pop())
        )
        assert (waited.exit_code, set(stage.state.isr)) == (0, {1, 2, 3})


def test_a_broker_that_cannot_reach_a_leader_says_so_and_stays_ready():
    with Stage() as stage:
        stage.create()
        problems = stage.brokers[2].services.replication.copy_problems
        with stage.holding(2, 1):
            stage.run_until(problems)
            assert problems()[0].startswith("cannot fetch from broker 1: ")
            assert not stage.brokers[2].services.replication.problems()
        stage.run_until(lambda: not problems())


def test_remove_drains_a_broker_and_unregisters_it_only_once_it_has_stopped():
    with Stage(min_insync_replicas=1) as stage:
        stage.create([(3, 1), (3, 1)])
        stage.produce(b"kept", to=3)
        waiting = run(stage, "remove", 3, "--execute", "--wait", 2)
        assert (waiting.exit_code, 3 in stage.image.brokers) == (1, True)
        assert "stop it" in waiting.stderr
        assert not any(3 in one.replicas for one in partitions(stage))
        stage.stop(3)
        assert run(stage, "remove", 3, "--execute").exit_code == 0
        assert (set(stage.image.brokers), stage.values(2)) == ({1, 2}, [b"kept"])


def test_remove_replaces_a_lost_machine_unless_it_had_the_last_copy():
    with Stage(min_insync_replicas=1) as stage:
        stage.create([(3, 1)])
        stage.ask(1, topic_request("only", [(3,)]))
        stage.produce(b"kept", to=3)
        stage.kill(3)
        stage.wait_for_isr(1)
        refused = run(stage, "remove", 3, "--gone", "--execute")
        assert (refused.exit_code, stage.state.replicas) == (1, (3, 1))
        assert "last complete copy of only-0" in refused.stderr
        stage.start(3)
        stage.wait_for_isr(1, 3)
        assert run(stage, "balance", "--topic", "only", "--replicas", 2, "--execute").exit_code == 0
        stage.kill(3)
        stage.wait_for_isr(1)
        assert run(stage, "remove", 3, "--gone", "--execute").exit_code == 0
        assert (set(stage.image.brokers), stage.values(2)) == ({1, 2}, [b"kept"])


def leave_a_move(stage):
    """Kill `balance` while it copies the first partition."""

    def kill():
        if partitions(stage)[0].adding_replicas:
            raise KilledError

    with pytest.raises(KilledError):
        run(stage, *SLOWLY, on_sleep=kill)


def test_remove_does_not_wait_for_a_copy_to_the_machine_that_is_gone(grown):
    leave_a_move(grown)
    grown.kill(3)
    grown.run_until(lambda: grown.image.brokers[3].fenced)
    grown.start(4)
    steps = count()

    def not_for_ever():
        assert next(steps) < 200

    removal = "remove", 3, "--gone", "--execute"
    refused = run(grown, *removal, on_sleep=not_for_ever)
    assert (refused.exit_code, "balance --cancel --execute" in refused.stderr) == (1, True)
    assert run(grown, "balance", "--cancel", "--execute").exit_code == 0
    assert run(grown, *removal, on_sleep=not_for_ever).exit_code == 0
    assert 3 not in grown.image.brokers


def test_no_copy_begins_that_would_make_a_partition_refuse_writes(grown):
    """The minimum is capped by the number of replicas, and those that a move adds count at once."""

    def set_minimum(value):
        grown.ask(1, requests.set_config(ConfigResourceType.TOPIC, TOPIC, "min.insync.replicas", value))

    def write():
        assert not grown.produce(b"v", to=grown.state.leader)

    set_minimum("2")
    write()
    for command in (SLOWLY, ("remove", 1, "--throttle", 0.01, "--execute", "--wait", 0)):
        refused = run(grown, *command, on_sleep=write)
        assert refused.exit_code == 1
        assert f"configs alter topics {TOPIC} --set min.insync.replicas=1" in refused.stderr
    set_minimum("1")
    assert run(grown, *SLOWLY).exit_code == 0
    assert grown.replica(2).log.config.min_insync_replicas == 2


def denying(denied):
    class Client(SimulatedCluster):
        def request_controller(self, api_key, *more):
            if api_key == denied:
                raise BrokerError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, denied.name)
            return super().request_controller(api_key, *more)

    return Client


def test_an_error_cancels_no_move_that_had_begun_before(grown):
    leave_a_move(grown)
    with pytest.raises(BrokerError):
        run(grown, "balance", "--execute", client=denying(ApiKey.INCREMENTAL_ALTER_CONFIGS))
    grown.run_for(200)
    assert partitions(grown)[0].adding_replicas


@pytest.mark.parametrize("options", [(), ("--throttle", 0)])
def test_a_move_that_cannot_be_cancelled_keeps_its_throttle(grown, options):
    leave_a_move(grown)
    client = denying(ApiKey.ALTER_PARTITION_REASSIGNMENTS)
    with pytest.raises(BrokerError):
        run(grown, "balance", "--cancel", "--execute", *options, client=client)
    grown.run_for(3000)
    assert grown.image.config(ConfigResourceType.BROKER, "")["leader.replication.throttled.rate"] == "10000"
    assert partitions(grown)[0].adding_replicas
    assert len(grown.image.config(ConfigResourceType.TOPIC, TOPIC)) == 2
    assert sum(name.endswith(".rate") for name in throttles(grown)) == 2


def test_balance_keeps_a_rate_that_was_set_without_any_list(grown):
    rate = "leader.replication.throttled.rate"
    grown.ask(1, requests.set_config(ConfigResourceType.BROKER, "", rate, "7000000"))
    done = run(grown, *SLOWLY)
    assert (done.exit_code, "instead of --throttle" in done.stderr) == (0, True)
    assert grown.image.config(ConfigResourceType.BROKER, "").get(rate) == "7000000"


def test_a_long_run_takes_away_no_replica_that_a_partition_has_got_meanwhile(grown):
    planned = json.loads(run(grown, "balance", "--topic", TOPIC, "-o", "json").stdout)["moves"]
    last = planned[-1]["partition"]
    pending = [requests.reassign(TOPIC, last, [1, 2, 3])]

    def replicate():
        if pending:
            grown.ask(1, pending.pop())

    done = run(grown, "balance", "--topic", TOPIC, "--at-once", 1, "--execute", on_sleep=replicate)
    assert partitions(grown)[last].replicas == (1, 2, 3)
    assert (done.exit_code, "run this command again" in done.stderr) == (1, True)
