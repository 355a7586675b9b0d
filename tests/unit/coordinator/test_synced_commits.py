"""With `flush.messages`, coordinator responses wait for the fsync but operations do not."""

import errno

from barnabas.storage.log_config import LogConfig
from tests.support.runtime_setup import OFFSETS_TOPIC, OFFSETS_TOPIC_ID, PARTITIONS, ToyCoordinator
from tests.unit.replica.flushed_setup import FlushedBroker


def synced_coordinator() -> tuple[ToyCoordinator, FlushedBroker]:
    broker = FlushedBroker(0)
    broker.configs[OFFSETS_TOPIC] = LogConfig(flush_messages=1)
    broker.create(OFFSETS_TOPIC, OFFSETS_TOPIC_ID, PARTITIONS)
    broker.settle()
    return ToyCoordinator(broker), broker


def test_responses_wait_for_one_shared_fsync() -> None:
    toy, broker = synced_coordinator()
    answers = [toy.put("a", str(number)) for number in range(5)]
    seen = toy.read("a")
    broker.settle()
    assert [one.count for one in (*answers, seen)] == [0] * 6
    assert toy.shard("a").values == {"a": "4"}, "the state goes on"
    assert broker.end_syncs() == 1
    assert [one.reply for one in answers] == ["0", "1", "2", "3", "4"]
    assert seen.reply == "4"


def test_waiting_for_an_fsync_does_not_count_towards_the_commit_timeout() -> None:
    toy, broker = synced_coordinator()
    answer = toy.put("a", "1")
    broker.pass_ms(toy.config.commit_timeout_ms * 2)
    assert answer.count == 0
    broker.end_syncs()
    assert answer.reply == "1"


def test_a_failed_fsync_fails_pending_requests_and_unloads_the_shard() -> None:
    toy, broker = synced_coordinator()
    first, second = toy.put("a", "1"), toy.put("a", "2")
    broker.settle()
    broker.syncs.end(error=OSError(errno.EIO, "Input/output error"))
    toy.runtime.partitions_changed()
    broker.settle()
    assert {first.error, second.error} <= {"NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE"}
    assert toy.put("a", "3").error == "NOT_COORDINATOR"
