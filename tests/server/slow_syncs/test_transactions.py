"""A standalone broker responds to EndTxn when consumers can see the outcome."""

import errno

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import eventually
from harness.wire import fetch_request, produce_request
from tests.server.slow_syncs.stage import TOPIC, produce_result


class Producer:
    def __init__(self, stage):
        stage.find_coordinator(key_type=1)
        self.wire = stage.client()
        response = self.wire.ask(
            m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000), 5
        )
        self.adopt(response)

    def adopt(self, response):
        assert response.error_code == ErrorCode.NONE
        self.identity = {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}

    def produce(self, topic=TOPIC):
        request = produce_request(
            topic, build_batch([b"v"], base_sequence=0, is_transactional=True, **self.identity)
        )
        request.transactional_id = "t"
        assert produce_result(self.wire.ask(request, 12)).error_code == ErrorCode.NONE

    def send_end(self, *, commit=True):
        self.wire.send(m.EndTxnRequest(transactional_id="t", committed=commit, **self.identity), 5)


def stable_offset(stage):
    return stage.admin.ask(fetch_request(TOPIC, 0), 12).responses[0].partitions[0].last_stable_offset


def end_with_held_marker(stage, topic=TOPIC, **outcome):
    producer = Producer(stage)
    producer.produce(topic)
    stage.disk.hold(f"{topic}-0/*.log")
    producer.send_end(**outcome)
    stage.disk.wait_for_sync()
    stage.settle()
    return producer


@pytest.mark.parametrize("commit", [True, False])
def test_the_response_waits_for_the_sync_of_the_markers(stage, commit):
    producer = end_with_held_marker(stage, commit=commit)
    assert not producer.wire.is_readable(0)
    stage.disk.release()
    producer.adopt(producer.wire.receive())
    assert stable_offset(stage) == 3


def test_each_of_many_transactions_is_visible_at_once_and_the_next_needs_no_retry(stage):
    producer = Producer(stage)
    for number in range(1, 31):
        producer.produce()
        producer.send_end()
        producer.adopt(producer.wire.receive())
        assert stable_offset(stage) == 1 + 2 * number


def test_a_marker_that_hangs_delays_the_response_by_less_than_a_request_timeout(stage):
    producer = end_with_held_marker(stage)
    stage.pass_s(11)
    producer.adopt(producer.wire.receive())
    assert stable_offset(stage) == 1
    stage.disk.release()
    eventually(lambda: stable_offset(stage) == 3, "the marker")


def test_a_marker_that_fails_does_not_fail_or_delay_the_commit(stage):
    stage.admin.make_topic("doomed")
    assert stage.directory_of("doomed-0") == str(stage.directories[1]), "the first has the metadata"
    producer = end_with_held_marker(stage, "doomed")
    stage.disk.error = OSError(errno.EIO, "Input/output error")
    stage.disk.release()
    producer.adopt(producer.wire.receive())
