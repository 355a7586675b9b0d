"""Nothing expires by accident: after a backfill, before a group has read it, or under a wrong clock."""

import errno
import os
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from barnabas.base import broker_files
from barnabas.config.definitions import BrokerConfigs
from barnabas.metadata.topic_configs import topic_log_config
from barnabas.protocol import messages as m
from barnabas.server.broker import StartError
from barnabas.server.downtime import ClockReading
from barnabas.storage.retention import RetentionRules
from barnabas.tiered.history import is_expired
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.aging import DAY_MS, HOUR_MS, MINUTE_MS, YEAR_MS, AgingBroker, SettableClock

STRICT = "compatibility.strict=true"
FOR_EVER = {"retention_ms": "-1"}


def backfill(broker, topic, **configs):
    broker.create(topic, **configs)
    assert not broker.produce(topic, b"old", ahead_ms=-30 * DAY_MS).error_code


def segment_of(directory, topic):
    return directory / f"{topic}-0" / f"{0:020d}.log"


# Old timestamps


def test_a_backfill_stays_after_its_write_for_the_retention_or_a_week(tmp_path):
    days = {"default": None, "shorter": 2, "same": 7, "longer": 20}
    with AgingBroker(tmp_path) as broker:

        def kept():
            broker.check_everything()
            return {topic for topic in days if broker.start_offset(topic) == 0}

        for topic, count in days.items():
            backfill(broker, topic, **({"retention_ms": str(count * DAY_MS)} if count else {}))
        assert kept() == set(days)
        broker.advance(6 * DAY_MS)
        assert kept() == {"default", "same", "longer"}
        broker.advance(DAY_MS)
        assert not kept()


@pytest.mark.parametrize("seed", range(5))
def test_a_longer_retention_never_expires_a_segment_that_a_shorter_one_keeps(seed):
    chance, now_ms = Random(seed), 1000 * DAY_MS
    rules, brokers = RetentionRules(now_ms=now_ms), BrokerConfigs(broker={}, cluster={}, static={})
    values = [*sorted({0, 7 * DAY_MS, *(chance.randrange(90 * DAY_MS) for _ in range(20))}), -1]
    configs = [topic_log_config({"retention.ms": str(ms)}, brokers, counts_writes=True) for ms in values]
    configs.insert(values.index(7 * DAY_MS), topic_log_config({}, brokers, counts_writes=True))
    outcomes = set()
    for _ in range(500):
        largest, written = (now_ms - int(chance.triangular(-9, 99, 0) * DAY_MS) for _ in range(2))
        segment = SimpleNamespace(max_timestamp=largest, modified_ms=written)
        expired = [is_expired(segment, config, rules) for config in configs]
        assert expired == sorted(expired, reverse=True), segment
        outcomes.add(sum(expired))
    assert len(outcomes) > 10


@pytest.mark.parametrize(("overrides", "is_temporary"), [([STRICT], False), ([], True)])
def test_a_backfill_expires_as_in_kafka_on_a_strict_or_temporary_broker(tmp_path, overrides, is_temporary):
    with AgingBroker(tmp_path, *overrides, is_temporary=is_temporary) as broker:
        backfill(broker, "copied")
        broker.check_everything()
        assert broker.start_offset("copied") == 1


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_restart_is_no_write(tmp_path, is_clean):
    with AgingBroker(tmp_path) as broker:
        backfill(broker, "idle")
        long_ago = broker.clock.wall_ms() / 1000 - 8 * 86_400
        os.utime(segment_of(tmp_path, "idle"), (long_ago, long_ago))
    if not is_clean:
        (tmp_path / ".kafka_cleanshutdown").unlink()
    with AgingBroker(tmp_path) as broker:
        broker.check_everything()
        assert broker.start_offset("idle") == 1


