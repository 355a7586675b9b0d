"""A replica that was away for longer than delete.retention.ms misses no tombstone and no marker (R28)."""

from unittest import mock

import pytest

from barnabas.operations.web.metrics.cleaner import cleaner_families
from barnabas.protocol import messages as m
from barnabas.replica.produce import OFFSETS_TOPIC
from tests.cluster import requests
from tests.cluster.compacted_table import RETENTION_MS, compacted_table
from tests.cluster.simulator import CONTROLLER
from tests.cluster.stage import TOPIC
from tests.support.efforts import seeds


@pytest.fixture
def table():
    with compacted_table() as table:
        table.put(b"key", b"old")
        yield table


def delete_while_broker_3_is_away(table):
    table.stop(3)
    table.put(b"key", None)
    table.churn()


def held_partitions(table):
    families = cleaner_families(table.services(1).logs.cleaner.statistics().figures(), [])
    (family,) = [one for one in families if one.name == "barnabas_log_cleaner_held_partitions"]
    return [(sample.labels, sample.value) for sample in family.samples]


def test_r28_a_key_stays_deleted_and_removal_resumes_without_a_write(table, caplog):
    delete_while_broker_3_is_away(table)
    assert table.tombstones(1) == table.tombstones(2) == [b"key"]
    assert b"old" not in table.log_bytes(1, TOPIC)
    assert held_partitions(table) == [({"replica": "3"}, 1)]
    assert caplog.text.count("markers until the ISR includes broker 3") == 2  # once on each broker
    table.run_for(500)
    table.start(3)
    table.check()
    table.run_until(lambda: not (table.tombstones(1) or table.tombstones(2)), every_ms=200)
    assert held_partitions(table) == []
    runs = table.services(1).logs.cleaner.statistics().cleaned
    table.run_for(3 * RETENTION_MS)
    assert table.services(1).logs.cleaner.statistics().cleaned == runs


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("commit", [False, True])
@pytest.mark.parametrize("has_successor", [False, True])
def test_r28_a_transaction_keeps_its_outcome(table, commit, has_successor):
    end = table.begin("txn", b"key", b"first")
    table.stop(3)
    end(commit=commit)
    if commit:
        table.put(b"key", b"newer")  # a commit marker can go once its records have
    table.churn(4 * RETENTION_MS)
    if has_successor:
        table.begin("txn", b"other", b"second")(commit=True)
    table.start(3)
    table.check()


def test_r28_a_deleted_group_stays_deleted(table):
    table.call(OFFSETS_TOPIC, requests.commit(table.topic_id, "deleted"))
    table.stop(3)
    table.call(OFFSETS_TOPIC, requests.offsets_of("deleted"))
    leader = table.image.partition(OFFSETS_TOPIC, 0).leader
    assert not table.ask(leader, m.DeleteGroupsRequest(groups_names=["deleted"])).results[0].error_code
    for offset in range(10):
        table.run_for(300)
        table.call(OFFSETS_TOPIC, requests.commit(table.topic_id, "busy", offset))
    table.start(3)
    table.check()
    table.ask(1, requests.reassign(OFFSETS_TOPIC, 0, [3, 1, 2]))
    table.ask(1, m.ElectLeadersRequest(topic_partitions=None))
    assert table.image.partition(OFFSETS_TOPIC, 0).leader == 3
    assert table.call(OFFSETS_TOPIC, requests.offsets_of("deleted")).topics == []


@pytest.mark.extended
def test_r28_a_follower_does_not_trust_a_full_isr_in_stale_metadata(table):
    observer = table.services(2).controller.observer
    with mock.patch.object(observer, "_apply_fetched"):  # its fetches succeed, and bring nothing
        with table.holding(3, 1):  # unlike a shutdown, this leaves the leader epoch as it is
            table.put(b"key", None)
            table.churn(4 * RETENTION_MS)
            assert (len(observer.image.partition(TOPIC, 0).isr), len(table.state.isr)) == (3, 2)
            assert table.tombstones(2) == [b"key"]
        assert b"old" not in table.log_bytes(2, TOPIC)
    table.check()


