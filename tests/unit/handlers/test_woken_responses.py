"""A woken fetch gets the same bytes as one that did not wait (F24)."""

from typing import Any

import pytest

from barnabas.handlers.request_log import RequestLog
from barnabas.protocol import messages
from barnabas.storage.producer_state.states import AppendOrigin
from tests.support.handler_setup import TOPIC_ID, FakeConnection, Peer, services_with
from tests.support.replica_setup import Broker, batch
from tests.support.storage_setup import marker

NOW_MS = 1_700_000_000_000
WAITING = 4


class RecordingConnection(FakeConnection):
    @property
    def answers(self) -> list[bytes]:
        """Return the bytes of each response sent, and release their slices."""
        whole = []
        for parts in self.sent:
            whole.append(b"".join(part if isinstance(part, bytes) else part.read() for part in parts))
            for part in parts:
                if not isinstance(part, bytes):
                    part.release()
        return whole


def fetch(
    version: int,
    *,
    max_wait_ms: int = 500,
    session: tuple[int, int] = (0, -1),
    isolation_level: int = 0,
) -> Any:
    asked = messages.FetchRequestFetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
    topic = messages.FetchRequestFetchTopic(partitions=[asked])
    if version >= 13:
        topic.topic_id = TOPIC_ID
    else:
        topic.topic = "events"
    return messages.FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=1,
        max_bytes=1 << 20,
        isolation_level=isolation_level,
        session_id=session[0],
        session_epoch=session[1],
        topics=[topic],
    )


class Waiting:
    """Clients with identical parked fetches, each on its own connection."""

    def __init__(self, connections: list[RecordingConnection]) -> None:
        self.broker = Broker(2)
        self.services = services_with(self.broker.manager, self.broker.fetches)
        self.peers = []
        for connection in connections:
            peer = Peer(self.services)
            peer.connection = connection
            if self.peers:
                peer.dispatcher = self.peers[0].dispatcher
            self.peers.append(peer)

    def ask(self, *requests: Any, version: int) -> None:
        for peer, request in zip(self.peers, requests, strict=True):
            assert peer.send(request, version) is None

    def answer_alone(self, version: int, isolation_level: int = 0) -> bytes:
        """Return the response to the same fetch without waiting."""
        peer = Peer(self.services)
        peer.connection = RecordingConnection()
        peer.send(fetch(version, max_wait_ms=0, isolation_level=isolation_level), version)
        return peer.connection.answers[-1]


@pytest.mark.parametrize("version", range(4, 19))
def test_f24_a_woken_response_has_the_same_bytes_as_an_immediate_one(version: int) -> None:
    connections = [RecordingConnection() for _ in range(WAITING)]
    waiting = Waiting(connections)
    waiting.ask(*[fetch(version) for _ in connections], version=version)
    holders = waiting.broker.partition().log.segments.active.leased.holders
    waiting.broker.append()
    alone = waiting.answer_alone(version)
    assert [connection.answers for connection in connections] == [[alone]] * WAITING
    assert waiting.broker.partition().log.segments.active.leased.holders == holders


def test_f24_fetches_woken_together_are_each_encoded_in_their_own_version() -> None:
    connections = [RecordingConnection() for _ in range(WAITING)]
    waiting = Waiting(connections)
    for peer, version in zip(waiting.peers, (17, 17, 18, 18), strict=True):
        assert peer.send(fetch(version), version) is None
    waiting.broker.append()
    expected = [waiting.answer_alone(version) for version in (17, 17, 18, 18)]
    assert [connection.answers for connection in connections] == [[answer] for answer in expected]


def test_f41_responses_woken_together_each_hold_their_own_segment_lease() -> None:
    connections = [RecordingConnection() for _ in range(WAITING)]
    waiting = Waiting(connections)
    waiting.ask(*[fetch(17) for _ in connections], version=17)
    holders = waiting.broker.partition().log.segments.active.leased.holders
    waiting.broker.append()
    assert waiting.broker.partition().log.segments.active.leased.holders == holders + WAITING
    alone = waiting.answer_alone(17)
    assert [connection.answers for connection in connections] == [[alone]] * WAITING


@pytest.mark.parametrize("version", [11, 17])
def test_f37_responses_of_sessions_woken_together_differ_only_in_the_session_id(version: int) -> None:
    connections = [RecordingConnection() for _ in range(WAITING)]
    waiting = Waiting(connections)
    ids = []
    for peer in waiting.peers:
        opened = peer.send(fetch(version, max_wait_ms=0, session=(0, 0)), version)
        ids.append(opened.session_id)
    assert len(set(ids) - {0}) == WAITING
    for peer, session_id in zip(waiting.peers, ids, strict=True):
        peer.connection.sent.clear()
        assert peer.send(fetch(version, session=(session_id, 1)), version) is None
    holders = waiting.broker.partition().log.segments.active.leased.holders
    waiting.broker.append()
    alone = waiting.answer_alone(version)
    for peer, session_id in zip(waiting.peers, ids, strict=True):
        response = peer.decode("Fetch", version)
        assert response.session_id == session_id
        (answer,) = peer.connection.answers
        assert answer.replace(session_id.to_bytes(4, "big"), bytes(4), 1) == alone
    assert waiting.broker.partition().log.segments.active.leased.holders == holders


def test_f17_woken_responses_with_aborted_transactions_match_an_immediate_one() -> None:
    connections = [RecordingConnection() for _ in range(WAITING)]
    waiting = Waiting(connections)
    waiting.ask(*[fetch(17, isolation_level=1) for _ in connections], version=17)
    partition = waiting.broker.partition()
    transactional = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0, "is_transactional": True}
    partition.append_as_leader(batch(**transactional), acks=1, now_ms=NOW_MS)
    aborted = marker(7, commit=False)
    partition.append_as_leader(aborted, acks=1, now_ms=NOW_MS, origin=AppendOrigin.COORDINATOR)
    waiting.broker.manager.bounds_moved(partition)
    waiting.broker.settle()
    response = waiting.peers[-1].decode("Fetch", 17)
    assert response.responses[0].partitions[0].aborted_transactions
    alone = waiting.answer_alone(17, isolation_level=1)
    assert [connection.answers for connection in connections] == [[alone]] * WAITING


def test_f46_woken_responses_are_unchanged_with_the_request_log_on() -> None:
    connections = [RecordingConnection() for _ in range(2)]
    waiting = Waiting(connections)
    assert isinstance(waiting.services.request_log, RequestLog)
    waiting.services.request_log.on = True
    waiting.ask(*[fetch(17) for _ in connections], version=17)
    waiting.broker.append()
    waiting.services.request_log.on = False
    alone = waiting.answer_alone(17)
    assert [connection.answers for connection in connections] == [[alone]] * 2
