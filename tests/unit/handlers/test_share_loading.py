"""Loading and unloading share partitions, on a broker whose requests always arrive together with others."""

from functools import partial

import pytest

from barnabas.protocol import messages as m
from harness.share import ShareRequests, acquired
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady


@pytest.fixture
def steady():
    with running(
        settings=[f"{name}.topic.num.partitions=1" for name in ("offsets", "share.coordinator.state")]
    ) as broker:
        steady = Steady(broker)
        steady.member = ShareRequests("g", "a", steady.topic_id)
        steady.client.ask(m.FindCoordinatorRequest(key="g"), 3)
        steady.client.ask(steady.member.heartbeat(0, ["t"]), 1)
        yield steady


def test_a_first_share_fetch_that_does_not_wait_loads_its_partition(steady):
    steady.client.send(steady.member.fetch(max_wait_ms=0), 1)
    steady.broker.settle()  # the first state of the partition is synced
    assert steady.broker.services.shares.service.loaded("g", (steady.topic_id, 0)).state is not None
    steady.produce()
    assert acquired(steady.client.ask(steady.member.fetch(max_wait_ms=0), 1)) == [(1, 1, 1)]


def test_a_leader_change_ends_the_drain_of_a_share_partition(steady):
    steady.client.ask(steady.member.fetch(max_wait_ms=0), 1)
    service = steady.broker.services.shares.service
    share = service.loaded("g", (steady.topic_id, 0))
    share.when_drained = partial(service._unload, share)
    steady.broker.assign(steady.partition, 2, [1, 2], [1, 2])
    service.partitions_changed()
    assert service.partitions == {}
