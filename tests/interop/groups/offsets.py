"""Commit offsets and consume from them, on either broker."""

from confluent_kafka import Consumer, TopicPartition

from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka

TOPICS = ("first", "second")
DEADLINE_S = 60
Broker = BarnabasBroker | ApacheKafka


def commit(broker: Broker, group: str, offsets: dict[str, list[int]]) -> None:
    """Commit with metadata, as a consumer with manually assigned partitions."""
    simple = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": group, "log_level": 0})
    asked = [
        TopicPartition(topic, partition, offset, metadata=f"by {group}")
        for topic, some in offsets.items()
        for partition, offset in enumerate(some)
    ]
    simple.commit(offsets=asked, asynchronous=False)
    simple.close()


def consume(broker: Broker, group: str, count: int, **options: object) -> None:
    member = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "log_level": 0,
            **{name.replace("_", "."): value for name, value in options.items()},
        }
    )
    member.subscribe(list(TOPICS))
    taken = 0
    while taken < count:
        messages = member.consume(min(50, count - taken), timeout=DEADLINE_S)
        assert messages, f"{group} got {taken} of {count} records"
        taken += sum(message.error() is None for message in messages)
    member.commit(asynchronous=False)
    member.close()
