"""Record tests/golden/log with a real Apache Kafka.

It is one partition's directory after a clean shutdown, with small segments, a dense index and batches of
every kind. `tests/golden/test_log.py` appends the same batches to our log and compares every file.
"""

import random
import shutil
import time
from contextlib import closing
from pathlib import Path

from barnabas.protocol import messages
from barnabas.protocol.record_batch_builder import BatchBuilder
from harness.kafka import running
from harness.wire import Wire
from tests.support.recording_client import RecordingClient

TOPIC = "golden"
CONFIGS = {
    "internal.segment.bytes": "4096",
    "index.interval.bytes": "300",
    "segment.ms": "600000",
    "retention.ms": "-1",
    "file.delete.delay.ms": "60000",
}
FIRST_TIMESTAMP = 1_700_000_000_000


def produce(connection: Wire, batch: bytes, transactional_id: str | None = None) -> None:
    partition = messages.ProduceRequestPartitionProduceData(index=0, records=batch)
    topic = messages.ProduceRequestTopicProduceData(name=TOPIC, partition_data=[partition])
    request = messages.ProduceRequest(
        transactional_id=transactional_id, acks=-1, timeout_ms=10_000, topic_data=[topic]
    )
    answer = connection.ask(request, 9)
    code = answer.responses[0].partition_responses[0].error_code
    assert code == 0, f"produce was refused with {code}"


def end_transaction(connection: Wire, producer_id: int, commit: bool) -> None:
    topic = messages.WriteTxnMarkersRequestWritableTxnMarkerTopic(name=TOPIC, partition_indexes=[0])
    marker = messages.WriteTxnMarkersRequestWritableTxnMarker(
        producer_id=producer_id,
        producer_epoch=0,
        transaction_result=commit,
        topics=[topic],
        coordinator_epoch=3,
    )
    answer = connection.ask(messages.WriteTxnMarkersRequest(markers=[marker]), 1)
    code = answer.markers[0].topics[0].partitions[0].error_code
    assert code == 0, f"the marker was refused with {code}"


def send_everything(connection: Wire) -> None:
    random_source = random.Random(20)
    sequences = {7: 0, 9: 0, 11: 0, 13: 0}
    timestamp = FIRST_TIMESTAMP
    for number in range(120):
        timestamp += random_source.choice((-50, 0, 1, 40, 40, 900))
        if number == 70:
            timestamp += 700_000  # older than segment.ms: rolls by record time
        producer_id = random_source.choice((-1, -1, 7, 9, 11, 13))
        transactional = producer_id in (11, 13)
        options = {}
        if producer_id >= 0:
            options = {
                "producer_id": producer_id,
                "producer_epoch": 0,
                "base_sequence": sequences[producer_id],
                "is_transactional": transactional,
            }
        builder = BatchBuilder(**options)
        records = random_source.randrange(1, 4)
        for record in range(records):
            value = bytes(random_source.randrange(60))
            builder.append(timestamp=timestamp + record % 2, key=b"k%d" % number, value=value)
        if number % 29 == 28:
            builder.append(timestamp=timestamp, key=None, value=bytes(800))
            records += 1
        if producer_id >= 0:
            sequences[producer_id] += records
        produce(connection, builder.build(), f"transaction-{producer_id}" if transactional else None)
        if transactional and random_source.randrange(3) == 0:
            end_transaction(connection, producer_id, commit=random_source.randrange(2) == 0)


def record(folder: Path) -> None:
    target = Path(__file__).parents[1] / "log"
    overrides = {"transaction.partition.verification.enable": "false"}
    with (
        running(folder / "kafka", overrides=overrides) as broker,
        closing(RecordingClient(broker.port)) as asker,
    ):
        asker.make_topic(TOPIC, **CONFIGS)
        send_everything(asker.wire)
        time.sleep(1)
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(broker.data_dir / f"{TOPIC}-0", target)