def test_r28_without_a_controller_a_held_log_is_not_compacted_again_and_again(table):
    table.kill(CONTROLLER)
    table.put(b"key", None)
    table.churn()
    table.run_for(500)
    runs = table.services(1).logs.cleaner.statistics().cleaned
    table.run_for(3 * RETENTION_MS)
    assert (table.tombstones(1), table.services(1).logs.cleaner.statistics().cleaned) == ([b"key"], runs)
    table.start(CONTROLLER)
    table.run_until(lambda: not table.tombstones(1), every_ms=200)


@pytest.mark.extended
def test_r28_a_replica_that_loses_what_it_has_just_fetched_gets_the_tombstone_again(table):
    delete_while_broker_3_is_away(table)
    before = table.backup(3)
    table.start(3)
    table.wait_for_isr(1, 2, 3)
    table.churn(300)
    table.kill(3)
    table.disks[3] = before
    table.churn()
    table.start(3)
    table.check()


def test_r28_a_replica_that_is_assigned_during_a_run_stops_the_removal():
    with compacted_table(replicas=(1, 2)) as table:
        table.put(b"key", None)
        table.churn(900)
        table.run_for(2 * RETENTION_MS)
        cleaner = table.services(1).logs.cleaner
        with mock.patch.object(cleaner, "_run_cleaning") as started:
            table.churn(600)
        with table.holding(3, 1):
            table.ask(1, requests.reassign(TOPIC, 0, [1, 2, 3]))
            cleaner._run_cleaning(*started.call_args.args)
            table.churn(900)
            assert table.tombstones(1) == [b"key"]
        table.run_until(lambda: not table.tombstones(1), every_ms=200)


def test_r28_removal_resumes_when_the_absent_replica_is_no_longer_assigned(table):
    delete_while_broker_3_is_away(table)
    table.ask(1, requests.reassign(TOPIC, 0, [1, 2]))
    table.run_until(lambda: not table.tombstones(1), every_ms=200)


def test_r28_a_healthy_cluster_removes_tombstones_and_logs_no_warning(table, caplog):
    table.put(b"key", None)
    table.churn()
    assert [table.tombstones(node_id) for node_id in (1, 2, 3)] == [[], [], []]
    assert "keeps tombstones" not in caplog.text


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(2, 40, 300))
def test_all_replicas_have_the_same_latest_values_after_long_absences(seed):
    def write(count, *, ends_all):
        for _ in range(count):
            key = b"key-%d" % chance.randrange(5)
            value = chance.choice([None, b"%d" % next(table.numbers)])
            if key in unfinished:
                unfinished.pop(key)(commit=chance.random() < 0.5)
            elif chance.random() < 0.5:
                unfinished[key] = table.begin(key.decode(), key, value)
            else:
                table.put(key, value)
        while ends_all and unfinished:
            unfinished.popitem()[1](commit=chance.random() < 0.5)

    def be_away():
        write(4, ends_all=True)
        table.churn(chance.randrange(2 * RETENTION_MS, 5 * RETENTION_MS))
        if chance.random() < 0.3:
            other = chance.choice([one for one in (1, 2, 3) if one != victim])
            table.stop(other)
            table.start(other)
        write(2, ends_all=True)

    with compacted_table(seed) as table:
        chance, unfinished = table.random, {}
        for _ in range(3):
            write(8, ends_all=False)
            victim, how = chance.randint(1, 3), chance.choice(["stop", "kill", "power", "isolate"])
            if how == "isolate":
                with table.isolated(victim):
                    table.run_until(lambda away=victim: away not in table.state.isr)
                    be_away()
            else:
                if how == "stop":
                    table.stop(victim)
                else:
                    table.kill(victim, power=how == "power")
                be_away()
                table.start(victim)
            table.check()
            table.ask(victim, requests.reassign(TOPIC, 0, chance.sample([1, 2, 3], 3)))
            table.ask(victim, m.ElectLeadersRequest(topic_partitions=None))
            table.churn(chance.randrange(2 * RETENTION_MS))
