"""A data directory moves from Barnabas to Apache Kafka and back, and nothing is lost.

Each broker appends to what the other left and reads all of it from the start; kafka-dump-log checks
the log files in between. Producers keep their ids and sequences over both changes.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches, parse_header, parse_records
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka, running
from harness.kafka_tools import dump_log
from harness.wire import Wire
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
