"""A librdkafka consumer that touches a file for as long as the library's main thread runs.

    python -m tests.cluster.watched_consumer BOOTSTRAP STRATEGY FILE

It has a process of its own, because nothing else ends a deadlocked client.
"""

import sys
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from tests.cluster.history import TOPIC

PARTITIONS = 24


def main(bootstrap, strategy, file):
    config = {"bootstrap.servers": bootstrap, "group.id": "watched", "log_level": 0}
    consumer = Consumer(config | {"metadata.recovery.strategy": strategy, "reconnect.backoff.max.ms": 500})
    # A position with a leader epoch makes the client ask the leader whether its log was truncated.
    consumer.assign([TopicPartition(TOPIC, number, 0, leader_epoch=0) for number in range(PARTITIONS)])
    while consumer.assignment():  # the main thread answers this call
        Path(file).touch()
        consumer.consume(100, 0.2)


if __name__ == "__main__":
    main(*sys.argv[1:])
