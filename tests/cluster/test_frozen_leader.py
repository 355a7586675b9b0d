"""A Java producer goes on with a new leader while its connection to the old one hangs, and retries later."""

import operator
import time
from contextlib import contextmanager

import pytest

from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from tests.cluster.client_processes import JavaClients
from tests.cluster.history import CHECKED, PARTITIONS, TOPIC, History, ViolationError

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

ONE_PARTITION = [(1, 2, 3), (2, 4, 1), (4, 2, 1)]
"""Broker 1 will freeze. A Metadata request that hung there would hide the next leader, so others lead too."""
TWO_PARTITIONS = [(1, 2, 3), (1, 4, 3), (4, 2, 1)]


@contextmanager
def producing(cluster, replicas=ONE_PARTITION, config=None):
    """Yield the producers. On leaving, wait for progress and for every outcome, and run the checker."""
    cluster.create_topic(TOPIC, replicas, min_insync_replicas="2")
    history, log_path = History(), cluster.directory / "java.log"
    options = {"pause_us": 100_000, "refresh_ms": 1000, "deliveries": history.deliveries, "config": config}
    with JavaClients(cluster.bootstrap, [TOPIC], log_path, **options) as java:
        wait_for_progress(java)
        yield java
        wait_for_progress(java)
        java.stop_producing()
    history.acknowledged = java.acknowledged
    history.check({name: [cluster.leader(*name).log_bytes(*name)] for name in CHECKED[:PARTITIONS]}, None)


def wait_for_progress(java, records=3, partitions=range(PARTITIONS)):
    """Wait until the refreshing producer has this many more acknowledgements in each of the partitions."""

    def counts():
        own = [one for one, _, value in list(java.acknowledged) if value.startswith(b"refreshing")]
        return [own.count(number) for number in partitions]

    wanted = [count + records for count in counts()]
    eventually(lambda: all(map(operator.ge, counts(), wanted, strict=True)), "progress")


def freeze_leader(cluster):
    """Freeze broker 1 while it waits for a slow follower, and return when broker 2 leads."""
    frozen, _, slow, _ = cluster.brokers.values()
    slow.pause()
    time.sleep(2)  # less than a session, so that it stays in the ISR
    frozen.pause()
    slow.resume()
    cluster.wait_in_sync()
    return frozen


def end_hang(frozen, java):
    """Kill the broker after several metadata refreshes, and far more than five batches of each partition.

    The producer writes to its partitions in turn, and broker 1 never leads the last.
    """
    wait_for_progress(java, 3, [PARTITIONS - 1])  # the backlog of the freeze does not count
    wait_for_progress(java, 40, [PARTITIONS - 1])
    frozen.kill()


def end_hang_and_wait_for_timeout(frozen, java):
    end_hang(frozen, java)
    eventually(lambda: java.errors, "the delivery timeout")
    assert "TimeoutException" in java.errors[0]


@pytest.mark.parametrize("kind", [KAFKA, BARNABAS])
def test_a_sequence_gap_holds_the_producer_back_until_it_has_retried(tmp_path, kind):
    with Cluster(tmp_path, [kind] * 4, [KAFKA]) as cluster, producing(cluster) as java:
        end_hang(freeze_leader(cluster), java)
    assert java.errors == []
    assert all(offset is not None for _, offset, _ in java.acknowledged)


@pytest.mark.parametrize("kind", [KAFKA, BARNABAS])
def test_without_a_gap_an_overtaken_batch_is_stored_but_times_out_and_the_producer_goes_on(tmp_path, kind):
    """Two requests hang, each with the only batch of its partition. The first is stored and leaves no gap."""
    with (
        pytest.raises(ViolationError, match="stored but reported as failed"),
        Cluster(tmp_path, [kind] * 4, [KAFKA]) as cluster,
        producing(cluster, TWO_PARTITIONS, {"max.in.flight.requests.per.connection": 2}) as java,
    ):
        end_hang_and_wait_for_timeout(freeze_leader(cluster), java)
