"""What Apache Kafka can and cannot do with tiered data."""

import pytest

from barnabas.base.errors import ErrorCode
from harness.batches import build_batch
from harness.kafka import ApacheKafka
from harness.kafka_tools import DUMP_LOG, run_tool, shared_tools
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.java, pytest.mark.timeout(600)]

CONSUME_ALL = ("--topic=t", "--partition=0", "--offset=earliest", "--max-messages=4")


def test_kafka_dump_log_reads_a_remote_chunk_and_kafka_serves_only_the_local_records(tmp_path):
    with tiered_broker(tmp_path) as broker, TieredWire(broker.port, 60) as wire:
        wire.make_topic("t", **TIERED, retention_ms="-1")
        for _ in range(4):
            wire.append("t", build_batch([bytes(3000)]))
        wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == 3, "the upload")
    (chunk,) = tmp_path.glob("store/**/*.log")
    assert shared_tools().run(DUMP_LOG, "--files", str(chunk)).out.count("isvalid: true") == 3

    with (
        ApacheKafka(tmp_path / "kafka", data_dir=broker.data_dir) as kafka,
        TieredWire(kafka.port, 60) as wire,
    ):
        assert (
            wait_until(lambda: wire.fetch("t", 3).records, "the local records")[16:]
            == build_batch([bytes(3000)])[16:]
        )
        assert wire.fetch("t", 0).error_code == ErrorCode.OFFSET_OUT_OF_RANGE

    with broker:
        consumed = run_tool(
            "org.apache.kafka.tools.consumer.ConsoleConsumer",
            "--bootstrap-server",
            broker.bootstrap,
            *CONSUME_ALL,
        )
        assert consumed.stdout.splitlines() == ["\0" * 3000] * 4