def test_a_file_time_from_a_wrong_clock_does_not_block_retention(tmp_path):
    with AgingBroker(tmp_path) as broker:
        for topic, ahead_ms in ("skewed", HOUR_MS), ("wrong", YEAR_MS):
            backfill(broker, topic)
            os.utime(segment_of(tmp_path, topic), ((broker.clock.wall_ms() + ahead_ms) / 1000,) * 2)
        broker.check_everything()
        assert (broker.start_offset("skewed"), broker.start_offset("wrong")) == (0, 1)


# Committed offsets


def leave_for_eight_days(broker):
    """Return the groups that still have their offset."""
    broker.create("kept", **FOR_EVER)
    broker.create("emptied")
    for topic in ("kept", "emptied"):
        broker.produce(topic, b"read", b"unread")
    commits = {
        "behind": ("kept", 1),
        "at the end": ("kept", 2),
        "at the end of an empty log": ("emptied", 2),
        "too late": ("emptied", 1),
        "beyond the end": ("kept", 3),
    }
    for group, (topic, offset) in commits.items():
        broker.commit(group, topic, offset)
    broker.advance(8 * DAY_MS)
    broker.check_everything()
    broker.advance(11 * MINUTE_MS)
    wait_until(lambda: not broker.committed("beyond the end") and not broker.committed("too late"), "expiry")
    broker.advance(11 * MINUTE_MS)  # every shard has been scanned
    return [group for group in commits if broker.committed(group)]


WITHIN_THEIR_LOGS = ["behind", "at the end", "at the end of an empty log"]


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("minutes", [None, 10080, 11000])
def test_an_offset_stays_while_it_is_within_its_log(tmp_path, minutes):
    with AgingBroker(tmp_path, *([f"offsets.retention.minutes={minutes}"] if minutes else [])) as broker:
        assert leave_for_eight_days(broker) == WITHIN_THEIR_LOGS
        with Wire(broker.port) as wire:
            assert b"unread" in bytes(wire.fetch("kept", broker.committed("behind")["kept"]).records)


def test_a_commit_that_asks_for_more_than_the_default_keeps_no_less(tmp_path):
    with AgingBroker(tmp_path) as broker:
        broker.create("kept", **FOR_EVER)
        broker.until_served(m.FindCoordinatorRequest(key="any"), 3)
        partitions = [m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=0)]
        topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name="kept", partitions=partitions)]
        for group, days in ("less", 6), ("more", 8):
            request = m.OffsetCommitRequest(group_id=group, retention_time_ms=days * DAY_MS, topics=topics)
            broker.until_served(request, 4, lambda response: response.topics[0].partitions[0])
        broker.advance(9 * DAY_MS)
        wait_until(lambda: not broker.committed("less"), "expiry")
        broker.advance(11 * MINUTE_MS, 2)
        assert broker.committed("more") == {"kept": 0}


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize(
    ("overrides", "is_temporary"),
    [(["offsets.retention.minutes=10079"], False), ([STRICT], False), ([], True)],
)
def test_offsets_expire_as_in_kafka_below_the_default_or_on_a_strict_or_temporary_broker(
    tmp_path, overrides, is_temporary
):
    with AgingBroker(tmp_path, *overrides, is_temporary=is_temporary) as broker:
        assert leave_for_eight_days(broker) == []


def test_an_offset_that_retention_has_passed_expires_although_the_topic_is_in_use(tmp_path):
    with AgingBroker(tmp_path) as broker:
        broker.create("busy", segment_ms=str(DAY_MS))
        broker.produce("busy", b"read", b"unread")
        broker.commit("passed", "busy", 1)
        broker.commit("at the start", "busy", 2)
        broker.advance(DAY_MS, 4)
        broker.produce("busy", b"new")
        broker.advance(DAY_MS, 4)
        broker.check_everything()
        assert broker.start_offset("busy") == 2
        broker.advance(11 * MINUTE_MS, 2)
        wait_until(lambda: not broker.committed("passed"), "expiry")
        assert broker.committed("at the start") == {"busy": 2}


