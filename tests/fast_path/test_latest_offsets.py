"""A request for latest offsets only is encoded directly, with the same result as any other."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.handlers.api import api_02_list_offsets
from barnabas.protocol import messages as m
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady


def request_for(names, indexes, epoch=-1, **fields):
    partitions = [
        m.ListOffsetsRequestListOffsetsPartition(
            partition_index=index, timestamp=-1, current_leader_epoch=epoch
        )
        for index in indexes
    ]
    topics = [m.ListOffsetsRequestListOffsetsTopic(name=name, partitions=partitions) for name in names]
    return m.ListOffsetsRequest(topics=topics, **fields)


@pytest.fixture(scope="module")
def client():
    """Partition 0 is plain, 1 is led elsewhere, 2 is offline, and 3 has an unsettled high watermark."""
    with running() as broker:
        steady, three = Steady(broker, 4), (1, 2, 3)
        broker.assign(broker.partition("t", 3), 1, three, three)
        steady.produce()
        broker.assign(broker.partition("t", 3), 1, three, three)
        broker.assign(broker.partition("t", 1), 2, three, three)
        broker.replicas.take_offline(broker.partition("t", 2), "a test")
        yield steady.client


@pytest.mark.parametrize("version", range(1, 12))
def test_the_response_is_that_of_the_general_path(client, version, monkeypatch):
    requests = [
        request_for(["t", "é" * 100, ""], range(-1, 200), replica_id=-1),
        request_for(["t"], range(4), replica_id=-2),
        request_for(["t"], range(4), replica_id=-1, isolation_level=int(version > 1)),
        request_for(["t"], range(4), 1 if version > 3 else -1, replica_id=-1),
        request_for(["t"], [0, 1, 0], replica_id=-1),
        request_for(["t", "t"], [0], replica_id=-1),
        request_for(["t"], [], replica_id=-1),
        request_for([], [], replica_id=-1),
    ]
    found = [client.ask(request, version) for request in requests]
    monkeypatch.setattr(api_02_list_offsets, "_wants_latest_offsets", lambda _: False)
    assert found == [client.ask(request, version) for request in requests]
    unsettled = ErrorCode.OFFSET_NOT_AVAILABLE if version >= 5 else ErrorCode.LEADER_NOT_AVAILABLE
    assert [(one.error_code, one.offset) for one in found[0].topics[0].partitions[1:5]] == [
        (0, 2), (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1), (ErrorCode.KAFKA_STORAGE_ERROR, -1), (unsettled, -1),
    ]  # fmt: skip


def test_a_request_served_in_chunks_returns_every_partition_in_order(client):
    partitions = client.ask(request_for(["t"], range(6000), replica_id=-1), 7).topics[0].partitions
    assert [one.partition_index for one in partitions] == list(range(6000))
    assert partitions[0].offset == 2
