"""What Apache Kafka or an earlier release has done to a log, without writing today's notes."""

import os
import shutil
from unittest import mock

import pytest

from barnabas.controller import node_records
from barnabas.net import local_client
from barnabas.storage.log_manager import LogManager
from harness import kafka
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.releases import release_program
from harness.waiting import wait_until
from harness.wire import Wire
from tests.backup.support import run
from tests.cluster import requests
from tests.damage.files_on_disk import (
    PROMPT,
    TOPIC,
    append,
    batch,
    create,
    doctor,
    move_segments,
    segment,
    served,
    serving,
)

NO_CLEANER = "log.cleaner.enable=false"


@pytest.fixture
def data(tmp_path):
    """A compacted log with 200 keys, and a copy of it in `backup`."""
    with serving(tmp_path / "data", NO_CLEANER) as (_, wire):
        create(wire, cleanup_policy="compact,delete", min_cleanable_dirty_ratio="0", delete_retention_ms="0")
        append(wire, range(200))
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    return tmp_path / "data"


def take_from_backup(data, *options):
    return doctor(data, "--repair", "lossless", "--copy-from", data.parent / "backup/orders-0", *options)


def run_as_another_broker(data):
    """Leave what Apache Kafka does: a registration with a random incarnation id, and no lock file."""
    with mock.patch.object(node_records, "new_incarnation_id", return_value=os.urandom(16)):
        served(data, NO_CLEANER)
    (data / ".lock").unlink()


def has_value(data, offset):
    try:
        return any(b"value %03d" % offset in path.read_bytes() for path in data.glob("orders-0/*.log"))
    except FileNotFoundError:  # the cleaner has just replaced that segment
        return True


@pytest.mark.interop
@pytest.mark.java
@pytest.mark.parametrize("is_killed", [False, True])
def test_keys_that_apache_kafka_has_compacted_away_are_not_missed_and_do_not_return(
    data, tmp_path, caplog, is_killed
):
    settings = {"log.cleaner.backoff.ms": "50", "log.segment.delete.delay.ms": "0"}
    with (
        kafka.running(tmp_path / "kafka", data_dir=data, overrides=settings) as broker,
        Wire(broker.port) as wire,
    ):
        wait_until(lambda: not wire.fetch(TOPIC, 0).error_code, "a leader")
        for offset in range(30, 60):
            wire.append(TOPIC, build_batch([None], key=b"%03d" % offset))

        def is_compacted_away():
            wire.append(TOPIC, batch(999))
            return not segment(data, 30).exists() and not list(data.glob("orders-0/*.deleted"))

        wait_until(is_compacted_away, "the cleaner")
        if is_killed:
            broker.kill()
    assert "gone-segment" not in doctor(data)[1]
    take_from_backup(data)
    with serving(data, NO_CLEANER):
        pass
    assert ("are gone" in caplog.text, "gone-segment" in doctor(data)[1]) == (False, False)
    take_from_backup(data)
    assert not [offset for offset in range(30, 60) if has_value(data, offset)]


@pytest.mark.parametrize("is_offline", [False, True])
def test_notes_prove_nothing_after_another_broker_has_run(data, caplog, is_offline):
    run_as_another_broker(data)
    move_segments(data / "orders-0", data.parent / "away", 30)
    if is_offline:
        segment(data, 90).unlink()
    assert (served(data, NO_CLEANER) is None, "are gone" in caplog.text) == (is_offline, False)
    output = take_from_backup(data)[1]
    assert ("add --trust-copy" in output, "gone-segment" in output) == (is_offline, False)
    assert not has_value(data, 30)


@pytest.mark.extended
@pytest.mark.parametrize("is_gone", [True, False])
def test_a_restore_names_the_segment_that_a_plain_copy_has_lost(data, is_gone):
    copy, gap = data.parent / "backup", "the segments with offsets 30 to 59 are gone"
    move_segments(copy / "orders-0", data.parent / "away", *[30][:is_gone])
    code, output = doctor(data, "--restore", copy / "orders-0")
    assert (code, gap in output) == (0, is_gone), output
    done = run("restore", copy, data)
    assert (done.returncode, gap in done.stderr) == (0, is_gone), done.stderr


