"""A data directory moves from Barnabas to Apache Kafka and back, and nothing is lost.

Each broker appends to what the other left and reads all of it from the start; kafka-dump-log checks
the log files in between. Producers keep their ids and sequences over both changes.
"""

import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches, parse_header, parse_records
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka, running
from harness.kafka_tools import dump_log
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster import requests
from tests.interop.takeover_writer import (
    JUDGED,
    PARTITIONS,
    TOPIC,
    Record,
    Writer,
    new_producer_id,
    wait_for_leaders,
)

pytestmark = [pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(900)]


def read_all(port: int, partition: int) -> Iterator[Record]:
    """Yield every record of a partition; its offsets must be 0, 1, 2..."""
    with Wire(port) as wire:
        end, offset = wire.end_offset(TOPIC, partition), 0
        while offset < end:
            data = wire.fetch(TOPIC, offset, partition=partition)
            assert data.error_code == 0, data
            records = data.records
            for position, _ in iter_batches(records, 0, len(records), allow_partial_tail=True):
                for record in parse_records(records, position, parse_header(records, position)):
                    if record.offset < offset:
                        continue
                    assert record.offset == offset
                    headers = tuple(
                        (name, None if value is None else bytes(value)) for name, value in record.headers
                    )
                    key = None if record.key is None else bytes(record.key)
                    value = None if record.value is None else bytes(record.value)
                    yield record.timestamp, key, value, headers
                    offset += 1


def check_all(port: int, writer: Writer) -> None:
    wait_for_leaders(port)
    for partition in range(PARTITIONS):
        assert list(read_all(port, partition)) == writer.stored[partition]


def topic_id(port: int) -> bytes:
    asked = [m.MetadataRequestMetadataRequestTopic(name=TOPIC)]
    with Wire(port) as wire:
        answer = wire.ask(m.MetadataRequest(topics=asked, allow_auto_topic_creation=False), 12)
    assert answer.topics[0].error_code == 0
    return bytes(answer.topics[0].topic_id)


def judge(data: Path) -> None:
    files = [path for path in sorted(data.glob("*-*/*")) if path.suffix in JUDGED]
    partitions = [path for path in files if not path.parent.name.startswith("__cluster_metadata")]
    assert sum(path.suffix == ".log" for path in partitions) > PARTITIONS, "nothing has rolled"
    dump_log(*partitions)
    dump_log(*(path for path in partitions if path.suffix in (".index", ".timeindex")), index_sanity=True)


def test_a_directory_moves_to_apache_kafka_and_back(tmp_path: Path) -> None:
    data = tmp_path / "data"
    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides={"node.id": "1"})
    writer = Writer()
    ours.start()
    with Wire(ours.port) as wire:
        wire.make_topic(TOPIC, PARTITIONS, segment_bytes="1048576")
        wire.make_topic("left-empty")
        wire.make_topic("deleted")
        asked = m.DeleteTopicsRequest(topic_names=["deleted"], timeout_ms=10_000)
        assert wire.ask(asked, 5).responses[0].error_code == 0
    writer.write(ours.port)
    identity = topic_id(ours.port)
    check_all(ours.port, writer)
    ours.stop()
    judge(data)

    with running(tmp_path / "kafka", data_dir=data) as theirs:
        check_all(theirs.port, writer)
        assert topic_id(theirs.port) == identity
        writer.write(theirs.port)
        check_all(theirs.port, writer)
        with Wire(theirs.port) as wire:
            assert new_producer_id(wire) > writer.producer_id
        said = theirs.log_path.read_text(errors="replace")
        # It always recovers its own metadata log.
        assert f"recovered for {TOPIC}" not in said, "a clean stop needs no recovery"
    judge(data)

    ours.start()
    try:
        check_all(ours.port, writer)
        assert topic_id(ours.port) == identity
        writer.write(ours.port)
        check_all(ours.port, writer)
        ours.stop()
    finally:
        ours.kill()
    judge(data)


