"""A directory with transactions moves between the brokers, and each transaction ends as it would have.

Some are finished, some open, and one is decided but has no markers: what the broker wrote after the decision
is truncated, as if it had died at that point.
"""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, IsolationLevel, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness import toolchain
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka
from harness.waiting import poll, wait_until
from harness.wire import Wire
from tests.interop.retrying import DEADLINE_S, RETRIABLE, Broker, ask, find

pytestmark = [pytest.mark.interop, pytest.mark.java, pytest.mark.slow, pytest.mark.timeout(300)]

TOPIC = "handed-over"

FORGOTTEN_AFTER_S = 20
WITH_MARKER = 2
"""The end offset of a partition with one record and its transaction marker."""

LONG_MS = 600_000
SHORT_MS = 8_000


class Producing:
    """A transactional producer that continues on whichever broker is running.

    Each has its own partition, so that its outcome can be read.
    """

    def __init__(self, name: str, partition: int, timeout_ms: int = LONG_MS) -> None:
        self.name = name
        self.partition = partition
        self.timeout_ms = timeout_ms
        self.producer_id = -1
        self.epoch = -1
        self.sequence = 0

    def begin(self, broker: Broker) -> None:
        """Get a producer id and the next epoch, which aborts any open transaction."""
        found = ask(
            broker,
            5,
            m.InitProducerIdRequest(transactional_id=self.name, transaction_timeout_ms=self.timeout_ms),
        )
        assert found.error_code == 0, found
        self.producer_id, self.epoch, self.sequence = found.producer_id, found.producer_epoch, 0

    def write(self, broker: Broker, value: str) -> None:
        """Write one record, which also adds the partition to the transaction (KIP-890)."""
        built = build_batch(
            [f"{self.name} {value}".encode()],
            timestamp=int(time.time() * 1000),
            producer_id=self.producer_id,
            producer_epoch=self.epoch,
            base_sequence=self.sequence,
            is_transactional=True,
        )
        partition = m.ProduceRequestPartitionProduceData(index=self.partition, records=built)
        topic = m.ProduceRequestTopicProduceData(name=TOPIC, partition_data=[partition])
        request = m.ProduceRequest(transactional_id=self.name, acks=-1, timeout_ms=30_000, topic_data=[topic])
        code = poll(
            lambda: self._produce(broker, request), lambda code: code not in RETRIABLE, self.name, DEADLINE_S
        )
        assert code == 0, f"{self.name} is answered {code}"
        self.sequence += 1

    @staticmethod
    def _produce(broker: Broker, request: m.ProduceRequest) -> int:
        answer = ask(broker, 12, request)
        return int(answer.responses[0].partition_responses[0].error_code)

    def end(self, broker: Broker, *, commit: bool) -> None:
        found = ask(
            broker,
            5,
            m.EndTxnRequest(
                transactional_id=self.name,
                producer_id=self.producer_id,
                producer_epoch=self.epoch,
                committed=commit,
            ),
        )
        assert found.error_code == 0, found
        self.producer_id, self.epoch, self.sequence = found.producer_id, found.producer_epoch, 0


def read_committed(broker: Broker, partition: int, until: str) -> list[str]:
    reader = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "log_level": 0,
        }
    )
    reader.assign([TopicPartition(TOPIC, partition, 0)])
    values: list[str] = []
    deadline = time.monotonic() + DEADLINE_S
    try:
        while until not in values:
            assert time.monotonic() < deadline, f"{until!r} does not come; {values}"
            message = reader.poll(0.2)
            if message is not None and message.error() is None:
                values.append(message.value().decode())
    finally:
        reader.close()
    return values


def end_offset(broker: Broker, partition: int, level: IsolationLevel) -> int:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    asked = {TopicPartition(TOPIC, partition): OffsetSpec.latest()}
    (found,) = admin.list_offsets(asked, isolation_level=level).values()
    offset: int = found.result(30).offset
    return offset


def wait_until_nothing_is_open(broker: Broker, partition: int) -> None:
    wait_until(
        lambda: end_offset(broker, partition, IsolationLevel.READ_COMMITTED) >= WITH_MARKER,
        "the abort",
        DEADLINE_S,
    )


