"""Real processes and real clients under faults; `history.py` says what must hold at the end."""

import os
import random
import shutil
import time
from collections import Counter
from itertools import product

import pytest

from barnabas.protocol import messages as m
from harness.broker import NO_SYNC
from harness.certificates import Certificates
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.namespaces import Namespaces
from harness.security import AUTHORIZER, sasl_listener
from tests.cluster.faults import Faults
from tests.cluster.quorum_faults import KINDS, MOMENTS, QuorumFaults
from tests.cluster.workload import Workload, tiered_storage
from tests.fast_path.paths import counts_of_brokers, is_taken

pytestmark = pytest.mark.interop

OURS, MIXED = (BARNABAS,) * 3, (BARNABAS, BARNABAS, KAFKA)
DURABLE = {"min.insync.replicas": "2"}

FAILURES = {
    "kill": 40, "pause": 33, "wipe": 16, "kill_controller": 16, "kill_all": 4,
    "cut_all": 24, "cut_brokers": 16, "cut_controllers": 16, "frozen_leader": 8, "power_loss": 4,
}  # fmt: skip
MISTAKES = {
    "empty_mount": 3, "empty_mount_after_kill_all": 3, "empty_mount_on_last_leader": 3, "wrong_mount": 2,
    "old_backup": 3, "old_backup_on_last_leader": 3, "old_snapshot": 3, "swapped_directories": 3,
    "recreated_topic": 4, "wrong_bucket": 4, "reset_controllers": 2, "restored_controllers": 2,
    "unclean_election": 3,
}  # fmt: skip
"""How often each fault occurs in the long run. The victim of a mistake is always a Barnabas broker."""

NOT_WITH_KAFKA = ("wrong_bucket", "reset_controllers", "restored_controllers", "power_loss")
"""Kafka's broker cannot use our remote tier, and makes no promise about controllers that lose metadata, or
about records that the elected leader has lost."""


def wait_for_the_fast_path(cluster):
    """Elect preferred leaders until our brokers count fast-path requests; a restart resets the counts."""
    ours = [node.data_dir for node in cluster.live if node.kind == BARNABAS]

    def is_counted():
        cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))
        return is_taken(counts_of_brokers(ours))

    eventually(is_counted, "requests on the fast path")


def settings(directory, brokers):
    """The fault `power_loss` removes committed records that are not synced, so it needs some."""
    return DURABLE | (NO_SYNC | tiered_storage(directory) if brokers == OURS else {})


@pytest.mark.parametrize(
    ("brokers", "controller", "mistakes"),
    [
        (
            OURS,
            BARNABAS,
            (
                "frozen_leader",
                "unclean_election",
                "wrong_bucket",
                "old_backup",
                "empty_mount_on_last_leader",
                "reset_controllers",
            ),
        ),
        pytest.param(MIXED, KAFKA, (), marks=pytest.mark.slow),
    ],
    ids=["ours", "mixed"],
)
@pytest.mark.timeout(900)
def test_client_guarantees_hold_through_a_short_fixed_series_of_faults(
    tmp_path, brokers, controller, mistakes
):
    with (
        Cluster(tmp_path, brokers, [controller], overrides=settings(tmp_path, brokers)) as cluster,
        Workload(cluster) as workload,
    ):
        faults = Faults(cluster, workload)
        workload.wait_for_progress(of_all=True)
        for fault in (("kill", 1, 0), ("pause", 3, 5), ("wipe", 2, 0), ("kill_controller", 1, 0)):
            faults.inject(*fault)
        for kind in mistakes:
            workload.wait_for_progress()
            faults.inject(kind, 1, 1)
        workload.wait_for_progress(of_all=True)
        wait_for_the_fast_path(cluster)


def run_faults(directory, brokers, kinds):
    """Inject (kind, victim's kind of broker) pairs in a shuffled order. A victim of None is any broker."""
    if os.geteuid() or not shutil.which("ip"):
        pytest.skip("network namespaces need root and iproute2")
    chance, began = random.Random(19), time.monotonic()
    chance.shuffle(kinds)
    overrides = settings(directory, brokers)
    with (
        Namespaces() as namespaces,
        Cluster(directory, brokers, [KAFKA] * 3, overrides=overrides, namespaces=namespaces) as cluster,
        Workload(cluster) as workload,
    ):
        faults = Faults(cluster, workload)
        for number, (kind, of) in enumerate(kinds):
            if number % 2 == 0:  # every other fault hits a cluster that has not recovered
                cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))
                workload.wait_for_progress(of_all=number % 10 == 0)
            victim = chance.choice([node for node, one in enumerate(brokers, 1) if of in (None, one)])
            print(f"{time.strftime('%X')} fault {number}: {kind}, broker {victim}", flush=True)
            faults.inject(kind, victim, chance.uniform(1, 7))
        workload.wait_for_progress(of_all=True)
        wait_for_the_fast_path(cluster)
    history = workload.history
    print(f"{len(kinds)} faults in {time.monotonic() - began:.0f} s, {len(faults.refusals)} exits of brokers")
    print(f"{len(faults.recoveries)} partitions needed `cluster recover`")
    print("acknowledged records:", {name: len(records) for name, records in workload.written.items()})
    print(f"{len(history.transactions)} transactions, {len(history.groups)} offset commits")
    print(f"{len(history.refusals)} refused sequences, {len(history.excused)} excused duplicates")
    print(f"{len(history.forgotten)} producers stopped by a restarted Apache Kafka broker")
    print(f"{len(history.mistaken)} records of sarama taken for retries")
    print(f"sarama's errors: {Counter(workload.processes['sarama'].errors)}")
    print(f"client errors: {Counter(map(str, workload.errors))}")


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("brokers", [OURS, MIXED], ids=["ours", "mixed"])
def test_client_guarantees_hold_through_each_fault_once(tmp_path, brokers):
    left_out = NOT_WITH_KAFKA if KAFKA in brokers else ()
    kinds = [(kind, BARNABAS) for kind in FAILURES | MISTAKES if kind not in left_out]
    if KAFKA in brokers:
        kinds += [
            (kind, KAFKA) for kind in FAILURES if kind not in (*left_out, "kill_controller", "kill_all")
        ]
    run_faults(tmp_path, brokers, kinds)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("controller", [BARNABAS, KAFKA])