@pytest.mark.slow
def test_kafka_and_barnabas_each_recover_the_directory_after_the_other_is_killed(tmp_path: Path) -> None:
    data = tmp_path / "data"
    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides={"node.id": "1"})
    writer = Writer()
    ours.start()
    with Wire(ours.port) as wire:
        wire.make_topic(TOPIC, PARTITIONS, segment_bytes="1048576")
    writer.write(ours.port)
    ours.kill()
    theirs = ApacheKafka(tmp_path / "kafka", data_dir=data)
    theirs.start()
    try:
        check_all(theirs.port, writer)
        writer.write(theirs.port)
        theirs.kill()
        ours.start()
        check_all(ours.port, writer)
        writer.write(ours.port)
        ours.stop()
        judge(data)
    finally:
        theirs.kill()
        ours.kill()


@pytest.mark.slow
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_kafka_starts_beside_a_quarantine_and_what_it_changes_is_no_damage(tmp_path: Path, end: str) -> None:
    def fill(port: int) -> None:
        with Wire(port) as wire:
            for topic in ("compacted", "deleted", "expired"):
                for number in range(12):
                    wire.append(
                        topic, build_batch([bytes(300_000)], key=b"%d" % (number % 2), timestamp=now_ms)
                    )

    data, now_ms = tmp_path / "data", time.time_ns() // 1_000_000
    overrides = {"node.id": "1", "log.cleaner.enable": "false", "log.flush.interval.messages": "1"}
    with BarnabasBroker(tmp_path / "ours", data_dir=data, overrides=overrides) as ours:
        with Wire(ours.port) as wire:
            configs = {"segment_bytes": "1048576", "file_delete_delay_ms": "0"}
            wire.make_topic("compacted", cleanup_policy="compact", min_cleanable_dirty_ratio="0", **configs)
            wire.make_topic("deleted", **configs)
            wire.make_topic("expired", retention_bytes="2000000", **configs)
        fill(ours.port)
        ours.kill()
        with max((data / "deleted-0").glob("*.log")).open("ab") as segment:
            segment.write(b"torn" * 30)
        ours.start()
        ours.kill()
        (kept,) = data.glob("*/*.quarantine")
        quick = {"log.initial.task.delay.ms": "0", "log.retention.check.interval.ms": "500"}
        theirs = ApacheKafka(
            tmp_path / "kafka", data_dir=data, overrides=quick | {"log.cleaner.backoff.ms": "200"}
        )
        theirs.start()
        try:
            with Wire(theirs.port) as wire:
                for topic in ("compacted", "deleted", "expired"):
                    wait_until(lambda topic=topic: not wire.fetch(topic, 12).error_code, "a leader")
            fill(theirs.port)
            with Wire(theirs.port) as wire:
                assert not requests.result(wire.ask(requests.delete_records("deleted", 7), 2)).error_code
            wait_until(lambda: not (data / f"expired-0/{0:020d}.log").exists(), "retention")
            cleaned = data / "cleaner-offset-checkpoint"
            wait_until(lambda: "compacted 0 " in cleaned.read_text(), "compaction")
            getattr(theirs, end)()
        finally:
            theirs.kill()
        start = 7
        if end == "kill":  # Kafka may not have checkpointed DeleteRecords, so ask it what it kept
            copy = shutil.copytree(data, tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock"))
            again = ApacheKafka(tmp_path / "again", data_dir=copy)
            again.start()
            try:
                with Wire(again.port) as wire:
                    wait_until(lambda: not wire.fetch("deleted", 7).error_code, "a leader")
                    start = wire.fetch("deleted", 7).log_start_offset
            finally:
                again.kill()
        ours.start()
        with Wire(ours.port) as wire:
            assert [wire.end_offset(topic) for topic in ("compacted", "deleted", "expired")] == [24] * 3
            assert wire.fetch("deleted", 7).log_start_offset == start
        assert "ERROR" not in ours.log_path.read_text()
    assert kept.read_bytes() == b"torn" * 30
