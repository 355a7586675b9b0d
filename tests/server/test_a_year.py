"""One broker lives through a year of changing clients, groups and topics, and of steps of its clock."""

import gc
import logging
import os
import sys
from random import Random

import pytest

from barnabas.operations.web.scrape import Scraper
from harness.share import ACCEPT, ShareRequests, acquired
from harness.waiting import poll, wait_until
from harness.wire import Wire
from tests.support.aging import DAY_MS, HOUR_MS, MINUTE_MS, YEAR_MS, AgingBroker, Member

RETENTION_DAYS = 7
"""The default for records, committed offsets and transactional ids."""


def work(broker, day, events_id):
    """Write offset `day` of `events`, and use a new topic, group, transactional id and client id."""
    name = f"day-{day}"
    broker.create(name)
    assert broker.produce("events", b"v" * 1000, **broker.init_producer(name)).base_offset == day
    assert not broker.produce(name, b"v").error_code
    assert not broker.produce("table", b"v" * 1000, key=name.encode()).error_code
    for group in name, "lasting":
        member = Member(broker, group, "events")
        with member.wire:
            assert member.fetch(day).records
            for _ in range(10):
                member.commit(day + 1, metadata="m" * 4000)
    with Wire(broker.port, client_id=name) as wire:
        share = ShareRequests("shared", name, events_id)
        broker.until_served(share.heartbeat(0, ["events"]), 1)
        for first, last, _ in acquired(wire.ask(share.fetch(max_wait_ms=100), 1)):
            assert not wire.ask(share.acknowledge((first, last, ACCEPT)), 1).error_code
        if day >= 3:
            wire.delete_topic(f"day-{day - 3}")
            assert not broker.produce("table", None, key=f"day-{day - 3}".encode()).error_code


def pass_the_day(broker, chance):
    """Advance the wall clock by a day, during which it may be wrong or the machine may sleep."""
    clock = broker.clock
    ends_ms = clock.wall_ms() + DAY_MS
    broker.advance(MINUTE_MS, 2)
    step_ms, checks = chance.choice([(0, 0), (0, 0), (YEAR_MS, 4), (-HOUR_MS, 4), (-YEAR_MS, 12)])
    clock.stepped_ms += step_ms
    broker.advance(11 * MINUTE_MS, checks)
    clock.stepped_ms += chance.choice([0, 0, 9 * HOUR_MS]) - step_ms
    broker.advance((ends_ms - clock.wall_ms()) // 6, 6)


def check_nothing_is_deleted_early(broker, day):
    oldest = max(0, day + 2 - RETENTION_DAYS)
    assert broker.start_offset("events") <= oldest
    assert broker.committed(f"day-{oldest}") == {"events": oldest + 1}
    assert broker.committed("lasting") == {"events": day + 1}
    assert f"day-{oldest}" in broker.transactional_ids()


def wait_for_cleaner(broker):
    logs = broker.broker.services.logs.registry.logs
    wait_until(lambda: not any(log.cleaning for log in list(logs.values())), "compaction")


def sizes(broker, data):
    for _ in range(5):
        wait_for_cleaner(broker)
        broker.advance(MINUTE_MS)
    files = poll(
        lambda: {str(path): path.stat().st_size for path in data.rglob("*")},
        bool,
        "the files",
        retry_on=FileNotFoundError,
    )
    scraper = Scraper(broker.broker.local_socket_path, os.getpid(), status_wait_s=60)
    series = sum(len(family.samples) for family in scraper.collect())
    gc.collect()
    return {
        "memory blocks": sys.getallocatedblocks(),
        "descriptors": len(os.listdir("/dev/fd")),
        "files": len(files),
        "metric series": series,
        "largest notes": max(
            (size for path, size in files.items() if path.endswith(".barnabas-segments")), default=0
        ),
        "bytes that a restart replays": sum(
            size
            for path, size in files.items()
            if "/__" in path and path.endswith(".log") and "__cluster_metadata" not in path
        ),
    }


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_year_levels_off_and_deletes_nothing_early(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.ERROR, "barnabas")  # pytest keeps each line
    # These histories of clients have bounds that three clients a day would need years to reach.
    monkeypatch.setattr("barnabas.coordinator.model.history.BYTES_MAX", 100_000)
    monkeypatch.setattr("barnabas.fetch.history._CLOSED_MAX", 100)
    monkeypatch.setattr("barnabas.handlers.refusals.ENTRIES_MAX", 100)
    chance, measured = Random(1), []
    with AgingBroker(tmp_path) as broker:
        events_id = broker.create("events", segment_ms=str(HOUR_MS))
        broker.create("table", cleanup_policy="compact", segment_ms=str(HOUR_MS))
        for day in range(365):
            work(broker, day, events_id)
            pass_the_day(broker, chance)
            wait_for_cleaner(broker)
            check_nothing_is_deleted_early(broker, day)
            if day % 10 == 0:
                measured.append(sizes(broker, tmp_path))
                print(day, measured[-1])
        assert broker.start_offset("events") >= 364 - RETENTION_DAYS
    with AgingBroker(tmp_path, clock=broker.clock) as restarted:
        check_nothing_is_deleted_early(restarted, 364)
    assert not caplog.records
    # Files and bytes rise and fall with each compaction. Steady growth would double the peak.
    for name in measured[0]:
        first_half, second_half = (max(one[name] for one in part) for part in (measured[:19], measured[19:]))
        assert second_half <= first_half * (1.01 if name == "memory blocks" else 1.25), name
