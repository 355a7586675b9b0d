"""Runs the tests of the fetch rules through the dispatcher too, on the Python path and on the fast path.

A test module imports `fetch_path`. `replica_setup.Broker.fetch` then encodes each fetch as a request, and
turns its response back into an outcome. A test that the wire cannot express is marked `without_dispatcher`.
"""

from collections import Counter

import pytest

from barnabas import native
from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.dispatch import decode_and_serve
from barnabas.handlers.fast_path import FastPath
from barnabas.protocol import messages as m
from barnabas.replica.fetch import FetchIsolation, FetchOutcome, FetchPartitionResult
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.region import FileSlice
from barnabas.system.worker import run_inline
from harness import toolchain
from harness.wire import decode_response
from tests.support.connections import SocketlessConnection
from tests.support.handler_setup import Peer, services_with
from tests.support.replica_setup import Broker, fetch_params

without_dispatcher = pytest.mark.parametrize("fetch_path", ["service"], indirect=True)

_LAST_WITHOUT_RACK, _WITH_LEADERS = 10, 17


@pytest.fixture(autouse=True, params=["service", "python", "extension"])
def fetch_path(request, monkeypatch):
    if request.param == "service":
        return
    if request.param == "extension" and native.extension is None:
        toolchain.unavailable(native.fallback_notice)
    extension, peers = native.extension if request.param == "extension" else None, {}

    def fetch(broker, *asked, owner=None, **options):
        if broker not in peers:
            peers[broker] = _peer(broker, extension)
        params = fetch_params(**options)
        is_old = params.client_metadata is None and not params.is_from_follower
        version = _LAST_WITHOUT_RACK if is_old else _WITH_LEADERS
        client = _Client(broker, asked, version, owner)
        frame = peers[broker].frame(_request(broker, asked, params, version), version)
        peers[broker].dispatcher.request_received(client, frame)
        return client.outcomes

    monkeypatch.setattr(Broker, "fetch", fetch)


class _Reasons(Counter):
    """Both paths count a fetch's reason right before they respond."""

    def __setitem__(self, reason, count):
        super().__setitem__(reason, count)
        self.last = reason


def _peer(broker, extension):
    services = services_with(broker.manager, broker.fetches)
    services.image, services.clock = broker.image, broker.clock
    services.extension = extension
    peer = Peer(services)
    peer.dispatcher.fast_path = FastPath(services, decode_and_serve, run_inline)
    broker.manager.fetch_reasons = _Reasons()
    return peer


def _request(broker, asked, params, version):
    request = m.FetchRequest(
        max_wait_ms=params.max_wait_ms,
        min_bytes=params.min_bytes,
        max_bytes=params.max_bytes,
        isolation_level=int(params.isolation is FetchIsolation.TXN_COMMITTED),
        rack_id=params.client_metadata.rack_id if params.client_metadata else "",
        topics=[],
    )
    if version == _WITH_LEADERS:
        request.replica_state.replica_id = params.replica_id
    else:
        request.replica_id = params.replica_id
    for one in asked:
        partition = m.FetchRequestFetchPartition(
            partition=one.partition,
            fetch_offset=one.fetch_offset,
            partition_max_bytes=one.max_bytes,
            current_leader_epoch=one.current_leader_epoch,
            last_fetched_epoch=one.last_fetched_epoch,
        )
        topic = m.FetchRequestFetchTopic(topic=one.topic, topic_id=one.topic_id, partitions=[partition])
        if version == _WITH_LEADERS and one.topic_id == NULL_UUID:
            topic.topic_id = broker.image.topics[one.topic].topic_id
        request.topics.append(topic)
    return request


class _Client(SocketlessConnection):
    """One fetch's connection. It equals the test's `owner`, by which the test completes or cancels it."""

    def __init__(self, broker, asked, version, owner):
        self.id, self.outcomes = f"client-{id(self)}", []
        self._broker, self._asked, self._version = broker, asked, version
        self._owner = object() if owner is None else owner

    def __hash__(self):
        return hash(self._owner)

    def __eq__(self, other):
        return other is self or other == self._owner

    def respond(self, parts, when_sent):
        slices = [part for part in parts if isinstance(part, FileSlice)]
        data = b"".join(part.read() if isinstance(part, FileSlice) else part for part in parts)
        response = decode_response(data, m.FetchRequest.api_key, self._version)
        assert not response.error_code
        size_bytes = sum(map(len, slices))
        results = [_result(one, slices) for topic in response.responses for one in topic.partitions]
        self.outcomes.append(
            FetchOutcome(self._asked, results, self._broker.manager.fetch_reasons.last, size_bytes)
        )
        when_sent()

    def close(self, reason):
        raise AssertionError(reason)


def _result(data, slices):
    result = FetchPartitionResult(
        ErrorCode(data.error_code), data.high_watermark, data.last_stable_offset, data.log_start_offset
    )
    result.records = slices.pop(0) if data.records else None  # neither path copies from a simulated disk
    result.preferred_read_replica = data.preferred_read_replica
    result.leader_id, result.leader_epoch = data.current_leader.leader_id, data.current_leader.leader_epoch
    if data.aborted_transactions is not None:
        result.aborted_transactions = [
            AbortedTransaction(one.producer_id, one.first_offset, -1, -1) for one in data.aborted_transactions
        ]
    if data.diverging_epoch.epoch >= 0:
        result.diverging_epoch = data.diverging_epoch.epoch, data.diverging_epoch.end_offset
    return result
