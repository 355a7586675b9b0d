"""Operations that arrive together share a batch, and stay atomic, ordered and unanswered until then."""

import errno
import random
from contextlib import contextmanager
from unittest import mock

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime import appender
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.grants import Grants
from barnabas.replica.partition import Partition
from barnabas.storage.log_config import LogConfig
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.support.replica_setup import Broker
from tests.support.runtime_setup import OFFSETS_TOPIC, OFFSETS_TOPIC_ID, ToyCoordinator, ToyShard, entry


class Sharing(ToyCoordinator):
    """All keys are in one shard, which has written one batch."""

    def __init__(self, config=None, **placement):
        self.deferred = None
        broker = Broker(partitions=0, defer=self.defer)
        broker.configs[OFFSETS_TOPIC] = config or LogConfig()
        broker.create(OFFSETS_TOPIC, OFFSETS_TOPIC_ID, 1, **placement)
        super().__init__(broker)
        self.runtime.set_topic(OFFSETS_TOPIC_ID, 1)
        self.put("first", "0")

    def defer(self, callback):
        if self.deferred is not None:
            self.deferred.append(callback)
        return self.deferred is not None

    @contextmanager
    def together(self):
        self.deferred = calls = []
        yield
        self.deferred = None
        for call in calls:
            call()

    def batches(self):
        segment = self.log("").segments.active
        content = segment.leased.file.read_at(0, segment.size)
        return [header.records_count for _, header in iter_batches(content)][1:]

    def fail_writes(self, number):
        def fail(what, path):
            if what == "write" and path.endswith(".log"):
                raise OSError(number, "injected")

        self.broker.logs.disk.on_operation = fail if number else None

    def reloaded(self):
        self.runtime.stop()
        self.restart()
        self.runtime.set_topic(OFFSETS_TOPIC_ID, 1)
        self.read("")
        return self.shard("")


def test_operations_see_each_other_and_share_a_batch_that_precedes_every_response():
    toy = Sharing()

    def refuse(shard, _):
        raise ApiError(ErrorCode.ILLEGAL_GENERATION, shard.values["a"])

    with toy.together():
        answers = [toy.put("a", "1"), toy.put("b", "2"), toy.read("a"), toy.write("a", refuse)]
        assert ([one.count for one in answers], toy.batches()) == ([0] * 4, [])
    assert [one.reply for one in answers[:3]] == ["1", "2", "1"]
    assert (answers[3].error, toy.batches()) == ("ILLEGAL_GENERATION", [2])
    assert toy.shard("").events[2:] == toy.reloaded().events[1:3] == ["1:a=1", "2:b=2"]


def test_an_operation_that_arrives_alone_waits_for_nothing():
    toy = Sharing()
    assert (toy.put("a", "1").reply, toy.put("b", "2").reply, toy.batches()) == ("1", "2", [1, 1])


def test_transactional_records_and_markers_get_their_own_batches_in_the_order_of_arrival():
    toy, order = Sharing(), []
    end = TransactionEnd(producer_id=7, producer_epoch=0, coordinator_epoch=0, committed=True)
    with toy.together():
        toy.put("a", "1", appended=lambda _: order.append(len(toy.shard("").events)))
        toy.put("a", "2", producer=(7, 0), appended=lambda _: order.append("transactional"))
        toy.put("b", "3")
        toy.put("c", "4")
        toy.runtime.end_transaction(0, end, order.append)
    assert toy.batches() == [1, 1, 2, 1]
    assert order == [4, "transactional", None], "no callback runs between an operation and its replay"
    assert toy.shard("").events[2:] == toy.reloaded().events[1:-1]


def test_an_operation_is_never_split_and_one_that_is_too_large_fails_alone():
    toy = Sharing(LogConfig(max_message_bytes=1000))

    def put(size, count):
        records = [entry(f"{size}-{number}", "v" * size) for number in range(count)]
        return toy.write("", lambda *_: Outcome(records=records, response="ok"))

    with toy.together():
        answers = [put(10, 2), put(11, 2), put(12, 3), put(2000, 1), put(13, 1)]
    assert [one.error for one in answers] == [None, None, None, "UNKNOWN_SERVER_ERROR", None]
    assert toy.batches() == [4, 3, 1]
    assert toy.shard("").values == toy.reloaded().values


