"""Seeded runs of a simulated cluster, and proof that the checker notices a broken rule."""

import os
import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from barnabas.cluster.quorum import Quorum
from barnabas.cluster.replication import Replication
from barnabas.coordinator.runtime.appender import Appender
from barnabas.replica.partition import Partition
from barnabas.replica.replica_set import ReplicaSet
from barnabas.server.broker import StartError
from tests.cluster.history import ViolationError
from tests.cluster.simulated_producers import RefusedError
from tests.cluster.simulated_run import simulate
from tests.cluster.simulator import Served
from tests.fast_path.paths import taking_the_fast_path
from tests.support.efforts import seeds


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(6, 150, 1000))
def test_nothing_acknowledged_is_lost(seed):
    with taking_the_fast_path() as apis:
        history = simulate(seed)
        if history.syncs_appends:
            apis.remove("Produce")  # the fast path declines topics with flush.messages
    assert history.acknowledged


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(3, 60, 300))
def test_nothing_acknowledged_is_lost_when_all_nodes_crash_and_one_has_the_wrong_data(seed):
    assert simulate(seed, mistakes=True).acknowledged


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(3, 60, 300))
def test_a_deposed_controller_and_one_of_another_cluster_do_no_harm(seed):
    assert simulate(seed, wrong_controllers=True).acknowledged


@pytest.mark.extended
def test_a_seed_gives_the_same_run_whatever_the_hash_seed():
    def run(hash_seed):
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        command = [sys.executable, "-m", __name__]
        return subprocess.check_output(command, cwd=Path(__file__).parents[2], env=environment)

    assert run("4") == run("6") != b""  # these two once wrote a transaction's markers in different orders


@pytest.mark.extended
def test_the_simulation_notices_if_brokers_trust_any_controller(monkeypatch):
    monkeypatch.setattr(Quorum, "_confirm_leader", lambda *_: (request for request in ()))
    harm = r"the other cluster was changed|a broker has exited|broker \d was unregistered"
    with pytest.raises((AssertionError, StartError), match=harm):
        simulate(0, wrong_controllers=True)


@pytest.mark.extended
def test_the_simulation_exercises_pipelined_produce_requests():
    with mock.patch.object(Served, "deliver_ahead", autospec=True, side_effect=Served.deliver_ahead) as ahead:
        simulate(0)
    assert ahead.call_count > 10


def keep_diverged_records(partition, _epoch, _end_offset):
    partition.log.leader_epochs.clear()
    return partition.log.log_end_offset


BROKEN = {
    "R6": (ReplicaSet, "least_in_sync", lambda _, own: own, "lost|never replicated"),
    "R11": (Partition, "divergence", keep_diverged_records, "replicas differ"),
    "R18": (
        Appender,
        "when_committed",
        lambda _, hosted, ended: hosted.when_committed(ended),
        "offset|atomic",
    ),
}


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.parametrize("rule", BROKEN)
def test_the_checker_reports_a_violation_when_a_replication_rule_is_patched_out(rule, monkeypatch):
    *patch, violation = BROKEN[rule]
    monkeypatch.setattr(*patch)
    monkeypatch.setattr(Replication, "_accepts_loss", lambda *_: True)  # or R21 would prevent the loss
    for seed in range(100):
        try:
            simulate(seed)
        except ViolationError as error:
            if re.search(violation, str(error)):
                return
        except RefusedError:
            continue  # a client noticed before the checker could
    pytest.fail(f"{rule} is broken and nothing shows it")


if __name__ == "__main__":
    print(sorted(simulate(51, wrong_controllers=True).acknowledged))
