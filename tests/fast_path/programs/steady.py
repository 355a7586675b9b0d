"""Produces and consumes with the default settings of kafka-python or aiokafka, until it is killed."""

import asyncio
import itertools
import sys
import threading
import time


def kafka_python(bootstrap, topic):
    from kafka import KafkaConsumer, KafkaProducer

    def produce():
        producer = KafkaProducer(bootstrap_servers=bootstrap)
        for number in itertools.count():
            producer.send(topic, b"value", key=b"%d" % number)
            time.sleep(0.005)

    threading.Thread(target=produce, daemon=True).start()
    for _ in KafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=topic):
        pass


async def aiokafka(bootstrap, topic):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async def consume():
        async with AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=topic) as consumer:
            async for _ in consumer:
                pass

    async with AIOKafkaProducer(bootstrap_servers=bootstrap) as producer, asyncio.TaskGroup() as tasks:
        tasks.create_task(consume())
        for number in itertools.count():
            await producer.send(topic, b"value", key=b"%d" % number)
            await asyncio.sleep(0.005)


if __name__ == "__main__":
    if sys.argv[1] == "aiokafka":
        asyncio.run(aiokafka(*sys.argv[2:]))
    else:
        kafka_python(*sys.argv[2:])
