"""A client that has stopped sending still gets the responses that wait for a sync."""

import socket

import pytest

from barnabas.net.connection import Connection
from harness.batches import build_batch
from harness.cluster import eventually
from harness.wire import fetch_request, produce_request
from tests.server.slow_syncs.stage import (
    OFFSETS_LOG,
    TOPIC,
    TOPIC_LOG,
    commit_error,
    commit_request,
    produce_result,
)


def half_close(stage, client):
    stage.disk.wait_for_sync()
    client.sock.shutdown(socket.SHUT_WR)
    stage.settle()


def send_produces(stage, count, acks=-1):
    client = stage.client()
    stage.disk.hold(TOPIC_LOG)
    for _ in range(count):
        client.send(produce_request(TOPIC, build_batch([b"v"]), acks=acks), 9)
    return client


@pytest.mark.parametrize(("count", "acks"), [(1, 1), (5, -1), (40, -1)])
def test_all_produce_responses_are_sent_before_the_close(stage, count, acks):
    client = send_produces(stage, count, acks)
    half_close(stage, client)
    stage.disk.release()
    assert [produce_result(client.receive()).base_offset for _ in range(count)] == [*range(1, 1 + count)]
    assert client.hung_up()


def test_the_response_to_a_commit_is_sent(stage):
    stage.find_coordinator()
    client = stage.client()
    assert commit_error(client.ask(commit_request("billing"), 9)) == 0
    stage.disk.hold(OFFSETS_LOG)
    client.send(commit_request("billing", 2), 9)
    half_close(stage, client)
    stage.disk.release()
    assert commit_error(client.receive()) == 0


@pytest.mark.parametrize("produces", [0, 2])
def test_f31_a_fetch_of_a_client_that_has_gone_is_not_kept_parked(stage, produces):
    client = send_produces(stage, produces)
    fetch = fetch_request(TOPIC, 1 + produces)
    fetch.max_wait_ms = 600_000
    client.send(fetch, 12)
    client.sock.shutdown(socket.SHUT_WR)
    stage.settle()
    stage.disk.release()
    assert [produce_result(client.receive()).error_code for _ in range(produces)] == [0] * produces
    assert client.receive_or_none() is None
    purgatory = stage.broker.services.replicas.fetch_purgatory
    eventually(lambda: purgatory.statistics().num_delayed_operations == 0, "the cancellation")


@pytest.mark.parametrize("count", [1, 40])
def test_a_hung_sync_keeps_only_the_clients_that_still_wait_beyond_the_idle_time(stage, count, monkeypatch):
    monkeypatch.setattr(Connection, "tcp_state", lambda _: None)  # the kernel's clock does not skip
    gone, waiting = send_produces(stage, count), send_produces(stage, count)
    half_close(stage, gone)
    for _ in range(12):
        stage.clock.skipped_ms += 60_000
        stage.settle()
    assert gone.hung_up()
    stage.disk.release()
    assert [produce_result(waiting.receive()).error_code for _ in range(count)] == [0] * count


def test_a_hung_sync_does_not_keep_a_client_whose_close_waits_behind_a_full_buffer(stage, monkeypatch):
    monkeypatch.setattr(Connection, "tcp_state", lambda _: None)
    gone = send_produces(stage, 40)
    stage.disk.wait_for_sync()
    stage.settle()
    gone.sock.settimeout(0.5)
    with pytest.raises(TimeoutError):
        gone.sock.sendall(bytes(64 << 20))
    gone.sock.settimeout(30)
    half_close(stage, gone)
    for _ in range(12):
        stage.clock.skipped_ms += 60_000
        stage.settle()
    assert gone.hung_up()
