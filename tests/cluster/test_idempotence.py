"""Every batch that was appended but not acknowledged is recognized when its producer retries it."""

from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode as E
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.stage import Stage

VALUES = [b"%d" % number for number in range(8)]


def numbered(stage, count, producer_id=7):
    producer = {"producer_id": producer_id, "producer_epoch": 0, "timestamp": stage.clock.wall_ms()}
    batches = [build_batch([VALUES[n]], base_sequence=n, **producer) for n in range(count)]
    return [requests.produce(stage.topic_id, 0, batch, timeout_ms=20_000) for batch in batches]


def send_together(stage, node_id, pipelined):
    channel, responses = stage.channel(), []
    for request in pipelined:
        channel.send(("localhost", node_id), request, responses.append, 50_000)
    stage.run_for(100)
    return responses


def retried(stage, node_id, pipelined):
    return [(found.error_code, found.base_offset) for found in (stage.result(node_id, r) for r in pipelined)]


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_five_batches_are_deduplicated_after_a_restart(how):
    with Stage() as stage:
        stage.create([(1, 2)], min_insync_replicas="1")
        pipelined = numbered(stage, 5)
        with stage.holding(2, 1):
            assert send_together(stage, 1, pipelined) == []
            assert stage.values(1) == VALUES[:5]
            stage.kill(2)
        stage.wait_for_isr(1)
        getattr(stage, how)(1)
        stage.start(1)
        stage.wait_for_isr(1)
        assert retried(stage, 1, pipelined) == [(E.NONE, n) for n in range(5)]
        assert stage.values(1) == VALUES[:5]


def test_five_batches_are_deduplicated_by_a_replica_that_has_truncated():
    with Stage() as stage:
        stage.create()
        pipelined = numbered(stage, 5)
        send_together(stage, 1, pipelined)
        with stage.isolated(1):
            stage.produce(b"diverged", acks=1)
            stage.run_until(lambda: stage.state.leader == 2)
        stage.wait_for_isr(1, 2, 3)
        stage.kill(2)
        stage.wait_for_isr(1, 3)
        assert retried(stage, 1, pipelined) == [(E.NONE, n) for n in range(5)]
        assert stage.values(1) == VALUES[:5]


@pytest.mark.parametrize(
    ("producer_id", "replicas", "overlapping"),
    [(7, (1, 2), 5), (7, (1, 2, 3), 1), (-1, (1, 2, 3), 8)],
    ids=["idempotent", "a replica on another kind of broker", "not idempotent"],
)
def test_no_more_batches_overlap_than_every_replica_remembers(producer_id, replicas, overlapping):
    with Stage() as stage:
        stage.stop(3)
        with mock.patch("barnabas.cluster.membership.DURABLE_BATCHES", "another.feature"):
            stage.start(3)
        stage.create([replicas])
        with stage.holding(2, 1):
            responses = send_together(stage, 1, numbered(stage, 8, producer_id))
            assert stage.values(1) == VALUES[:overlapping]
        stage.run_until(lambda: len(responses) == 8)
        assert stage.values(1) == VALUES
