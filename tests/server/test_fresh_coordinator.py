"""A broker that has named itself the coordinator does not deny it, however slowly it opens partitions."""

import pytest

from barnabas.protocol import messages as m
from barnabas.replica import hosted_partitions
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.cluster import requests
from tests.cluster.stage import Stage

GROUP, TRANSACTION = 0, 1
REQUESTS = {
    "offsets": (GROUP, requests.offsets_of("k")),
    "classic group": (GROUP, m.DescribeGroupsRequest(groups=["k"])),
    "consumer group": (
        GROUP,
        m.ConsumerGroupHeartbeatRequest(
            group_id="k",
            member_id="a",
            rebalance_timeout_ms=1000,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        ),
    ),
    "share group": (
        GROUP,
        m.ShareGroupHeartbeatRequest(group_id="k", member_id="a", subscribed_topic_names=["t"]),
    ),
    "transaction": (TRANSACTION, m.DescribeTransactionsRequest(transactional_ids=["k"])),
}
DENIALS = {14, 15, 16}
"""COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR."""


def stall_new_partitions(monkeypatch):
    monkeypatch.setattr(hosted_partitions, "FIRST_TURN_MS", 0)
    monkeypatch.setattr(hosted_partitions.HostedPartitions, "_continue_opening", lambda _: None)


def error_of(response):
    entries = getattr(response, "groups", None) or getattr(response, "transaction_states", None)
    return (entries[0] if entries else response).error_code


@pytest.mark.parametrize("kind", REQUESTS)
def test_a_standalone_broker_serves_a_key_whose_partition_is_still_queued(tmp_path, monkeypatch, kind):
    key_type, request = REQUESTS[kind]
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        stall_new_partitions(monkeypatch)
        assert requests.result(wire.ask(requests.find_coordinator("k", key_type), 4)).error_code == 0
        version = 8 if kind == "offsets" else int(kind != "transaction")
        assert error_of(wire.ask(request, version)) not in DENIALS


@pytest.mark.parametrize("kind", ["offsets", "transaction"])
def test_a_broker_of_a_cluster_does_so_too(monkeypatch, kind):
    key_type, request = REQUESTS[kind]
    with Stage() as stage:
        stall_new_partitions(monkeypatch)
        find = requests.find_coordinator("k", key_type)
        stage.run_until(lambda: not stage.result(1, find).error_code)
        stage.run_for(100)
        node_id = stage.result(1, find).node_id
        assert stage.result(node_id, find).node_id == node_id
        assert error_of(stage.ask(node_id, request)) not in DENIALS
