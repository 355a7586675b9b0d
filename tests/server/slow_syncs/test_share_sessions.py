"""The records that a share session held can be fetched as soon as its close has a response."""

import pytest

from barnabas.base.uuids import uuid_text
from harness import share
from tests.server.slow_syncs.stage import TOPIC

GROUP = "workers"
STATE_LOG = "__share_group_state-0/*.log"


def holder(stage):
    """Return the connection and the requests of a member that holds the topic's record."""
    stage.find_coordinator()
    stage.find_coordinator(2, f"{GROUP}:{uuid_text(stage.topic_id)}:0")
    assert not stage.admin.ask(share.reset_request(GROUP, {TOPIC: {0: 0}}), 0).error_code
    wire, requests = stage.client(), share.ShareRequests(GROUP, "a", stage.topic_id)
    assert share.acquired(wire.ask(requests.fetch(max_wait_ms=10_000), 2)) == [(0, 0, 1)]
    return wire, requests


@pytest.mark.parametrize("api", ["acknowledge", "fetch"])
def test_a_close_waits_until_the_release_of_its_records_is_synced(stage, api):
    wire, requests = holder(stage)
    other, others = stage.client(), share.ShareRequests(GROUP, "b", stage.topic_id)
    assert share.acquired(other.ask(others.fetch(max_wait_ms=0), 2)) == []
    stage.disk.hold(STATE_LOG)
    wire.send(getattr(requests, api)(epoch=-1), 2)
    stage.disk.wait_for_sync()
    stage.settle()
    assert not wire.is_readable(0)
    stage.disk.release()
    assert not wire.receive().error_code
    assert share.acquired(other.ask(others.fetch(max_wait_ms=0), 2)) == [(0, 0, 2)]


def test_a_close_without_records_waits_for_no_sync(stage):
    wire, requests = holder(stage)
    assert not wire.ask(requests.acknowledge((0, 0, share.ACCEPT)), 2).error_code
    stage.disk.hold(STATE_LOG)
    assert not wire.ask(requests.acknowledge(epoch=-1), 2).error_code
