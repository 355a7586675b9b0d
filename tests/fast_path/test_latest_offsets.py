"""ListOffsets for latest offsets only is encoded directly, with the same result as on the general path."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.handlers.api import api_02_list_offsets
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady, latest_offsets_request
from tests.support.calls import calls_of


@pytest.fixture(scope="module")
def client():
    """Partition 0 is plain, 1 led elsewhere, 2 offline, 3 newly elected, and 4 has an open transaction."""
    with running() as broker:
        steady, three = Steady(broker, 5), (1, 2, 3)
        broker.assign(broker.partition("t", 3), 1, three, three)
        steady.produce()
        broker.assign(broker.partition("t", 3), 1, three, three)
        broker.assign(broker.partition("t", 1), 2, three, three)
        broker.replicas.take_offline(broker.partition("t", 2), "a test")
        opening = steady.batch(producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
        broker.partition("t", 4).append_as_leader(opening, acks=1, now_ms=broker.services.clock.wall_ms())
        broker.settle()
        yield steady.client


@pytest.mark.parametrize("version", range(1, 12))
def test_the_directly_encoded_response_equals_that_of_the_general_path(client, version, monkeypatch):
    requests = [
        latest_offsets_request(["t", "é" * 100, ""], range(-1, 200), replica_id=-1),
        latest_offsets_request(["t"], range(5), replica_id=-2),
        latest_offsets_request(["t"], range(5), replica_id=-1, isolation_level=int(version > 1)),
        latest_offsets_request(["t"], range(5), 1 if version > 3 else -1, replica_id=-1),
        latest_offsets_request(["t"], [0, 1, 0], replica_id=-1),
        latest_offsets_request(["t", "t"], [0], replica_id=-1),
        latest_offsets_request(["t"], [], replica_id=-1),
        latest_offsets_request([], [], replica_id=-1),
    ]
    found = [client.ask(request, version) for request in requests]
    monkeypatch.setattr(api_02_list_offsets, "_wants_latest_offsets", lambda _: False)
    assert found == [client.ask(request, version) for request in requests]
    unsettled = ErrorCode.OFFSET_NOT_AVAILABLE if version >= 5 else ErrorCode.LEADER_NOT_AVAILABLE
    assert [(one.error_code, one.offset) for one in found[0].topics[0].partitions[1:5]] == [
        (0, 2), (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1), (ErrorCode.KAFKA_STORAGE_ERROR, -1), (unsettled, -1),
    ]  # fmt: skip
    assert found[2].topics[0].partitions[4].offset == (2 if version > 1 else 3)


def test_a_request_served_in_chunks_returns_every_partition_in_order(client):
    partitions = (
        client.ask(latest_offsets_request(["t"], range(20_000), replica_id=-1), 7).topics[0].partitions
    )
    assert [one.partition_index for one in partitions] == list(range(20_000))
    assert partitions[0].offset == 2


def test_the_latest_offsets_of_ten_thousand_partitions_are_encoded_in_one_call(client, monkeypatch):
    encoded = calls_of(monkeypatch, api_02_list_offsets, "_encode_latest")
    client.ask(latest_offsets_request(["t"], range(10_000), replica_id=-1), 7)
    assert len(encoded) == 1


def test_only_followers_and_newly_elected_leaders_use_the_general_offset_lookup(client, monkeypatch):
    looked_up = calls_of(monkeypatch, api_02_list_offsets, "latest_offset")
    client.ask(latest_offsets_request(["t"], range(5), replica_id=-1), 7)
    assert [partition.partition for partition, *_ in looked_up] == [1, 3]