@pytest.mark.parametrize("is_interrupted", [False, True], ids=["at the end", "before a transactional batch"])
def test_a_failed_shared_write_fails_every_operation_and_leaves_no_trace(is_interrupted):
    toy = Sharing()
    toy.fail_writes(errno.EMFILE)
    with toy.together():
        answers = [toy.put("first", "1"), toy.put("a", "1"), toy.read("first")]
        if is_interrupted:
            answers.append(toy.put("b", "1", producer=(7, 0)))
    assert {one.error for one in answers} == {"NOT_COORDINATOR"}
    toy.broker.settle()
    assert toy.shard("").events == ["0:first=0", "loaded"], "it is loaded without a request"
    with toy.together():  # the fault lasts, and costs no further load
        assert [toy.put(key, "2").error for key in "ab"] == ["NOT_COORDINATOR"] * 2
    toy.fail_writes(0)
    assert (toy.put("a", "3").reply, toy.runtime.statistics().loads) == ("3", 2)
    assert toy.reloaded().values == {"first": "0", "a": "3"}


@pytest.mark.parametrize("number", [errno.EMFILE, errno.ENOMEM, None])
def test_a_shortage_that_also_fails_the_load_ends_with_its_cause(number):
    toy = Sharing()

    def fail(_what, path):
        if path.endswith(".log"):
            raise OSError(number, "injected") if number else MemoryError

    toy.broker.logs.disk.on_operation = fail
    with toy.together():
        answer = toy.put("a", "1")
    with mock.patch.object(Partition, "give_way") as give_way:
        toy.broker.settle()
        toy.broker.pass_ms(2000)
    assert not give_way.called, "a cluster would take the replica offline"
    assert (answer.error, toy.read("first").error) == ("NOT_COORDINATOR", "NOT_COORDINATOR")
    toy.broker.logs.disk.on_operation = None
    toy.broker.pass_ms(2000)
    assert toy.shard("").events == ["0:first=0", "loaded"], "it is loaded without a request"
    assert toy.put("a", "2").reply == "2"


def test_a_load_skips_no_record_for_lack_of_memory():
    toy = Sharing()
    toy.fail_writes(errno.ENOMEM)
    with toy.together():
        toy.put("a", "1")
    with mock.patch.object(ToyShard, "replay", side_effect=MemoryError):
        assert toy.read("first").error == "NOT_COORDINATOR"
    toy.broker.pass_ms(2000)
    assert toy.read("first").reply == "0"


@pytest.mark.parametrize("is_built_in_c", [True, False])
def test_a_batch_that_cannot_be_built_fails_its_operations_and_no_others(is_built_in_c):
    toy = Sharing()
    toy.broker.replay(toy.broker.partition_record(1, OFFSETS_TOPIC_ID))
    toy.runtime.set_topic(bytes(15) + b"1", 2)
    assert [toy.runtime.partition_of(key) for key in "ba"] == [0, 1]
    toy.put("a", "0")
    effects = [MemoryError, mock.DEFAULT]
    with (
        mock.patch.object(
            Grants, "append_records", return_value=False, side_effect=effects if is_built_in_c else None
        ),
        mock.patch.object(
            appender,
            "build_batch",
            wraps=appender.build_batch,
            side_effect=None if is_built_in_c else effects,
        ),
        toy.together(),
    ):
        written, lost = toy.put("b", "1"), toy.put("a", "1")
    assert (written.reply, lost.error, toy.read("a").reply) == ("1", "NOT_COORDINATOR", "0")


def test_a_marker_that_cannot_be_replayed_holds_up_no_later_request():
    toy, errors = Sharing(), []
    toy.shard("").replay_transaction_end = mock.Mock(side_effect=KeyError)
    end = TransactionEnd(producer_id=7, producer_epoch=0, coordinator_epoch=0, committed=True)
    toy.runtime.end_transaction(0, end, errors.append)
    assert ([error.code for error in errors], toy.read("first").reply) == (
        [ErrorCode.UNKNOWN_SERVER_ERROR],
        "0",
    )