def test_abandoned_offsets_expire_before_they_fill_the_coordinator(tmp_path):
    with AgingBroker(tmp_path) as broker:
        assert leave_for_eight_days(broker) == WITHIN_THEIR_LOGS
        limit = broker.broker.services.groups.runtime.state_limit
        limit.bytes_max = limit.used_bytes * 2 + 2
        broker.advance(11 * MINUTE_MS)
        wait_until(lambda: not all(map(broker.committed, WITHIN_THEIR_LOGS)), "expiry")
        broker.advance(11 * MINUTE_MS)
        assert broker.committed("behind"), "an offset with records after it goes last"
        limit.bytes_max = limit.used_bytes * 2
        broker.advance(11 * MINUTE_MS)
        wait_until(lambda: not broker.committed("behind"), "expiry")


# A clock that is ahead at startup


def booted(directory, ahead_ms, **options):
    clock = SettableClock(0)
    clock.stepped_ms = ahead_ms
    return AgingBroker(directory, clock=clock, **options)


@pytest.fixture
def used(tmp_path):
    with AgingBroker(tmp_path) as broker:
        broker.create("orders")
        broker.produce("orders", b"v")
        broker.commit("billing", "orders", 1)
    return tmp_path


def has_everything(broker):
    broker.check_everything()
    return broker.start_offset("orders") == 0 and broker.committed("billing") == {"orders": 1}


def test_a_long_downtime_holds_expiry_for_an_hour_that_restarts_neither_end_nor_extend(used, caplog):
    for minutes in (0, 30):
        with booted(used, YEAR_MS + minutes * MINUTE_MS) as broker:
            assert has_everything(broker)
    assert caplog.text.count("this broker last ran at about") == 2
    with booted(used, YEAR_MS + 61 * MINUTE_MS) as broker:
        broker.check_everything()
        assert broker.start_offset("orders") == 1


def test_a_backfill_during_the_hold_survives_a_restart(used):
    with booted(used, 10 * DAY_MS) as broker:
        backfill(broker, "copied")
        os.utime(segment_of(used, "copied"), (broker.clock.wall_ms() / 1000,) * 2)
    with booted(used, 10 * DAY_MS + 5 * MINUTE_MS) as broker:
        broker.check_everything()
        assert broker.start_offset("copied") == 0


def test_the_hold_ends_in_a_broker_that_keeps_running(used):
    with booted(used, YEAR_MS) as broker:
        assert all(has_everything(broker) for _ in range(5))
        broker.check_everything()
        broker.check_everything()
        assert broker.start_offset("orders") == 1


def test_a_clock_that_is_corrected_and_wrong_again_at_the_next_boot_gets_another_hold(used):
    with booted(used, YEAR_MS) as broker:
        broker.clock.stepped_ms = 0
        assert has_everything(broker)
        wait_until(
            lambda: len(set((used / broker_files.CLOCK.name).read_text().split())) == 1, "the corrected time"
        )
    with booted(used, YEAR_MS + 2 * HOUR_MS) as broker:
        assert has_everything(broker)


def test_a_restart_soon_after_a_step_keeps_the_hold(used):
    with booted(used, 0) as broker:
        broker.clock.stepped_ms = YEAR_MS
        assert has_everything(broker)
    with booted(used, YEAR_MS + 20 * MINUTE_MS) as broker:
        assert has_everything(broker)


def test_without_the_file_the_last_metadata_record_tells_the_downtime(used):
    (used / broker_files.CLOCK.name).unlink()
    with booted(used, YEAR_MS) as broker:
        assert has_everything(broker)
        assert not (used / broker_files.EXPIRY_HOLD.name).exists()