@pytest.mark.parametrize("accident", ["two starts fail early", "the lock file is deleted"])
def test_notes_still_count_if_only_barnabas_has_run(data, caplog, accident):
    move_segments(data / "orders-0", data.parent / "away", 30)
    if accident == "the lock file is deleted":
        (data / ".lock").unlink()
    for _ in range(2 * (accident == "two starts fail early")):
        with mock.patch.object(LogManager, "start", side_effect=KeyError), pytest.raises(KeyError):
            served(data, NO_CLEANER)
    assert "gone-segment" in doctor(data)[1]
    served(data, NO_CLEANER)
    assert "are gone" in caplog.text
    assert take_from_backup(data)[0] == 0
    assert len(served(data, NO_CLEANER)) == 200


@pytest.mark.extended
def test_missing_first_segments_come_back_only_on_trust_after_another_broker_has_run(data):
    move_segments(data / "orders-0", data.parent / "away", 0)
    assert served(data, NO_CLEANER)[0] == 30
    run_as_another_broker(data)
    served(data, NO_CLEANER)
    move_segments(data.parent / "away", data / "orders-0", 0)
    assert served(data, NO_CLEANER)[0] == 30
    assert len(list(data.glob("orders-0/*.quarantine"))) == 1
    assert "add --trust-copy" in take_from_backup(data)[1]
    assert take_from_backup(data, "--trust-copy")[0] == 0
    assert served(data, NO_CLEANER)[0] == 0


def is_compacting(data):
    statistics = local_client.ask(local_client.socket_path(str(data)), "statistics", timeout_s=60)
    return statistics["log_cleaner"] and statistics["log_cleaner"]["running"]


@pytest.mark.extended
def test_a_purge_that_release_0_12_0_left_unfinished_is_finished(data, tmp_path, caplog):
    slow_cleaner = {"log.cleaner.io.max.bytes.per.second": "100", "log.cleaner.backoff.ms": "20"}
    program = release_program("28bbe3d8", tmp_path)
    with (
        BarnabasBroker(tmp_path / "old", data_dir=data, overrides=slow_cleaner, program=program) as broker,
        Wire(broker.port) as wire,
    ):
        wait_until(lambda: is_compacting(data), "a compaction")
        assert not requests.result(wire.ask(requests.delete_records(TOPIC, 60), 2)).error_code
    assert segment(data, 0).exists()
    assert served(data, NO_CLEANER, *PROMPT)[0] == 60
    assert (segment(data, 0).exists(), list(data.glob("orders-0/*.quarantine"))) == (False, [])
    assert "were put before" not in caplog.text


@pytest.mark.extended
@pytest.mark.parametrize("start", [60, 190, 200])
def test_purged_segments_of_a_compacted_log_that_are_put_back_are_quarantined(data, start):
    with serving(data, NO_CLEANER) as (_, wire):
        assert not requests.result(wire.ask(requests.delete_records(TOPIC, start), 2)).error_code
    shutil.copy(segment(data.parent / "backup", 30), data / "orders-0")
    assert served(data, NO_CLEANER) == list(range(start, 200))
    assert len(list(data.glob("orders-0/*.quarantine"))) == 1


@pytest.mark.parametrize(
    "program",
    [
        pytest.param("Apache Kafka", marks=[pytest.mark.interop, pytest.mark.java]),
        pytest.param("ad984356", marks=pytest.mark.extended),
    ],
)
def test_another_broker_recovers_from_a_running_brokers_checkpoint_and_serves_every_record(tmp_path, program):
    overrides = {"log.flush.offset.checkpoint.interval.ms": "50"}
    with BarnabasBroker(tmp_path / "own", overrides=overrides) as own:
        with Wire(own.port) as wire:
            create(wire)
            append(wire, range(100))
        points = own.data_dir / "recovery-point-offset-checkpoint"
        wait_until(lambda: points.exists() and f"{TOPIC} 0 +99" in points.read_text(), "the checkpoint")
        own.kill()
    if program == "Apache Kafka":
        other = kafka.running(tmp_path / "other", data_dir=own.data_dir)
    else:
        other = BarnabasBroker(
            tmp_path / "other", data_dir=own.data_dir, program=release_program(program, tmp_path)
        )
    with other as broker, Wire(broker.port) as wire:
        wait_until(lambda: not wire.fetch(TOPIC, 0).error_code, "a leader", 60)
        assert all(
            b"value %03d" % offset in bytes(wire.fetch(TOPIC, offset).records) for offset in range(100)
        )
        assert "recovery-point-offset-checkpoint" not in broker.log_path.read_text()
