"""Consumers with a chosen fault, by librdkafka. java/ and node/ have the same program for other clients.

Arguments: the bootstrap server and the group protocol. Each line of input is `start CLIENT_ID GROUP TOPIC
BEHAVIOUR` or `stop CLIENT_ID`. The settings are the client's defaults, except where a behaviour differs.
Most behaviours commit each record, and go wrong at offset 20.
"""

import os
import sys
import threading
import time
from contextlib import suppress

from confluent_kafka import Consumer, KafkaException, TopicPartition

BAD_OFFSET = 20


def consume(name, group, topic, behaviour, stopped):
    is_automatic = behaviour in ("auto", "latest")
    config = {"bootstrap.servers": sys.argv[1], "group.protocol": sys.argv[2], "group.id": group}
    config |= {"client.id": name, "enable.auto.commit": is_automatic}
    if behaviour != "latest":
        config["auto.offset.reset"] = "earliest"
    if behaviour == "overrun":
        config["max.poll.interval.ms"] = 6000
        if sys.argv[2] == "classic":
            config["session.timeout.ms"] = 6000
    with Consumer(config) as consumer:
        consumer.subscribe([topic])
        while not stopped.is_set():
            record = consumer.poll(0.5)
            if record is None or record.error() or is_automatic:
                continue
            here = TopicPartition(topic, record.partition(), record.offset())
            if record.offset() == BAD_OFFSET:
                if behaviour == "block":
                    stopped.wait()
                if behaviour == "crash":
                    return
                if behaviour == "overrun":
                    time.sleep(8)
                    continue
                if behaviour == "seek":
                    time.sleep(1)
                    consumer.seek(here)
                    continue
            if record.value() == b"poison":
                stopped.wait()
            if behaviour == "slow":
                time.sleep(1)
            metadata = "x" * 5000 if behaviour == "oversize" else ""
            offset = here.offset if behaviour == "short" else here.offset + 1
            with suppress(KafkaException):
                done = TopicPartition(topic, here.partition, offset, metadata)
                consumer.commit(offsets=[done], asynchronous=False)
            if behaviour == "pause" and record.offset() == BAD_OFFSET - 1:
                consumer.pause([here])


def supervise(stopped, *arguments):
    while not stopped.is_set():
        consume(*arguments, stopped)
        stopped.wait(2)


if __name__ == "__main__":
    stops = {}
    for command, *words in map(str.split, sys.stdin):
        if command == "start":
            stops[words[0]] = threading.Event()
            threading.Thread(target=supervise, args=(stops[words[0]], *words), daemon=True).start()
        else:
            stops[words[0]].set()
    os._exit(0)
