"""What the broker keeps for the diagnosis is bounded, and 10,000 groups make no client wait."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from types import SimpleNamespace

import pytest

from barnabas.admin_socket import lag_times
from barnabas.base.errors import ErrorCode
from barnabas.coordinator.model import history as member_history
from barnabas.fetch import history as fetch_history
from barnabas.handlers import refusals
from barnabas.net.local_client import ask, socket_path
from barnabas.protocol import messages as m
from barnabas.replica.fetch import FetchIsolation, FetchParams
from barnabas.replica.partition_state import PartitionState
from barnabas.timing.steps import StepRunner, wait_for
from harness.console import Visitor, console_broker
from harness.flood import cpu_s, slowness
from harness.ports import reserved_port
from harness.waiting import poll
from harness.wire import Wire, fetch_request
from tests.diagnosis.stage import explain

LONG = "x" * 30_000


def context(number):
    connection = SimpleNamespace(id=str(number), peer_host="10.0.0.1", context=None, is_open=True)
    return SimpleNamespace(
        connection=connection, client_id=LONG, received_us=5000, api_version=12, spec=m.BY_KEY[1]
    )


def test_closed_connections_make_room_in_the_fetch_history_and_open_ones_are_never_dropped():
    history, params = fetch_history.FetchHistory(), FetchParams(500, 1, 1, FetchIsolation.HIGH_WATERMARK)
    for number in range(300):
        history.note(context(number), params, b"", bytes(998 * fetch_history.OFFSETS.size), None, 1)
        if number < 200:
            history.connection_gone(str(number))
        assert history.reserved <= fetch_history.PARTITIONS_MAX
        assert (history.overflow_ms is None) == (number < 250)
    assert list(history.fetchers) == [str(number) for number in range(200, 250)]


def test_refusals_and_lookups_keep_a_limited_number_of_short_names():
    kept = refusals.Refusals()
    for number in range(2 * refusals.ENTRIES_MAX):
        kept.note(context(0), ErrorCode.UNKNOWN_MEMBER_ID, group_id=f"{LONG}{number}", topic=LONG)
        kept.note_lookup(context(number), LONG)
    assert len(kept.errors) == len(kept.lookups) == refusals.ENTRIES_MAX
    assert max(len(repr(key)) for key in (*kept.errors, *kept.lookups)) < 1000


def test_the_member_history_forgets_old_changes_and_then_whole_groups():
    history = member_history.MemberHistory()
    change = member_history.MemberChange(0, "left", LONG, LONG, "/10.0.0.1", 1, "", LONG)
    for number in range(5000):
        history.note(str(number), change, [LONG] * 100)
        history.note("busy", change, ())
    assert history.size_bytes <= member_history.BYTES_MAX
    assert [len(history.of(name).changes) for name in ("0", "4999", "busy")] == [
        0,
        1,
        member_history.CHANGES_MAX,
    ]


def add_groups(wire, numbers):
    for number in numbers:
        partitions = [
            m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=index, committed_offset=number)
            for index in range(3)
        ]
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="orders", partitions=partitions)
        wire.send(m.OffsetCommitRequest(group_id=f"g{number}", topics=[topic]), 8)
        join = m.ConsumerGroupHeartbeatRequest(
            group_id=f"g{number}", member_id="m", rebalance_timeout_ms=60_000,
            subscribed_topic_names=["orders"], topic_partitions=[],
        )  # fmt: skip
        wire.send(join, 1)
    return {(wire.receive().topics[0].partitions[0].error_code, wire.receive().error_code) for _ in numbers}


def test_scrapes_do_not_pile_up_reads_at_a_disk_that_hangs(monkeypatch):
    reads = []
    monkeypatch.setattr(lag_times, "first_waiting", lambda *_: wait_for(reads.append))
    monkeypatch.setattr(
        lag_times, "_committed", lambda _: [("late", "orders", 0, 1), ("done", "orders", 0, 5)]
    )
    log = SimpleNamespace(local_log_start_offset=0)
    partition = SimpleNamespace(state=PartitionState.ONLINE, log=log, high_watermark=5, topic_id=b"id")
    replicas = SimpleNamespace(
        steps=StepRunner(), partitions=SimpleNamespace(by_name={("orders", 0): partition})
    )
    clock = SimpleNamespace(monotonic_ms=count(0, 100).__next__, wall_ms=lambda: 9000)
    services = SimpleNamespace(clock=clock, replicas=replicas)
    local = SimpleNamespace(services=services, batch_timestamps={}, lag_measurements=0)

    def scrape():
        rows = b"".join(part for part in lag_times.lag_time_rows(local) if part is not lag_times.WAITING)
        return json.loads(b"[%s]" % rows)

    assert [scrape() for _ in range(50)][-1] == [["done", "orders", 0, 0]]
    assert len(reads) == 4
    for finish in reads:
        finish(SimpleNamespace(max_timestamp=2000, is_transactional=False))
    assert (scrape()[0], local.lag_measurements) == (["late", "orders", 0, 7000], 0)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_with_10_000_lagging_groups_no_client_waits_for_samples_diagnoses_or_metrics(tmp_path):
    settings = {f"group.consumer.{name}session.timeout.ms": "3600000" for name in ("", "max.")}
    with (
        reserved_port() as port,
        console_broker(tmp_path, settings | {"metrics.listener": f"127.0.0.1:{port}"}) as broker,
        Wire(broker.port, 120) as wire,
    ):
        wire.make_topic("orders", 3)
        for index in range(300):
            wire.produce_values("orders", [b"x"] * 101, index % 3)
        wire.ask(m.FindCoordinatorRequest(key="g0"), 3)
        poll(lambda: wire.ask(m.ListGroupsRequest(), 4).error_code, (0).__eq__, "the coordinator")
        for first in range(0, 10_000, 100):
            assert add_groups(wire, range(first, first + 100)) == {(0, 0)}
        for number in range(2000):
            with Wire(broker.port, 120) as reader:
                reader.ask(fetch_request("orders", number), 12)

        scrapes_s = []

        def checked_groups():
            began_s = time.monotonic()
            status, text = Visitor(f"127.0.0.1:{port}")("/metrics")
            scrapes_s.append(time.monotonic() - began_s)
            assert (status, text.count("\nbarnabas_group_status{")) == (200, 10_000)
            return 10_000 - text.count('cause="not_checked"')

        def inspect():
            began_s = time.monotonic()
            assert explain(broker.bootstrap, "g7", "--min-duration", "0")["findings"]
            print(f"explain group: {time.monotonic() - began_s:.1f} s")
            assert "Groups not checked yet" in Visitor(broker.url)("/")[1]
            path = socket_path(str(broker.data_dir))
            poll(
                lambda: len(ask(path, "statistics", timeout_s=60)["lag_times"]), (30_000).__eq__, "lags", 300
            )
            poll(checked_groups, (10_000).__eq__, "the status of each group", 300, pause_s=15)
            time.sleep(25)  # at least one round of samples

        wait_s = 0
        with ThreadPoolExecutor() as pool:
            inspection = pool.submit(inspect)
            while not inspection.done():
                before_s = cpu_s(broker.pid)
                wire.end_offset("orders")
                wait_s = max(wait_s, cpu_s(broker.pid) - before_s)
                time.sleep(0.005)
            inspection.result()
        print(f"longest wait: {wait_s:.3f} s, slowness {slowness():.1f}")
        print("scrapes:", *(f"{scrape_s:.1f} s" for scrape_s in scrapes_s))
        assert wait_s < 0.25 * slowness()
        assert max(scrapes_s) < 10 * slowness()  # Prometheus's default timeout
