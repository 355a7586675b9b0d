"""A broker whose clock is ahead of the controller's at startup, and the healthy cases that look like it."""

import sys
import time

import pytest

from barnabas.base.timeline import HOLD_MS
from harness.batches import build_batch, current_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually, topic_request
from harness.wire import Wire
from tests.cluster.requests import produce
from tests.cluster.simulator import CONTROLLER, ClusterSimulator
from tests.support.aging import DAY_MS, HOUR_MS, MINUTE_MS, YEAR_MS

WARNING = "ahead of the controller's"
CHECKS = {"log.retention.check.interval.ms": "200", "log.initial.task.delay.ms": "0"}


class NodeClock:
    """The simulation's clock, plus a node's error of the wall time."""

    def __init__(self, world, node_id):
        self.world, self.node_id = world, node_id
        self.monotonic_ms, self.monotonic_us = world.clock.monotonic_ms, world.clock.monotonic_us

    def wall_ms(self):
        return self.world.clock.wall_ms() + self.world.errors_ms.get(self.node_id, 0)


class World(ClusterSimulator):
    """Broker 1 has the only replica of a record that is kept for twelve hours."""

    def __init__(self, errors_ms=None):
        super().__init__(**CHECKS)
        self.errors_ms = errors_ms or {}

    def clock_of(self, node_id):
        return NodeClock(self, node_id)

    def __enter__(self):
        super().__enter__()
        request = topic_request("t", [[1]], retention_ms=str(12 * HOUR_MS), min_insync_replicas="1")
        topic_id = self.ask(1, request).topics[0].topic_id
        self.run_for(500)
        self.ask(1, produce(topic_id, 0, build_batch([b"v"], timestamp=self.clock.wall_ms()), acks=1))
        assert self.partition(1, "t").log.log_end_offset == 1
        return self

    def restart(self, *, error_ms=0, down_ms=0, is_killed=False):
        if is_killed:
            self.kill(1)
        else:
            self.stop(1)
        self.clock.set_wall_ms(self.clock.wall_ms() + down_ms)
        self.errors_ms[1] = error_ms
        self.start(1)

    def skip(self, duration_ms):
        """Let time pass at once, as if all nodes had been frozen."""
        self.clock.advance_ms(duration_ms)
        self.now_ms = self.clock.monotonic_ms()
        self.run_for(3000)

    def has_record(self):
        self.run_for(2000)
        return self.partition(1, "t").log.log_start_offset == 0


def test_a_lead_at_startup_expires_nothing_until_it_has_lasted_an_hour(caplog):
    with World() as world:
        world.restart(error_ms=DAY_MS)
        assert world.has_record()
        assert caplog.text.count(WARNING) == 1
        world.skip(HOLD_MS - MINUTE_MS)
        assert world.has_record()
        world.skip(MINUTE_MS)
        assert not world.has_record()


def test_a_kill_neither_ends_the_hour_nor_begins_another():
    with World() as world:
        world.restart(error_ms=DAY_MS)
        world.restart(error_ms=DAY_MS, down_ms=40 * MINUTE_MS, is_killed=True)
        assert world.has_record()
        world.restart(error_ms=DAY_MS, down_ms=21 * MINUTE_MS, is_killed=True)
        assert not world.has_record()


def test_a_clock_that_is_corrected_after_each_boot_expires_nothing():
    with World() as world:
        for _ in range(2):
            world.restart(error_ms=DAY_MS, down_ms=HOUR_MS)
            assert world.has_record()
            world.errors_ms[1] = 0
            world.skip(2 * HOUR_MS)
            assert world.has_record()
        world.skip(7 * HOUR_MS)
        assert not world.has_record()


def test_a_lead_that_has_changed_gets_an_hour_of_its_own():
    with World() as world:
        world.restart(error_ms=2 * MINUTE_MS)
        world.restart(error_ms=DAY_MS, down_ms=2 * HOUR_MS)
        assert world.has_record()


def test_a_correction_survives_a_kill_in_an_idle_cluster():
    with World() as world:
        world.restart(error_ms=DAY_MS)
        world.errors_ms[1] = 0
        world.run_for(10_000)
        world.restart(error_ms=DAY_MS, down_ms=HOUR_MS, is_killed=True)
        assert world.has_record()


def test_a_controller_whose_clock_is_behind_delays_retention_only_once():
    with World({CONTROLLER: -YEAR_MS}) as world:
        world.restart(down_ms=13 * HOUR_MS)
        assert not world.has_record()


@pytest.mark.parametrize("controller_error_ms", [0, -30_000, DAY_MS])
def test_downtime_in_an_idle_cluster_is_no_lead(caplog, controller_error_ms):
    with World({CONTROLLER: controller_error_ms}) as world:
        world.restart(down_ms=DAY_MS)
        assert not world.has_record()
    assert WARNING not in caplog.text


@pytest.mark.parametrize("api_key", [1, 62], ids=["replay", "registration"])
def test_a_slow_startup_is_no_lead(caplog, api_key):
    with World() as world:
        world.stop(1)

        def delay_once(source, target, key):
            if (source, target, key) == (CONTROLLER, 1, api_key):
                world.holds.clear()
                world.clock.advance_ms(10 * MINUTE_MS)
            return False

        world.holds.append(delay_once)
        world.start(1, initial_broker_registration_timeout_ms=HOUR_MS)
        assert not world.holds
    assert WARNING not in caplog.text


A_DAY_AHEAD = """
import runpy, time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + 86_400 * 10**9
runpy.run_module("barnabas", run_name="__main__")
"""


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("controller", [BARNABAS, pytest.param(KAFKA, marks=pytest.mark.java)])
def test_a_leader_that_boots_a_day_ahead_leaves_every_replica_its_records(tmp_path, controller):
    with Cluster(tmp_path, [BARNABAS] * 2, [controller], overrides=CHECKS) as cluster:
        ahead, other = cluster.brokers.values()
        cluster.create_topic("t", [(1, 2)], retention_ms=str(12 * HOUR_MS))
        with Wire(ahead.port) as wire:
            eventually(lambda: not wire.produce("t", current_batch(1, 10)).error_code, "an append")
        ahead.stop()
        assert WARNING not in ahead.log_path.read_text()
        ahead.program = [sys.executable, "-c", A_DAY_AHEAD]
        ahead.start()
        cluster.wait_in_sync("t")
        other.stop()
        other.start()
        cluster.wait_in_sync("t")
        assert cluster.leader("t") is ahead
        time.sleep(2)  # ten retention checks
        assert all(node.log_bytes("t", 0) for node in (ahead, other))
        assert [WARNING in node.log_path.read_text() for node in (ahead, other)] == [True, False]