def test_guarantees_hold_when_partitions_need_recovery_after_power_failures(tmp_path, controller):
    with Cluster(tmp_path, OURS, [controller], overrides=DURABLE) as cluster, Workload(cluster) as workload:
        faults = Faults(cluster, workload)
        for kind in ("power_loss", "unclean_election", "power_loss"):
            workload.wait_for_progress(of_all=True)
            faults.inject(kind, 1, 0)
    assert faults.recoveries


def secured_controllers(directory):
    """Return the settings for TLS, SASL and an authorizer on the controllers' listener."""
    certificates = Certificates(directory)
    return {
        **AUTHORIZER,
        **certificates.broker_overrides(),
        **sasl_listener("CONTROLLER"),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "ssl.keystore.location": str(certificates.client_pkcs8),
        "ssl.endpoint.identification.algorithm": "",
    }


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("protocol", ["plaintext", "sasl_ssl"])
def test_brokers_follow_a_dynamic_quorum_through_failures_of_the_active_controller(tmp_path, protocol):
    overrides, series = settings(tmp_path, OURS), list(product(KINDS, MOMENTS))
    if protocol == "sasl_ssl":
        overrides |= secured_controllers(tmp_path)
        series = [
            ("move", "controlled_shutdown"),
            ("pause", "reassignment"),
            ("replace", "normal_operation"),
            ("kill", "controlled_shutdown"),
        ]
    chance, began = random.Random(19), time.monotonic()
    with (
        Cluster(tmp_path, OURS, [KAFKA] * 3, overrides=overrides, is_dynamic=True) as cluster,
        Workload(cluster) as workload,
    ):
        faults = QuorumFaults(cluster)
        workload.wait_for_progress(of_all=True)
        for kind, moment in series:
            broker = chance.choice(cluster.live)
            print(f"{time.strftime('%X')} {kind} during {moment}, broker {broker.node_id}", flush=True)
            faults.inject(kind, moment, broker)
            cluster.wait_in_sync()
            cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))
            workload.wait_for_progress()
        workload.wait_for_progress(of_all=True)
    print(f"{len(series)} faults in {time.monotonic() - began:.0f} s")
    print("seconds to follow each election:", [round(one, 1) for one in faults.follow_times_s])
    print("acknowledged records:", {name: len(records) for name, records in workload.written.items()})
    print(f"client errors: {Counter(map(str, workload.errors))}")


@pytest.mark.exhaustive
@pytest.mark.timeout(5400)
@pytest.mark.parametrize("brokers", [OURS, MIXED], ids=["ours", "mixed"])
def test_client_guarantees_hold_through_200_shuffled_faults(tmp_path, brokers):
    kinds = list(Counter(FAILURES | MISTAKES).elements())
    if KAFKA in brokers:
        kinds = ["kill" if kind in NOT_WITH_KAFKA else kind for kind in kinds]
    assert len(kinds) >= 200
    run_faults(tmp_path, brokers, [(kind, BARNABAS if kind in MISTAKES else None) for kind in kinds])


@pytest.mark.timeout(600)
@pytest.mark.slow
@pytest.mark.parametrize("controller", [BARNABAS, KAFKA])
def test_a_rolling_restart_shows_the_application_no_error(tmp_path, controller):
    with Cluster(tmp_path, OURS, [controller], overrides=DURABLE) as cluster, Workload(cluster) as workload:
        for node in cluster.brokers.values():
            workload.wait_for_progress(of_all=True)
            node.stop()
            node.start()
            cluster.wait_in_sync()
    assert workload.errors == []


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_client_guarantees_hold_in_a_rolling_migration_from_kafka_and_back(tmp_path):
    with Cluster(tmp_path, [KAFKA] * 3, [KAFKA], overrides=DURABLE) as cluster, Workload(cluster) as workload:
        for kind in (BARNABAS, KAFKA):
            for node in cluster.brokers.values():
                workload.wait_for_progress(of_all=True)
                node.stop()
                node.kind = kind
                node.start()
                cluster.wait_in_sync()