def test_a_callback_that_raises_does_not_interrupt_the_discarding_of_a_shard():
    toy = Sharing()
    discarded = toy.shard("")
    toy.fail_writes(errno.EMFILE)
    with toy.together():
        toy.runtime.write("", lambda *_: Outcome(records=[entry("a", "1")]), print, lambda _: 1 / 0)
        answer = toy.put("b", "2")
    assert (answer.error, discarded.events[-1]) == ("NOT_COORDINATOR", "unloaded")


def test_a_disk_error_in_a_shared_write_acknowledges_nothing():
    toy = Sharing()
    toy.fail_writes(errno.EIO)
    with toy.together():
        answers = [toy.put("a", "1"), toy.put("b", "1")]
    toy.broker.settle()
    assert {one.error for one in (*answers, toy.read("a"))} == {"NOT_COORDINATOR"}


@pytest.mark.parametrize("leader", [1, 2])
def test_a_shared_batch_is_dropped_if_the_leader_epoch_changes_before_its_write(leader):
    toy = Sharing(replicas=[1, 2], isr=[1])
    with toy.together():
        answer = toy.put("a", "1")
        toy.broker.replay(
            toy.broker.partition_record(
                0, OFFSETS_TOPIC_ID, leader=leader, leader_epoch=1, partition_epoch=1, replicas=[1, 2]
            )
        )
    assert (answer.error, toy.batches()) == ("NOT_COORDINATOR", [])


def test_a_callback_that_raises_costs_the_others_nothing(caplog):
    toy = Sharing()
    with toy.together():
        toy.runtime.write(
            "", lambda *_: Outcome(records=[entry("a", "1")], response=0), lambda n: 1 / n, print
        )
        answer = toy.put("b", "2")
    assert answer.reply == "2"
    assert "ZeroDivisionError" in caplog.text


@pytest.mark.quick(cases=4)
@pytest.mark.parametrize("seed", range(20))
def test_the_state_is_that_of_the_acknowledged_operations_whatever_is_shared_or_fails(seed):
    chance, toy, acknowledged = random.Random(seed), Sharing(LogConfig(max_message_bytes=900)), {"first": "0"}
    for step in range(40):
        with toy.together():
            answers = []
            for _ in range(chance.randrange(1, 8)):
                toy.fail_writes(errno.ENOMEM if chance.random() < 0.1 else 0)
                key, value = chance.choice("abc"), str(step) * chance.choice((1, 1, 100, 1000))
                answers.append((key, value, toy.put(key, value, is_atomic=chance.random() < 0.9)))
        assert all(answer.count == 1 for _, _, answer in answers)
        acknowledged |= {key: value for key, value, answer in answers if answer.replies}
        toy.broker.settle()
        assert toy.shard("").values == acknowledged
    assert toy.reloaded().values == acknowledged


def test_commits_of_connections_that_a_real_loop_reads_together_share_batches(tmp_path):
    def commit(index, offset):
        one = m.OffsetCommitRequestOffsetCommitRequestPartition(
            partition_index=index, committed_offset=offset
        )
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="t", partitions=[one])
        return m.OffsetCommitRequest(group_id="g", topics=[topic])

    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as admin:
        admin.make_topic("t", 8)
        admin.ask(m.FindCoordinatorRequest(key="g"), 3)
        wires = [Wire(broker.port) for _ in range(8)]
        statistics = broker.broker.services.groups.statistics
        for offset in range(10_000):
            for index, wire in enumerate(wires):
                wire.send(commit(index, offset), 8)
            codes = {wire.receive().topics[0].partitions[0].error_code for wire in wires}
            if codes == {0} and statistics().records > 2 * statistics().appends:
                break
        else:
            pytest.fail("no batches were shared")
        (topic,) = admin.ask(m.OffsetFetchRequest(group_id="g", topics=None), 7).topics
        assert [one.committed_offset for one in topic.partitions] == [offset] * 8
        for wire in wires:
            wire.close()
