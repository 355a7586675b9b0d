"""A step of the wall clock deletes nothing, and changes no group's verdict."""

import pytest

from barnabas.client.cluster import Cluster
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import verdict_of
from barnabas.operations.diagnosis.survey import RemoteEnds, Survey
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.protocol import messages as m
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.aging import HOUR_MS, MINUTE_MS, YEAR_MS, AgingBroker, Member


@pytest.fixture
def broker(tmp_path):
    often = "transaction.remove.expired.transaction.cleanup.interval.ms=600000"
    with AgingBroker(
        tmp_path, often, "offsets.retention.minutes=10079"
    ) as broker:  # so that all offsets expire
        broker.create("orders")
        yield broker


def kept(broker):
    producers = broker.broker.services.replicas.partitions.by_name["orders", 0].log.producers.producers
    return {
        "record": broker.start_offset("orders") == 0,
        "offset": broker.committed("absent") == {"orders": 1},
        "transactional id": broker.transactional_ids() == {"idle"},
        "producer": len(producers) == 1,
    }


def test_a_forward_step_expires_nothing_until_it_has_lasted_an_hour(broker, caplog):
    broker.produce("orders", b"v", **broker.init_producer("idle"))
    broker.commit("absent", "orders", 1)
    for stepped_ms, checks in (YEAR_MS, 1), (0, 7), (YEAR_MS, 5):
        broker.clock.stepped_ms = stepped_ms
        for _ in range(checks):
            broker.check_everything()
            assert all(kept(broker).values()), kept(broker)
    for _ in range(2):
        broker.check_everything()
    wait_until(lambda: not any(kept(broker).values()), lambda: kept(broker))
    assert (caplog.text.count("stepped forward"), caplog.text.count("stepped back")) == (2, 1)


def test_a_lowered_retention_acts_at_once_on_both_sides_of_a_step(broker):
    broker.produce("orders", b"before")
    broker.clock.stepped_ms = YEAR_MS
    broker.produce("orders", b"after")
    broker.check_everything()
    assert broker.start_offset("orders") == 0
    lowered = m.IncrementalAlterConfigsRequestAlterableConfig(name="retention.ms", value="1000")
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=2, resource_name="orders", configs=[lowered]
    )
    broker.ask(m.IncrementalAlterConfigsRequest(resources=[resource]), 1)
    broker.check_everything()
    assert broker.start_offset("orders") == 2


@pytest.mark.extended
def test_a_tombstone_outlasts_a_step_on_either_side_of_its_first_compaction(broker):
    broker.create("table", cleanup_policy="compact", min_cleanable_dirty_ratio="0", segment_ms="1")
    log = broker.broker.services.replicas.partitions.by_name["table", 0].log
    cleaned = broker.broker.services.logs.registry.checkpoints.cleaner_offsets

    def is_kept_by_a_compaction():
        broker.advance(MINUTE_MS)
        end = broker.produce("table", b"v", key=b"other").base_offset
        wait_until(
            lambda: cleaned.get(("table", 0)) == end or (not log.cleaning and broker.advance(15_000)),
            "compaction",
        )
        with Wire(broker.port) as wire:
            return b"deleted" in bytes(wire.fetch("table", 0).records)

    broker.produce("table", None, key=b"deleted")
    for _ in range(2):
        broker.clock.stepped_ms += YEAR_MS
        assert is_kept_by_a_compaction()
        broker.advance(HOUR_MS)
    assert not is_kept_by_a_compaction()


def test_a_refused_timestamp_is_logged_with_both_clocks(broker, caplog):
    broker.clock.stepped_ms = 1_700_000_040_000 - broker.clock.wall_ms()
    assert broker.produce("orders", b"v", ahead_ms=61 * MINUTE_MS).error_code == 32
    assert "dated it 2023-11-14T23:15" in caplog.text
    assert "clock shows 2023-11-14T22:14" in caplog.text


def live_on(broker, member, seconds, pause_s=5):
    for _ in range(seconds // pause_s):
        broker.advance(pause_s * 1000)
        assert not member.heartbeat().error_code


def working_member(broker):
    """Return a member that has committed at a steady pace, and has just received offset 10."""
    member = Member(broker, "billing", "orders")
    for offset in range(11):
        member.commit(offset)
        broker.advance(100)  # a record of the same millisecond would make the commit look one short
        broker.produce("orders", b"v")
        assert member.fetch(offset).records
        live_on(broker, member, 5)
    return member


def collected(broker, earlier=None):
    """Return the evidence of `explain group` and that of the metric."""
    with Cluster([("127.0.0.1", broker.port)], client_id="barnabas-test") as cluster:
        sources = LiveSource(cluster), Survey(broker.broker.local_socket_path, RemoteEnds(), {})
        return [Collector(source).collect("billing", earlier) for source in sources]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("step_ms", [-HOUR_MS, -3 * MINUTE_MS, 9 * HOUR_MS])
def test_a_stuck_group_stays_stuck_for_the_time_that_has_passed(broker, step_ms):
    member = working_member(broker)
    with member.wire:
        live_on(broker, member, 120, 30)
        before = collected(broker)[0]
        committed_ms = before.partitions["orders", 0].commits[-1][0]
        broker.clock.stepped_ms = step_ms
        for _ in range(4):
            for evidence in collected(broker, before):
                assert verdict_of(evidence, diagnose(evidence)).status == "stuck"
                assert evidence.partitions["orders", 0].commits[-1][0] == pytest.approx(
                    committed_ms + step_ms, abs=1000
                )
                assert evidence.watched_since_ms == pytest.approx(before.now_ms + step_ms, abs=1000)
            live_on(broker, member, 30, 30)


def test_a_healthy_group_has_no_problem_after_a_sleep(broker):
    with working_member(broker).wire:
        broker.clock.stepped_ms = 9 * HOUR_MS
        assert [list(diagnose(evidence).problems) for evidence in collected(broker)] == [[], []]