@pytest.mark.parametrize("content", [b"", b"\0" * 28, b"12 x\n", b"9900000000000 1700000000000\n"])
def test_a_corrupt_file_holds_expiry_although_the_last_record_has_the_wrong_time_too(used, content, caplog):
    with booted(used, YEAR_MS) as broker:
        assert has_everything(broker)
    (used / broker_files.CLOCK.name).write_bytes(content)
    with booted(used, YEAR_MS + 20 * MINUTE_MS) as broker:
        broker.advance(11 * MINUTE_MS)
        wait_until(lambda: "will then lose records: orders (retention)" in caplog.text, "retention's check")
        assert (broker.start_offset("orders"), broker.committed("billing")) == (0, {"orders": 1})
        (used / broker_files.EXPIRY_HOLD.name).unlink()
        broker.check_everything()
        assert broker.start_offset("orders") == 1


def test_a_corrupt_file_stops_startup_if_the_hold_cannot_be_written(used):
    with booted(used, YEAR_MS) as broker:
        assert has_everything(broker)
    file = used / broker_files.CLOCK.name
    file.write_bytes(corrupt := bytes(28))
    full = OSError(errno.ENOSPC, "No space left on device")
    with patch("barnabas.storage.expiry_hold_file.write_file_durably", side_effect=full):
        with pytest.raises(StartError, match=r"No space left.* delete .*barnabas-clock"):
            booted(used, YEAR_MS + 20 * MINUTE_MS).stop()
        assert file.read_bytes() == corrupt
        file.unlink()
        booted(used, YEAR_MS + 20 * MINUTE_MS).stop()


def test_the_hold_applies_on_a_full_disk(used):
    with booted(used, YEAR_MS) as broker:
        broker.create("sized", retention_bytes="0")
        broker.produce("sized", b"v")
        broker.broker.services.logs.directories[0].is_full = True
        broker.broker._space._check = lambda _: None
        broker.advance(6 * MINUTE_MS)
        wait_until(lambda: broker.start_offset("sized") == 1, "retention by size")
        assert broker.start_offset("orders") == 0
        broker.advance(HOUR_MS)
        wait_until(lambda: broker.start_offset("orders") == 1, "the end of the hold")


@pytest.mark.parametrize(("ahead_ms", "is_temporary"), [(20 * HOUR_MS, False), (YEAR_MS, True)])
def test_a_night_or_a_temporary_broker_gets_no_hold(tmp_path, ahead_ms, is_temporary, caplog):
    with AgingBroker(tmp_path) as broker:
        broker.create("brief", retention_ms=str(HOUR_MS))
        broker.produce("brief", b"v")
    with booted(tmp_path, ahead_ms, is_temporary=is_temporary) as broker:
        broker.check_everything()
        assert broker.start_offset("brief") == 1
    assert "last ran" not in caplog.text


def test_a_transaction_times_out_during_the_hold(used):
    with booted(used, YEAR_MS) as broker:
        producer = broker.init_producer("open")
        broker.add_to_transaction("open", "orders", producer)
        broker.advance(2 * MINUTE_MS)
        wait_until(lambda: broker.transaction_state("open") == "CompleteAbort", "the timeout")


@pytest.mark.parametrize(
    ("stored", "now_ms", "reading"),
    [
        ((0, 0), DAY_MS, (DAY_MS, DAY_MS)),
        ((0, 0), DAY_MS + 1, (0, DAY_MS + 1)),
        ((0, YEAR_MS), YEAR_MS + HOUR_MS - 1, (0, YEAR_MS)),
        ((0, YEAR_MS), YEAR_MS + HOUR_MS, (YEAR_MS + HOUR_MS,) * 2),
        ((0, YEAR_MS), 2 * YEAR_MS, (YEAR_MS, 2 * YEAR_MS)),
        ((0, YEAR_MS), HOUR_MS, (HOUR_MS, HOUR_MS)),
        ((0, YEAR_MS), YEAR_MS - HOUR_MS, (0, YEAR_MS - HOUR_MS)),
        ((YEAR_MS, YEAR_MS), 0, (0, 0)),
    ],
)
def test_the_reading_at_startup(stored, now_ms, reading):
    assert ClockReading(*stored).at_startup(now_ms) == reading
