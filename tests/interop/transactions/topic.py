"""A topic that transactional tests write and read."""

from collections import Counter

from confluent_kafka import Consumer, TopicPartition

PARTITIONS = 3


class Topic:
    """Reads a topic incrementally at one isolation level."""

    def __init__(self, bootstrap: str, topic: str, isolation: str) -> None:
        self._reader = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": "unused",
                "isolation.level": isolation,
                "reconnect.backoff.max.ms": 500,
                "log_level": 0,
            }
        )
        self._reader.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS)])
        self.values: Counter[bytes] = Counter()
        self.records: dict[int, list[tuple[bytes, bytes]]] = {number: [] for number in range(PARTITIONS)}
        """Partition -> (key, value) in the order of the log."""

    def read(self) -> Counter[bytes]:
        """Consume more records, and return how often each value has been seen so far."""
        for message in self._reader.consume(1000, timeout=0.1):
            partition, value = message.partition(), message.value()
            if message.error() is None and value is not None and partition is not None:
                self.values[value] += 1
                self.records[partition].append((message.key() or b"", value))
        return self.values

    def close(self) -> None:
        self._reader.close()
