"""The cleanup after a topic's deletion removes nothing that belongs to a new topic of that name."""

import pytest

from barnabas.protocol import messages as m
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.stage import TOPIC, Stage

OFFSETS = "__consumer_offsets"


@pytest.fixture
def stage():
    """Broker 1 is both coordinators. Without broker 3, `__consumer_offsets` takes no writes."""
    with Stage() as made:
        for name, replicas in (OFFSETS, (1, 3)), ("__transaction_state", (1, 2)):
            made.ask(1, topic_request(name, [replicas], cleanup_policy="compact"))
        made.create([(1, 2)])
        yield made


def recreate(stage, times=1):
    """Return as soon as offsets can be committed again, and before the cleanup is retried."""
    stage.stop(3)
    for _ in range(times):
        stage.ask(1, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
        stage.create([(1, 2)])
    stage.start(3)
    stage.run_until(lambda: not stage.partition(1, OFFSETS).is_under_min_isr)


@pytest.fixture(autouse=True)
def _slow_retries(monkeypatch):
    monkeypatch.setattr("barnabas.coordinator.runtime.shard_timers.RETRY_DELAY_MS", 5000)


def commit(stage, offset, *, in_transaction):
    """Commit an offset; return a function that ends its transaction."""
    if not in_transaction:
        assert not stage.result(1, requests.commit(stage.topic_id, "g", offset)).error_code
        return lambda _: None
    name = f"txn-{offset}"
    given = stage.ask(1, m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000))
    producer = {
        "transactional_id": name,
        "producer_id": given.producer_id,
        "producer_epoch": given.producer_epoch,
    }
    request = requests.commit_in_transaction(stage.topic_id, "g", **producer)
    request.topics[0].partitions[0].committed_offset = offset
    assert not stage.result(1, request).error_code

    def end(committed):
        assert not stage.ask(1, m.EndTxnRequest(committed=committed, **producer)).error_code

    return end


def check_offsets(stage, expected):
    for _ in ("as it runs", "after a restart"):
        stage.run_for(7000)
        found = stage.result(stage.image.partition(OFFSETS, 0).leader, requests.offsets_of("g"))
        assert (found.error_code, [one.partitions[0].committed_offset for one in found.topics]) == (
            0,
            expected,
        )
        stage.stop(1), stage.start(1)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("plain", "committed"), ("plain", "aborted"), ("committed", "plain"), ("aborted", "plain"),
        ("committed", "committed"), ("committed", "aborted"),
    ],
)  # fmt: skip
def test_a_late_cleanup_removes_the_old_topics_offset_and_keeps_the_new_ones(stage, old, new):
    end_old = commit(stage, 100, in_transaction=old != "plain")
    recreate(stage)
    end_new = commit(stage, 7, in_transaction=new != "plain")
    stage.run_for(7000)
    end_new(new == "committed"), end_old(old == "committed")
    check_offsets(stage, [] if new == "aborted" else [7])


def test_a_second_deletion_does_not_end_the_cleanup_of_the_first(stage):
    commit(stage, 100, in_transaction=False)
    recreate(stage, times=2)
    check_offsets(stage, [])


def test_a_late_cleanup_of_share_state_keeps_that_of_the_new_topic(stage):
    def ask_about(kind, topic_id, **fields):
        data = getattr(m, f"{kind}ShareGroupStateRequestPartitionData")(**fields)
        topic = getattr(m, f"{kind}ShareGroupStateRequest{kind}StateData")(
            topic_id=topic_id, partitions=[data]
        )
        request = getattr(m, f"{kind}ShareGroupStateRequest")(group_id="s", topics=[topic])
        return stage.ask(1, request).results[0].partitions[0]

    stage.ask(1, topic_request("__share_group_state", [(1, 3)]))
    stage.run_until(lambda: not ask_about("Initialize", stage.topic_id, start_offset=100).error_code)
    recreate(stage)
    stage.run_until(lambda: not ask_about("Initialize", stage.topic_id, start_offset=7).error_code)
    stage.run_for(7000)
    assert ask_about("Read", stage.topic_id).start_offset == 7
