"""A consumer with default settings: CLIENT BOOTSTRAP GROUP [KEY=VALUE ...]. Prints partitions and offsets."""

import logging
import sys

import confluent_kafka
import kafka


def read(client: str, bootstrap: str, group: str, *settings: str) -> None:
    if client == "kafka-python":
        logging.basicConfig(format="%(asctime)s %(message).300s")
        for record in kafka.KafkaConsumer(
            "backlog", bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest"
        ):
            print(record.partition, record.offset, flush=True)
        return
    config = {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(config | dict(setting.split("=", 1) for setting in settings))
    consumer.subscribe(["backlog"])
    while True:
        if (message := consumer.poll(1)) is not None and not message.error():
            print(message.partition(), message.offset(), flush=True)


if __name__ == "__main__":
    read(*sys.argv[1:])