def forgets_marker(broker: Broker, partition: int) -> bool:
    """Return whether Apache Kafka skipped the marker, mistaking a still leaderless partition for deleted.

    That can happen at startup. The same producer's next marker then ends both transactions.
    """
    if isinstance(broker, BarnabasBroker):
        return False
    deadline = time.monotonic() + FORGOTTEN_AFTER_S
    while end_offset(broker, partition, IsolationLevel.READ_UNCOMMITTED) < WITH_MARKER:
        if time.monotonic() > deadline:
            return "these partitions are likely deleted already" in broker.log_path.read_text()
        time.sleep(0.2)
    return False


def cut_last_batch(directory: Path) -> None:
    """Remove the last batch of a closed log, and the checkpoints of its end."""
    segment = max(directory.glob("*.log"))
    data = segment.read_bytes()
    *_, (last, _) = iter_batches(data)
    segment.write_bytes(data[:last])
    for checkpoint in directory.parent.glob("*-offset-checkpoint"):
        checkpoint.unlink()


def kill_behind_a_decision(broker: Broker, decided: Producing) -> None:
    """Commit, then remove the marker and the completion record, leaving only the decision."""
    decided.end(broker, commit=True)
    # Apache Kafka responds before it writes the markers.
    described = m.DescribeTransactionsRequest(transactional_ids=[decided.name])
    with Wire(broker.port) as wire:
        wait_until(
            lambda: wire.ask(described, 0).transaction_states[0].transaction_state == "CompleteCommit",
            "the completion record",
        )
    broker.kill()
    segments = broker.data_dir.glob("__transaction_state-*/*.log")
    (coordinator,) = {one.parent for one in segments if decided.name.encode() in one.read_bytes()}
    cut_last_batch(coordinator)
    cut_last_batch(broker.data_dir / f"{TOPIC}-{decided.partition}")


def brokers(tmp_path: Path, *, to_kafka: bool) -> tuple[Broker, Broker]:
    data = tmp_path / "data"
    overrides = {"transaction.state.log.num.partitions": "50", "offsets.topic.num.partitions": "50"}
    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides={"node.id": "1", **overrides})
    theirs = ApacheKafka(tmp_path / "kafka", data_dir=data, overrides=overrides)
    return (ours, theirs) if to_kafka else (theirs, ours)


@pytest.fixture(params=[True, False], ids=["to_kafka", "from_kafka"])
def both(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[tuple[Broker, Broker]]:
    toolchain.kafka_classpath()
    pair = brokers(tmp_path, to_kafka=request.param)
    yield pair
    for broker in pair:
        broker.kill()


def test_transactions_end_correctly_after_the_directory_moves_to_or_from_kafka(
    both: tuple[Broker, Broker],
) -> None:
    first, second = both
    names = ("finished", "dropped", "goes-on", "is-fenced", "is-late", "is-decided")
    finished, dropped, goes_on, is_fenced, is_late, is_decided = producers = [
        Producing(name, number, SHORT_MS if name == "is-late" else LONG_MS)
        for number, name in enumerate(names)
    ]
    first.start()
    admin = AdminClient({"bootstrap.servers": first.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(TOPIC, len(names), 1)])[TOPIC].result(30)
    find(first, "any")
    for producer in producers:
        producer.begin(first)
        producer.write(first, "1")
    finished.end(first, commit=True)
    dropped.end(first, commit=False)
    kill_behind_a_decision(first, is_decided)

    second.start()
    find(second, "any")
    if not forgets_marker(second, is_decided.partition):
        assert read_committed(second, is_decided.partition, "is-decided 1") == ["is-decided 1"]
    goes_on.write(second, "2")
    goes_on.end(second, commit=True)
    is_fenced.begin(second)
    for producer in (finished, dropped, goes_on, is_fenced, is_decided):
        producer.write(second, "3")
        producer.end(second, commit=True)
    expected = {
        finished: ["finished 1", "finished 3"],
        dropped: ["dropped 3"],
        goes_on: ["goes-on 1", "goes-on 2", "goes-on 3"],
        is_fenced: ["is-fenced 3"],
        is_decided: ["is-decided 1", "is-decided 3"],
    }
    for producer, values in expected.items():
        assert read_committed(second, producer.partition, values[-1]) == values
    wait_until_nothing_is_open(second, is_late.partition)
    is_late.begin(second)
    is_late.write(second, "3")
    is_late.end(second, commit=True)
    assert read_committed(second, is_late.partition, "is-late 3") == ["is-late 3"]
