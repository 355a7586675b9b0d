"""An internal error in a delayed request must end in an error response or a disconnect, never a hang."""

from contextlib import suppress
from functools import partial

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch import request as fetch_request
from barnabas.fetch import service
from barnabas.fetch.session import FetchSession
from barnabas.protocol import messages
from barnabas.replica.offset_requests import ListOffsetsParams, ListOffsetsPartition
from barnabas.timing.purgatory import DelayedOperation
from tests.support.cold_broker import BATCHES, ColdBroker
from tests.support.handler_setup import TOPIC_ID, FakeConnection, Peer, services_with
from tests.support.replica_setup import TOPIC, ask


class InjectedError(Exception):
    pass


def broken(*_, **__):
    raise InjectedError


class WaitingConnection(FakeConnection):
    requests_in_flight = 1

    def respond(self, parts, when_sent):
        self.requests_in_flight = 0
        super().respond(parts, when_sent)


@pytest.fixture
def broker():
    return ColdBroker()


@pytest.fixture
def peer(broker):
    made = Peer(services_with(broker.manager, broker.fetches))
    made.connection = WaitingConnection()
    return made


def fetch(offset, min_bytes=1, **fields):
    partition = messages.FetchRequestFetchPartition(fetch_offset=offset, partition_max_bytes=1 << 20)
    topic = messages.FetchRequestFetchTopic(topic=TOPIC, topic_id=TOPIC_ID, partitions=[partition])
    return messages.FetchRequest(max_wait_ms=500, min_bytes=min_bytes, topics=[topic], **fields)


def leases(broker):
    return [segment.leased.holders for segment in broker.partition().log.segments]


def end_waits(broker):
    with suppress(InjectedError):
        broker.append()
        while broker.run_workers() + broker.settle():
            pass


@pytest.mark.parametrize("version", [4, 12, 17])
@pytest.mark.parametrize("offset", [60, BATCHES], ids=["disk wait", "long poll"])
def test_an_encoding_error_in_a_delayed_fetch_returns_unknown_server_error(
    broker, peer, monkeypatch, offset, version
):
    before = leases(broker)
    assert peer.send(fetch(offset), version) is None
    monkeypatch.setattr(fetch_request, "write_response", broken)
    end_waits(broker)
    assert (len(peer.connection.sent), peer.connection.closed) == (1, None)
    response = peer.decode("Fetch", version)
    codes = [one.error_code for topic in response.responses for one in topic.partitions]
    assert codes == ([] if version >= 13 else [ErrorCode.UNKNOWN_SERVER_ERROR])
    assert response.error_code == (ErrorCode.UNKNOWN_SERVER_ERROR if version >= 7 else 0)
    assert leases(broker)[: len(before)] == before


def test_an_internal_error_while_building_a_fetch_response_closes_its_session(broker, peer, monkeypatch):
    session_id = peer.send(fetch(BATCHES, min_bytes=0, session_epoch=0), 17).session_id
    assert peer.send(fetch(BATCHES, session_id=session_id, session_epoch=1), 17) is None
    with monkeypatch.context() as patch:
        patch.setattr(FetchSession, "select_changed", broken)
        end_waits(broker)
    assert peer.decode("Fetch", 17).error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    continued = peer.send(fetch(BATCHES, session_id=session_id, session_epoch=2), 17)
    assert continued.error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_an_internal_error_in_a_woken_fetchs_read_is_returned_and_keeps_the_connection(
    broker, peer, monkeypatch
):
    assert peer.send(fetch(BATCHES), 17) is None
    monkeypatch.setattr(type(broker.fetches.reader), "read", broken)
    end_waits(broker)
    assert peer.decode("Fetch", 17).responses[0].partitions[0].error_code == ErrorCode.UNKNOWN_SERVER_ERROR
    assert peer.connection.closed is None


@pytest.mark.parametrize("offset", [60, BATCHES], ids=["disk wait", "long poll"])
def test_an_internal_error_before_a_delayed_fetch_responds_closes_the_connection(
    broker, peer, monkeypatch, offset
):
    before = leases(broker)
    assert peer.send(fetch(offset), 17) is None
    monkeypatch.setattr(service, "count_out", broken)
    end_waits(broker)
    assert peer.connection.closed is not None
    assert leases(broker)[: len(before)] == before


def test_an_internal_error_while_parking_after_a_disk_wait_closes_the_connection(broker, peer, monkeypatch):
    assert peer.send(fetch(60, min_bytes=1 << 20), 17) is None
    monkeypatch.setattr(broker.fetches, "park", broken)
    end_waits(broker)
    assert peer.connection.closed is not None


def test_an_internal_error_in_a_woken_fetch_of_many_partitions_closes_the_connection(broker, monkeypatch):
    connection = WaitingConnection()
    broker.manager.steps.call_soon = broker.soon.append
    assert broker.fetch(*[ask(BATCHES)] * (INLINE_FETCH_PARTITIONS_MAX + 1), owner=connection) == []
    broker.settle()
    assert broker.parked == 1
    monkeypatch.setattr(service, "count_out", broken)
    end_waits(broker)
    assert connection.closed is not None


def test_an_internal_error_in_list_offsets_after_a_disk_wait_closes_the_connection(broker):
    connection = WaitingConnection()
    broker.manager.steps.call_soon = broker.soon.append
    request = ListOffsetsPartition(topic=TOPIC, partition=0, timestamp=0)
    broker.manager.list_offsets(ListOffsetsParams(version=7), [request], broken, connection)
    assert connection.closed is None
    end_waits(broker)
    assert connection.closed is not None


def test_an_internal_error_in_any_retry_after_a_disk_wait_closes_the_connection(broker, monkeypatch):
    connection, lookups = WaitingConnection(), type(broker.manager.disk_waits)
    try_later = lookups.try_later
    monkeypatch.setattr(
        lookups, "try_later", lambda self, cold, _, owner: try_later(self, cold, broken, owner)
    )
    broker.fetch(ask(60), owner=connection)
    end_waits(broker)
    assert connection.closed is not None


class BrokenOperation(DelayedOperation):
    on_complete = broken

    def try_complete(self):
        return False


@pytest.mark.parametrize("owner", [WaitingConnection, object])
@pytest.mark.parametrize("expires", [False, True])
def test_an_internal_error_in_any_delayed_operation_closes_the_connection(broker, expires, owner):
    operation, connection = BrokenOperation(10**15), owner()
    broker.manager.fetch_purgatory.try_complete_else_watch(operation, ["key"], connection)
    with pytest.raises(InjectedError):
        (operation.fire if expires else partial(operation.complete, ErrorCode.NONE))()
    assert owner is object or connection.closed is not None
