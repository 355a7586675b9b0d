"""A consumer with default settings: CLIENT BOOTSTRAP GROUP [KEY=VALUE ...].

It prints partitions and offsets, sleeps for HANDLER_MS after every 500 records, and closes at SIGTERM.
"""

import logging
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from threading import Event

import confluent_kafka
import kafka


def read(client: str, bootstrap: str, group: str, *settings: str) -> None:
    stopping = Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    if client == "kafka-python":
        records = _of_kafka_python(stopping, bootstrap, group)
    else:
        records = _of_librdkafka(stopping, bootstrap, group, *settings)
    for handled, (partition, offset) in enumerate(records, 1):
        print(partition, offset, flush=True)
        if handled % 500 == 0:
            time.sleep(int(os.environ.get("HANDLER_MS", "0")) / 1000)


def _of_kafka_python(stopping: Event, bootstrap: str, group: str) -> Iterator[tuple[object, object]]:
    logging.basicConfig(format="%(asctime)s %(message).300s")
    consumer = kafka.KafkaConsumer(
        "backlog", bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest"
    )
    with closing(consumer):
        while not stopping.is_set():
            for records in consumer.poll(1000).values():
                for record in records:
                    yield record.partition, record.offset


def _of_librdkafka(
    stopping: Event, bootstrap: str, group: str, *settings: str
) -> Iterator[tuple[object, object]]:
    config = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(config | dict(setting.split("=", 1) for setting in settings))
    consumer.subscribe(["backlog"])
    with closing(consumer):
        while not stopping.is_set():
            if (message := consumer.poll(1)) is not None and not message.error():
                yield message.partition(), message.offset()


if __name__ == "__main__":
    read(*sys.argv[1:])
