"""`flush.messages` on the fast path: nothing is acknowledged or visible before its sync (P1)."""

import errno

import pytest

from barnabas.base.errors import ErrorCode
from harness.wire import decode_response
from tests.fast_path.reference import without_extension
from tests.fast_path.stage import Client, surviving_a_failure
from tests.fast_path.steady import PRODUCE, Steady

THREE = (1, 2, 3)


def synced_topic(broker, partitions=1):
    steady = Steady(broker, partitions)
    broker.configure("t", "flush.messages", "1")
    steady.produce()
    return steady


def run_only_the_loop(broker):
    for _ in range(5):
        broker.loop.run_turn()


@pytest.mark.parametrize("acks", [1, -1, 0])
def test_p1_a_fast_append_is_neither_acknowledged_nor_visible_before_its_sync(acks):
    with surviving_a_failure() as broker:
        steady = synced_topic(broker)
        served, client = broker.paths("Produce")[""], Client(broker, "waiting")
        client.send(steady.produce_request(acks), PRODUCE)
        run_only_the_loop(broker)
        assert broker.paths("Produce")[""] == served + 1
        assert client.responses == []
        assert (steady.partition.log.log_end_offset, steady.partition.high_watermark) == (3, 2)
        broker.settle()
        assert len(client.responses) == 1
        assert steady.partition.log.recovery_point == steady.partition.high_watermark == 3


def test_requests_that_arrive_together_share_one_round_and_one_sync_of_each_log():
    with surviving_a_failure() as broker:
        steady = synced_topic(broker, 12)
        clients, commits = (
            [Client(broker, str(number)) for number in range(8)],
            broker.logs.registry.group_commit,
        )
        before = commits.statistics()
        with broker.receiving_together():
            for client in clients:
                client.send(steady.produce_request(-1), PRODUCE)
        broker.settle()
        after = commits.statistics()
        assert (after.rounds - before.rounds, after.syncs - before.syncs) == (1, 12)
        assert [len(client.responses) for client in clients] == [1] * 8


def test_a_followers_fast_append_is_withheld_until_its_sync():
    with surviving_a_failure() as broker:
        steady = synced_topic(broker)
        broker.assign(steady.partition, 2, THREE, THREE)
        steady.replicate()
        broker.settle()
        assert steady.replicate()
        assert steady.partition.log.durability.held.message_offset == 3
        broker.settle()
        assert (steady.partition.log.durability.held, steady.partition.log.recovery_point) == (None, 4)


def fail_the_sync(broker, _partition):
    def fail(what, path):
        if what == "sync" and "/t-" in path:
            raise OSError(errno.EIO, "Input/output error")

    broker.machine.disk.on_operation = fail


def lose_the_leadership(broker, partition):
    broker.assign(partition, 2, THREE, THREE)


def begin_a_new_epoch(broker, partition):
    broker.assign(partition, 1, (1,), (1,))


def response_after(event, acks, version):
    with surviving_a_failure() as broker:
        steady = synced_topic(broker, 2)
        request = steady.produce_request(acks)
        request.topic_data[0].name = "t"
        steady.client.send(request, version)
        run_only_the_loop(broker)
        event(broker, steady.partition)
        broker.settle()
        return steady.client.responses[-1]


def acks_0_after_a_failed_sync():
    with surviving_a_failure() as broker:
        steady = synced_topic(broker)
        steady.client.send(steady.produce_request(0), PRODUCE)
        run_only_the_loop(broker)
        fail_the_sync(broker, steady.partition)
        broker.settle()
        return steady.client.responses[-1]


def test_p1_a_failed_sync_closes_the_connection_with_acks_0_on_both_paths():
    assert acks_0_after_a_failed_sync().startswith("closed: ")
    assert without_extension(acks_0_after_a_failed_sync).result().startswith("closed: ")


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("version", [3, 5, 8, 13])
@pytest.mark.parametrize(
    ("acks", "event", "code"),
    [
        (1, fail_the_sync, ErrorCode.KAFKA_STORAGE_ERROR),
        (-1, fail_the_sync, ErrorCode.KAFKA_STORAGE_ERROR),
        (1, lose_the_leadership, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (-1, lose_the_leadership, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (-1, begin_a_new_epoch, ErrorCode.NONE),
        (1, begin_a_new_epoch, ErrorCode.NONE),
    ],
)
def test_both_paths_respond_alike_to_what_happens_during_the_sync(version, acks, event, code):
    response = response_after(event, acks, version)
    assert response == without_extension(response_after, event, acks, version).result()
    assert decode_response(response, 0, version).responses[0].partition_responses[0].error_code == code
