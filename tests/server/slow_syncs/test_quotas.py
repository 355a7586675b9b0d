"""Pipelined Produce requests that wait for a sync are throttled as those that do not."""

import pytest

from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.wire import produce_request
from tests.server.slow_syncs.stage import TOPIC, TOPIC_LOG, produce_result

SENT = 4


def send_pipelined(stage, key, value):
    """Send Produce requests under a quota while the sync waits; return the client and the appended count."""
    entry = m.AlterClientQuotasRequestEntryData(
        entity=[m.AlterClientQuotasRequestEntityData(entity_type="client-id", entity_name="limited")],
        ops=[m.AlterClientQuotasRequestOpData(key=key, value=value)],
    )
    assert not stage.admin.ask(m.AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code
    client = stage.client(client_id="limited")
    stage.disk.hold(TOPIC_LOG)
    for _ in range(SENT):
        client.send(produce_request(TOPIC, build_batch([bytes(5000)])), 9)
    stage.disk.wait_for_sync()
    for _ in range(SENT):
        stage.settle()
    appended = stage.broker.services.logs.registry.get(TOPIC, 0).log_end_offset - 1
    stage.disk.release()
    return client, appended


@pytest.mark.parametrize(("key", "value"), [("producer_byte_rate", 1024), ("request_percentage", 0.0001)])
def test_no_produce_starts_after_one_that_exceeds_a_quota(stage, key, value):
    client, appended = send_pipelined(stage, key, value)
    assert appended == 1
    for offset in range(1, 1 + SENT):
        response = client.receive()
        assert (produce_result(response).base_offset, response.throttle_time_ms > 0) == (offset, True)
        stage.clock.skipped_ms += response.throttle_time_ms
        stage.settle()


def test_the_requests_within_a_quota_share_a_sync_with_the_first_beyond_it(stage):
    client, appended = send_pipelined(stage, "producer_byte_rate", 6000)
    assert appended == 2
    assert [client.receive().throttle_time_ms > 0 for _ in range(2)] == [False, True]


@pytest.mark.parametrize(("key", "value"), [("producer_byte_rate", 1e7), ("request_percentage", 1000)])
def test_requests_within_their_quota_still_wait_for_a_sync_together(stage, key, value):
    client, appended = send_pipelined(stage, key, value)
    assert appended == SENT
    assert [client.receive().throttle_time_ms for _ in range(SENT)] == [0] * SENT
