"""Steady offset commits under conditions that the random scripts rarely or never reach."""

import errno

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.streams import StreamsMember, subtopology, topology
from harness.waiting import poll
from harness.wire import Wire
from tests.fast_path.commits import OFFSETS
from tests.fast_path.paths import counts_of_brokers
from tests.fast_path.stage import Client, running
from tests.fast_path.steady import commit_request


def code_of(response):
    return response.topics[0].partitions[0].error_code


def committed(client):
    response = poll(
        lambda: client.ask(m.OffsetFetchRequest(group_id="g", topics=None), 7),
        lambda found: found.error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        "the coordinator",
    )
    return response.topics[0].partitions[0].committed_offset


@pytest.fixture(params=["fast", "python"])
def broker(request):
    """Yield a broker with a committed offset, and check afterwards that the test used the fast path."""
    is_fast = request.param == "fast"
    settings = ["offsets.topic.num.partitions=1", "metadata.log.dir=/metadata"]
    with running(is_fast=is_fast, settings=settings) as started:
        started.make_topic("t")
        started.admin.ask(m.FindCoordinatorRequest(key="g"), 3)
        assert code_of(started.admin.ask(commit_request(1), 9)) == 0
        yield started
        assert not is_fast or started.paths("OffsetCommit")[""] > 0


@pytest.mark.parametrize("version", [9, 10])
def test_a_refusal_names_a_topic_that_was_deleted_while_the_commit_waited(broker, version):
    request, client = commit_request(2), Client(broker, "client")
    request.topics[0].topic_id = broker.image.topics["t"].topic_id
    broker.assign(broker.partition(OFFSETS), 1, [1, 2], [1, 2], is_new_epoch=False)
    client.send(request, version)
    broker.delete_topic("t")
    assert not client.responses
    broker.machine.clock.advance_ms(6000)
    broker.settle()
    assert [key[2:] for key in broker.services.refusals.errors] == [("COORDINATOR_NOT_AVAILABLE", "t")]


@pytest.mark.parametrize("is_alone", [True, False])
def test_a_commit_that_finds_the_disk_full_is_refused_and_never_read(broker, monkeypatch, is_alone):
    """A shared batch is replayed before its write, so its shard must be discarded."""
    if is_alone:
        monkeypatch.setattr(broker.services.groups.runtime._appender, "_defer", lambda: False)

    def refuse(what, path):
        if what == "write" and OFFSETS in path:
            raise OSError(errno.ENOSPC, "full")

    disk, log = broker.machine.disk, broker.partition(OFFSETS).log
    stored = broker.services.groups.runtime.idle_shard("g").shard.offsets.committed.get("g", "t", 0)
    allow, disk.on_operation = disk.on_operation, refuse
    assert code_of(broker.admin.ask(commit_request(2), 9)) == ErrorCode.NOT_COORDINATOR
    disk.on_operation = allow
    assert (stored.committed_offset, log.log_end_offset) == (1 if is_alone else 2, 1)
    assert broker.admin.ask(m.OffsetFetchRequest(group_id="g"), 7).error_code == ErrorCode.NOT_COORDINATOR


def test_an_offset_moves_at_the_memory_limit(broker):
    limit = broker.services.groups.runtime.state_limit
    limit.bytes_max, used_bytes = 1, limit.used_bytes
    assert code_of(broker.admin.ask(commit_request(2), 9)) == 0
    longer = commit_request(3)
    longer.topics[0].partitions[0].committed_metadata = "abc"
    assert code_of(broker.admin.ask(longer, 9)) == ErrorCode.POLICY_VIOLATION
    assert (committed(broker.admin), limit.used_bytes) == (2, used_bytes)


def test_a_streams_member_commits_only_with_its_epoch(broker):
    member = StreamsMember("g", "member", topology(subtopology("0", ["t"])))
    epoch = member.beat(broker.admin.ask).member_epoch
    for offset, ahead, code in ((2, 0, ErrorCode.NONE), (3, 1, ErrorCode.STALE_MEMBER_EPOCH)):
        request = commit_request(offset)
        request.member_id, request.generation_id_or_member_epoch = "member", epoch + ahead
        assert code_of(broker.admin.ask(request, 9)) == code
    assert committed(broker.admin) == 2


@pytest.mark.slow
def test_pipelined_commits_keep_their_order_across_both_paths_and_a_kill(tmp_path):
    with BarnabasBroker(tmp_path) as process:
        with Wire(process.port) as wire:
            wire.make_topic("t")
            wire.ask(m.FindCoordinatorRequest(key="g"), 3)
            for offset in range(500):
                request = commit_request(offset)
                request.topics[0].partitions[0].committed_metadata = "x" * (offset // 50)
                wire.send(request, 9)
            assert {code_of(wire.receive()) for _ in range(500)} == {0}
        counted = counts_of_brokers([process.data_dir])
        assert counted["OffsetCommit", ""] == 490, counted
        process.kill()
        process.start()
        with Wire(process.port) as wire:
            assert committed(wire) == 499
