"""librdkafka producers and consumers that a test drives, each on a thread. driven.py has the protocol.

With the setting `schema.registry.url`, a client has Confluent's Avro serializer or deserializer, and its own
cache of schemas. A producer's `fields` are the order of its schema's fields.
"""

import json
import os
import queue
import sys
import threading
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

from tests.backup.payments import CONTEXT, payment_of, schema_with, text_of

TIMEOUT_S = 60
POLL_S = 0.2


def describe(error):
    if isinstance(error, KafkaException):
        error = error.args[0]
    if not isinstance(error, KafkaError):
        return f"{type(error).__name__}: {error}"
    return f"{error.name()}: {error.str()}"


class DrivenClient:
    def __init__(self, name, topic, settings):
        self.name, self.topic = name, topic
        self.commands = queue.SimpleQueue()
        self.config = {"client.id": name} | dict(setting.split("=", 1) for setting in settings)
        self.fields = self.config.pop("fields", "").split(",")
        url = self.config.pop("schema.registry.url", None)
        self.registry = SchemaRegistryClient({"url": url}) if url else None

    def report(self, *words):
        line = " ".join(map(str, (self.name, *words))).replace("\n", " ")
        os.write(sys.stdout.fileno(), f"{line}\n".encode())  # one write, so that threads do not mix lines

    def run(self, role):
        try:
            if role == "producer":
                self.produce()
            elif role == "share":
                self.share()
            else:
                self.consume(subscribes=role == "consumer")
        except (Exception, KafkaError) as error:  # flush raises a bare KafkaError, which is no Exception
            self.report("failed", describe(error))
        self.report("closed")

    def produce(self):
        producer = Producer(self.config)
        serializer = self.registry and AvroSerializer(self.registry, json.dumps(schema_with(self.fields)))
        if "transactional.id" in self.config:
            producer.init_transactions(TIMEOUT_S)
        self.report("ready")
        is_doomed = False
        while True:
            match self.next_command(producer):
                case ["stop"]:
                    producer.flush(TIMEOUT_S)
                    return
                case ["begin"]:
                    producer.begin_transaction()
                    is_doomed = False
                case ["send", partition, key]:
                    value = serializer(payment_of(key), CONTEXT) if serializer else key
                    is_doomed |= not self.send(producer, int(partition), key, value)
                case [outcome]:
                    self.end(producer, commits=outcome == "commit" and not is_doomed)

    def next_command(self, producer):
        while True:
            producer.poll(0)
            try:
                return self.commands.get(timeout=0.05)
            except queue.Empty:
                continue

    def send(self, producer, partition, key, value):
        def on_delivery(error, message):
            if error:
                self.report("refused", key, describe(error))
            else:
                self.report("acknowledged", key, -1 if message.offset() is None else message.offset())

        try:
            producer.produce(self.topic, value, key, partition, on_delivery=on_delivery)
        except KafkaException as error:
            if error.args[0].name() == "_FATAL":
                raise
            self.report("refused", key, describe(error))
            return False
        return True

    def end(self, producer, *, commits):
        if commits:
            try:
                producer.commit_transaction(TIMEOUT_S)
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                self.report("error", describe(error))
            else:
                self.report("committed")
                return
        producer.abort_transaction(TIMEOUT_S)
        self.report("aborted")

    def consume(self, *, subscribes):
        deserializer = self.registry and AvroDeserializer(self.registry)
        with closing(Consumer(self.config)) as consumer:
            if subscribes:
                consumer.subscribe([self.topic])
            else:
                partitions = consumer.list_topics(self.topic, TIMEOUT_S).topics[self.topic].partitions
                consumer.assign([TopicPartition(self.topic, partition) for partition in partitions])
            while self.commands.empty():
                if (message := consumer.poll(POLL_S)) is not None:
                    self.take(message, deserializer)
            # Or closing discards the prefetched records, but commits the offsets of the transaction markers
            # among them. That needs no restore, and happens with Apache Kafka too.
            consumer.pause(consumer.assignment())

    def share(self):
        with ShareConsumer(self.config) as consumer:
            consumer.subscribe([self.topic])
            while self.commands.empty():
                for message in consumer.poll(POLL_S):
                    self.take(message, None)

    def take(self, message, deserializer):
        if error := message.error():
            if error.fatal() or error.name() == "_FATAL":
                raise KafkaException(error)
            self.report("error", describe(error))
            return
        key = message.key().decode()
        if not deserializer:
            self.report("read", key, message.value().decode())
            return
        try:
            self.report("read", key, text_of(deserializer(message.value(), CONTEXT)))
        except Exception as error:
            self.report("undecodable", key, describe(error))


def main():
    clients = {}
    for line in sys.stdin:
        name, *words = line.split()
        if words[0] == "start":
            _, role, topic, *settings = words
            clients[name] = DrivenClient(name, topic, settings)
            threading.Thread(target=clients[name].run, args=[role], daemon=True).start()
        else:
            clients[name].commands.put(words)
    os._exit(0)


if __name__ == "__main__":
    main()
