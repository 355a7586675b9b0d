"""Offset commits give the same responses, state and log on both paths."""

import sys
from dataclasses import replace

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.protocol import messages as m
from tests.fast_path import commits
from tests.fast_path.stage import Client, running
from tests.fast_path.steady import commit_request
from tests.support.efforts import seeds


@pytest.mark.extended
@pytest.mark.skipif(sys.platform == "win32", reason="replaces a descriptor")
@pytest.mark.parametrize("seed", seeds(2, 24, 200))
def test_both_paths_agree_on_random_commits(seed, tmp_path):
    paths = commits.compare(seed, 1500, tmp_path if seed % 2 else None)
    assert min(paths[""], paths["Classic"], paths["Consumer"], paths["group"], paths["offset"]) > 10, paths


def commit(broker, offset):
    return broker.admin.ask(commit_request(offset), 9).topics[0].partitions[0].error_code


def stored(broker):
    (shard,) = broker.services.groups.active_shards()
    return shard.offsets.committed.get("g", "t", 0)


@pytest.fixture
def broker():
    with running(settings=["offsets.topic.num.partitions=1"]) as started:
        started.make_topic("t", 2)
        started.admin.ask(m.FindCoordinatorRequest(key="g"), 3)
        assert [commit(started, 1), commit(started, 2)] == [0, 0]
        assert started.paths("OffsetCommit") == {"group": 1, "": 1}
        yield started


def test_the_response_waits_for_the_high_watermark(broker):
    partition, client = broker.partition(commits.OFFSETS), Client(broker, "client")
    broker.assign(partition, 1, [1, 2], [1, 2], is_new_epoch=False)
    client.send(commit_request(3), 9)
    broker.settle()
    assert (client.responses, partition.log.log_end_offset, broker.paths("OffsetCommit")[""]) == ([], 3, 2)
    broker.assign(partition, 1, [1], [1], is_new_epoch=False)
    broker.settle()
    assert (len(client.responses), partition.high_watermark) == (1, 3)


def test_a_shard_takes_no_commit_until_its_predecessors_records_are_committed(broker):
    partition = broker.partition(commits.OFFSETS)
    broker.assign(partition, 1, [1, 2], [1, 2], is_new_epoch=False)
    Client(broker, "client").send(commit_request(3), 9)
    broker.settle()
    broker.assign(partition, 1, [1, 2], [1, 2])
    assert [commit(broker, 4), commit(broker, 5)] == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS] * 2
    assert partition.log.log_end_offset == 3


def test_nothing_is_appended_below_min_isr(broker):
    partition = broker.partition(commits.OFFSETS)
    broker.configure(commits.OFFSETS, "min.insync.replicas", "2")
    broker.assign(partition, 1, [1, 2], [1], is_new_epoch=False)
    assert commit(broker, 3) == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert (stored(broker).committed_offset, partition.log.log_end_offset) == (2, 2)


def test_a_refused_write_changes_nothing(broker):
    broker.configure(commits.OFFSETS, "max.message.bytes", "70")
    assert commit(broker, 3) == ErrorCode.UNKNOWN_SERVER_ERROR
    assert (stored(broker).committed_offset, broker.paths("OffsetCommit")[""]) == (2, 2)


def test_a_commit_that_arrives_inside_an_operation_waits_for_it(broker):
    def operation(*_):
        Client(broker, "client").send(commit_request(3), 9)
        return Outcome(response=stored(broker).committed_offset)

    seen = []
    broker.services.groups.write("g", operation, seen.append, seen.append)
    assert (seen, stored(broker).committed_offset) == ([2], 3)


@pytest.mark.parametrize(("metadata", "limit"), [("ab", 1), ("", -1)])
def test_metadata_that_was_stored_under_a_higher_limit_is_refused(broker, metadata, limit):
    def code():
        return broker.admin.ask(request, 9).topics[0].partitions[0].error_code

    groups, request = broker.services.groups, commit_request(3)
    request.topics[0].partitions[0].committed_metadata = metadata
    assert code() == 0
    lower = replace(groups.config_of("g"), offset_metadata_max_bytes=limit)
    groups.config_of = lambda _: lower
    groups.runtime._unload(0)
    assert code() == ErrorCode.OFFSET_METADATA_TOO_LARGE  # loads the shard
    assert code() == ErrorCode.OFFSET_METADATA_TOO_LARGE


def test_an_offset_of_an_earlier_topic_of_that_name_gets_the_new_topic_id(broker):
    topic_id, stored(broker).topic_id = stored(broker).topic_id, b"x" * 16
    assert (commit(broker, 3), stored(broker).topic_id) == (0, topic_id)


def test_a_long_group_id_does_not_multiply_the_work_of_one_step(broker):
    request = commit_request(3)
    request.group_id = "g" * 30_000
    broker.admin.ask(request, 9)
    request.topics[0].partitions *= 10
    assert {one.error_code for one in broker.admin.ask(request, 9).topics[0].partitions} == {0}
    assert broker.paths("OffsetCommit")["size"] == 1
